//! Runs `fencepost check` on files from other tools, and tests the HTML page that it draws of a
//! history.

#[path = "../../../checker/tests/integration/store/mod.rs"]
mod store;

use fencepost_history::Value;

use self::store::Term;
use crate::common::check::{of_file, through_pipe};

/// Lists of whole operations, as in Porcupine and etcd's robustness tests, and with custom names.
#[test]
fn lists_of_operations() {
    let porcupine = |last: &str| {
        format!(
            r#"{{"ClientId":0,"Input":{{"op":"put","key":"x","value":"a"}},"Call":10,"Output":{{}},"Return":20}}
{{"ClientId":0,"Input":{{"op":"append","key":"x","value":"b"}},"Call":30,"Output":{{}},"Return":40}}
{{"ClientId":1,"Input":{{"op":"get","key":"x","value":""}},"Call":50,"Output":{{"value":"{last}"}},"Return":60}}
"#
        )
    };
    let etcd = |value: &str| {
        format!(
            r#"{{"ClientId":1,"Input":{{"Type":"txn","Txn":{{"Conditions":null,"OperationsOnSuccess":[{{"Type":"put-operation","Put":{{"Key":"k","Value":{{"Value":"1"}},"LeaseID":0}}}}],"OperationsOnFailure":null}}}},"Call":10,"Output":{{"Txn":{{"Failure":false,"Results":[{{}}]}},"Revision":2,"Error":""}},"Return":20}}
{{"ClientId":2,"Input":{{"Type":"txn","Txn":{{"Conditions":[{{"Key":"k","ExpectedRevision":1}}],"OperationsOnSuccess":[{{"Type":"put-operation","Put":{{"Key":"k","Value":{{"Value":"2"}}}}}}],"OperationsOnFailure":null}}}},"Call":30,"Output":{{"Txn":{{"Failure":true,"Results":[]}},"Revision":2}},"Return":40}}
{{"ClientId":3,"Input":{{"Type":"txn","Txn":{{"Conditions":null,"OperationsOnSuccess":[{{"Type":"delete-operation","Delete":{{"Key":"k"}}}}],"OperationsOnFailure":null}}}},"Call":35,"Output":{{"Error":"timeout"}},"Return":9223372036854775807}}
{{"ClientId":1,"Input":{{"Type":"range","Range":{{"Start":"k","End":"","Limit":0,"Revision":0}}}},"Call":50,"Output":{{"Range":{{"KVs":[{{"Key":"k","Value":{{"Value":"{value}"}},"ModRevision":2}}],"Count":1}},"Revision":2}},"Return":60}}
"#
        )
    };
    let rows = r#"{"who":"a","what":{"name":"write"},"arg":1,"start":1,"end":2,"result":null,"how":"success"}
{"who":"b","what":{"name":"read"},"arg":null,"start":3,"end":4,"result":7,"how":"success"}
"#;
    let fields =
        "process=who,f=what.name,value=arg,call=start,return=end,output=result,type=how,ok=success";
    let overlapping = r#"[{"ClientId":0,"Input":{"op":"write","value":1},"Call":1,"Output":null,"Return":9},
        {"ClientId":0,"Input":{"op":"read"},"Call":2,"Output":1,"Return":8}]"#;
    for (text, args, exit, says) in [
        (porcupine("ab"), vec!["--model", "kv"], 0, "3 operations"),
        (porcupine("b"), vec!["--model", "kv"], 1, "key x"),
        (
            porcupine("ab").replace("}\n{", "},{").trim().to_owned(),
            vec!["--model", "kv"],
            0,
            "3 operations",
        ),
        (etcd("1"), vec!["--model", "kv"], 0, "key"),
        (etcd("2"), vec!["--model", "kv"], 1, "key k"),
        (
            rows.to_owned(),
            vec!["--model", "register", "--fields", fields],
            1,
            "b: read",
        ),
        (
            rows.to_owned(),
            vec!["--model", "register", "--fields", "who=process"],
            2,
            "process=client",
        ),
        (
            overlapping.to_owned(),
            vec!["--model", "register"],
            0,
            "several processes",
        ),
        (
            overlapping.replace("\"Call\":2", "\"Call\":20"),
            vec!["--model", "register"],
            6,
            "line 2",
        ),
    ] {
        let (code, said) = through_pipe(text.as_bytes(), &args);
        assert_eq!(code, exit, "{args:?}: {said}\n{text}");
        assert!(said.contains(says), "{said}");
    }
}

#[test]
fn store_folders_of_other_tools() {
    let dir = tempfile::tempdir().unwrap();
    let args = ["--model", "register"];
    let (code, said) = of_file(dir.path(), &args);
    assert_eq!(code, 2, "{said}");
    std::fs::write(dir.path().join("jepsen.log"), "INFO jepsen.core - hello\n").unwrap();
    let (store, second) = binary_store();
    std::fs::write(dir.path().join("test.jepsen"), &store).unwrap();
    let (code, said) = of_file(dir.path(), &args);
    assert!(code == 0 && said.contains("20 operations"), "{said}");
    let history = "[{:process 0, :type :invoke, :f :read, :value nil}\n{:process 0, :type :ok, :f :read, :value 3}]";
    std::fs::write(dir.path().join("history.edn"), history).unwrap();
    let (code, said) = of_file(dir.path(), &args);
    assert_eq!(code, 1, "{said}");

    // If the second part is damaged, the events before it are still checked.
    let mut damaged = store.clone();
    damaged[second + 40] ^= 1;
    let (code, said) = through_pipe(&damaged, &args);
    let wanted = format!("line 9: byte {second}: the checksum");
    assert!(code == 6 && said.contains(&wanted), "{said}");
    assert!(
        said.contains("the 4 operations before it: linearizable"),
        "{said}"
    );
    let (code, said) = through_pipe(&store[..store.len() / 2], &args);
    assert!(code == 6 && said.contains("byte "), "{said}");
    let mut more = store;
    more.extend([0; 99]);
    let (code, said) = through_pipe(&more, &args);
    assert!(code == 5 && said.contains("are not indexed"), "{said}");
}

/// The parts must be checked together, because one client's reads depend on another's writes.
#[test]
fn a_folder_with_a_part_for_each_client() {
    let dir = tempfile::tempdir().unwrap();
    let operation = |client: u32, op: &str, value: &str, call: u32| {
        format!(
            r#"{{"ClientId":{client},"Input":{{"op":"{op}","key":"k","value":"a"}},"Call":{call},"Output":{{"value":"{value}"}},"Return":{}}}"#,
            call + 1
        )
    };
    for (value, exit) in [("a", 0), ("b", 1)] {
        let parts = [operation(1, "put", "", 1), operation(2, "get", value, 5)];
        for (n, part) in parts.iter().enumerate() {
            let client = dir.path().join(format!("client-{n}"));
            std::fs::create_dir_all(&client).unwrap();
            std::fs::write(client.join("operations.json"), part).unwrap();
        }
        let (code, said) = of_file(dir.path(), &["--model", "kv"]);
        assert!(code == exit && said.contains("2 operations"), "{said}");
    }
}

/// Jepsen's binary file for twenty writes to a register, and the offset of its second part.
fn binary_store() -> (Vec<u8>, usize) {
    let int = |i: i128| Term::Plain(Value::Int(i));
    let word = |w: &str| Term::Keyword(w.to_owned());
    let event = |n: i128| {
        let kind = if n % 2 == 0 { "invoke" } else { "ok" };
        let members = [
            ("index", int(n)),
            ("time", int(n * 1000)),
            ("type", word(kind)),
            ("process", int(0)),
            ("f", word("write")),
            ("value", int(n / 2)),
        ];
        members.map(|(k, v)| (k.to_owned(), v)).to_vec()
    };
    let events: Vec<_> = (0..40).map(event).collect();
    let store = store::version_1(&events, &mut |n| n.saturating_sub(2));
    let second = store.blocks.iter().find(|(id, _)| *id == 5);
    (store.out, second.unwrap().1 as usize)
}

/// The picture has a bounded size, states what it omits, and escapes names.
#[test]
fn a_picture_of_a_long_history() {
    let dir = tempfile::tempdir().unwrap();
    let (path, page) = (dir.path().join("long.jsonl"), dir.path().join("out.html"));
    let mut text = String::new();
    let mut line = |process: usize, kind: &str, f: &str, value: &str| {
        let n = text.len();
        text += &format!(
            r#"{{"index":{n},"process":{process},"type":"{kind}","f":"{f}","key":"<script>\u001b","value":{value}}}"#
        );
        text.push('\n');
    };
    for i in 1..=20_000 {
        let value = i.to_string();
        line(i % 5, "invoke", "write", &value);
        line(i % 5, "ok", "write", &value);
    }
    line(7, "invoke", "read", "null");
    line(7, "ok", "read", "19998");
    std::fs::write(&path, text).unwrap();
    let (code, said) = of_file(
        &path,
        &["--model", "register", "--html", page.to_str().unwrap()],
    );
    assert_eq!(code, 1, "{said}");
    let html = std::fs::read_to_string(page).unwrap();
    assert!(html.len() < 200_000, "{}", html.len());
    for wanted in [
        "all 20,001 operations",
        "ended earlier",
        "linearizable up to here",
        "&#60;script&#62;",
    ] {
        assert!(html.contains(wanted), "lacks {wanted}");
    }
    assert!(!html.contains("<script>\\u") && !html.contains('\u{1b}'));
}
