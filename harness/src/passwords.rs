//! Masks passwords in what is shown or saved, because CI systems publish results folders.

use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use memchr::memmem::find_iter;
use serde_json::Value;

const MASK: &str = "***";

/// The endings of option and field names whose value is a password.
const NAMES: [&str; 8] = [
    "password",
    "passwd",
    "pass",
    "pwd",
    "secret",
    "auth",
    "token",
    "secret_key",
];

/// The passwords in URLs, such as `redis://app:PASSWORD@db`, and in `password=PASSWORD`.
fn find(text: &[u8]) -> Vec<Range<usize>> {
    let word = |from: usize, ends: &[u8]| {
        let is_end = |byte: &u8| byte.is_ascii_whitespace() || ends.contains(byte);
        text[from..].split(is_end).next().unwrap_or_default()
    };
    let in_url = |scheme_end: usize| {
        let start = scheme_end + "://".len();
        let url = word(start, b"\"");
        let colon = memchr::memchr2(b':', b'/', url).filter(|at| url[*at] == b':')?;
        // A password may contain `@` and `/`, but a port followed by a path is not one.
        let first_at = colon + memchr::memchr(b'@', &url[colon..])?;
        let port = url[colon + 1..].iter().take_while(|b| b.is_ascii_digit());
        let port_end = colon + 1 + port.count();
        let has_port = port_end > colon + 1 && b"/?,".contains(&url[port_end]);
        let host = url[first_at..].split(|byte| *byte == b'/').next()?;
        let end = first_at + memchr::memrchr(b'@', host)?;
        (!has_port).then_some(start + colon + 1..start + end)
    };
    let in_pair = |name: usize| {
        let start = name + "assword=".len();
        match text.get(start) {
            Some(quote @ (b'\'' | b'"')) => start + 1..start + 1 + word(start + 1, &[*quote]).len(),
            _ => start..start + word(start, b"&;,\"')").len(),
        }
    };
    let urls = find_iter(text, "://").filter_map(in_url);
    let mut found: Vec<_> = urls
        .chain(find_iter(text, "assword=").map(in_pair))
        .collect();
    found.retain(|range| !range.is_empty());
    found.sort_by_key(|range| range.start);
    found
}

pub(crate) fn mask(text: &str) -> String {
    let (mut masked, mut copied) = (String::new(), 0);
    for range in find(text.as_bytes()) {
        if range.start >= copied {
            masked.extend([&text[copied..range.start], MASK]);
        }
        copied = copied.max(range.end);
    }
    masked + &text[copied..]
}

/// Overwrites the passwords in the logs under `dir`. The length of a log does not change, so its
/// process may still be appending to it.
pub(crate) fn mask_logs(dir: &Path) {
    let files = walkdir::WalkDir::new(dir).into_iter().flatten();
    for log in files.filter(|entry| entry.path().extension().is_some_and(|e| e == "log")) {
        let overwrite = || -> std::io::Result<()> {
            for range in find(&std::fs::read(log.path())?) {
                let file = std::fs::File::options().write(true).open(log.path())?;
                file.write_all_at(&vec![b'*'; range.len()], range.start as u64)?;
            }
            Ok(())
        };
        if let Err(e) = overwrite() {
            eprintln!(
                "warning: {} may contain passwords: {e}",
                log.path().display()
            );
        }
    }
}

/// Also masks the values of fields and command-line options that are named like a password.
pub(crate) fn mask_settings(value: &mut Value) {
    let is_secret = |name: &str| NAMES.iter().any(|end| name.to_lowercase().ends_with(end));
    let mask_named = |name: &str, value: &mut Value| match value {
        Value::String(text) if is_secret(name) => *text = MASK.into(),
        _ => mask_settings(value),
    };
    match value {
        Value::String(text) => {
            *text = match text.split_once('=') {
                Some((name, _)) if is_secret(name) => format!("{}={MASK}", mask(name)),
                _ => mask(text),
            }
        }
        Value::Object(fields) => fields.iter_mut().for_each(|(name, v)| mask_named(name, v)),
        Value::Array(words) => {
            let mut option = String::new();
            for word in words {
                let own = word
                    .as_str()
                    .filter(|w| w.starts_with('-') && !w.contains('='));
                // `redis-cli -a PASSWORD`
                let next = own.map(|w| if w == "-a" { "--auth" } else { w }.to_owned());
                mask_named(if next.is_some() { "" } else { &option }, word);
                option = next.unwrap_or_default();
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rand::{RngExt, SeedableRng};
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_password_is_masked() {
        for (text, masked) in [
            (
                "no redis://app:pw@db/0 here",
                "no redis://app:***@db/0 here",
            ),
            ("redis://:p@ss@db:1/0", "redis://:***@db:1/0"),
            ("amqp://u:a/b@db", "amqp://u:***@db"),
            ("a://u:x@h b://u:y@h", "a://u:***@h b://u:***@h"),
            ("host=db password=pw user=u", "host=db password=*** user=u"),
            ("Conn(password='pw', db=0)", "Conn(password='***', db=0)"),
            ("http://db:80/a@b", "http://db:80/a@b"),
            ("ssh://git@db/a:b@c", "ssh://git@db/a:b@c"),
        ] {
            assert_eq!(mask(text), masked);
        }
    }

    #[test]
    fn no_text_keeps_a_later_password_from_being_masked() {
        let pieces = ["://", ":", "@", "/", "password=", "'", "é", "7", " ", "x"];
        let mut rng = rand_chacha::ChaCha8Rng::seed_from_u64(1);
        for _ in 0..5000 {
            let text: String = (0..9).map(|_| pieces[rng.random_range(0..10)]).collect();
            assert!(
                !mask(&format!("{text} a://u:SECRET@h")).contains("SECRET"),
                "{text}"
            );
        }
    }

    #[test]
    fn settings_and_logs_lose_their_passwords() {
        let mut settings = json!({"args": ["--requirepass", "pw", "--port", "1", "--db-pwd=pw"],
            "env": {"MYSQL_PWD": "pw"}, "url": "redis://:pw@{addr}"});
        mask_settings(&mut settings);
        let masked = json!({"args": ["--requirepass", "***", "--port", "1", "--db-pwd=***"],
            "env": {"MYSQL_PWD": "***"}, "url": "redis://:***@{addr}"});
        assert_eq!(settings, masked);
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("worker-0.log");
        std::fs::write(&log, b"\xff redis://:pw@db\n").unwrap();
        mask_logs(dir.path());
        assert_eq!(std::fs::read(&log).unwrap(), b"\xff redis://:**@db\n");
    }
}
