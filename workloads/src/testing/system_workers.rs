//! Runs `system_workers.py`, which tests the error paths of the workers in `scenarios/systems/`.

use std::process::Command;

use fencepost_testkit::needs::left_out;

#[test]
fn the_workers_of_system_files_handle_uncertain_outcomes() {
    let output = Command::new("python3")
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .env(
            "PYTHONPATH",
            "kits/python:../scenarios/systems:../scenarios/systems/untried",
        )
        .args(["-B", "src/testing/system_workers.py"])
        .output();
    match output {
        Ok(out) => assert!(
            out.status.success(),
            "{}",
            String::from_utf8_lossy(&out.stderr)
        ),
        Err(e) => left_out(format!("python3 does not start: {e}")),
    }
}
