//! Brings the `verdict.json` of an older release up to date as it is read. The texts here are those
//! that older releases wrote, so they stay as they are when a message changes.

use crate::verdict::{MissingToken, VerdictFile};

impl VerdictFile {
    /// Fills in the fields that an older release recorded only as a warning.
    #[must_use]
    pub fn upgraded(mut self) -> VerdictFile {
        if self.missing_token.is_none() {
            self.missing_token = missing_token(&self.warnings);
        }
        self
    }
}

fn missing_token(warnings: &[String]) -> Option<MissingToken> {
    let warning = warnings
        .iter()
        .find(|warning| warning.starts_with("the lock returns no fencing token"))?;

    Some(MissingToken {
        waives_lost_update: warning.contains("lost-update"),
        warning: warning.clone(),
    })
}
