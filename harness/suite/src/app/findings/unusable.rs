//! Recognises from the serial runs a program that cannot be tested, and says what to do about it.

use crate::app::cases::outcome::{self, Difference};
use crate::app::cases::plan::{Plan, Timing};
use crate::app::cases::recording::{Name, Recording};
use crate::app::cases::reference::Reference;
use crate::app::cases::request::Role;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Unusable {
    #[error("the program fails by itself: {run} exited with code {code}{output}")]
    FailsAlone {
        run: &'static str,
        code: i32,
        output: String,
    },
    #[error("the program did not end; if it never does, add --daemon")]
    NeverEnds,
    #[error("the program ended by itself{output}; remove --daemon, unless that is an error")]
    DaemonEnds { output: String },
    #[error(
        "the program sent no request to the test's services{output}. Point it to them with --env, as in --env 'DB_ADDR={{addr}}'"
    )]
    SendsNothing { output: String },
    #[error("--check fails after an undisturbed run{output}")]
    CheckFails { output: String },
    #[error(
        "the program changed no data that Fencepost can read, and made no outside call, so no case could show a bug. Give it work with --setup, whose output is in logs/setup.log, or add --check"
    )]
    DoesNoWork,
    #[error(
        "the program never has the same outcome twice. One run had {0}, and another did not. Make its input fixed, or add --check"
    )]
    Varies(String),
}

/// The last lines of a program, as the end of a sentence.
pub(crate) fn quote(output: &[String]) -> String {
    if output.is_empty() {
        return String::new();
    }
    format!(". Its last output was: {}", output.join(" | "))
}

/// Checks one serial case.
pub(crate) fn check_runs(case: &Recording, is_daemon: bool) -> Result<(), Unusable> {
    for copy in &case.copies {
        let output = quote(&copy.output);

        // A lock may outlast its run, and so turn the next one away.
        let is_later_day = case.plan
            == Plan::Serial {
                timing: Timing::OnThreeDays,
            };
        let run = match copy.name {
            Name::A => "its first run",
            _ if is_later_day => "a run on the next day",
            _ => continue,
        };
        match copy.exit {
            Some(_) if is_daemon => return Err(Unusable::DaemonEnds { output }),
            None if !is_daemon => return Err(Unusable::NeverEnds),
            Some(code @ 1..) => return Err(Unusable::FailsAlone { run, code, output }),
            _ => {}
        }
        if copy.name == Name::A
            && copy
                .requests
                .iter()
                .all(|sent| sent.role == Role::Keepalive)
        {
            return Err(Unusable::SendsNothing { output });
        }
    }

    let mut failed_checks = case.observations.iter().flat_map(|seen| &seen.failed_check);
    failed_checks.next().map_or(Ok(()), |output| {
        Err(Unusable::CheckFails {
            output: quote(output),
        })
    })
}

/// Checks that the serial outcomes can serve as a reference.
pub(crate) fn check_outcomes(reference: &Reference, cases: &[&Recording]) -> Result<(), Unusable> {
    // On another day, a program may rightly do other work.
    let on_same_day = cases.iter().filter(|case| {
        case.plan
            != Plan::Serial {
                timing: Timing::OnThreeDays,
            }
    });
    let compared = if reference.rules.is_daemon {
        usize::MAX
    } else {
        1
    };
    let observations = on_same_day.flat_map(|case| case.observations.iter().take(compared));
    let outcomes = Vec::from_iter(observations.map(|seen| &seen.outcome));

    if outcomes.iter().all(|own| outcome::size(own) == 0) {
        return Err(Unusable::DoesNoWork);
    }
    for pair in outcomes.windows(2) {
        let [one, other] = [pair[0], pair[1]].map(|own| reference.ignored.apply(own));
        let Difference { extra, missing } = Difference::between(&one, &other);
        if let Some(row) = extra.lines().into_iter().chain(missing.lines()).next() {
            return Err(Unusable::Varies(row));
        }
    }
    Ok(())
}
