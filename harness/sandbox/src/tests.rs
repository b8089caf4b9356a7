//! Runs small shell programs in the sandbox.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::net::UnixListener;
use std::time::Duration;

use tempfile::TempDir;

use super::*;

const DAY: Duration = Duration::from_secs(86_400);

struct Started {
    program: Program,
    folder: TempDir,
}

impl Started {
    fn new(script: &str) -> Started {
        let folder = tempfile::tempdir().unwrap();
        let command = ["bash", "-c", script].map(String::from);
        let site = Site::new(folder.path(), command.to_vec());
        let launch = Launch {
            command: &command,
            variables: &BTreeMap::new(),
            log: File::create(folder.path().join("log")).unwrap(),
            wall_offset: Duration::ZERO,
        };

        let machine = Machine::create(&site, "copy-a").unwrap();
        let program = Program::start(machine, launch).unwrap();
        Started { program, folder }
    }

    /// Waits until the program has ended or sleeps.
    fn settle(&mut self) {
        let mut last = Activity::Busy;
        loop {
            std::thread::sleep(Duration::from_millis(2));
            let activity = self.program.look();
            if activity == last && activity != Activity::Busy {
                return;
            }
            last = activity;
        }
    }

    fn output(&mut self) -> String {
        self.settle();
        std::fs::read_to_string(self.folder.path().join("log")).unwrap()
    }
}

#[test]
#[ignore = "needs root"]
fn a_day_passes_at_once() {
    let script = "before=$(date +%s); sleep 86400; echo $((($(date +%s) - before) / 3600))";
    let mut started = Started::new(script);
    started.settle();
    assert_eq!(started.program.timers()[0].length, DAY);

    started.program.advance(DAY / 2).unwrap();
    assert_eq!(started.output(), "");
    started.program.advance(DAY / 2).unwrap();

    assert_eq!(started.output(), "24\n");
    assert_eq!(started.program.exit(), Some(Exit::Code(0)));
}

#[test]
#[ignore = "needs root"]
fn a_paused_program_wakes_late() {
    let mut started = Started::new("sleep 3600; echo awake");
    started.settle();

    started.program.pause();
    started.settle();
    started.program.advance(DAY).unwrap();
    assert_eq!(started.output(), "");
    started.program.resume();

    assert_eq!(started.output(), "awake\n");
}

#[test]
#[ignore = "needs root"]
fn a_program_reaches_nothing_outside() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("database.sock");
    let _database = UnixListener::bind(&socket).unwrap();

    let mut started = Started::new(&format!(
        "exec 2>/dev/null; uname -n; : >/dev/tcp/127.0.0.1/{} || echo refused; \
         : >/dev/tcp/bank.test/443 || echo unknown; test -S {} || echo covered",
        address.port(),
        socket.display()
    ));

    assert_eq!(started.output(), "copy-a\nrefused\nunknown\ncovered\n");
    let refused = [
        Destination::Address(address),
        Destination::Name("bank.test".into()),
    ];
    assert_eq!(started.program.refused(), refused.into());
}

#[test]
#[ignore = "needs root"]
fn no_process_outlives_the_main_one() {
    let mut started = Started::new("setsid sleep 600 & echo $!");

    let pid: i32 = started.output().trim().parse().unwrap();

    assert_eq!(started.program.exit(), Some(Exit::Code(0)));
    assert!(!fencepost_systems::host::proc::alive(pid));
}
