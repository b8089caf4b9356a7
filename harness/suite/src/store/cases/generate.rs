//! Generates the cases of a store from its requests.

use fencepost_workloads::protocol::Tokens;

use super::case::{Access, BOUNDARIES, Interleaving, Kind, Point, Requests, Resumption, StoreCase};

/// If two holders can stop at more pairs of requests than this, only one of them stops in the
/// middle of an operation at a time.
const MOST_PAIRS: usize = 100;

/// All cases of a store, with the simplest first. `tokens` is where the tokens of most cases come
/// from. The boundaries and the jump of the clock always need chosen tokens.
pub(crate) fn generate(requests: &Requests, tokens: Tokens, has_lock: bool) -> Vec<StoreCase> {
    let case = |kind, tokens, is_repetition| StoreCase {
        kind,
        tokens,
        is_repetition,
    };

    let interleaved = interleavings(requests, tokens)
        .into_iter()
        .map(Kind::Interleaved);
    let usual = [Kind::InTurns, Kind::TwoLocks]
        .into_iter()
        .chain(interleaved);
    let mut cases = Vec::from_iter(usual.map(|kind| case(kind, tokens, false)));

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
    cases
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
