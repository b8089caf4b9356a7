//! Tests that an error in a node's configuration file never prints a bearer token or a private key,
//! even if the secret was written in the wrong place.

use std::process::Command;

use crate::common::{certificates, scratch};

const SECRET: &str = "7351902468013579";

/// Starts a node with this configuration, and returns its error message.
fn error_of(dir: &std::path::Path, text: &str) -> String {
    std::fs::write(dir.join("node.toml"), text.replace("SECRET", SECRET)).unwrap();
    let done = Command::new(env!("CARGO_BIN_EXE_raftlock"))
        .args([
            "serve",
            "--config=node.toml",
            "--listen=127.0.0.1:0",
            "--data=data",
        ])
        .current_dir(dir)
        .output()
        .unwrap();
    assert!(!done.status.success(), "{text}");
    let printed = String::from_utf8([done.stdout, done.stderr].concat()).unwrap();
    let as_bytes = format!("{:?}", SECRET.as_bytes());
    for secret in [SECRET, as_bytes.trim_matches(['[', ']'])] {
        assert!(!printed.contains(secret), "{text}: {printed}");
    }
    printed
}

#[test]
fn a_misplaced_token_is_not_printed() {
    let dir = scratch();
    for (text, message) in [
        (
            "admin_tokens = 'SECRET'",
            "node.toml:1:16: invalid type: string, expected a sequence",
        ),
        (
            "admin_tokens = 'a, expected SECRET'",
            "invalid type: string, expected a sequence",
        ),
        (
            "admin_tokens = [SECRET]",
            "invalid type: integer, expected a string",
        ),
        ("admin_tokens = [xSECRET]", "node.toml:1:17"),
        ("admin_tokens = ['SECRET", "node.toml:1:"),
        ("admin_tokens = ['SECRET ']", "the administrator"),
        ("admin_token = 'SECRET'", "unknown field `admin_token`"),
        ("SECRET = true", "node.toml:1:1: unknown field, expected"),
        (
            "admin_token_files = ['SECRET']",
            "number 1 of admin_token_files",
        ),
        (
            "admin_token_files = ['/SECRET']",
            "number 1 of admin_token_files",
        ),
        ("admin_token_files = ['./missing']", "token file ./missing"),
        ("[namespaces]\na = 'SECRET'", "node.toml:2:5"),
        ("[namespaces.a]\ntokens = 'SECRET'", "node.toml:2:10"),
        (
            "[namespaces.a]\nsafety = 'SECRET'",
            "unknown variant, expected",
        ),
        (
            "[namespaces.a]\ntoken_files = ['SECRET']",
            "namespaces.a.token_files",
        ),
        ("[peers]\nadmin_tokens = 'SECRET'", "not a replica number"),
    ] {
        let printed = error_of(dir.path(), text);
        assert!(printed.contains(message), "{text}: {printed}");
    }
}

#[test]
fn a_private_key_is_not_printed() {
    let dir = scratch();
    let (_, cert, _) = certificates(dir.path(), "node", "127.0.0.1");
    let one_line = format!("-----BEGIN PRIVATE KEY----- {SECRET} -----END PRIVATE KEY-----");
    std::fs::write(dir.path().join("key.pem"), &one_line).unwrap();
    for (key, message) in [
        (one_line.as_str(), "instead of a file name"),
        ("key.pem", "key.pem: is not valid PEM"),
    ] {
        let printed = error_of(
            dir.path(),
            &format!("[tls]\ncert = {cert:?}\nkey = {key:?}"),
        );
        assert!(printed.contains(message), "{printed}");
    }
}

#[test]
fn a_huge_file_is_refused() {
    let dir = scratch();
    for text in [
        "#".repeat(5 << 20).as_str(),
        "admin_token_files = ['/dev/zero']",
    ] {
        assert!(error_of(dir.path(), text).contains("limit of 4 MiB"));
    }
}
