//! Scales the number of cases that property tests and simulations generate.
//!
//! The default counts are small, because `cargo test` builds without optimisation. The campaign
//! `.ci/long properties` multiplies them.

use std::env::{self, VarError};

const VARIABLE: &str = "FENCEPOST_TEST_SCALE";

/// The number of cases to generate: `by_default`, times the variable `FENCEPOST_TEST_SCALE`.
///
/// # Panics
/// If the variable is not a positive integer, or is too large.
pub fn cases(by_default: u32) -> u64 {
    proptest_cases(by_default).into()
}

/// Like [`cases`], in the type that proptest takes.
pub fn proptest_cases(by_default: u32) -> u32 {
    scaled(by_default, env::var(VARIABLE))
        .unwrap_or_else(|| panic!("{VARIABLE} must be a small positive integer, such as 20"))
}

fn scaled(by_default: u32, variable: Result<String, VarError>) -> Option<u32> {
    if variable == Err(VarError::NotPresent) {
        return Some(by_default);
    }
    let scale: u32 = variable.ok()?.parse().ok()?;
    by_default.checked_mul(scale).filter(|_| scale > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_positive_integer_scales_a_count() {
        assert_eq!(scaled(7, Err(VarError::NotPresent)), Some(7));
        assert_eq!(scaled(7, Ok("20".into())), Some(140));
        for invalid in ["0", "", "many", "1.5", "4000000000"] {
            assert_eq!(scaled(7, Ok(invalid.into())), None, "{invalid}");
        }
    }
}
