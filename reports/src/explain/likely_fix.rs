//! Suggests a fix for a finding of `fencepost test`.

use std::path::Path;

use fencepost_findings::advice;

use super::headline::remedy;
use super::suite::findings::Finding;
use crate::read::{Pass, Run};

/// The fix of the finding's diagnosis. A scenario of `--thorough` has no diagnosis, so its history
/// may point to a fix instead. `test` is the folder of the test.
pub(crate) fn likely_fix<'a>(finding: &Finding<'a>, test: &Path) -> Option<&'a str> {
    if finding.is_limit {
        return Some(advice::FENCE_THE_STEP.text);
    }

    let failure = finding.failure;
    let is_diagnosed =
        failure.trigger.is_some() || failure.fault.is_some() || failure.app.is_some();
    if finding.case.advice.is_some() || is_diagnosed {
        return finding.case.advice.as_deref();
    }
    let run = Run::load(&finding.case.dir(test)?, Pass::default()).ok()?;
    Some(remedy::of(&finding.failure.check, &run)?.text)
}
