//! The entry points for checking linearizability against a `Model` that a user of this crate has
//! implemented, rather than a built-in one.

use std::time::Instant;

use hashbrown::HashMap;

use super::judging::{Heard, Job};
use super::kinds::Debugged;
use crate::model::Model;
use crate::ops::{NEVER, Timed};
use crate::options::Options;
use crate::pair::Keyed;
use crate::report::{Outcome, Report};

/// Checks whether operations are linearizable under a custom model. They may be listed in any
/// order. If one operation's `ret` equals another's `call`, the two are concurrent.
///
/// The outcome is unknown if an operation returns before it is called.
pub fn check<M: Model>(history: &[Timed<M::Op>], model: &M, options: &Options) -> Outcome {
    report(history, model, options, false).outcome
}

/// As [`check`], but also returns the result of each partition and the picture of a violation.
pub fn check_model<M: Model>(history: &[Timed<M::Op>], model: &M, options: &Options) -> Report {
    report(history, model, options, true)
}

fn report<M: Model>(
    history: &[Timed<M::Op>],
    model: &M,
    options: &Options,
    picture: bool,
) -> Report {
    let started = Instant::now();
    let mut ops = history.to_vec();
    let stamps = renumber(&mut ops);
    let original = |rank: u64| {
        let stamp = stamps.as_ref().ok().and_then(|all| all.get(rank as usize));
        stamp.copied().unwrap_or(rank)
    };
    let job = Job {
        name: std::any::type_name::<M>(),
        options: &Options {
            picture,
            ..options.clone()
        },
        started,
        index: &original,
        unread: &Default::default(),
    };
    let heard = Heard {
        unknown: ops.iter().filter(|op| op.is_optional()).count() as u64,
        ..Heard::default()
    };
    let checked = match &stamps {
        Ok(_) => partition(ops, model).and_then(|parts| {
            let report = job.judge(model, &parts, None, &Debugged, heard);
            report.map_err(|error| error.to_string())
        }),
        Err(reason) => Err(reason.clone()),
    };
    let mut report = checked.unwrap_or_else(|reason| job.stopped(&reason));
    report.millis = started.elapsed().as_secs_f64() * 1e3;
    report
}

/// Sorts by call, and replaces the stamps by 0, 1, 2, …, because the engines need distinct ones. At
/// equal stamps, calls come before returns. Returns the original stamp of each new one.
fn renumber<O>(ops: &mut [Timed<O>]) -> Result<Vec<u64>, String> {
    if let Some(op) = ops.iter().find(|op| op.call > op.ret || op.call == NEVER) {
        let (call, ret) = (op.call, op.ret);
        return Err(format!(
            "malformed: an operation returns at {ret} but is called later, at {call}"
        ));
    }
    ops.sort_by_key(|op| op.call);
    let returns = ops.iter().enumerate().filter(|(_, op)| !op.is_optional());
    let mut returns: Vec<(u64, usize)> = returns.map(|(at, op)| (op.ret, at)).collect();
    returns.sort_unstable();
    let mut stamps = Vec::with_capacity(ops.len() + returns.len());
    let mut replace = |stamp: &mut u64| {
        stamps.push(*stamp);
        *stamp = stamps.len() as u64 - 1;
    };
    let mut called = 0;
    for (ret, at) in returns {
        while let Some(op) = ops.get_mut(called).filter(|op| op.call <= ret) {
            replace(&mut op.call);
            called += 1;
        }
        replace(&mut ops[at].ret);
    }
    ops[called..]
        .iter_mut()
        .for_each(|op| replace(&mut op.call));
    Ok(stamps)
}

/// Splits the operations by [`Model::partition`], in order of first use.
fn partition<M: Model>(ops: Vec<Timed<M::Op>>, model: &M) -> Result<Vec<Keyed<M::Op>>, String> {
    let part = |key, ops| Keyed {
        key,
        ops,
        did: true,
    };
    if ops.iter().all(|op| model.partition(&op.op).is_none()) {
        return Ok(vec![part(None, ops)]);
    }
    let mut positions: HashMap<String, usize> = HashMap::new();
    let mut parts = Vec::new();
    for op in ops {
        let key = model.partition(&op.op).ok_or_else(|| {
            format!("malformed: `partition` must name a key for every operation or for none, but names none for {:?}", op.op)
        })?;
        let position = *positions.entry(key).or_insert_with_key(|key| {
            parts.push(part(Some(key.as_str().into()), Vec::new()));
            parts.len() - 1
        });
        parts[position].ops.push(op);
    }
    Ok(parts)
}
