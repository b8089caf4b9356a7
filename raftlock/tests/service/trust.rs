//! Tests TLS mismatches between a command and a node. The command must print one line of advice,
//! and its exit code must show that retrying will not help.

use std::path::Path;
use std::process::Command;

use crate::common::{Server, certificates, free_addr, scratch};

fn raftlock(at: &str, ca: Option<&Path>, args: &[&str]) -> (i32, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_raftlock"));
    command
        .args(args)
        .env("RAFTLOCK_ENDPOINTS", at)
        .env("RUST_LOG", "off");
    if let Some(ca) = ca {
        command.env("RAFTLOCK_CA", ca);
    }
    let done = command.output().unwrap();
    let said = String::from_utf8(done.stderr).unwrap();
    (done.status.code().unwrap(), said)
}

fn with_certificate(dir: &Path, host: &str) -> (Server, std::path::PathBuf) {
    let (ca, cert, key) = certificates(dir, "node", host);
    let text = format!("[tls]\ncert = {cert:?}\nkey = {key:?}\n");
    (Server::configured(dir, &text), ca)
}

#[test]
fn who_is_not_trusted_is_said_at_once_and_what_to_do() {
    let (dir, plain_dir) = (scratch(), scratch());
    let (server, ca) = with_certificate(dir.path(), "127.0.0.1");
    let (wrong, ..) = certificates(dir.path(), "stranger", "127.0.0.1");
    let plain = Server::configured(plain_dir.path(), "");
    let elsewhere = scratch();
    let (other, other_ca) = with_certificate(elsewhere.path(), "10.1.2.3");
    let at = server.addr.to_string();
    let trouble = [
        (
            &at,
            Some(&wrong),
            "; check that --ca is the authority that signed",
        ),
        (&at, None, "if the node uses TLS, pass its CA certificate"),
        (
            &plain.addr.to_string(),
            Some(&ca),
            "if the node has no certificate, leave out --ca",
        ),
        (
            &other.addr.to_string(),
            Some(&other_ca),
            "certificate is for other hosts",
        ),
    ];
    for (at, ca, hint) in trouble {
        let ca = ca.map(|path| path.as_path());
        // Without this error, the command would wait a minute for the lock, and exit with
        // another code.
        let (code, said) = raftlock(at, ca, &["lock", "a", "--", "true"]);
        assert_eq!(code, 78, "{said}");
        assert!(said.contains(hint) && said.lines().count() == 1, "{said}");
        for args in [
            &["status"][..],
            &["locks"],
            &["locks", "a"],
            &["break", "a"],
        ] {
            let (code, said) = raftlock(at, ca, args);
            assert_ne!(code, 0);
            assert!(
                said.lines().next().unwrap().contains(hint),
                "{args:?}: {said}"
            );
        }
        let (code, said) = raftlock("", ca, &["transfer-leader", at]);
        assert!(code == 1 && said.contains(hint), "{said}");
    }
    // The right CA works, even if a dead and an untrusted endpoint are listed first.
    assert_eq!(raftlock(&at, Some(&ca), &["lock", "a", "--", "true"]).0, 0);
    let all = format!("{},{},{at}", free_addr(63), plain.addr);
    let (code, said) = raftlock(&all, Some(&ca), &["lock", "a", "--", "true"]);
    assert_eq!(code, 0, "{said}");
}
