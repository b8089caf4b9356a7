//! Lets a test assert that the external programs that it needs are installed.
//!
//! A test that needs more than Rust and a C compiler is opt-in: it has the attribute
//! `#[ignore = "needs …"]`. If it is run without its prerequisite, it fails instead of skipping.

/// Asserts that these programs are on `PATH`.
///
/// # Panics
/// If a program is missing.
#[track_caller]
pub fn require(programs: &[&str]) {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found = |program: &str| std::env::split_paths(&path).any(|dir| dir.join(program).is_file());
    let missing: Vec<_> = programs.iter().filter(|program| !found(program)).collect();
    assert!(missing.is_empty(), "this test needs {missing:?} on PATH");
}
