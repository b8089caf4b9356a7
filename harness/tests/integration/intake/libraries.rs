//! Tests that `fencepost check` recognises the default log messages of programs such as client-go
//! and Patroni. It has a built-in mapping from each program's messages to lock events, and must
//! pick the right one by itself.

use super::{check_files, expect};

const OWNED: &str = "--model owner-mutex";

/// A mapping, the prefix of its lines, and its messages for a wait, a grant and the end of a hold.
const LIBRARIES: [[&str; 5]; 8] = [
    [
        "client-go",
        "I0317 CLOCK.100000       1 leaderelection.go:257] MESSAGE",
        "attempting to acquire leader lease shop/orders...",
        "successfully acquired lease shop/orders",
        "failed to renew lease shop/orders: timed out waiting for the condition",
    ],
    [
        "client-go",
        "I0317 CLOCK.100000       1 leaderelection.go:258] MESSAGE lock=\"shop/orders\"",
        "\"Attempting to acquire leader lease...\"",
        "\"Successfully acquired lease\"",
        "\"Failed to renew lease\" err=\"context deadline exceeded\"",
    ],
    [
        "client-go",
        r#"{"ts":"2026-03-17TCLOCKZ","msg":"MESSAGE","lock":"shop/orders"}"#,
        "Attempting to acquire leader lease...",
        "Successfully acquired lease",
        "Failed to renew lease",
    ],
    [
        "filelock",
        "2026-03-17 CLOCK,100 - filelock - DEBUG - MESSAGE on my orders.lock",
        "Attempting to acquire lock 1402000000HOST",
        "Lock 1402000000HOST acquired",
        "Lock 1402000000HOST released",
    ],
    [
        "liquibase",
        "[2026-03-17 CLOCK] INFO [liquibase.lockservice] MESSAGE",
        "Waiting for changelog lock....",
        "Successfully acquired change log lock",
        "Successfully released change log lock",
    ],
    [
        "patroni",
        "2026-03-17 CLOCK,100 INFO: MESSAGE",
        "no action. I am (pgHOST), a secondary, and following a leader (pg9)",
        "promoted self to leader by acquiring session lock",
        "demoting self because DCS is not accessible and I was a leader",
    ],
    [
        "python-redis-lock",
        "2026-03-17 CLOCK,100 - redis_lock - INFO - MESSAGE Lock('lock:orders').",
        "Failed to acquire",
        "Acquired",
        "Releasing",
    ],
    [
        "vault",
        "2026-03-17TCLOCK.100Z [INFO]  core: MESSAGE",
        "entering standby mode",
        "acquired lock, enabling active operation",
        "leadership lost, stopping active operation",
    ],
];

/// The logs of a host that holds the lock from second 11 to 20, of one that holds it from `second`
/// to 30, and of one that only waits.
fn logs([_, layout, wait, grant, end]: [&str; 5], second: u8) -> Vec<(String, String)> {
    let hosts = [
        vec![(10, wait), (11, grant), (20, end)],
        vec![(12, wait), (second, grant), (30, end)],
        vec![(13, wait)],
    ];
    let file = |(host, lines): (usize, &Vec<(u8, &str)>)| {
        let line = |(second, message): &(u8, &str)| {
            let text = layout.replace("CLOCK", &format!("09:00:{second}"));
            text.replace("MESSAGE", message)
                .replace("HOST", &host.to_string())
                + "\n"
        };
        (format!("{host}.log"), lines.iter().map(line).collect())
    };
    hosts.iter().enumerate().map(file).collect()
}

#[test]
fn each_library_is_recognised_and_named() {
    for library in LIBRARIES {
        for (second, exit) in [(25, 0), (15, 1)] {
            let (code, said) = check_files(&logs(library, second), OWNED);
            let is_named = said.contains(&format!("built-in mapping {};", library[0]));
            assert!(code == exit && is_named, "exit {code}: {said}");
        }
    }
    let folder = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/mappings")).unwrap();
    for path in folder.map(|entry| entry.unwrap().path()) {
        let is_tested = LIBRARIES
            .iter()
            .any(|library| path.file_stem().unwrap() == library[0]);
        assert!(is_tested, "{}", path.display());
    }
}

#[test]
fn a_built_in_mapping_can_be_named_or_saved_and_passed_back() {
    let dir = tempfile::tempdir().unwrap();
    for (n, library) in LIBRARIES.into_iter().enumerate() {
        let saved = dir.path().join(n.to_string()).display().to_string();
        check_files(
            &logs(library, 25),
            &format!("{OWNED} --save-mapping {saved}"),
        );
        for mapping in [&saved, library[0]] {
            let (code, said) =
                check_files(&logs(library, 15), &format!("{OWNED} --mapping {mapping}"));
            assert_eq!(code, 1, "{mapping}: {said}");
        }
    }
}

#[test]
fn a_built_in_mapping_does_not_hide_the_lines_of_other_locks() {
    let line =
        |second, host, message| format!("2026-03-17T09:00:{second}Z web-{host} INFO {message}\n");
    let text = line(10, 0, "Successfully acquired change log lock")
        + &line(11, 0, "Successfully released change log lock")
        + &line(12, 1, "Successfully acquired change log lock")
        + &line(13, 0, "acquired lock orders")
        + &line(14, 1, "acquired lock orders")
        + &line(15, 0, "released lock orders");
    expect(&text, OWNED, 6, "--mapping liquibase");
    expect(&text, &format!("{OWNED} --mapping liquibase"), 0, "");
}

#[test]
fn a_patroni_leader_is_known_by_its_reports_and_a_restart_is_no_overlap() {
    let line = |second, node, message| {
        format!(
            "2026-03-17 09:00:{second},100 pg{node} INFO: no action. I am (pg{node}), {message}\n"
        )
    };
    let (leads, follows) = (
        "the leader with the lock",
        "a secondary, and following a leader (pg2)",
    );
    let failover = line(10, 1, leads) + &line(50, 2, leads);
    expect(
        failover.clone() + &line(55, 1, leads),
        OWNED,
        1,
        "while pg1 held it",
    );
    expect(
        failover.clone() + &line(55, 1, follows),
        OWNED,
        5,
        "the release by pg1",
    );
    let promoted = "2026-03-17 09:00:05,100 pg1 INFO: acquired session lock as a leader\n";
    expect(
        promoted.to_owned() + &failover,
        "",
        2,
        "--model owner-mutex fits",
    );
}
