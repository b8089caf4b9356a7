//! Generates the cases of a store from its requests.

use fencepost_proxy::{is_framing, looks_like_write};
use fencepost_workloads::protocol::Tokens;

use super::case::{
    Access, BOUNDARIES, Interleaving, Kind, Mishap, Point, Requests, Resumption, StoreCase,
};
use super::write::WriteKind;

/// If two holders can stop at more pairs of requests than this, only one of them stops in the
/// middle of an operation at a time.
const MOST_PAIRS: usize = 100;

/// All cases in which A uses `write`, with the simplest first. `tokens` is where the tokens of most
/// cases come from. The boundaries and the jump of the clock always need chosen tokens.
pub(crate) fn generate(
    write: &WriteKind,
    requests: &Requests,
    tokens: Tokens,
    has_lock: bool,
) -> Vec<StoreCase> {
    let case = |kind, tokens, is_repetition| StoreCase {
        kind,
        write: write.clone(),
        tokens,
        is_repetition,
    };

    let mut usual = vec![Kind::InTurns, Kind::TwoLocks];
    usual.extend(
        interleavings(requests, tokens)
            .into_iter()
            .map(Kind::Interleaved),
    );
    usual.extend([Kind::SameValue, Kind::UnchangedValue, Kind::EqualValues]);
    usual.extend(failures(requests));
    let mut cases = Vec::from_iter(usual.into_iter().map(|kind| case(kind, tokens, false)));

    let next_month = Kind::Interleaved(Interleaving {
        resumption: Resumption::NextMonth,
        ..Interleaving::LATE_WRITE
    });
    let special = BOUNDARIES.iter().map(Kind::Across).chain([next_month]);
    cases.extend(special.map(|kind| case(kind, Tokens::Chosen, false)));

    if has_lock && tokens == Tokens::Chosen {
        let repeated = [Kind::InTurns, Kind::Interleaved(Interleaving::LATE_WRITE)];
        cases.extend(repeated.map(|kind| case(kind, Tokens::Granted, true)));
    }

    cases.retain(|case| suits(write, case.kind));
    cases
}

/// Whether `write` can take part in a case, and can make it differ from that of the usual write.
fn suits(write: &WriteKind, kind: Kind) -> bool {
    let (access, rival) = match kind {
        // It differs from the late write only in what B does, and B makes the usual write.
        Kind::UnchangedValue => return write.is_usual(),
        Kind::SameValue => (Access::SecondWrite, None),
        Kind::Failing(point, _) => (point.access, None),
        Kind::Interleaved(Interleaving { stop, rival, .. }) => (stop.access, rival),
        Kind::InTurns | Kind::TwoLocks | Kind::Across(_) | Kind::EqualValues => {
            (Access::Write, None)
        }
    };

    // The survey of another write records neither a lock's first write nor B's later ones.
    let is_recorded = matches!(access, Access::Write | Access::SecondWrite)
        && rival.is_none_or(|rival| rival.request == 1);
    (write.is_usual() || is_recorded) && !(write.ends_hold && access == Access::SecondWrite)
}

/// The cases in which one request of a write or a read fails.
fn failures(requests: &Requests) -> Vec<Kind> {
    let mut kinds = Vec::new();
    for access in [Access::Write, Access::Read] {
        let sent = requests.get(&access).map_or(&[][..], Vec::as_slice);
        for (request, id) in (1..).zip(sent) {
            // Only the end of a transaction decides anything.
            let is_last = request == sent.len();
            if is_framing(&id.command) && !is_last {
                continue;
            }

            let point = Point { access, request };
            let refusal = if id.has_error_reply {
                Mishap::ErrorReply
            } else {
                Mishap::DropRequest
            };
            kinds.push(Kind::Failing(point, refusal));
            if access == Access::Write && (is_last || looks_like_write(&id.command)) {
                kinds.push(Kind::Failing(point, Mishap::DropResponse));
            }
        }
    }
    kinds
}

fn interleavings(requests: &Requests, tokens: Tokens) -> Vec<Interleaving> {
    let points = |access: &Access| Point::all_of(*access, requests);
    let stops = Vec::from_iter(Access::ALL.iter().flat_map(points));
    let usual = Vec::from_iter([Access::Write, Access::Read].iter().flat_map(points));

    // A case with a real lock lasts a lease, so there are fewer of them.
    let has_all_pairs = tokens == Tokens::Chosen && usual.len().pow(2) <= MOST_PAIRS;
    let mut all = Vec::new();
    for stop in stops {
        let mut add = |rival, resumption| {
            all.push(Interleaving {
                stop,
                rival,
                resumption,
            })
        };
        add(None, Resumption::AtOnce);

        let is_usual = usual.contains(&stop);
        if is_usual || tokens == Tokens::Chosen {
            add(Some(Point::BEFORE_WRITE), Resumption::AtOnce);
        }
        if stop == Point::BEFORE_WRITE || (is_usual && has_all_pairs) {
            for rival in usual.iter().filter(|rival| rival.request > 1) {
                add(Some(*rival), Resumption::AtOnce);
            }
        }
        if is_usual && stop.id_in(requests).is_some() {
            add(None, Resumption::ConnectionError);
        }
        if stop.access == Access::Write {
            add(None, Resumption::LongWait);
        }
    }

    // The first failed case leads its finding, and one in which only A stops is easier to read.
    all.sort_by_key(|own| {
        let is_rival_in_middle = own.rival.is_some_and(|rival| rival.request > 1);
        (own.resumption != Resumption::AtOnce, is_rival_in_middle)
    });
    all
}
