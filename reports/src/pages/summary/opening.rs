//! The part of a `summary.md` that runs and tests share.

use crate::pages::finding_text::FindingText;
use crate::pages::markdown::{Inline, Markdown};
use crate::words::Tone;

/// What every summary begins with.
pub(super) struct Opening {
    pub headline: String,
    /// The outcome in a few words, and what it is the outcome of.
    pub outcome: (String, Tone),
    pub subject: String,
    /// What else a reader must know before the findings.
    pub remarks: Vec<String>,
    pub findings: Vec<FindingText>,
}

impl Opening {
    /// The status line is also how `harness/systems/src/outputs.rs` recognises the file as ours.
    pub(super) fn begin(self) -> Markdown {
        let mut document = Markdown::default();
        document.heading(2, &self.headline);

        let (words, tone) = self.outcome;
        let status = Inline::from(format!("{} ", tone.mark())).and(Inline::bold(&words));
        document.paragraph(status.and(format!(" · {}", self.subject)));
        for remark in self.remarks {
            document.paragraph(remark);
        }

        for finding in &self.findings {
            finding.write(&mut document, &self.headline);
        }
        document
    }
}
