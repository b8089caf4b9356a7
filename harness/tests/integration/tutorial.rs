//! Tests that the tutorials in docs/guides/ work, by following their code blocks in order and
//! comparing the output. It also runs the pytest and `cargo test` examples in docs/guides/kits.md.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use crate::common::{PROGRAM, code, repo, require, stdout, told};

/// The language and the text of each fenced block, in order.
fn blocks(page: &str) -> impl Iterator<Item = (&str, &str)> {
    let fenced = page.split("```").skip(1).step_by(2);
    fenced.map(|block| block.split_once('\n').unwrap())
}

/// The path and the text of the block in this language whose first line is a comment with a path.
fn file_in_kits_guide(language: &str) -> (String, String) {
    let page = fs::read_to_string(repo("docs/guides/kits.md")).unwrap();
    let file = blocks(&page)
        .filter(|(of, _)| *of == language)
        .find_map(|(_, text)| match text.lines().next()?.split_once(' ')? {
            ("#" | "//", path) => Some((path.to_owned(), text.to_owned())),
            _ => None,
        });
    file.unwrap_or_else(|| panic!("kits.md shows no file in {language}"))
}

#[test]
fn kits_guide_shows_a_test_for_each_language() {
    for language in ["python", "rust", "java", "go", "js"] {
        let (path, _) = file_in_kits_guide(language);
        assert!(path.to_lowercase().contains("test"), "{path}");
    }
}

/// Runs a script with `fencepost` and the Python kit available, as the page's setup arranges.
fn shell(dir: &Path, script: &str) -> Output {
    let bin = Path::new(PROGRAM).parent().unwrap();
    let path = format!("{}:{}", bin.display(), std::env::var("PATH").unwrap());
    Command::new("bash")
        .args(["-e", "-c", script])
        .env("PATH", path)
        .env("PYTHONPATH", repo("workloads/kits/python"))
        .current_dir(dir)
        .output()
        .unwrap()
}

/// Applies a diff that has one hunk and no header.
fn patch(file: &Path, diff: &str) {
    let without = |sign: char| -> String {
        let kept = diff.lines().filter(|line| !line.starts_with(sign));
        kept.map(|line| &line[1..]).collect::<Vec<_>>().join("\n")
    };
    let (before, after) = (without('+'), without('-'));
    let text = fs::read_to_string(file).unwrap();
    assert!(text.contains(&before), "the diff does not apply:\n{diff}");
    fs::write(file, text.replace(&before, &after)).unwrap();
}

/// Follows a guide, whose `diff` block fixes the file `buggy`. Returns the exit codes of its
/// commands.
pub fn follow(guide: &str, buggy: &str) -> Vec<i32> {
    let page = fs::read_to_string(repo(&format!("docs/guides/{guide}.md"))).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let mut expected = 1;
    let mut printed = String::new();
    let mut codes = Vec::new();
    for (language, text) in blocks(&page) {
        match language {
            "python" => {
                let name = text.lines().next().unwrap().strip_prefix("# ").unwrap();
                fs::write(dir.path().join(name), text).unwrap();
            }
            "diff" => {
                patch(&dir.path().join(buggy), text);
                expected = 0;
            }
            "sh" => {
                let out = shell(dir.path(), text);
                assert_eq!(code(&out), expected, "{text}\n{}", told(&out));
                codes.push(expected);
                printed = stdout(&out);
            }
            // Names and times vary between runs, so only the finding and its command are compared.
            "text" => {
                let is_stable = |line: &&str| {
                    ["FAIL  release/", "FAIL  store/", "  sent from", "Repeat:"]
                        .iter()
                        .any(|start| line.starts_with(start))
                };
                for line in text.lines().filter(is_stable) {
                    assert!(printed.contains(line), "{line:?} is not in:\n{printed}");
                }
            }
            other => panic!("this test cannot follow a block of {other:?}"),
        }
    }
    codes
}

#[test]
#[ignore = "needs redis-server and python3"]
fn the_lock_of_the_tutorial_fails_until_it_is_fixed() {
    require(&["redis-server", "python3"]);
    assert_eq!(follow("testing-a-lock", "locklib.py"), [1, 1, 0, 0]);
}

/// Saves the guide's block in this language beside the worker of `init`. The runner must pass that
/// worker, and must fail it with a finding once its release no longer checks the owner.
fn runs_from_a_test_suite(language: &str, worker: &str, runner: &str) {
    let (path, text) = file_in_kits_guide(language);
    let dir = tempfile::tempdir().unwrap();
    let init = format!("fencepost init --lang {language} --system redis");
    assert_eq!(code(&shell(dir.path(), &init)), 0);
    let project = dir.path().join("lock-test");
    let file = project.join(path);
    fs::create_dir_all(file.parent().unwrap()).unwrap();
    fs::write(file, text).unwrap();
    let out = shell(&project, runner);
    assert_eq!(code(&out), 0, "{}", told(&out));
    assert!(stdout(&out).contains("1 passed"), "{}", told(&out));

    let source = fs::read_to_string(project.join(worker)).unwrap();
    let delete = "then return redis.call('DEL'";
    let buggy = source.replace(delete, &format!("or true {delete}"));
    fs::write(project.join(worker), buggy).unwrap();
    let out = shell(&project, runner);
    assert_ne!(code(&out), 0, "{}", told(&out));
    assert!(stdout(&out).contains("Repeat: "), "{}", told(&out));
}

#[test]
#[ignore = "needs redis-server and pytest"]
fn the_test_runs_from_pytest() {
    require(&["redis-server", "pytest"]);
    runs_from_a_test_suite("python", "worker.py", "pytest");
}

#[test]
#[ignore = "needs redis-server"]
fn the_test_runs_from_cargo_test() {
    require(&["redis-server"]);
    let runner = "cargo test --offline --target-dir target";
    runs_from_a_test_suite("rust", "worker.rs", runner);
}

/// Runs `init` in a copy of a project from `tests/projects/`, whose `adopt.sh` then makes the
/// worker import the project's own code. The guide's block in this language must pass, and must
/// fail once that code has a bug.
fn runs_in_a_project(project: &str, language: &str, runner: &str) {
    let (path, text) = file_in_kits_guide(language);
    let dir = tempfile::tempdir().unwrap();
    let source = repo("harness/tests/projects").join(project);
    let setup = format!(
        "cp -R '{}'/. . && fencepost init --system redis && sh -e adopt.sh
        sed -i 's/^systems = .*/&\\ncases = [\"stale-release\"]/' gate.toml",
        source.display()
    );
    let out = shell(dir.path(), &setup);
    assert_eq!(code(&out), 0, "{}", told(&out));
    let file = dir.path().join(path);
    fs::create_dir_all(file.parent().unwrap()).unwrap();
    fs::write(file, text).unwrap();
    let out = shell(dir.path(), runner);
    assert_eq!(code(&out), 0, "{}", told(&out));
    assert!(dir.path().join("runs/ci/junit.xml").exists());

    let bug = "find . -iname 'scripts.*' -not -name '*.class' -exec sed -i 's/ then return/ or true&/' {} +";
    let out = shell(dir.path(), &format!("{bug}; {runner}"));
    assert_ne!(code(&out), 0, "{}", told(&out));
    assert!(told(&out).contains("Repeat: "), "{}", told(&out));
}

#[test]
#[ignore = "needs redis-server and mvn, which downloads JUnit"]
fn the_test_runs_from_junit() {
    require(&["redis-server", "mvn"]);
    runs_in_a_project("maven", "java", "mvn -q -B test");
}

#[test]
#[ignore = "needs redis-server and go"]
fn the_test_runs_from_go_test() {
    require(&["redis-server", "go"]);
    let runner = "go list -m all && go vet ./... && go test -count=1 ./...";
    runs_in_a_project("go", "go", runner);
}

#[test]
#[ignore = "needs redis-server and npm, which downloads TypeScript"]
fn the_test_runs_from_node_test() {
    require(&["redis-server", "npm"]);
    runs_in_a_project("typescript", "js", "node --test lock.test.mjs");
}
