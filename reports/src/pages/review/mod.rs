//! Renders `review.html` and `review.md`, from which a design review can choose a lock. Everything
//! on them comes from the saved folders of the candidates' tests and loads.

mod markdown;
mod page;

use std::path::{Path, PathBuf};

use askama::Template;

use self::page::{Column, Entry, GridRow, LEGEND, LOAD, Load, OVERLOAD, Page, SETTINGS};
use crate::ReportError;
use crate::draw::sequence;
use crate::explain::headline::sentence;
use crate::explain::review::cell::{Cell, Grade};
use crate::explain::review::conclusions::{conclusions, headline};
use crate::explain::suite::aliases::with_lock_alias;
use crate::explain::suite::findings::Finding;
use crate::explain::suite::server_story;
use crate::explain::whose_store;
use crate::pages::code::{with_code, without_code};
use crate::pages::comparison::overload_mark;
use crate::pages::report::shown;
use crate::pages::terminal::Digest;
use crate::pages::{files, link};
use crate::read::batch::row::{Came, Planned, Row};
use crate::read::metadata::shell_line;
use crate::read::review::{self, Candidate, Event, Test};
pub use crate::read::review::{OVERLOAD_FILE, REVIEW_FILE, holder_cases, server_cases};
use crate::read::suite::CaseResult;
use crate::read::{Pass, Run};
use crate::words::{clip, ms, of, rate, seconds};

/// The files that [`write`] writes.
pub const PAGES: [&str; 2] = ["review.html", "review.md"];

/// A short form of the review's grid, for a terminal.
#[derive(Clone, Debug)]
pub struct Overview {
    pub headline: String,
    pub candidates: Vec<String>,
    /// Each row has an event, and then a grade for each candidate.
    pub rows: Vec<Vec<String>>,
    /// Why runs have no results, each with the name of its candidate.
    pub errors: Vec<String>,
    /// Whose stores the candidates were tested with.
    pub stores: String,
    /// For each cell that depends on a race, a run that tries its case again.
    pub races: Vec<Planned>,
}

#[derive(Template)]
#[template(path = "review.html")]
struct Html<'a> {
    review_css: &'static str,
    page: &'a Page<'a>,
}

/// Writes [`PAGES`] into the folder of a review.
///
/// # Errors
/// If `review.json` is missing or malformed, or a page cannot be written.
pub fn write(folder: &Path) -> Result<Overview, ReportError> {
    let candidates = review::read(folder)?;
    let page = Page::of(folder, &candidates);

    // A test writes a report only for a case that has failed.
    let entries = page.rows.iter().flat_map(|row| &row.entries);
    for case in entries.filter_map(|entry| case_folder(&entry.cell)) {
        if !case.join("report.html").exists() {
            Digest::render(&case, Pass::default())?;
        }
    }

    let html = Html {
        review_css: include_str!("../../../assets/review.css"),
        page: &page,
    };
    files::write(folder, PAGES[0], &shown(html.render()?))?;
    files::write(folder, PAGES[1], &markdown::of_review(&page))?;
    let short = |row: &GridRow| {
        let labels = row.entries.iter().map(|entry| entry.label.clone());
        std::iter::once(row.title.clone()).chain(labels).collect()
    };
    let cells = page.rows.iter().flat_map(|row| &row.entries);
    let races = cells.filter_map(|entry| entry.cell.source.filter(|_| entry.cell.is_race));
    let again = |(test, case): (&Test, &CaseResult)| {
        let mut planned = test.planned.clone();
        planned.test.get_or_insert_default().case = Some(case.id.clone());
        planned
    };
    Ok(Overview {
        races: races.map(again).collect(),
        rows: page.rows.iter().map(short).collect(),
        candidates: page.columns.into_iter().map(|c| c.name).collect(),
        headline: page.headline,
        stores: page.stores,
        errors: page.errors,
    })
}

impl<'a> Page<'a> {
    fn of(folder: &Path, candidates: &'a [Candidate]) -> Page<'a> {
        let cells_of = |candidate| Event::ALL.map(|event| Cell::of(event, candidate));
        let cells: Vec<_> = candidates.iter().map(cells_of).collect();
        let pairs = || candidates.iter().zip(&cells);
        let named: Vec<_> = pairs().map(|(c, cells)| (&*c.name, &cells[..])).collect();
        let was_overloaded = candidates.iter().any(|candidate| {
            candidate.load_was_overloaded || candidate.tests.iter().any(|test| test.was_overloaded)
        });
        let has_grade = cells.iter().flatten().any(|c| c.grade != Grade::NotTested);
        let headline = if was_overloaded && has_grade {
            "The machine was overloaded, so this review grades the candidates but does not rank them".into()
        } else {
            headline(&named)
        };
        let columns: Vec<Column> = pairs().map(|(c, cells)| column(c, cells)).collect();
        let mut rows = Vec::from(Event::ALL.map(|event| GridRow {
            title: sentence(event.clause()).trim_end_matches('.').into(),
            entries: Vec::new(),
        }));
        let mut errors = Vec::new();
        for (x, (candidate, cells)) in (1..).zip(candidates.iter().zip(cells)) {
            for (y, (row, cell)) in (1..).zip(rows.iter_mut().zip(cells)) {
                let id = format!("cell-{y}-{x}");
                row.entries.push(entry(id, folder, candidate, cell));
            }
            let error = |why: &String| {
                format!(
                    "{} could not be tested in some or all events: {why}",
                    candidate.name
                )
            };
            errors.extend(candidate.error.iter().map(error));
        }
        let loads = || columns.iter().filter_map(|column| column.load.as_ref());
        let rates = loads().map(|load| load.target.max(load.throughput));
        Page {
            longest_ms: loads().map(|load| load.p99_ms).fold(0.0, f64::max),
            highest_rate: rates.fold(0.0, f64::max),
            headline,
            stores: stores(candidates),
            errors,
            was_overloaded,
            columns,
            rows,
        }
    }

    fn latency_width(&self, ms: &f64) -> String {
        percent(*ms, self.longest_ms)
    }

    fn rate_width(&self, rate: &f64) -> String {
        percent(*rate, self.highest_rate)
    }
}

fn stores(candidates: &[Candidate]) -> String {
    let own = Vec::from_iter(candidates.iter().filter_map(|candidate| {
        let store = whose_store::name(candidate.store_test()?.0);
        Some(format!("{} was also tested with {store}.", candidate.name))
    }));
    if own.is_empty() {
        whose_store::of_test(None)
    } else {
        format!("The events ran on Fencepost's own store. {}", own.join(" "))
    }
}

fn percent(part: f64, whole: f64) -> String {
    format!("{:.1}%", 100.0 * part / whole.max(f64::MIN_POSITIVE))
}

fn column(candidate: &Candidate, cells: &[Cell]) -> Column {
    let row = (candidate.load.as_ref()).filter(|_| !candidate.load_was_overloaded);
    Column {
        name: candidate.name.clone(),
        conclusions: conclusions(cells),
        load: row.filter(|row| row.is_measured()).and_then(load),
        load_note: match row {
            None if candidate.load_was_overloaded => "the machine was overloaded".into(),
            // The top of the page has the error of a run that did not finish.
            Some(row) if row.outcome == Came::WELL || !row.is_final() => String::new(),
            Some(row) => row.reason.clone(),
            None => "its load did not run".into(),
        },
        settings: settings(candidate),
    }
}

fn load(row: &Row) -> Option<Load> {
    let figures = &row.figures;
    let (p50_ms, p99_ms) = figures.acquire_p50_ms.zip(figures.acquire_p99_ms)?;
    let (throughput, target) = figures.throughput.zip(figures.target_rate)?;
    Some(Load {
        p50_ms,
        p99_ms,
        throughput,
        target,
        latency_text: format!("{} / {}{}", ms(p50_ms), ms(p99_ms), overload_mark(row)),
        throughput_text: format!("{} of {}", rate(throughput), rate(target)),
    })
}

fn settings(candidate: &Candidate) -> [String; 6] {
    let planned = &candidate.settings;
    let first = |of_servers| candidate.tests(of_servers).next()?.results.as_ref();
    let (holders, servers) = (first(false), first(true));
    let facts = holders
        .into_iter()
        .chain(servers)
        .map(|test| &test.lock)
        .next();
    let of_load = candidate
        .load
        .as_ref()
        .and_then(|row| row.promises.as_ref());
    let version = facts.or(of_load).map_or("", |facts| &facts.version);
    let nodes = servers.and_then(|test| test.servers);
    let mut place = Vec::from_iter(nodes.map(|servers| of(servers.nodes, "server")));
    place.extend(planned.host.iter().chain(&planned.image).cloned());
    let mut lock = Vec::new();
    if let Some(facts) = facts {
        let tokens = if facts.fence { "fencing" } else { "no" };
        lock.push(format!("{tokens} tokens"));
    }
    for (test, events) in [(holders, "holder"), (servers, "server")] {
        let lease = test.and_then(|test| test.lease_ms);
        lock.extend(lease.map(|ms| format!("{} s lease in {events} events", ms as f64 / 1e3)));
    }
    let params = Some(planned.params.join(", ")).filter(|text| !text.is_empty());
    [
        format!("{} {version}", planned.system),
        place.join(", "),
        lock.join(", "),
        params.unwrap_or("defaults".into()),
        planned.worker.clone().unwrap_or("built in".into()),
        whose_store::or_ours(candidate.store_test().map(|(own, _)| own)),
    ]
}

fn entry<'a>(id: String, folder: &Path, candidate: &Candidate, cell: Cell<'a>) -> Entry<'a> {
    let short = |text: &String| clip(&without_code(text), 90);
    let mut lines: Vec<String> = cell.answers.iter().map(short).collect();
    lines.extend((cell.unavailable.iter()).map(|time| format!("Unavailable {time}")));
    lines.extend(cell.caveat.map(|caveat| format!("({caveat})")));
    let (class, story) = match cell.grade {
        Grade::Safe => ("good", None),
        Grade::NotTested => ("idle", None),
        Grade::NeedsTokens => ("unsure", cell.source.and_then(story)),
        Grade::Unsafe | Grade::Failed => ("bad", cell.source.and_then(story)),
    };
    let (diagrams, trace) = story.unwrap_or_default();
    let race = match cell.tries {
        (broken, tries) if cell.is_race || tries > 1 => format!(" (broke in {broken} of {tries})"),
        _ => String::new(),
    };
    let repeat = cell.source.map(|(_, case)| shell_line(&case.repeat));
    Entry {
        id,
        candidate: candidate.name.clone(),
        class,
        label: format!("{}{race}", cell.grade.label()),
        lines,
        repeat: repeat.unwrap_or_default(),
        report: link_to_case(folder, &cell).unwrap_or_default(),
        diagrams,
        trace,
        cell,
    }
}

/// The folder of the case that has decided a cell.
fn case_folder(cell: &Cell) -> Option<PathBuf> {
    let (test, case) = cell.source?;
    case.dir(&test.dir).filter(|folder| folder.is_dir())
}

/// The link from the page in the folder `review` to the report of a cell's case.
fn link_to_case(review: &Path, cell: &Cell) -> Option<String> {
    let folder = case_folder(cell)?;
    Some(link::report(folder.strip_prefix(review).ok()?.to_str()?))
}

/// The diagrams of the violation in a case, and its trace as text.
fn story((test, case): (&Test, &CaseResult)) -> Option<(String, Vec<String>)> {
    let folder = case.dir(&test.dir)?;
    let run = Run::load(&folder, Pass::default()).ok()?;
    let results = test.results.as_ref()?;
    let (diagram, trace) = match results.servers.and(Finding::of(case)) {
        Some(finding) => {
            let whole = finding.whole_trace(&test.dir).unwrap_or_default();
            let rows = server_story::story(&whole, finding.failure);
            let diagram = sequence::finding(&test.dir, results, &finding, &run);
            (Some(diagram), server_story::table(&rows, 120))
        }
        None => {
            let steps = run.lead().into_iter().flat_map(|lead| &lead.story.steps);
            let lines = steps.map(|s| format!("{}  {}", seconds(s.time), with_lock_alias(&s.text)));
            let diagram = run.lead().and_then(|lead| sequence::rows(&run, lead));
            (diagram, lines.collect())
        }
    };
    let diagram = diagram.filter(|it| !it.rows.is_empty() && !it.clients.is_empty());
    let diagrams = diagram.map(|diagram| {
        let draw = |narrow| sequence::draw(&diagram, narrow, &|_| None, &|_| false);
        draw(false) + &draw(true)
    });
    Some((diagrams.unwrap_or_default(), trace))
}
