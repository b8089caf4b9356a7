//! Test cases for `fencepost check` on histories from other tools. As in `cases.rs`, each has a
//! file's text, the arguments, and the expected exit code and output.
//!
//! They cover the order of events, number formats, responses that report a refusal, field and
//! client names, encodings, damaged input, fields that a model ignores, and lists of whole
//! operations as in Porcupine.

use super::{Case, STALE, case, events};

const REGISTER: &[&str] = &["--model", "register"];

/// Concatenated client logs of a register, from rows of `time process type f value`.
fn logs(rows: &str) -> String {
    let one = |row: &str| {
        let w: Vec<&str> = row.split_whitespace().collect();
        let value = w.get(4).unwrap_or(&"null");
        format!(
            "{{\"time\":{},\"process\":{},\"type\":\"{}\",\"f\":\"{}\",\"value\":{value}}}\n",
            w[0], w[1], w[2], w[3]
        )
    };
    rows.lines().map(one).collect()
}

pub fn order() -> Vec<Case> {
    let writes = "1 0 invoke write 1\n2 0 ok write 1\n5 0 invoke write 2\n6 0 ok write 2\n";
    let good = logs(&format!(
        "{writes}3 1 invoke read\n4 1 ok read 1\n7 1 invoke read\n8 1 ok read 2"
    ));
    let newest: String = logs(&format!("{writes}7 1 invoke read\n8 1 ok read 1"))
        .lines()
        .rev()
        .map(|l| format!("{l}\n"))
        .collect();
    let ahead = logs(&format!("{writes}3 1 invoke read\n4 1 ok read 2"));
    let mixed = events(STALE).replace("\"index\":4,", "");
    vec![
        case(
            "one log behind another",
            good,
            REGISTER,
            0,
            &["sorted by time"],
        ),
        case(
            "a read of what comes later",
            ahead,
            REGISTER,
            1,
            &["read 2"],
        ),
        case("the newest first", newest, REGISTER, 1, &["read 1"]),
        case(
            "an event without index",
            mixed.clone(),
            REGISTER,
            6,
            &["line 5", "--fields index=-"],
        ),
        case(
            "no index asked for",
            mixed,
            &["--model", "register", "--fields", "index=-"],
            1,
            &["read 1"],
        ),
        case(
            "dates without a time of day",
            events(STALE).replace("\"time\":", "\"time\":\"2024-01-01\",\"n\":"),
            REGISTER,
            6,
            &["line 1", "`2024-01-01` in the field `time` is not a time"],
        ),
        case(
            "an answer whose call came before the file",
            events(&STALE[STALE.find("0 ok").unwrap()..]),
            REGISTER,
            6,
            &["line 1", "begins in the middle"],
        ),
    ]
}

pub fn values() -> Vec<Case> {
    let both = |a: &str, b: &str| {
        events(&format!(
            "0 invoke write {a}\n0 ok write\n1 invoke read\n1 ok read {b}"
        ))
    };
    let edn = |a: &str, b: &str| {
        format!(
            "^{{:x 1}} [{{:process 0 :type :invoke :f :write :value {a}}}\n{{:process 0 :type :ok :f :write}}\n\
             {{:process 1 :type :invoke :f :read}}\n{{:process 1 :type :ok :f :read :value {b}}}]"
        )
    };
    vec![
        case(
            "exact with a point",
            both("9007199254740993", "9007199254740993.0"),
            REGISTER,
            0,
            &[],
        ),
        case(
            "another with a point",
            both("9007199254740993", "9007199254740992.0"),
            REGISTER,
            1,
            &[],
        ),
        case(
            "names of members are values too",
            edn("{1 #{2 3}}", "{1.0 #{3 2}}"),
            REGISTER,
            0,
            &[],
        ),
        case("metadata in front", edn("1", "2"), REGISTER, 1, &["read 2"]),
        case(
            "numbers as tables have them",
            events(STALE)
                .replace("\"process\":1,", "\"process\":1.0,")
                .replace("\"index\":5", "\"index\":\"5\""),
            REGISTER,
            1,
            &["process 1: read"],
        ),
        case(
            "a fence with a sign",
            events("0 invoke acquire\n0 ok acquire {\"fence\":\"+7\"}"),
            &["--model", "fenced-mutex"],
            6,
            &["\"+7\" is not a valid fencing token"],
        ),
    ]
}

pub fn answers() -> Vec<Case> {
    let tried = "0 invoke acquire\n0 ok acquire true\n1 invoke acquire\n1 ok acquire false";
    let client = "{:process 0 :type :invoke :f :acquire :client \"a\"}\n{:process 0 :type :info :f :acquire :client \"a\"}\n\
                  {:process 5 :type :invoke :f :release :client \"a\"}\n{:process 5 :type :ok :f :release :client \"a\"}\n";
    let none = "0 invoke acquire {\"owner\":\"a\"}\n0 ok acquire {\"fence\":-1}\n1 invoke acquire {\"owner\":\"b\"}\n1 ok acquire {\"fence\":4}";
    let owner: &[&str] = &["--model", "owner-mutex"];
    vec![
        case("a try that says no", events(tried), owner, 0, &[]),
        case(
            "a try that says yes",
            events(&tried.replace("false", "true")),
            owner,
            1,
            &["two conflicting holds"],
        ),
        case(
            "a member that says no",
            events(&tried.replace("false", "{\"acquired\":false}")),
            owner,
            0,
            &[],
        ),
        case(
            "a release that says no",
            events(
                "0 invoke acquire {\"owner\":\"a\"}\n0 ok acquire\n1 invoke release {\"owner\":\"b\"}\n1 ok release {\"ok\":false}",
            ),
            owner,
            0,
            &[],
        ),
        case(
            "a compare-and-set that says no",
            events("0 invoke cas [5,1]\n0 ok cas false\n0 invoke read\n0 ok read 0"),
            &["--model", "cas-register", "--initial", "0"],
            0,
            &[],
        ),
        case("the client beside the value", client, owner, 0, &[]),
        case(
            "another client beside the value",
            client.replacen("\"a\"", "\"b\"", 2),
            owner,
            1,
            &["owner a"],
        ),
        case(
            "the process stands for the owner",
            client.replace(" :client \"a\"", ""),
            owner,
            1,
            &["name no owner: the process stands for it"],
        ),
        case(
            "a negative fence that means none",
            events(none),
            &["--model", "fenced-mutex", "--no-fence", "-1"],
            0,
            &["not granted"],
        ),
        case(
            "fence 0",
            events(&none.replace("-1", "0")),
            &["--model", "fenced-mutex"],
            1,
            &["--no-fence 0"],
        ),
        case(
            "a value from before",
            events("0 invoke dequeue\n0 ok dequeue 5"),
            &["--model", "queue"],
            1,
            &["--initial"],
        ),
        case(
            "a start by key that the model does not know",
            events("0 invoke get\n0 ok get \"5\""),
            &["--model", "kv", "--initial", "{\"L\":\"5\"}"],
            2,
            &["initial value"],
        ),
    ]
}

pub fn names() -> Vec<Case> {
    let long = events(STALE).replace("\"L\"", &format!("\"{}\"", "k".repeat(9000)));
    let gone = "\"a\" invoke write 1\n\"a\" info write\n\"a\" invoke write 2";
    let log = "0\t:invoke\t:write\t1\n0\t:ok\t:write\t1\n:ok\t:write\t2\n";
    vec![
        case("a long key", long, REGISTER, 1, &["kkk… (9000 characters)"]),
        case(
            "a client by its name",
            events(gone),
            REGISTER,
            6,
            &["line 3", "a invokes write after an info"],
        ),
        case(
            "a log line without its process",
            log,
            REGISTER,
            6,
            &["line 3"],
        ),
        case(
            "a name that no event has",
            events(STALE),
            &["--model", "register", "--fields", "value=argh"],
            6,
            &["no event has `argh`"],
        ),
        case(
            "names for columns",
            log,
            &["--model", "register", "--fields", "process=who"],
            6,
            &["text log"],
        ),
        case(
            "events within a map",
            "{\"history\":[]}\n",
            REGISTER,
            6,
            &["process is missing beside history"],
        ),
        case(
            "UTF-16 without a mark",
            events(STALE)
                .chars()
                .flat_map(|c| [c, '\0'])
                .collect::<String>(),
            REGISTER,
            1,
            &["read 1"],
        ),
        case(
            "lines of old Macs",
            events(STALE).replace('\n', "\r"),
            REGISTER,
            1,
            &["read 1"],
        ),
        case(
            "a zip archive",
            "PK\u{3}\u{4}\0\0\0",
            REGISTER,
            6,
            &["compressed with zip"],
        ),
    ]
}

/// Fields that a model ignores are counted. If they matter, a model that uses them is suggested.
pub fn passed_over() -> Vec<Case> {
    let two = |asks: &str| {
        events(&format!(
            "0 invoke acquire {asks}\n0 ok acquire\n1 invoke acquire {asks}\n1 ok acquire"
        ))
    };
    let fenced = "0 invoke write {\"value\":1,\"token\":2}\n0 ok write\n\
                  0 invoke write {\"value\":2,\"token\":1}\n0 ok write";
    let granted = "0 invoke acquire\n0 ok acquire {\"token\":5}\n0 invoke release\n0 ok release\n\
                   1 invoke acquire\n1 ok acquire {\"token\":4}";
    let kv = "0 invoke put {\"key\":\"a\",\"value\":1}\n0 ok put\n\
              0 invoke get {\"key\":\"a\"}\n0 ok get {\"key\":\"a\",\"value\":1}\n\
              0 invoke get {\"key\":\"a\"}\n0 ok get {\"key\":\"a\",\"value\":2}";
    vec![
        case(
            "weights of a plain semaphore",
            two("{\"weight\":2}"),
            &["--model", "semaphore:2"],
            0,
            &["2 weights of acquires, which weighted-semaphore checks"],
        ),
        case(
            "readers of a mutex",
            two("{\"mode\":\"read\"}"),
            &["--model", "owner-mutex"],
            1,
            &["which shared and reentrant-shared check"],
        ),
        case(
            "an owner that is the value",
            two("\"a\""),
            &["--model", "reentrant"],
            1,
            &["not checked: 2 values that are no maps"],
        ),
        case(
            "a fence by another name",
            events(&granted.replace("token", "term")),
            &["--model", "fenced-mutex"],
            6,
            &["name it with --fence"],
        ),
        case(
            "a fence by its name",
            events(&granted.replace("token", "term")),
            &["--model", "fenced-mutex", "--fence", "term"],
            1,
            &["fence 4"],
        ),
        case(
            "a fence that is the value",
            events(&granted.replace("{\"token\":", "").replace('}', "")),
            &["--model", "fenced-mutex", "--fence", "value"],
            1,
            &["fence 4"],
        ),
        case(
            "writes whose fence nobody reads",
            events(&fenced.replace("token", "term")),
            &["--model", "fenced-register"],
            0,
            &["2 fences of writes that name none", "2 fields `term`"],
        ),
        case(
            "writes whose fence has a usual name",
            events(fenced),
            &["--model", "fenced-register"],
            1,
            &["fence=value.token"],
        ),
        case(
            "and with its name",
            events(fenced),
            &["--model", "fenced-register", "--fence", "token"],
            1,
            &["fence 1 was accepted after the higher fence 2"],
        ),
        case(
            "keys within values",
            events(kv).replace(",\"key\":\"L\"", ""),
            &["--model", "kv", "--independent"],
            1,
            &["key a", "got \"2\""],
        ),
    ]
}

/// Lists of whole operations, with common names for Porcupine's fields.
pub fn operations() -> Vec<Case> {
    let list = "[{\"client\":0,\"call\":0,\"return\":10,\"input\":{\"op\":\"write\",\"value\":1},\"output\":null},\n\
                 {\"client\":1,\"call\":20,\"return\":30,\"input\":{\"op\":\"read\"},\"output\":{\"value\":2}}]";
    let lock = |owner: &str| {
        format!(
            "{{\"process\":0,\"call\":0,\"return\":1,\"f\":\"acquire\",\"owner\":\"a\"}}\n\
             {{\"process\":1,\"call\":2,\"return\":3,\"f\":\"release\",\"owner\":\"{owner}\"}}\n"
        )
    };
    let owner: &[&str] = &["--model", "owner-mutex"];
    vec![
        case("operations in lower case", list, REGISTER, 1, &["read 2"]),
        case(
            "and one that never returned",
            list.replace("\"return\":10", "\"return\":null")
                .replace("{\"value\":2}", "{\"value\":1,\"ok\":true}"),
            REGISTER,
            0,
            &["1 of unknown outcome", "1 field `ok`"],
        ),
        case("a lock's operations", lock("a"), owner, 0, &[]),
        case(
            "another's release among them",
            lock("b"),
            owner,
            1,
            &["owner b"],
        ),
    ]
}
