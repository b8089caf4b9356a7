//! Checks the histories in `samples/`. Each is an edge case of the input that once got a wrong
//! verdict, such as a byte order mark or an operation that the model does not have.

use crate::common::check::of_file;
use crate::common::repo;

/// The file, the model with any further options, and the expected exit code.
const SAMPLES: &[(&str, &str, i32)] = &[
    ("bom.jsonl", "register", 0),
    ("cas-read-of-nothing.jsonl", "cas-register", 1),
    ("completion-other-key.jsonl", "register", 6),
    ("downgrade-bad.jsonl", "reentrant-shared", 1),
    ("downgrade-good.jsonl", "reentrant-shared", 0),
    ("emoji-array.json", "register", 0),
    ("emoji-lines.jsonl", "register", 0),
    ("equal-times-own-order.jsonl", "register", 1),
    ("fence-as-text-float.jsonl", "fenced-mutex", 6),
    ("independent-bad.edn", "register --independent", 1),
    ("independent-good.edn", "register --independent", 0),
    ("jepsen-log-blanks.log", "cas-register", 1),
    ("only-unknown.jsonl", "fenced-mutex", 5),
    ("owner-is-the-client.edn", "fenced-mutex", 0),
    ("partial-transaction.edn", "multi-register", 6),
    ("string-clients-double-fence.jsonl", "fenced-mutex", 1),
    ("two-keys-violated.jsonl", "register", 1),
    ("unknown-op-bank.edn", "register", 6),
    ("unknown-op-mutex-free.jsonl", "mutex", 6),
    ("unknown-op-register-get.jsonl", "register", 6),
    ("unsorted-stale-read.jsonl", "register", 1),
    ("value-7-and-7.0.jsonl", "register", 0),
    ("value-set-order.edn", "register", 0),
    (
        "fence-max-then-ghost.jsonl",
        "fenced-mutex --engine auto",
        1,
    ),
    (
        "fence-max-then-ghost.jsonl",
        "fenced-mutex --engine search",
        1,
    ),
    (
        "fence-max-then-ghost.jsonl",
        "fenced-mutex --engine both",
        1,
    ),
];

#[test]
fn every_sample_gets_its_exit_code() {
    let dir = repo("harness/tests/integration/intake/samples");
    for (file, options, expected) in SAMPLES {
        let mut args = vec!["--model"];
        args.extend(options.split(' '));
        let (code, text) = of_file(&dir.join(file), &args);
        assert_eq!(code, *expected, "{file} with {options}: {text}");
        // A missing file must not pass as a malformed one.
        assert!(dir.join(file).is_file(), "{file}");
    }
}
