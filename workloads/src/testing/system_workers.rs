//! Runs `system_workers.py`, which tests the error paths of the workers in `scenarios/systems/`.

use std::process::Command;

#[test]
#[ignore = "needs python3"]
fn the_workers_of_system_files_handle_uncertain_outcomes() {
    let output = Command::new("python3")
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .env(
            "PYTHONPATH",
            "kits/python:../scenarios/systems:../scenarios/systems/untried",
        )
        .args(["-B", "src/testing/system_workers.py"])
        .output()
        .expect("this test needs python3");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stderr}");
}
