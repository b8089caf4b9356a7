//! Says what the test of an application has covered, and what it has not.

use fencepost_findings::app::{AppRequest, AppSummary};
use fencepost_findings::gaps::group;

use crate::read::metadata::shell_line;
use crate::read::suite::CALLS;
use crate::words::{clip, list, of};

/// The most names that a sentence lists. `test.json` has all of them.
const MOST_NAMES: usize = 20;

pub(crate) const SKIPPED: &str = "The harsher cases were left out, because they would repeat the \
    failure. They run once the finding is fixed or accepted.";

pub(crate) const ONE_INPUT: &str = "The result holds for this input only.";

/// Names the program under test.
pub(crate) fn program(app: &AppSummary) -> String {
    format!("Program: {}", clip(&shell_line(&app.program), 400))
}

/// A few sentences on the requests, the lock and the outcome.
pub(crate) fn sentences(app: &AppSummary) -> Vec<String> {
    let mut sentences = Vec::new();
    // A test that was killed has not saved its requests.
    if !app.requests.is_empty() {
        sentences.extend([sent(app), guarded(app)]);
    }

    sentences.push(outcome(app));
    sentences.extend(unread(app));
    if !app.ignored.is_empty() {
        sentences.push(format!("The comparison ignored {}.", names(&app.ignored)));
    }
    sentences.push(ONE_INPUT.into());
    sentences
}

fn sent(app: &AppSummary) -> String {
    let requests = app
        .requests
        .iter()
        .map(|request| (&*request.service, &*request.command));
    let services = group(requests).into_iter().map(|(service, commands)| {
        if service == CALLS {
            of(commands.len(), "outside call")
        } else {
            format!("{} to {service}", commands.len())
        }
    });

    let total = of(app.requests.len(), "request");
    format!(
        "The program sent {total}: {}.",
        names(&Vec::from_iter(services))
    )
}

fn guarded(app: &AppSummary) -> String {
    let [guarded, unguarded] = [true, false].map(|is_guarded| {
        let numbered = (1..).zip(&app.requests);
        let chosen = numbered.filter(|(_, request)| request.is_guarded == Some(is_guarded));
        Vec::from_iter(chosen.map(|(number, _)| number))
    });
    let tried = guarded.len() + unguarded.len();

    if tried == 0 {
        return "The test did not learn which of them the lock guards.".into();
    }
    if guarded.is_empty() {
        return format!("A rival was tried at {tried} of them, and none was guarded by a lock.");
    }

    let mut sentence = format!(
        "A rival was tried at {tried} of them. The lock guards {}",
        requests(&guarded)
    );
    if !unguarded.is_empty() {
        sentence += &format!(", but not {}", requests(&unguarded));
    }
    sentence + "."
}

fn requests(numbers: &[usize]) -> String {
    match numbers {
        [number] => format!("request {number}"),
        _ => format!("requests {}", ranges(numbers)),
    }
}

/// Ascending numbers as in `2 to 5, 7 and 9`.
fn ranges(numbers: &[usize]) -> String {
    let mut parts = Vec::new();
    for run in numbers.chunk_by(|number, next| number + 1 == *next) {
        match run {
            [first, _, .., last] => parts.push(format!("{first} to {last}")),
            _ => parts.extend(run.iter().map(ToString::to_string)),
        }
    }
    names(&parts)
}

fn outcome(app: &AppSummary) -> String {
    // If the serial runs disagree, no data is read, and the check decides alone.
    if app.has_check && app.read.is_empty() {
        return "The outcome consisted of `--check`, and of the outside calls if the serial runs \
            agreed on them."
            .into();
    }

    let mut parts = Vec::from_iter(
        app.read
            .iter()
            .map(|service| format!("the data in {service}")),
    );
    parts.push("the outside calls".into());
    parts.extend(app.has_check.then(|| "`--check`".to_owned()));
    format!("The outcome consisted of {}.", names(&parts))
}

/// Names the services whose data was not compared, if there are any.
pub(crate) fn unread(app: &AppSummary) -> Option<String> {
    (!app.unread.is_empty())
        .then(|| format!("The data in {} did not take part.", names(&app.unread)))
}

/// Names what the copies tried to reach in vain, if anything, and says how to redirect it.
pub(crate) fn refused(app: &AppSummary) -> Option<String> {
    (!app.refused.is_empty()).then(|| {
        format!(
            "The program's connections to {} were refused, because a copy reaches only the test's \
             services. To redirect one, add `--env NAME=VALUE`, with {{addr}}, {{store_addr}} or \
             {{calls_addr}} in the value.",
            names(&app.refused)
        )
    })
}

/// Whether the lock guards a request, as the cell of a table.
pub(crate) fn guard_label(request: &AppRequest) -> &'static str {
    match request.is_guarded {
        Some(true) => "yes",
        Some(false) => "no",
        None => "not tried",
    }
}

/// Joins the first names, and counts the others.
fn names(all: &[String]) -> String {
    let mut shown = Vec::from_iter(all.iter().take(MOST_NAMES).map(|name| clip(name, 200)));
    if all.len() > MOST_NAMES {
        shown.push(format!("{} more", all.len() - MOST_NAMES));
    }
    list(&Vec::from_iter(shown.iter().map(String::as_str)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn program_with(guards: &[Option<bool>]) -> AppSummary {
        let request = |is_guarded: &Option<bool>| AppRequest {
            service: "db".into(),
            command: "UPDATE".into(),
            is_guarded: *is_guarded,
        };
        AppSummary {
            requests: guards.iter().map(request).collect(),
            ..AppSummary::default()
        }
    }

    #[test]
    fn consecutive_numbers_form_a_range() {
        assert_eq!(ranges(&[2, 3, 4, 6, 7, 23]), "2 to 4, 6, 7 and 23");
    }

    #[test]
    fn an_untried_request_is_not_called_unguarded() {
        let sentence = |guards: &[Option<bool>]| guarded(&program_with(guards));

        assert!(sentence(&[None]).contains("did not learn"));
        assert!(sentence(&[Some(false), None]).contains("at 1 of them, and none was guarded"));
        assert!(
            sentence(&[Some(false), None, Some(true)])
                .ends_with("guards request 3, but not request 1.")
        );
    }
}
