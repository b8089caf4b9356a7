//! The "What happened" panel of `report.html`. For each finding, it has a sequence diagram, the
//! steps that led to the violation, and what to do about it.

use askama::Template;

use super::Panel;
use crate::ReportError;
use crate::draw::sequence::{self, Row};
use crate::explain::run_findings::{self, Account};
use crate::read::Run;
use crate::read::exhibit::Exhibit;
use crate::words::{clip, count, seconds};

pub(crate) const PANEL: Panel = Panel {
    id: "story",
    title: "What happened",
    open: true,
    body,
};

#[derive(Template)]
#[template(path = "story.html")]
struct Body<'a> {
    /// The position of the exhibit, counted from 1. The top of the page introduces the first.
    number: usize,
    is_alone: bool,
    account: Option<Account>,
    name: String,
    diagrams: String,
    has_server_lanes: bool,
    has_leases: bool,
    left_out: Option<String>,
    steps: Vec<Step<'a>>,
    command: Option<String>,
}

struct Step<'a> {
    id: String,
    index: u64,
    time: i64,
    when: String,
    text: &'a str,
    linked: bool,
}

fn body(run: &Run) -> Result<Option<String>, ReportError> {
    let mut html = String::new();
    for (number, exhibit) in (1..).zip(&run.exhibits) {
        html += &of_exhibit(run, exhibit, number).render()?;
    }
    Ok(Some(html).filter(|html| !html.is_empty()))
}

fn of_exhibit<'a>(run: &Run, exhibit: &'a Exhibit, number: usize) -> Body<'a> {
    let story = &exhibit.story;
    let step_of = |row: &Row| {
        // A lease's expiry has a time but no event of its own, so it matches by time alone.
        let same = |s: &fencepost_checker::verdict::Step| {
            s.time == row.at.time && (s.index == row.at.index || row.is_note())
        };
        // A step may cite the start of a fault, while its row stands where it was verified.
        let of_fault = |s: &fencepost_checker::verdict::Step| {
            row.stops_or_resumes() && row.events.contains(&s.index)
        };
        let exact = story.steps.iter().position(same);
        let position = exact.or_else(|| story.steps.iter().position(of_fault));
        position.map(|n| n + 1)
    };
    let mut diagram = sequence::rows(run, exhibit).unwrap_or_default();
    // A row can show several events. It links to the one that its step cites.
    let cited = Vec::from_iter(
        diagram
            .rows
            .iter()
            .map(|row| step_of(row).map_or(row.at.index, |number| story.steps[number - 1].index)),
    );
    for (row, index) in diagram.rows.iter_mut().zip(cited) {
        row.at.index = index;
    }
    let draw = |narrow| {
        sequence::draw(&diagram, narrow, &step_of, &|index| {
            run.links(exhibit, index)
        })
    };
    let diagrams = (!diagram.rows.is_empty()).then(|| draw(false) + &draw(true));

    let suffix = if number == 1 {
        String::new()
    } else {
        format!("-{number}")
    };
    let steps = (1..).zip(&story.steps).map(|(position, step)| Step {
        id: format!("step-{position}{suffix}"),
        index: step.index,
        time: step.time,
        when: seconds(step.time),
        text: &step.text,
        linked: run.links(exhibit, step.index),
    });

    Body {
        number,
        is_alone: run.exhibits.len() == 1,
        account: run_findings::account(run, exhibit),
        name: clip(run.name(), 60) + &suffix,
        diagrams: diagrams.unwrap_or_default(),
        has_server_lanes: !diagram.servers.is_empty(),
        has_leases: run.facts.system.lease,
        left_out: match diagram.left_out {
            0 => None,
            1 => Some("1 call".into()),
            calls => Some(format!("{} calls", count(calls))),
        },
        steps: steps.collect(),
        command: run.command(),
    }
}
