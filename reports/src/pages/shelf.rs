//! Renders the pages of `fencepost serve`: the list of saved runs, and a side-by-side comparison of
//! the runs that the user selects.

use askama::Template;
use fencepost_checker::checks::STALE_FENCE_ACCEPTED;
use fencepost_checker::verdict::Outcome;

use crate::ReportError;
use crate::pages::comparison::PROMISED;
use crate::pages::link::escaped;
use crate::pages::report::shown;
use crate::words::{Tone, clip, outcome_of};

/// The folder of one run or test in the list.
#[derive(Clone, Debug, Default)]
pub struct Listed {
    /// The path below the served folder, with `/` as the separator.
    pub path: String,
    /// The scenario of a run, or the program of a test.
    pub name: String,
    /// Service and version.
    pub system: String,
    pub seed: String,
    /// The start time, in RFC 3339 format.
    pub started: String,
    /// `None` if the run has not been checked.
    pub outcome: Option<Outcome>,
    /// Whether its gate has failed it because of a threshold.
    pub misses_threshold: bool,
    /// The headline of its report.
    pub says: String,
    /// Whether the folder has a report to link to.
    pub report: bool,
    /// The names of the checks that a run has violated.
    pub violated: Vec<String>,
    /// A test can be neither compared with runs nor downloaded.
    pub is_test: bool,
    /// Whether it is a step of a review or a self-test, whose own page explains it.
    pub is_inner: bool,
}

impl Listed {
    /// Whether each of the search words occurs in the listed text of this run.
    pub fn fits(&self, words: &str) -> bool {
        let (label, tone) = badge(self);
        let result = match self.outcome {
            Some(Outcome::AsExpected) if tone != Tone::Bad => "passed",
            Some(_) => "failed",
            None => "",
        };
        let all = [
            result,
            label,
            self.outcome.map_or("", Outcome::name),
            &self.path,
            &self.name,
            &self.system,
            &self.says,
            &self.started,
        ];
        let text = all.map(|s| s.to_lowercase()).join(" ") + " seed " + &self.seed;
        words
            .to_lowercase()
            .split_whitespace()
            .all(|word| text.contains(word))
    }
}

#[derive(Template)]
#[template(path = "shelf.html")]
struct Shelf<'a> {
    asked: &'a str,
    problem: Option<&'a str>,
    rows: Vec<Row<'a>>,
    total: usize,
    /// Whether at least two of the rows are runs.
    can_compare: bool,
    /// The batch folders that have their own page.
    pages: &'a [String],
    more: bool,
}

struct Row<'a> {
    it: &'a Listed,
    href: String,
    class: &'static str,
    mark: &'static str,
    outcome: &'static str,
}

/// Renders the runs that match the search `asked`. `more` means that some folders were not read,
/// and `problem` says what was wrong with the user's last request.
///
/// # Errors
/// If the template cannot be rendered.
pub fn list(
    all: &[Listed],
    asked: &str,
    pages: &[String],
    more: bool,
    problem: Option<&str>,
) -> Result<String, ReportError> {
    let rows = all.iter().filter(|l| l.fits(asked)).map(|it| {
        let (outcome, tone) = badge(it);
        Row {
            it,
            href: escaped(&it.path),
            class: tone.class(),
            mark: tone.mark(),
            outcome,
        }
    });
    let asked = &clip(asked, 200);
    let rows = Vec::from_iter(rows);
    let page = Shelf {
        can_compare: rows.iter().filter(|row| !row.it.is_test).count() >= 2,
        asked,
        problem,
        rows,
        total: all.len(),
        pages,
        more,
    };
    Ok(shown(page.render()?))
}

/// The outcome of a run. A green tick on a run that lost data would be misread, even if its
/// scenario expects that.
fn badge(run: &Listed) -> (&'static str, Tone) {
    let is_broken = (run.violated.iter())
        .any(|check| PROMISED.contains(&check.as_str()) || check == STALE_FENCE_ACCEPTED);
    match outcome_of(run.outcome) {
        _ if run.misses_threshold => ("Missed a threshold", Tone::Bad),
        (_, Tone::Good) if is_broken => ("Broken, as expected", Tone::Plain),
        outcome => outcome,
    }
}

/// A side-by-side comparison, with one column for each run.
#[derive(Clone, Debug, Default)]
pub struct Beside {
    pub runs: Vec<Listed>,
    /// The name of each row, and its cell for each run.
    pub rows: Vec<(String, Vec<String>)>,
}

#[derive(Template)]
#[template(path = "beside.html")]
struct Columns<'a> {
    heads: Vec<Head<'a>>,
    different: Vec<Cells<'a>>,
    equal: Vec<Cells<'a>>,
}

struct Head<'a> {
    run: &'a Listed,
    href: String,
    class: &'static str,
    outcome: String,
}

struct Cells<'a> {
    name: &'a str,
    all: &'a [String],
}

/// Renders the comparison as HTML.
///
/// # Errors
/// If the template cannot be rendered.
pub fn beside(it: &Beside) -> Result<String, ReportError> {
    let heads = it.runs.iter().map(|run| {
        let (said, tone) = badge(run);
        Head {
            run,
            href: escaped(&run.path),
            class: tone.class(),
            outcome: format!("{} {said}", tone.mark()),
        }
    });
    let rows = it.rows.iter().map(|(name, all)| Cells { name, all });
    let (different, equal): (Vec<_>, Vec<_>) =
        rows.partition(|row| row.all.windows(2).any(|w| w[0] != w[1]));
    let page = Columns {
        heads: heads.collect(),
        different,
        equal,
    };
    Ok(shown(page.render()?))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn run(path: &str, says: &str) -> Listed {
        Listed {
            path: path.into(),
            says: says.into(),
            seed: "7".into(),
            outcome: Some(Outcome::Violated),
            ..Listed::default()
        }
    }

    #[test]
    fn the_list_has_what_fits_every_word() {
        let all = [
            run("redis-a", "Two clients held one lock"),
            run("etcd-b", "<script>"),
        ];
        let html = list(&all, "REDIS two", &[], false, None).unwrap();
        assert!(html.contains("redis-a") && !html.contains("etcd-b"));
        assert!(
            list(&all, "seed 7", &[], false, None)
                .unwrap()
                .contains("etcd-b")
        );
        assert!(
            !list(&all, "", &[], false, None)
                .unwrap()
                .contains("<script")
        );
        assert!(
            !list(&all, "\"><script>", &[], false, None)
                .unwrap()
                .contains("<script")
        );
    }

    #[test]
    fn a_run_that_lost_data_gets_no_tick_and_its_row_comes_first() {
        let expected = |path, violated: &[&str]| Listed {
            outcome: Some(Outcome::AsExpected),
            violated: violated.iter().map(ToString::to_string).collect(),
            ..run(path, "")
        };
        let row =
            |name: &str, first: &str| (name.to_owned(), vec![first.to_owned(), "holds".to_owned()]);
        let it = Beside {
            runs: vec![
                expected("unfenced", &["lost-update"]),
                expected("fenced", &[]),
            ],
            rows: vec![row("deadlock", "holds"), row("lost-update", "violated")],
        };
        let html = beside(&it).unwrap();
        let at = |text: &str| html.find(text).unwrap();
        assert!(at("● Broken, as expected") < at("✓ As expected"));
        assert!(at("lost-update") < at("<details>") && at("<details>") < at("deadlock"));
    }

    #[test]
    fn the_list_gives_no_tick_to_a_run_that_lost_data() {
        for (check, badge) in [
            ("lost-update", "● Broken, as expected"),
            ("lease-overrun", "✓ As expected"),
        ] {
            let all = [Listed {
                outcome: Some(Outcome::AsExpected),
                violated: vec![check.into()],
                ..run("a", "")
            }];
            let html = list(&all, "", &[], false, None).unwrap();
            assert!(html.contains(badge), "{check}");
        }
    }

    #[test]
    fn fail_finds_what_has_failed() {
        let passed = Listed {
            outcome: Some(Outcome::AsExpected),
            ..run("a", "")
        };

        assert!(run("a", "").fits("fail") && !run("a", "").fits("pass"));
        assert!(passed.fits("pass") && !passed.fits("fail"));
        assert!(!Listed::default().fits("fail"));
    }

    #[test]
    fn what_differs_is_marked() {
        let cells = |a: &str, b: &str| vec![a.to_owned(), b.to_owned()];
        let it = Beside {
            runs: vec![run("a b", ""), run("c", "")],
            rows: vec![
                ("fair".into(), cells("holds", "violated")),
                ("herd".into(), cells("holds", "holds")),
            ],
        };
        let html = beside(&it).unwrap();
        assert!(html.contains("/runs/a%20b/report.html"));
        assert_eq!(html.matches("class=\"unmet\"").count(), 1);
    }
}
