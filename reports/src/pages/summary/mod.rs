//! Lays out the `summary.md` of a run or a test, for the job summaries of CI systems.

mod run;
mod test;

pub(super) use self::run::of_run;
pub(super) use self::test::of_test;
use super::finding_text::FindingText;
use super::markdown::{Inline, Markdown};
use crate::words::Tone;

/// What every summary begins with.
struct Opening {
    headline: String,
    /// The outcome in a few words, and what it is the outcome of.
    outcome: (String, Tone),
    subject: String,
    /// Everything else that decides what the outcome means.
    remarks: Vec<String>,
    findings: Vec<FindingText>,
}

impl Opening {
    /// The status line is also how `harness/systems/src/outputs.rs` recognises the file as ours.
    fn begin(self) -> Markdown {
        let mut document = Markdown::default();
        document.heading(2, self.headline);

        let (words, tone) = self.outcome;
        let status = Inline::from(format!("{} ", tone.mark())).and(Inline::bold(&words));
        document.paragraph(status.and(format!(" · {}", self.subject)));
        for remark in self.remarks {
            document.paragraph(remark);
        }

        for finding in &self.findings {
            finding.write(&mut document);
        }
        document
    }
}
