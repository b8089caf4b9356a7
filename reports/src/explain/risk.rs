//! Computes the 95% confidence bounds that reports give for a failure rate. For example, if none of
//! 300 trials failed, the rate is at most about 1%.

/// The standard normal quantile for a two-sided 95% interval.
const Z: f64 = 1.959_963_984_540_054;

/// The 95% Wilson interval for `hits` successes in `n` trials. `n` must not be 0.
pub fn share(hits: u64, n: u64) -> (f64, f64) {
    wilson(hits as f64 / n as f64, n as f64, Z)
}

/// The Wilson interval for a share `p` of `n` trials, with `z` standard deviations on each side.
pub fn wilson(p: f64, n: f64, z: f64) -> (f64, f64) {
    let z2 = z * z / n;
    let middle = p + z2 / 2.0;
    let half = z * (p * (1.0 - p) / n + z2 / (4.0 * n)).sqrt();
    let bound = |x: f64| (x / (1.0 + z2)).clamp(0.0, 1.0);
    (bound(middle - half), bound(middle + half))
}

/// The 95% upper bound on the probability of an event that occurred in none of `n` trials.
pub fn at_most(n: u64) -> f64 {
    1.0 - 0.05_f64.powf(1.0 / n.max(1) as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_have_the_intervals_of_the_textbook() {
        // 68 of 176: 31.8 to 46.0 %; 1 of 131: 0.1 to 4.2 %.
        for (hits, n, low, high) in [
            (68, 176, 0.3177, 0.460),
            (1, 131, 0.001, 0.042),
            (0, 10, 0.0, 0.278),
        ] {
            let (a, b) = share(hits, n);
            assert!(
                (a - low).abs() < 6e-4 && (b - high).abs() < 6e-4,
                "{hits} of {n}: {a} {b}"
            );
        }
        // R: prop.test(18, 100, correct = FALSE)
        let (low, high) = wilson(0.18, 100.0, 1.96);
        assert!((low - 0.1170).abs() < 5e-4 && (high - 0.2667).abs() < 5e-4);
    }

    #[test]
    fn what_was_never_seen_is_rarer_the_longer_one_looks() {
        // The rule of three.
        assert!((at_most(300) - 3.0 / 300.0).abs() < 1e-4);
        assert!((at_most(1) - 0.95).abs() < 1e-12);
    }
}
