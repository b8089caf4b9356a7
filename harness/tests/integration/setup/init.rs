//! Tests `fencepost init`, and that the starter projects that it writes pass without changes.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use super::runner::{scripts, step, tarball, tool};
use crate::common::*;

const WORKFLOW: &str = ".github/workflows/fencepost.yml";

/// A new project, and the commands that `init` printed.
fn project(language: &str, system: &str) -> (TempDir, String) {
    let dir = tempfile::tempdir().unwrap();
    let out = fencepost(
        dir.path(),
        &format!("init --lang {language} --system {system}"),
    );
    assert_eq!(code(&out), 0, "{}", told(&out));
    // A test must not install anything, whatever this machine lacks.
    tool(dir.path(), "sudo", "exit 99");
    let text = stdout(&out);
    let commands: Vec<&str> = text
        .lines()
        .filter_map(|l| l.strip_prefix("    "))
        .collect();
    (dir, commands.join("\n"))
}

/// Plans the gate of a project. A plan looks for the worker's interpreter but never starts it, so
/// this machine need not have a real one.
#[track_caller]
fn assert_can_be_planned(dir: &Path) {
    let tools = tempfile::tempdir().unwrap();
    for interpreter in ["python3", "node"] {
        tool(tools.path(), interpreter, "exit 99");
    }

    let mut plan = Command::new(PROGRAM);
    plan.args(["ci", "--plan"]).current_dir(dir);
    let out = plan.env("PATH", tools.path().join("bin")).output().unwrap();

    let gate = fs::read_to_string(dir.join("gate.toml")).unwrap();
    assert_eq!(code(&out), 0, "{gate}\n{}", told(&out));
}

fn passes_as_generated(language: &str, system: &str, needs: &[&str]) {
    require(needs);
    let (dir, commands) = project(language, system);
    symlink(PROGRAM, dir.path().join("bin/fencepost")).unwrap();
    let out = step(dir.path(), &commands).output().unwrap();
    assert_eq!(code(&out), 0, "{language}, {system}: {}", told(&out));
    assert!(dir.path().join("runs/ci/junit.xml").exists());
}

#[test]
#[ignore = "needs python3"]
fn the_gate_lets_a_python_worker_import_the_project() {
    require(&["python3"]);
    let (dir, _) = project("python", "none");
    fs::write(dir.path().join("top_module.py"), "").unwrap();
    fs::create_dir(dir.path().join("src")).unwrap();
    fs::write(dir.path().join("src/inner_module.py"), "").unwrap();
    let worker = "import top_module, inner_module\nopen('imported', 'w').close()\n";
    fs::write(dir.path().join("lock-test/worker.py"), worker).unwrap();
    let out = fencepost(dir.path(), "ci");
    assert!(dir.path().join("imported").exists(), "{}", told(&out));
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let walk = walkdir::WalkDir::new(dir).sort_by_file_name().into_iter();
    walk.map(|entry| entry.unwrap().into_path()).collect()
}

#[test]
#[ignore = "needs python3, redis-server, etcd and psql"]
fn the_python_projects_pass() {
    passes_as_generated("python", "redis", &["python3", "redis-server"]);
    passes_as_generated("python", "etcd", &["python3", "etcd"]);
    passes_as_generated("python", "postgres", &["python3", "psql"]);
}

#[test]
#[ignore = "needs python3, kube-apiserver and etcd"]
fn the_kubernetes_elector_passes() {
    passes_as_generated(
        "python",
        "kubernetes",
        &["python3", "kube-apiserver", "etcd"],
    );
}

#[test]
#[ignore = "needs go, redis-server and etcd"]
fn the_go_projects_pass() {
    passes_as_generated("go", "redis", &["go", "redis-server"]);
    passes_as_generated("go", "etcd", &["go", "etcd"]);
    passes_as_generated("go", "raftlock", &["go"]);
}

#[test]
#[ignore = "needs javac, redis-server and etcd"]
fn the_java_projects_pass() {
    passes_as_generated("java", "redis", &["javac", "redis-server"]);
    passes_as_generated("java", "etcd", &["javac", "etcd"]);
    passes_as_generated("java", "raftlock", &["javac"]);
}

/// Runs the project's own gate, with its test replaced by a run under faults.
fn survives_faults(language: &str, system: &str, faults: &str) {
    let (dir, _) = project(language, system);
    let path = dir.path().join("gate.toml");
    let gate = fs::read_to_string(&path).unwrap();
    let run = format!("faults = {faults}\nrate = 20\nduration = '20s'\nseed = 1");
    assert!(gate.contains(r#"scenarios = ["test"]"#));
    fs::write(path, gate.replace(r#"scenarios = ["test"]"#, &run)).unwrap();

    let out = fencepost(dir.path(), "ci");
    assert_eq!(code(&out), 0, "{language}, {system}: {}", told(&out));
}

#[test]
#[ignore = "needs root, python3, go, javac and etcd"]
fn the_workers_of_replicated_services_survive_faults() {
    require(&["python3", "go", "javac", "etcd"]);
    for language in ["python", "go", "java"] {
        // Pauses and clock jumps would find bugs in etcd itself, which no worker can avoid. A
        // paused leader revokes valid leases (etcd#15247), and a leader that is elected
        // while its clock is ahead lets leases expire late (etcd#12291).
        survives_faults(language, "etcd", "['partition', 'failover']");
        survives_faults(
            language,
            "raftlock",
            "['partition', 'pause', 'clock', 'failover']",
        );
    }
}

#[test]
#[ignore = "needs root, python3 and psql"]
fn the_workers_without_a_lease_survive_faults() {
    require(&["python3", "psql"]);
    for system in ["postgres", "skip-locked"] {
        survives_faults("python", system, "['partition', 'pause', 'clock']");
    }
}

#[test]
#[ignore = "needs python3"]
fn the_workflow_runs_the_gate_once_it_has_a_tarball() {
    require(&["python3"]);
    let (dir, _) = project("python", "raftlock");
    let dir = dir.path();
    let steps = scripts(&fs::read_to_string(dir.join(WORKFLOW)).unwrap());
    let out = step(dir, &steps[0]).output().unwrap();
    assert!(code(&out) == 1 && stdout(&out).starts_with("::error::Set FENCEPOST_TARBALL"));
    tarball(dir, PROGRAM);
    for script in &steps {
        let mut step = step(dir, script);
        let out = step
            .env("FENCEPOST_TARBALL", "fencepost.tar.gz")
            .output()
            .unwrap();
        assert_eq!(code(&out), 0, "{script}\n{}", told(&out));
    }
    assert!(
        fs::read_to_string(dir.join("summary"))
            .unwrap()
            .starts_with("# ✅")
    );
}

/// A waiver turns a failure into a pass, so only the user may write one.
fn assert_no_waiver(file: &Path) {
    let text = fs::read_to_string(file).unwrap().to_lowercase();
    let text = text.replace([' ', '"', '\''], "").replace([':', ','], "=");
    for waiver in [
        "durable=false",
        "asynchronous=true",
        "excuses=",
        "expect=",
        "[expect]",
    ] {
        assert!(!text.contains(waiver), "{}: {waiver}", file.display());
    }
}

#[test]
fn a_compose_project_has_no_waiver() {
    for like in ["", "--system redis", "--system sentinel"] {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("compose.yaml"), "").unwrap();
        let out = fencepost(
            dir.path(),
            format!("init --compose-file compose.yaml {like}").trim(),
        );
        assert_eq!(code(&out), 0, "{}", told(&out));
        assert_no_waiver(&dir.path().join("service.toml"));
        assert_no_waiver(&dir.path().join("gate.toml"));
    }
}

#[test]
fn every_offered_project_has_a_valid_gate_and_cites_no_file_of_the_checkout() {
    for language in ["python", "go", "java", "node", "rust"] {
        let dir = tempfile::tempdir().unwrap();
        let out = fencepost(
            dir.path(),
            &format!("init --lang {language} --system common"),
        );
        assert_eq!((code(&out), files(dir.path()).len()), (2, 1));
        let error = stderr(&out);
        let offered = error.split_once("use one of ").unwrap().1;
        for system in offered.split_once(", or").unwrap().0.split(", ") {
            let (dir, _) = project(language, system);
            let worker = files(&dir.path().join("lock-test"))
                .into_iter()
                .find(|file| {
                    let stem = file.file_stem().unwrap();
                    stem.eq_ignore_ascii_case("worker")
                        && file.parent().unwrap().ends_with("lock-test")
                });
            assert!(worker.unwrap().metadata().unwrap().len() > 0);
            assert_can_be_planned(dir.path());
            for file in files(dir.path()).iter().filter(|path| path.is_file()) {
                let text = fs::read_to_string(file).unwrap();
                for banned in ["docs/guides", "docs/reference", "workloads/", "examples/"] {
                    assert!(!text.contains(banned), "{}: {banned}", file.display());
                }
                assert_no_waiver(file);
            }
        }
    }
}

/// A new Python project with a store.
fn store_project(system: &str, store: &str) -> TempDir {
    project("python", &format!("{system} --store {store}")).0
}

fn text_of(dir: &TempDir, name: &str) -> String {
    fs::read_to_string(dir.path().join(name)).unwrap()
}

#[test]
fn every_lock_can_have_a_store() {
    let dir = tempfile::tempdir().unwrap();
    let error = stderr(&fencepost(dir.path(), "init --system unknown"));
    let offered = error.split_once("use one of ").unwrap().1;
    for system in offered.split_once(", or").unwrap().0.split(", ") {
        let dir = store_project(system, "postgres");
        let worker = text_of(&dir, "lock-test/worker.py");
        let gate = text_of(&dir, "gate.toml");

        // A lock without tokens cannot use the store, so the gate tests that alone.
        let is_alone = ["mongodb", "redlock", "none"].contains(&system);
        for (text, part, expected) in [
            (
                &worker,
                "\nfrom fenced_store import FencedStore\n",
                !is_alone,
            ),
            (&worker, ", store=FencedStore)\n", !is_alone),
            (&gate, "python3 lock-test/fenced_store.py", is_alone),
            (
                &gate,
                "\nstore = \"postgres\"\n",
                !is_alone && system != "postgres",
            ),
        ] {
            assert_eq!(text.contains(part), expected, "{system}: {part}");
        }

        assert_can_be_planned(dir.path());
    }
}

#[test]
fn a_fork_gets_the_store_of_its_relative() {
    for (fork, relative) in [
        ("mariadb", "mysql"),
        ("valkey", "redis"),
        ("pgbouncer", "postgres"),
    ] {
        let (of_fork, of_relative) = (store_project(relative, fork), store_project(fork, relative));
        let name = "lock-test/fenced_store.py";
        assert_eq!(text_of(&of_fork, name), text_of(&of_relative, name));
        assert!(text_of(&of_fork, "gate.toml").contains(&format!("\nstore = \"{fork}\"\n")));
    }
}

/// Each store that `init` writes, with the package of its driver.
const STORES: [(&str, &str); 7] = [
    ("postgres", "psycopg"),
    ("pgbouncer", "psycopg"),
    ("mysql", "PyMySQL"),
    ("mariadb", "PyMySQL"),
    ("mongodb", "pymongo"),
    ("redis", "redis"),
    ("valkey", "redis"),
];

#[test]
fn a_store_comes_with_its_driver() {
    let install = "python3 -m pip install --requirement lock-test/requirements.txt";
    for (store, driver) in STORES {
        let (dir, commands) = project("python", &format!("raftlock --store {store}"));

        assert!(text_of(&dir, "lock-test/requirements.txt").starts_with(driver));
        assert!(commands.contains(install), "{commands}");
        assert!(text_of(&dir, WORKFLOW).contains(install));
        assert_can_be_planned(dir.path());
    }
}

#[test]
#[ignore = "needs python3 with the drivers, PostgreSQL, PgBouncer, MySQL, MariaDB, MongoDB, Redis and Valkey"]
fn every_store_passes_on_its_server() {
    require(&["python3"]);
    for (store, _) in STORES {
        let dir = store_project(store, store);
        let line = format!("test --system {store} -- python3 lock-test/fenced_store.py");
        let out = fencepost(dir.path(), &line);
        assert_eq!(code(&out), 0, "{store}: {}", told(&out));
    }
}

#[test]
fn the_workflow_installs_the_language() {
    for (language, file, installation) in [
        ("python", "requirements.txt", "actions/setup-python@"),
        ("go", "go.mod", "actions/setup-go@"),
        ("java", "pom.xml", "actions/setup-java@"),
        ("node", "package.json", "actions/setup-node@"),
        ("rust", "Cargo.toml", "rustup update"),
    ] {
        for file in [file, "README.md"] {
            let dir = tempfile::tempdir().unwrap();
            fs::write(dir.path().join(file), "").unwrap();

            fencepost(
                dir.path(),
                &format!("init --system redis --lang {language}"),
            );

            let count = text_of(&dir, WORKFLOW).matches(installation).count();
            assert_eq!(count, 1, "{language} with {file}");
        }
    }
}

#[test]
fn the_lock_service_defaults_to_that_of_the_store() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("compose.yaml"), "").unwrap();
    let out = fencepost(dir.path(), "init --store redis");
    assert_eq!(code(&out), 0, "{}", told(&out));

    let gate = text_of(&dir, "gate.toml");
    assert!(gate.contains("\nsystems = [\"redis\"]\n") && !gate.contains("store = "));
}

#[test]
fn the_workflow_installs_each_server_once() {
    for (system, installations) in [("mongodb", 1), ("mysql", 2)] {
        let workflow = text_of(&store_project(system, "mongodb"), WORKFLOW);
        assert_eq!(workflow.matches("--prefix").count(), installations);
        // `conda create` would replace an environment that has the same prefix.
        assert_eq!(
            workflow
                .matches("--prefix \"$RUNNER_TEMP/mongodb\"")
                .count(),
            1
        );
    }
}

#[test]
fn a_store_without_a_template_is_refused() {
    for (arguments, advice) in [
        (
            "--system etcd --store etcd",
            "use one of mariadb, mongodb, mysql,",
        ),
        (
            "--system redis --store redis --lang go",
            "pass --lang python",
        ),
        (
            "--compose-file compose.yaml --store redis",
            "leave out one of them",
        ),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let out = fencepost(dir.path(), &format!("init {arguments}"));
        assert_eq!((code(&out), files(dir.path()).len()), (2, 1));
        assert!(stderr(&out).contains(advice), "{}", told(&out));
    }
}

#[test]
#[ignore = "needs python3 with psycopg, redis-server and psql"]
fn a_store_passes_until_its_guard_is_removed() {
    require(&["python3", "redis-server", "psql"]);
    let dir = store_project("redis", "postgres");
    let out = fencepost(dir.path(), "ci");
    assert_eq!(code(&out), 0, "{}", told(&out));

    let name = "lock-test/fenced_store.py";
    let unguarded = text_of(&dir, name).replace(" AND fence <= %(token)s", "");
    fs::write(dir.path().join(name), unguarded).unwrap();
    let out = fencepost(
        dir.path(),
        &format!("test --system postgres --fail-fast -- python3 {name}"),
    );
    assert_eq!(code(&out), 1, "{}", told(&out));
    assert!(told(&out).contains("UPDATE ledger"), "{}", told(&out));
}

#[test]
fn the_language_is_that_of_the_project() {
    for (names, worker, in_gate) in [
        ("pom.xml package.json", "Worker.java", "mvn"),
        ("build.gradle.kts", "Worker.java", "gradle"),
        ("go.mod", "worker.go", "./lock-test"),
        ("package.json", "worker.mjs", "node"),
        ("package.json tsconfig.json", "worker.ts", "tsx"),
        ("package.json pyproject.toml", "worker.py", "python3"),
        ("Cargo.toml", "worker.rs", "cargo"),
        ("README.md", "worker.py", "python3"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let text = "// module other\nmodule \"example.com/app\" // comment\n";
        for name in names.split(' ') {
            fs::write(dir.path().join(name), text).unwrap();
        }
        let out = fencepost(dir.path(), "init --system zookeeper");
        assert!(stdout(&out).contains("skeleton"), "{}", told(&out));
        let read = |name: &str| fs::read_to_string(dir.path().join(name)).unwrap();
        let source = read(&format!("lock-test/{worker}"));
        assert!(source.contains("TODO") && read("gate.toml").contains(in_gate));
        assert!(names != "go.mod" || source.contains("\"example.com/app/lock-test/fencepost\""));
        if worker == "Worker.java" {
            assert!(read("lock-test/fencepost/Fencepost.java").starts_with("package fencepost;"));
        }
        assert!(names.split(' ').all(|name| read(name) == text));
        assert_can_be_planned(dir.path());
        assert_eq!(
            read(WORKFLOW).contains("setup-java"),
            worker == "Worker.java"
        );
        let has_build = read("gate.toml").contains("\nbuild = ");
        assert_eq!(stdout(&out).contains("`Repeat:`"), has_build);
        assert_eq!(stdout(&out).contains("--lang"), names == "README.md");
    }
}

#[test]
fn tsc_builds_the_worker_only_if_node_can_run_its_output() {
    for (options, tool) in [
        (r#""module": "NodeNext""#, "tsc"),
        ("\"module\": \"commonjs\"\n// \"noEmit\": true\n", "tsc"),
        (r#""module": "nodenext", "noEmit": true"#, "tsx"),
        (r#""module": "commonjs", "paths": {}"#, "tsx"),
        (r#""module": "esnext", "moduleResolution": "node""#, "tsx"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let config = format!(r#"{{"compilerOptions": {{{options}}}}}"#);
        fs::write(dir.path().join("tsconfig.json"), config).unwrap();
        fs::write(dir.path().join("package.json"), "{}").unwrap();
        fencepost(dir.path(), "init --system redis");
        let gate = fs::read_to_string(dir.path().join("gate.toml")).unwrap();
        assert!(gate.contains(tool), "{options}: {gate}");
        assert_can_be_planned(dir.path());
    }
}

#[test]
fn a_go_worker_names_the_file_of_its_kit() {
    for (file, kit) in [
        ("go.mod", "fencepost/fencepost.go"),
        ("README.md", "kit/fencepost.go"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(file), "module example.com/app\n").unwrap();
        fencepost(dir.path(), "init --lang go --system redis");
        let folder = dir.path().join("lock-test");
        let worker = fs::read_to_string(folder.join("worker.go")).unwrap();
        assert!(worker.contains(kit) && folder.join(kit).exists(), "{kit}");
    }
}

#[test]
#[ignore = "needs go, javac and node"]
fn a_skeleton_builds_and_cannot_pass() {
    require(&["go", "javac", "node"]);
    for language in ["go", "java", "node", "rust"] {
        let (dir, _) = project(language, "none");
        let out = fencepost(dir.path(), "ci");
        assert_eq!(code(&out), 3, "{language}: {}", told(&out));
        assert!(told(&out).contains("skeleton"), "{}", told(&out));
    }
}

#[test]
fn a_gate_whose_build_fails_runs_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let gate = "build = 'echo broken; exit 7'\n[[runs]]\nscenarios = ['test']";
    fs::write(dir.path().join("gate.toml"), gate).unwrap();
    let out = fencepost(dir.path(), "ci --format json");
    assert_eq!((code(&out), &*stdout(&out)), (3, ""), "{}", told(&out));
    assert!(stderr(&out).contains("`build` failed") && !dir.path().join("runs").exists());
}

#[test]
fn nothing_is_written_if_a_file_is_in_the_way() {
    let kit = "lock-test/fencepost_worker/lock.py";
    for name in ["gate.toml", WORKFLOW, kit, "lock-test", ".github"] {
        let is_folder = ["lock-test", ".github"].contains(&name);
        for is_dangling_link in [!is_folder, true] {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            if is_dangling_link {
                symlink("absent", &path).unwrap();
            } else {
                fs::write(&path, "mine").unwrap();
            }
            let before = files(dir.path());
            let out = fencepost(dir.path(), "init --lang python --system redis");
            assert_eq!(code(&out), 2, "{}", told(&out));
            assert!(stderr(&out).contains(&format!("{name} already exists")));
            assert_eq!(files(dir.path()), before);
            assert!(is_dangling_link || fs::read_to_string(path).unwrap() == "mine");
        }
    }
}

fn compose_project(files: &[&str]) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    for name in files.iter().chain(&["compose.yaml"]) {
        fs::write(dir.path().join(name), "").unwrap();
    }
    dir
}

const COMPOSE: &str = "init --compose-file compose.yaml --system redis";
const PYTHON_RUN: &str = "workers = [\"PYTHONPATH=.:src python3 lock-test/worker.py\"]";

#[test]
fn compose_gate_runs_the_projects_lock() {
    let dir = compose_project(&["requirements.txt"]);

    let out = fencepost(dir.path(), COMPOSE);

    assert!(
        text_of(&dir, "gate.toml").contains(PYTHON_RUN),
        "{}",
        told(&out)
    );
    assert!(text_of(&dir, WORKFLOW).contains("pip install"));
    assert!(dir.path().join("lock-test/worker.py").exists());
}

#[test]
fn second_call_adds_the_worker() {
    let dir = compose_project(&[]);
    let out = fencepost(dir.path(), COMPOSE);
    assert!(stdout(&out).contains("does not run your lock client"));
    fs::write(dir.path().join("service.toml"), "mine").unwrap();

    let out = fencepost(dir.path(), &format!("{COMPOSE} --lang python"));

    assert_eq!(code(&out), 0, "{}", told(&out));
    assert!(text_of(&dir, "gate.toml").contains(PYTHON_RUN));
    assert_eq!(text_of(&dir, "service.toml"), "mine");
}

/// The Compose projects of the tests, the example and the guide.
fn compose_files() -> Vec<String> {
    let mut paths = files(&repo("harness/tests/compose"));
    paths.retain(|path| path.is_file());
    paths.push(repo("examples/compose/compose.yml"));
    let mut texts = Vec::from_iter(paths.iter().map(|path| fs::read_to_string(path).unwrap()));

    let guide = fs::read_to_string(repo("docs/guides/docker.md")).unwrap();
    for block in guide.split("```yaml\n").skip(1) {
        texts.push(block.split_once("```").unwrap().0.replace("$ETCD", "etcd"));
    }
    texts
}

#[test]
#[ignore = "needs Compose and python3"]
fn every_compose_project_can_be_planned() {
    require(&["docker-compose", "python3"]);
    for compose in compose_files() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("compose.yml"), &compose).unwrap();

        for line in [
            "init --lang python",
            "ci --plan",
            "run --system service.toml --faults all --plan",
        ] {
            let out = fencepost(dir.path(), line);
            assert_eq!(code(&out), 0, "{line}:\n{compose}\n{}", told(&out));
        }
    }
}

#[test]
fn changed_gate_is_kept() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("gate.toml"), "mine").unwrap();

    let out = fencepost(dir.path(), "init --system redis");

    assert!(
        stdout(&out).contains("Merge gate.toml.new"),
        "{}",
        told(&out)
    );
    assert_eq!(text_of(&dir, "gate.toml"), "mine");
    assert!(text_of(&dir, "gate.toml.new").contains(PYTHON_RUN));
}

#[test]
fn plan_refuses_a_missing_worker() {
    let dir = tempfile::tempdir().unwrap();
    let gate = "[[runs]]\nscenarios = ['test']\nsystems = ['raftlock']\nworkers = ['sh absent.sh']";
    fs::write(dir.path().join("gate.toml"), gate).unwrap();

    for line in [
        "ci --plan",
        "test --system raftlock --plan -- sh absent.sh",
        "run healthy --plan -- build/absent",
        "hunt healthy --plan -- sh absent.sh",
        "matrix --systems raftlock --faults none --plan -- sh absent.sh",
    ] {
        let out = fencepost(dir.path(), line);
        assert_eq!(code(&out), 2, "{line}: {}", told(&out));
        assert!(stderr(&out).contains("does not exist"), "{}", told(&out));
    }
}
