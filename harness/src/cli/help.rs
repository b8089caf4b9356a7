//! The top-level `--help`, which groups the commands by task.

use std::fmt::Write as _;

use clap::Command;

/// The headings of `--help`, each with its commands. Clap itself can only print one flat list.
const GROUPS: [(&str, &[&str]); 6] = [
    ("Start here", &["init", "test", "run", "ci", "explain"]),
    (
        "Work with results",
        &["accept", "check", "report", "compare", "serve"],
    ),
    ("Compare locks", &["review", "matrix", "risk", "bench"]),
    ("Search for bugs", &["hunt", "shrink", "worker-check"]),
    ("Look things up", &["list", "schema", "man"]),
    (
        "Set up this machine",
        &["doctor", "selftest", "images", "heal", "completions"],
    ),
];

pub(super) const EXAMPLES_AND_EXIT_CODES: &str = "\
Examples:
  fencepost run kleppmann-pause                 See a lock lose an update
  fencepost init --system redis                 Write a gate for your own lock
  fencepost test --system redis -- ./my_worker  Find bugs in your own lock
  fencepost test --app --system redis -- ./job  Find bugs in how a job locks
  fencepost run --system etcd --faults all      Run etcd under every fault
  fencepost explain manual                      Find the guide for your job
  fencepost explain lost-update                 Read what a check means
  fencepost help run                            Show a command's options

Exit codes (see `fencepost explain outcomes`):
  0  result as expected        5    undecided
  1  unexpected violation      6    malformed history or saved result
  2  invalid argument or file  7    expected violation not seen
  3  harness failure           8    internal error in the checker
  4  fault not applied         9    threshold exceeded
                               130  interrupted";

/// Replaces the flat list of commands in the help of `program` with [`GROUPS`].
pub(super) fn grouped(program: Command) -> Command {
    let style = program.get_styles().get_header();
    let mut text = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        let _ = writeln!(text, "\n{style}{heading}:{style:#}");
        for name in names {
            let about = program.find_subcommand(name).and_then(Command::get_about);
            let _ = writeln!(text, "  {name:<12}  {}", about.cloned().unwrap_or_default());
        }
    }
    let _ = write!(
        text,
        "\n{style}Options:{style:#}\n{{options}}{{after-help}}"
    );
    program.help_template(text)
}
