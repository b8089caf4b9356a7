//! `fencepost report`: regenerates the reports of a run or a test.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use fencepost_checker::exit;
use fencepost_checker::judge::history_of;
use fencepost_reports::review::{self, REVIEW_FILE};
use fencepost_reports::suite::{self, RESULTS_FILE, Results};
use fencepost_reports::terminal::Digest;
use fencepost_reports::{Pass, ReportError};
use fencepost_systems::outputs;

use super::app::CaseFolder;
use super::process::fail;
use super::show;

/// Regenerate the reports of a run, a test or a review
///
/// This writes report.html, summary.md and junit.xml, or review.html and review.md.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The folder of a run, a test or a review
    #[arg(default_value = "runs/latest")]
    folder: PathBuf,
}

pub(crate) fn main(args: &Args) -> ExitCode {
    if let Some(case) = CaseFolder::recognize(&args.folder) {
        let test = show::near(&case.test);
        let what = format!("this folder is one case of a test; run `fencepost report {test}`");
        return fail(exit::USAGE, what);
    }

    let finished = outputs::check_finished(&args.folder);
    let is_review = args.folder.join(REVIEW_FILE).is_file();
    let files: &[&str] = if is_review {
        &review::PAGES
    } else {
        &outputs::REPORTS
    };
    if let Err(e) = finished.and_then(|()| outputs::check_files(&args.folder, files)) {
        return fail(exit::USAGE, e);
    }
    let written = if is_review {
        review::write(&args.folder).map(|grid| super::review::print(&args.folder, &grid))
    } else {
        write(&args.folder).map(|()| println!("{}", show::near(&args.folder.join("report.html"))))
    };
    match written {
        Ok(()) => ExitCode::SUCCESS,
        Err(e @ ReportError::Write { .. }) => fail(exit::HARNESS, e),
        Err(e) => fail(exit::USAGE, e),
    }
}

/// Writes the reports, and prints their headline.
fn write(folder: &Path) -> Result<(), ReportError> {
    if folder.join(RESULTS_FILE).is_file() {
        let results = Results::read(folder)?;
        suite::write_reports(folder, &results)?;
        println!("{}", suite::text(folder, &results));
    } else {
        // The folder of a gate has reports too, which those of an empty run must not replace.
        let files = [
            history_of(folder),
            folder.join("run.json"),
            folder.join("verdict.json"),
        ];
        if !files.iter().any(|file| file.exists()) {
            return Err(ReportError::NotAFolder(folder.into()));
        }
        println!(
            "{}\n",
            Digest::render(folder, Pass::default())?.explanation()
        );
    }
    Ok(())
}
