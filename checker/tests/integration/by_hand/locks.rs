//! Tests the fast linearizability checkers for locks (`checker/src/fast/`) on small, explicitly
//! written histories: their verdicts, the events that they cite, and their messages.

use fencepost_checker::Engine;

use super::notation::{cites, declined, legal, report, why};

#[test]
fn a_crowd_is_told_with_the_sum_of_its_weights() {
    let history = "0-1 granted a weight=2, 2-3 granted b weight=2, 4-5 granted c weight=1";
    legal("weighted-semaphore:5", history);
    let why = cites(
        "weighted-semaphore:4",
        history,
        "overlapping-holds",
        &[0, 2, 4],
    );
    assert!(why.summary.contains("take 5 permits,"), "{why:?}");
}

#[test]
fn a_try_for_more_than_the_capacity_may_be_busy_while_nobody_holds() {
    let tried = |weight| format!("0-1 busy a weight={weight}, 2-3 granted b weight=1");
    cites("weighted-semaphore:1", &tried(1), "busy-while-free", &[0]);
    declined("weighted-semaphore:1", &tried(2));
}

#[test]
fn a_lock_seen_free_is_refuted_by_the_hold_of_that_time_alone() {
    let seen = |held| {
        format!(
            "0-1 granted a, 2-3 released a, 4-5 granted b, 6-7 held held={held}, 8-9 released b,
             10-11 granted c"
        )
    };
    for model in ["owner-mutex", "reentrant:2"] {
        legal(model, &seen(true));
        cites(model, &seen(false), "free-while-held", &[4, 6, 8]);
    }
}

#[test]
fn a_mutex_without_owners_says_which_answer_nothing_explains() {
    for (history, words) in [
        ("0-1 granted, 2-3 granted", "an acquire was granted"),
        ("0-1 released", "a release succeeded"),
        ("0-1 granted, 2-3 held held=false", "the lock was seen free"),
        ("0-1 held held=true", "the lock was seen held"),
    ] {
        let why = why("mutex", history);
        assert!(why.summary.starts_with(words), "{history}: {why:?}");
    }
}

#[test]
fn each_violated_mutex_is_named_with_the_answer_that_broke_it() {
    let history = "0-1 released @x, 2-3 granted @y, 4-5 granted @y, 6-7 released @y";
    let keys = report(Engine::Fast, "mutex", history).violations;
    assert_eq!(keys.iter().map(|k| k.at).collect::<Vec<_>>(), [1, 5]);
}

#[test]
fn busy_and_held_answers_of_a_semaphore_are_for_the_search() {
    declined("semaphore:2", "0-1 granted, 2-3 held held=true");
    declined("semaphore:2", "0-1 granted, 2-3 busy");
}

#[test]
fn two_fenced_grants_are_inverted_the_same_or_overlapping() {
    for (fence, class) in [
        (1, "inverted-pair"),
        (2, "same-fence"),
        (3, "overlapping-holds"),
    ] {
        let history = format!("0-1 granted a fence=2, 2-3 granted b fence={fence}");
        cites("fenced-mutex", &history, class, &[0, 2]);
    }
}

#[test]
fn each_proven_grant_needs_a_fence_of_its_own() {
    let two_after = |fence: u64, then: &str| {
        format!(
            "0-1 granted a fence={fence}, 2-3 released a,
             4- acquire b, 5-6 released b, 7- acquire c, 8-9 released c{then}"
        )
    };
    let between = |next| two_after(1, &format!(", 10-11 granted d fence={next}"));
    let last = |left: u64| two_after(u64::MAX - left, "");
    for (enough, too_few) in [(between(4), between(3)), (last(2), last(1))] {
        legal("fenced-mutex", &enough);
        assert_eq!(why("fenced-mutex", &too_few).class, "ghost-without-fence");
    }
}

#[test]
fn leases_that_ran_out_are_neither_room_for_a_proven_grant_nor_evidence_against_it() {
    let inside = "3-4 granted d fence=8, 5- acquire e, 6-7 released e, 8-9 released d";
    for earlier in [
        "0-1 granted a fence=5",
        "0-20 granted a fence=5, 1-21 granted b fence=6, 2-22 granted c fence=7",
    ] {
        let history = format!("{earlier}, {inside}");
        cites(
            "fenced-mutex-leased",
            &history,
            "ghost-without-room",
            &[3, 5, 6, 8],
        );
    }
}

#[test]
fn the_next_hold_has_a_fence_above_all_that_re_entry_raised() {
    let next = |fence| {
        format!(
            "0-1 granted a fence=1, 2-3 granted a fence=3, 4-5 released a, 6-7 released a,
             8-9 granted b fence={fence}"
        )
    };
    legal("reentrant-fenced:raise", &next(4));
    cites(
        "reentrant-fenced:raise",
        &next(3),
        "overlapping-holds",
        &[0, 2, 8],
    );
}

#[test]
fn unknown_calls_cut_a_hold_in_two_just_where_another_begins_inside_it() {
    let cut =
        "0-1 granted a, 2- release a, 3- acquire a, 4-5 granted b, 6-7 released b, 8-9 released a";
    let whole = "10-11 granted c, 12- release c, 13- acquire c, 14-15 busy d, 16-17 released c";
    legal("owner-mutex", cut);
    legal("owner-mutex", &format!("{cut}, {whole}, 18-19 granted e"));
}

#[test]
fn cuts_that_each_call_for_the_next_are_left_to_the_search_after_eight() {
    // The second half of each hold lies inside the next hold.
    let link = |n: u32| {
        let m = n + 1;
        format!(
            "{n}0-{n}1 granted o{n}, {n}2- release o{n}, {n}6-{m}5 released o{n}, {m}4- acquire o{n}"
        )
    };
    let chain = |n| {
        let links: Vec<_> = (0..n).map(link).collect();
        format!("3-4 granted x, 5-7 released x, {}", links.join(","))
    };
    legal("owner-mutex", &chain(8));
    declined("owner-mutex", &chain(9));
}
