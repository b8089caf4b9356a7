//! The entry points of the linearizability checker, which turn events into a report.

mod advice;
mod custom;
mod decide;
mod holders;
mod judging;
mod kinds;
mod pushed;
mod stream;

use std::borrow::Borrow;
use std::cell::{Cell, RefCell};
use std::time::Instant;

use fencepost_history::{Event, History, Record, Value};

pub use self::custom::{check, check_model};
use self::judging::Job;
pub(crate) use self::kinds::view;
pub(crate) use self::pushed::LockHistory;
use self::stream::{Feed, Sink};
pub(crate) use self::stream::{Indexes, Stamps};
use crate::error::CheckError;
use crate::intake::{Unread, Words};
use crate::kind::ModelKind;
use crate::options::Options;
use crate::report::{Outcome, Report, Spent};

/// Checks a history of events against a built-in model.
///
/// Events must be in increasing order of index. They may be streamed, because only the decoded
/// operations are kept. `initial` is the initial value of a register, map, queue or set, and
/// defaults to null or empty.
///
/// ```
/// use fencepost_checker::{Options, Outcome, check_events};
///
/// let history = fencepost_history::read_bytes(*br#"
/// {"index":0,"time":0,"process":0,"type":"invoke","f":"acquire","value":{"owner":"a"}}
/// {"index":1,"time":1,"process":0,"type":"ok","f":"acquire","value":{"owner":"a","fence":1}}
/// {"index":2,"time":2,"process":1,"type":"invoke","f":"acquire","value":{"owner":"b"}}
/// {"index":3,"time":3,"process":1,"type":"ok","f":"acquire","value":{"owner":"b","fence":2}}
/// "#)?;
/// let report = check_events(&history.events, "fenced-mutex", None, &Options::default())?;
/// let Outcome::Violated(why) = report.outcome else { panic!("a was never released") };
/// assert_eq!(why.evidence, [0, 1, 2, 3]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
/// If the history is malformed, the model is unknown or does not fit the history, or the engines
/// disagree.
pub fn check_events<I>(
    events: I,
    model: &str,
    initial: Option<&Value>,
    options: &Options,
) -> Result<Report, CheckError>
where
    I: IntoIterator,
    I::Item: Borrow<Event>,
{
    let feed = |sink: &mut Sink| {
        let mut last = None;
        for e in events {
            let e: &Event = e.borrow();
            if last >= Some(e.index) {
                let what = "is not above the index before it: sort the events by index".to_string();
                return Err(CheckError::Malformed {
                    index: e.index,
                    line: None,
                    what,
                });
            }
            last = Some(e.index);
            sink(e, e.index)?;
        }
        Ok(())
    };
    run(
        Box::new(feed),
        model,
        initial,
        options,
        None,
        &Cell::default(),
    )
}

/// Like [`check_events`], but takes the records that a history reader yields. Records with the same
/// `rank` (position in real time) are concurrent.
///
/// # Errors
/// As [`check_events`].
pub fn check_records<I>(
    records: I,
    model: &str,
    initial: Option<&Value>,
    options: &Options,
) -> Result<Report, CheckError>
where
    I: IntoIterator<Item = Record>,
{
    check_dyn_records(&mut records.into_iter(), model, initial, options)
}

/// Not generic, so that it is compiled with this crate's optimisation and not the caller's.
fn check_dyn_records(
    records: &mut dyn Iterator<Item = Record>,
    model: &str,
    initial: Option<&Value>,
    options: &Options,
) -> Result<Report, CheckError> {
    let records = records.map(|r| (r.event, r.rank, r.line));
    ranked(records, model, initial, options, &Cell::default())
}

/// As [`check_records`], for a history in memory.
///
/// # Errors
/// As [`check_events`].
pub fn check_history(
    history: &History,
    model: &str,
    initial: Option<&Value>,
    options: &Options,
) -> Result<Report, CheckError> {
    let ranked_events = history.events.iter().enumerate().map(|(i, e)| {
        (
            e,
            history.rank(i),
            history.lines.get(i).copied().unwrap_or(0),
        )
    });
    ranked(ranked_events, model, initial, options, &Cell::default())
}

pub(crate) fn ranked<E: Borrow<Event>>(
    events: impl Iterator<Item = (E, u64, u64)>,
    model: &str,
    initial: Option<&Value>,
    options: &Options,
    unread: &Cell<Unread>,
) -> Result<Report, CheckError> {
    let indexes = RefCell::new(Indexes::default());
    let forced = Cell::new(0);
    let feed = |sink: &mut Sink| {
        let mut stamps = Stamps::default();
        let mut noted = |e: &Event, stamp: u64| {
            indexes.borrow_mut().push(e.index);
            sink(e, stamp)
        };
        for (event, rank, line) in events {
            stamps.push(event, rank, line, &mut noted)?;
        }
        stamps.flush(&mut noted)?;
        forced.set(stamps.forced);
        Ok(())
    };
    let mut report = run(
        Box::new(feed),
        model,
        initial,
        options,
        Some(&indexes),
        unread,
    )?;
    if forced.get() > 0
        && let Outcome::Violated(why) = &report.outcome
    {
        let reason = format!(
            "found violated, but calls of different processes at equal times were put in some order for it: {}",
            why.summary
        );
        report.outcome = Outcome::Unknown(Spent {
            reason,
            key: why.key.clone(),
            prefix: why.prefix,
            ..Spent::default()
        });
    }
    Ok(report)
}

fn run(
    feed: Feed,
    model: &str,
    initial: Option<&Value>,
    options: &Options,
    indexes: Option<&RefCell<Indexes>>,
    unread: &Cell<Unread>,
) -> Result<Report, CheckError> {
    let kind: ModelKind = model.parse()?;
    let started = Instant::now();
    let index = |stamp: u64| indexes.map_or(stamp, |all| all.borrow().of(stamp));
    let job = Job {
        name: model,
        options,
        started,
        index: &index,
        unread,
    };
    let words = Words::new(&options.intake);
    let feed: Feed = match options.intake.is_plain() {
        true => feed,
        false => Box::new(|sink: &mut Sink| {
            feed(&mut |event, stamp| match words.read(event)? {
                Some(event) => sink(&event, stamp),
                None => Ok(()),
            })
        }),
    };
    let mut report = match job.run(kind, feed, initial.unwrap_or(&Value::Null)) {
        Err(e @ (CheckError::Late | CheckError::Full)) => job.stopped(&e),
        other => other?,
    };
    if let (Outcome::Violated(why), None) = (&report.outcome, initial)
        && options.prefix
        && why.from.is_none()
        && why.evidence.len() <= 2
    {
        let what = "one operation is impossible by itself: if the history begins in the middle, --initial says what was \
                    there, a value or who held the lock";
        report.notes.push(what.to_owned());
    }
    report.allow_for_ignored(words.ignored_write(|f| kind.may_be_changed_by(f)));
    report.unjudged.extend(words.left_out());
    report.millis = started.elapsed().as_secs_f64() * 1e3;
    Ok(report)
}
