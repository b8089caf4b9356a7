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
    assert_eq!(
        mask_output(b"\xff redis://:pw@db\n"),
        b"\xff redis://:***@db\n"
    );
}

#[test]
fn a_secret_is_masked_wherever_the_output_is_split() {
    learn(
        "",
        &json!({"password": "Qa/7 zQ", "private_key": "BEGIN-1\nkey\nEND-1"}),
    );
    let text = b"a Qa/7 zQ b Qa%2F7+z%51 c Qa\\/7 zQ\nBEGIN-1\nkey\nEND-1\n";
    for split in 0..text.len() {
        let (start, used) = mask_start(&text[..split], split);
        let masked = [start, mask_output(&text[used..])].concat();
        assert_eq!(masked, b"a *** b *** c ***\n***\n", "{split}");
    }
}

#[test]
fn every_way_to_write_a_credential_is_recognised() {
    for text in [
        r#"self.password = "X x""#,
        r#"{"password": "X", "api_key": "X"}"#,
        r#"config["db_password"] = 'X'"#,
        r#"secret := "X""#,
        r#"builder.setPassword("X")"#,
        r#"os.getenv("DB_PASSWORD", "X")"#,
        r#""password=X PASSWORD=X""#,
        r#""app:X@tcp(db:3306)/app""#,
        "https://XXXXXXXXXXXXXXXX@host/a",
        "port 1\nrequirepass X\n",
        "password = X",
        "Authorization: Bearer X",
        "CREATE USER a IDENTIFIED BY 'X'",
        "server --masterauth X --db-pass=X",
        "redis-cli -h db -a X ping",
        "mysql -uroot -pX",
        "etcdctl --user root:X get a",
        "curl -u root:X --user=root:X",
        "['--user', 'root:X']",
        "DB_PW=X RAFTLOCK_TOKEN=X",
    ] {
        let masked = mask(text);
        assert!(!masked.contains('X') && masked.contains(HIDDEN), "{masked}");
    }
}

#[test]
fn the_words_of_locks_and_errors_are_not_credentials() {
    for text in [
        "token = secrets.token_hex(8)",
        "if self.redis.get(key) == token:",
        "stale token: 5 is below 7",
        "fencing_token=abc GET token:orders",
        "InvalidPasswordError: password authentication failed",
        "denied (using password: NO)",
        "--token-auth-file=tokens.csv --no-auth --port 1",
        "ls -a x",
        "docker run --user 1000:1000 a; python3 -u a.py; FENCING_TOKEN=7",
    ] {
        assert_eq!(mask(text), text);
    }
}

#[test]
fn a_command_gets_its_secrets_back_from_its_references() {
    let words = [
        "--env",
        "A_PASSWORD=it's a \"sécret\" & more",
        "--env=URL=db://app:unit-test-pw@{addr}",
        "--param",
        "password=weakword",
        "--worker",
        "API_TOKEN='unit test' weakword --password weakword",
    ]
    .map(String::from);
    learn("", &json!(words));
    let referred = refer_in_words(&words);
    let shown = referred.join(" ");
    for secret in ["sécret", "more", "unit", "=weakword", "password weakword"] {
        assert!(!shown.contains(secret), "{shown}");
    }
    assert!(shown.contains("' weakword --password {secret:"), "{shown}");
    let resolved: Vec<String> = referred.iter().map(|w| resolve(w).unwrap()).collect();
    assert_eq!(resolved, words);
    assert_eq!(mask_known("a unit-test-pw, weakword"), "a ***, weakword");
    assert!(resolve("{secret:NOT_SET}").unwrap_err().contains("export"));
}

#[test]
fn a_secret_that_is_a_number_leaves_other_numbers_alone() {
    learn("", &json!({"password": "3600.25", "secret": "12345678"}));
    assert_eq!(mask_known("[3600.25, 12345678]"), "[3600.25, 12345678]");
    assert!(refer("password=3600.25").starts_with("password={secret:"));
}

#[test]
fn a_secret_is_masked_in_its_encoded_and_decoded_forms() {
    let settings = json!({"password": "é p@ss/w+rd", "url": "a://u:other%40%3Apw@h"});
    learn("", &settings);
    for form in [
        "%C3%A9%20p%40ss%2Fw%2Brd",
        "%c3%a9+p%40ss/w%2brd",
        r"é p@ss\/w+rd",
        "other@:pw",
        "other%40%3apw",
    ] {
        assert_eq!(mask_known(&format!("<{form}>")), "<***>");
        let referred = refer(form);
        assert!(referred.starts_with("{secret:"), "{referred}");
        assert_eq!(resolve(&referred).unwrap(), form);
    }
}

#[test]
fn a_value_that_looks_generated_is_secret_whatever_its_name() {
    let ordinary = ["--env", "REGION=us-east-1", "--env", "JAR=lib/Lock2.jar"];
    let secret = ["--env", "LOGIN=gh7Kq2LmZ", "--lock-token", "lock-admin-7"];
    learn("", &json!([ordinary, secret]));
    assert_eq!(mask_known(&ordinary.join(" ")), ordinary.join(" "));
    let masked = mask_known(&secret.join(" "));
    assert_eq!(masked, "--env LOGIN=*** --lock-token ***");
}

#[test]
fn json_keeps_its_structure_and_its_identifiers() {
    for secret in [
        "some-check",
        "n-secret-1",
        "one\", \"two",
        "Owner-1",
        "Owner-2",
    ] {
        learn("password", &secret.into());
    }
    let saved = |prose: &str| {
        json!({"some-check": {"id": "some-check", "lines": "a\n-secret-1", "list": ["one", "two"],
            "story": [prose]}})
    };
    let masked = mask_json(&saved("uses some-check").to_string());
    assert_eq!(masked, saved("uses ***").to_string());
    let owners = json!([{"owner": "Owner-1"}, {"owner": "Owner-2"}, {"error": "n-secret-1"}]);
    let masked: Value = serde_json::from_str(&mask_json(&owners.to_string())).unwrap();
    assert!(masked[0] != masked[1] && !masked.to_string().contains("Owner"));
    assert_eq!(masked[2]["error"], HIDDEN);
}

#[test]
fn a_command_of_a_system_file_is_shown_without_its_values() {
    let words = "ctl --user root -psesame --a=b=c -v --Odd1 x=y -é".split(' ');
    let shown = outline(&Vec::from_iter(words.map(String::from)));
    assert_eq!(shown, "ctl --user *** -p*** --a=*** -v *** *** ***");
}

#[test]
fn a_directive_that_is_named_like_a_password_is_masked_in_logs() {
    learn_withheld(
        &"maxmemory-policy allkeys-lru\n  tls-key-file-pass \"staple-under-window\"\n".into(),
    );
    let log = "tls-key-file-pass staple-under-window, allkeys-lru";
    assert_eq!(mask(log), "tls-key-file-pass ***, allkeys-lru");
}

#[test]
fn a_secret_is_masked_in_a_log_whatever_it_looks_like() {
    let inputs = json!({"db_password": "moonshine", "pin_secret": 84930175, "token_ttl": 5005,
        "a": "redis://:Xq7\"MadeUp9@db/0", "b": "redis://:77/Xq8MadeUp@db/0"});
    learn("", &inputs);

    let log = "moonshine 84930175 Xq7\"MadeUp9 77/Xq8MadeUp, but moonshiner 184930175 5005";
    assert_eq!(mask(log), "*** *** *** ***, but moonshiner 184930175 5005");
    assert_eq!(mask_json("[84930175]"), "[84930175]");

    let mut settings = inputs;
    mask_settings(&mut settings);
    assert_eq!(settings["pin_secret"], HIDDEN);
    assert_eq!(settings["token_ttl"], 5005);
}

#[test]
fn a_reference_in_a_comment_is_not_resolved() {
    let comments = "\u{feff}# {secret:NOT_SET}\r\na = 1 # é \"{secret:NOT_SET}\"";
    assert_eq!(read_toml(comments).unwrap(), comments);
    for string in ["'# {secret:NOT_SET}'", "\"\"\"\n# {secret:NOT_SET}\"\"\""] {
        assert!(read_toml(&format!("# a\na = {string} # b")).is_err());
    }
}

#[test]
fn a_variable_is_masked_whatever_its_name() {
    for (value, secret) in [
        ("Kq4Tn8Vw", "Kq4Tn8Vw"),
        ("staple-horse-lantern", "staple-horse-lantern"),
        ("9c1185a5c5e9fc54", "9c1185a5c5e9fc54"),
        ("/Jr5+Lm0/Zp2Yh7c", "/Jr5+Lm0/Zp2Yh7c"),
        ("u;n:i$q(e", "u;n:i$q(e"),
        ("with a newline 7\n", "with a newline 7"),
        ("app/Hd6Rs1Bx9@db", "Hd6Rs1Bx9"),
        (r#"{"id": "Wf3Gc5Nu2"}"#, "Wf3Gc5Nu2"),
    ] {
        suspects::learn_variable("X", value);
        let text = format!("<{secret}>");
        assert_eq!(mask(&text), "<***>");
        assert_eq!(mask_bytes(text.as_bytes()), b"<***>");
        // Fencepost's own text, such as a saved command, stays usable.
        assert_eq!(mask_known(&text), text);
    }
}

#[test]
fn ordinary_variables_stay_visible() {
    let folder = std::env::current_dir().unwrap();
    let project = folder.to_str().unwrap().trim_start_matches('/');
    for (name, value) in [
        ("PATH", "/opt/Python3/bin:/usr/lib/jvm/temurin-25/bin"),
        ("HOME", "/home/runner42"),
        ("LANG", "en_US.UTF-8"),
        ("GITHUB_HEAD_REF", "fix-lease-renewal"),
        ("CI_COMMIT_TITLE", "Retry RedisLock after ConnectionError"),
        ("X", project),
        ("X", "1700000000123456"),
        ("X", "true"),
        ("X", "redis"),
        ("X", "production"),
        ("X", "unix:///var/run/docker.sock"),
        ("X", "192.168.100.200"),
        ("X", "redis://localhost:6379/0"),
        ("X", "com.example.locks.OrderLock"),
    ] {
        suspects::learn_variable(name, value);
        assert_eq!(mask(value), value);
    }
}

#[test]
fn every_spelling_is_masked_wherever_the_output_is_split() {
    suspects::learn_variable("X", "é<'\"\\\t🔒 z");
    for spelling in [
        // JSON in JavaScript, Python and Go, and in the Java kit.
        r#"é<'\"\\\t🔒 z"#,
        r#"\u00e9<'\"\\\t\ud83d\udd12 z"#,
        r#"é\u003c'\"\\\t🔒 z"#,
        r"é<'\u0022\u005C\u0009🔒 z",
        // Python's `repr` and `ascii`, and its bytes.
        r#"é<\'"\\\t🔒 z"#,
        r#"\xe9<\'"\\\t\U0001f512 z"#,
        r#"\xc3\xa9<\'"\\\t\xf0\x9f\x94\x92 z"#,
        // Go's `%+q`, Rust's `escape_default`, and the text format of Protocol Buffers.
        r#"\u00e9<'\"\\\t\U0001f512 z"#,
        r#"\u{e9}<\'\"\\\t\u{1f512} z"#,
        r#"\303\251<\'\"\\\t\360\237\224\222 z"#,
        // JSON inside JSON.
        r#"\\u00e9<'\\\"\\\\\\t\\ud83d\\udd12 z"#,
        // A form, and a URL inside a URL.
        "%C3%A9%3C%27%22%5C%09%F0%9F%94%92+z",
        "%25C3%25A9%253C'%2522%255C%2509%25F0%259F%2594%2592%2520z",
        // SQL, and Python's `shlex`.
        "é<''\"\\\t🔒 z",
        "é<'\"'\"'\"\\\t🔒 z",
    ] {
        let text = format!("({spelling})").into_bytes();
        for split in 0..=text.len() {
            let (start, used) = mask_start(&text[..split], split);
            let masked = String::from_utf8([start, mask_output(&text[used..])].concat());
            assert_eq!(masked.unwrap(), "(***)", "{spelling} at {split}");
        }
    }
}

#[test]
fn runs_of_backslashes_are_compared_without_backtracking() {
    let value = "\\".repeat(60) + "end";
    let text = "\\".repeat(120) + "end";
    let comparison = spelling::compare(text.as_bytes(), value.as_bytes());
    assert_eq!(comparison.length, Some(text.len()));
}

#[test]
fn the_start_of_a_secret_is_masked_where_a_text_was_cut() {
    suspects::learn_variable("X", "Ty6\"Pe3Ma8Lc");
    assert_eq!(mask_cut("login with Ty6\"Pe3M"), "login with ***");
    assert_eq!(mask_cut("login with Ty6\\u00..."), "login with ***...");
    assert_eq!(mask_cut("login with T"), "login with T");
}

#[test]
fn most_of_a_secret_is_masked_anywhere_in_a_text() {
    suspects::learn_variable("X", "SG.Mn4vTq8Xr2\"Jc7hWp5Ks9");
    learn("password", &"Pw5rTy81KmQz40VbNx".into());

    assert_eq!(mask("key SG.Mn4vTq8Xr2\\\"Jc7 refused"), "key *** refused");
    assert_eq!(mask("as Pw5rTy81KmQz40... failed"), "as ***... failed");
    assert_eq!(
        mask("the prefix SG.Mn4 is known"),
        "the prefix SG.Mn4 is known"
    );
}

#[test]
fn owners_with_different_suspects_stay_different() {
    suspects::learn_variable("PODS", "pod-7f9c-a,pod-7f9c-b");
    let saved = json!({"owner": "pod-7f9c-a:1", "owners": ["pod-7f9c-b:1"], "key": "pod-7f9c-a"});
    let expected = json!({"owner": "{secret:PODS#1}:1", "owners": ["{secret:PODS#2}:1"],
        "key": "pod-7f9c-a"});
    assert_eq!(masked(saved), expected);
}
