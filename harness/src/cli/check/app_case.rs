//! `fencepost check` for the folder of one case of `fencepost test --app`.

use std::process::ExitCode;

use fencepost_checker::exit;
use fencepost_secrets::out::raw;

use crate::cli::app::CaseFolder;
use crate::cli::process::fail;
use crate::cli::show;

/// Exits with 1 if the attempt has failed. Its JSON is the failed case, or else `null`.
pub(super) fn check(folder: &CaseFolder, json: bool) -> ExitCode {
    let failed = match fencepost_suite::failure_of_attempt(&folder.attempt) {
        Ok(failed) => failed,
        Err(e) => return fail(exit::MALFORMED, e),
    };

    if json {
        raw(serde_json::json!(failed));
    } else {
        if let Some(case) = &failed {
            if let Some(failure) = &case.failure {
                show::wrapped("Evidence: ", &failure.explanation);
            }
            show::wrapped("FAIL ", case.headline());
        } else {
            println!("This attempt shows no violation.");
        }
        let test = show::near(&folder.test);
        println!("For the traces, gaps and limits of its test, run: fencepost check {test}");
    }

    if failed.is_some() {
        ExitCode::from(exit::VIOLATED)
    } else {
        ExitCode::SUCCESS
    }
}
