use fencepost_checker::verdict::Outcome;
use fencepost_reports::row::Came;

use super::*;

fn near(a: f64, b: f64) -> bool {
    (a - b).abs() < 1e-9
}

/// Tables of the U statistic; R: `pwilcox(q, m, n)`.
#[test]
fn the_distributions_are_those_of_the_tables() {
    assert!(near(ranks(3, 3)[9], 1.0 / 20.0));
    assert!(near(ranks(4, 5)[20], 1.0 / 126.0));
    let at_most_two: f64 = ranks(4, 5)[..=2].iter().sum();
    assert!(near(at_most_two, 4.0 / 126.0));
    for (m, n) in [(1, 1), (2, 7), (12, 9)] {
        assert!(near(ranks(m, n).iter().sum(), 1.0));
        assert!(near(ranks(m, n)[m * n], least([(n, m)].into_iter())));
    }
    // R: dhyper(3, 4, 6, 5), and a one-sided fisher.test of 5 of 6 against 0 of 6.
    assert!(near(drawn(4, 10, 5)[3], 60.0 / 252.0));
    let (none, most) = (vec![0.0; 6], vec![1.0, 1.0, 1.0, 1.0, 1.0, 0.0]);
    assert!(near(by_count(&[(none, most)]), 7.0 / 924.0));
}

fn rows(scenario: &str, p99: &[f64]) -> Vec<Row> {
    let row = |ms: &f64| {
        let planned = Planned {
            scenario: scenario.into(),
            ..Planned::default()
        };
        let mut row = Row::new(&planned, Came::Judged(Outcome::AsExpected), "");
        row.figures.acquire_p99_ms = Some(*ms);
        row
    };
    p99.iter().map(row).collect()
}

const BEFORE: [f64; 6] = [10.0, 11.0, 12.0, 9.0, 10.5, 11.5];
const SLOWER: [f64; 6] = [20.0, 21.0, 19.0, 22.0, 18.0, 25.0];

fn found(before: &[Row], now: &[Row]) -> Found {
    compare(before, now, true)[0].found
}

#[test]
fn only_what_differs_by_more_than_noise_is_told() {
    let before = rows("a", &BEFORE);
    let slower = rows("a", &SLOWER);
    let all = compare(&before, &slower, false);
    assert!(all.len() == 1 && all[0].is_worse(), "{all:?}");
    assert!((1.7..2.2).contains(&all[0].times_worse));
    assert_eq!(found(&slower, &before), Found::Better);
    assert_eq!(compare(&slower, &before, false)[0].found, Found::Same);
    // One slow run of six is noise, and a slowdown of 5% is tolerated.
    for fine in [
        [10.0, 11.0, 12.0, 9.0, 10.5, 90.0],
        [10.5, 11.5, 12.6, 9.5, 11.0, 12.1],
    ] {
        assert_eq!(found(&before, &rows("a", &fine)), Found::Same);
    }
    assert_eq!(found(&before[..3], &slower), Found::TooFew);
    let other = rows("b", &SLOWER);
    assert!(
        compare(&before, &other, true).is_empty(),
        "another scenario"
    );
}

#[test]
fn what_differs_between_the_sides_is_what_is_compared() {
    let before = rows("a", &BEFORE);
    let mut now = rows("a", &SLOWER);
    for row in &mut now {
        row.planned.worker = Some("./new".into());
    }
    assert_eq!(found(&before, &now), Found::Worse);
    // If some runs match exactly, only those are compared.
    now.push(before[0].clone());
    assert_eq!(found(&before, &now), Found::TooFew);
}

#[test]
fn a_run_that_stood_still_is_the_worst_and_one_that_the_harness_failed_is_none() {
    let (mut before, mut now) = (rows("a", &BEFORE), rows("a", &SLOWER));
    let rate = |rows: &mut [Row], rate: f64| {
        for row in rows {
            row.figures = Default::default();
            row.figures.throughput = Some(rate);
        }
    };
    rate(&mut before, 50.0);
    rate(&mut now, 0.0);
    let all = compare(&before, &now, false);
    assert!(all[0].is_worse(), "{all:?}");
    let text = serde_json::to_string(&all).unwrap_or_default();
    assert!(
        serde_json::from_str::<Vec<Compared>>(&text).is_ok(),
        "{text}"
    );
    for row in &mut now {
        row.outcome = Came::Judged(Outcome::HarnessFailure);
    }
    assert!(compare(&before, &now, false).is_empty());
}

#[test]
fn a_slow_machine_is_no_slow_lock_where_an_earlier_one_was_as_slow() {
    let now = rows("a", &SLOWER);
    let (fast, slow) = (rows("a", &BEFORE), rows("a", &SLOWER));
    assert!(against(std::slice::from_ref(&fast), &now)[0].is_worse());
    assert!(!against(&[fast, slow], &now)[0].is_worse());
}

#[test]
fn a_comparison_that_could_show_nothing_is_refused() {
    let (a, b) = (rows("a", &BEFORE), rows("b", &BEFORE));
    let planned = |rows: &[Row]| rows.iter().map(|r| r.planned.clone()).collect::<Vec<_>>();
    assert!(can_tell(&a, &planned(&a)).is_ok());
    assert!(can_tell(&a[..5], &planned(&a[..5])).is_err());
    let both = [&a[..3], &b[..3]].concat();
    assert!(can_tell(&both, &planned(&both)).is_ok());
    assert!(can_tell(&[], &planned(&a)).is_err());
    assert!(can_tell(&a, &planned(&b)).is_err());
}
