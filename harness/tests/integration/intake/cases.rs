//! A table of inputs for `fencepost check`. Each case has a file's text, the arguments, and the
//! expected exit code and output.

use super::{Case, STALE, case, events};

pub fn cases() -> Vec<Case> {
    let get = STALE.replace("read", "get");
    let renewed = "0 invoke acquire {\"owner\":\"a\"}
        0 ok acquire {\"owner\":\"a\",\"fence\":1}
        1 invoke acquire {\"owner\":\"b\"}
        1 ok acquire {\"owner\":\"b\",\"fence\":2}
        0 invoke renew {\"owner\":\"a\",\"fence\":1}
        0 ok renew {\"owner\":\"a\",\"fence\":1}";
    let late = "0 invoke release {\"owner\":\"a\",\"fence\":4}
        0 ok release {\"held\":true}
        1 invoke acquire {\"owner\":\"b\"}
        1 ok acquire {\"owner\":\"b\",\"fence\":5}";
    let again = "0 invoke acquire {\"owner\":\"a\"}
        0 ok acquire {\"owner\":\"a\"}
        0 invoke acquire {\"owner\":\"a\"}
        0 ok acquire {\"owner\":\"a\"}";
    let hostile = events(STALE).replace("\"L\"", "\"L\\u001b[2J\\u202e\"");
    vec![
        case(
            "stale read",
            events(STALE),
            &["--model", "register"],
            1,
            &["linearizable before event #5"],
        ),
        case(
            "unsorted",
            events(STALE)
                .lines()
                .rev()
                .map(|l| format!("{l}\n"))
                .collect::<String>(),
            &["--model", "register"],
            1,
            &["cannot follow: process 1: read"],
        ),
        case(
            "unknown operation",
            events(&get),
            &["--model", "register"],
            6,
            &["line 5", "--map get=read", "kv"],
        ),
        case(
            "mapped",
            events(&get),
            &["--model", "register", "--map", "get=read"],
            1,
            &["read 1"],
        ),
        case(
            "ignored",
            events(&get),
            &["--model", "register", "--ignore", "get"],
            0,
            &["not checked: 1 operation `get`"],
        ),
        case(
            "renewal after another's grant",
            events(renewed),
            &["--model", "fenced-mutex-leased"],
            1,
            &["renewed"],
        ),
        case(
            "renewal by another name",
            events(&renewed.replace("renew", "keepalive")),
            &["--model", "fenced-mutex-leased"],
            1,
            &["renewed"],
        ),
        case(
            "a lock by other names",
            events(&late.replace("acquire", "lock")),
            &["--model", "fenced-mutex"],
            6,
            &["line 3", "--map lock=acquire"],
        ),
        case(
            "a lock by other names, mapped",
            events(
                &renewed
                    .replace("acquire", "lock")
                    .replace("renew", "unlock"),
            ),
            &[
                "--model",
                "fenced-mutex",
                "--map",
                "lock=acquire",
                "--map",
                "unlock=release",
            ],
            1,
            &["fence"],
        ),
        case(
            "a read of a map",
            events(STALE),
            &["--model", "kv"],
            6,
            &["line 1", "--map write=put"],
        ),
        case(
            "renewal by the search",
            events(renewed),
            &["--model", "fenced-mutex-leased", "--engine", "both"],
            1,
            &["renew"],
        ),
        case(
            "renewal of a strict lock",
            events(renewed),
            &["--model", "fenced-mutex"],
            6,
            &["fenced-mutex-leased"],
        ),
        case(
            "begins in the middle",
            events(late),
            &["--model", "fenced-mutex"],
            1,
            &["--initial"],
        ),
        case(
            "with its holder",
            events(late),
            &[
                "--model",
                "fenced-mutex",
                "--initial",
                r#"{"owner":"a","fence":4}"#,
            ],
            0,
            &[],
        ),
        case(
            "with another holder",
            events(&late[late.find("1 invoke").unwrap()..]),
            &[
                "--model",
                "fenced-mutex",
                "--initial",
                r#"{"owner":"c","fence":4}"#,
            ],
            1,
            &["before the history: acquire for owner c"],
        ),
        case(
            "a holder without a fence",
            events(late),
            &["--model", "fenced-mutex", "--initial", r#"{"owner":"c"}"#],
            2,
            &["initial"],
        ),
        case(
            "re-entrance",
            events(again),
            &["--model", "owner-mutex"],
            1,
            &["knows no re-entrance"],
        ),
        case(
            "re-entrance known",
            events(again),
            &["--model", "reentrant"],
            0,
            &[],
        ),
        case(
            "no fence at all",
            events("0 invoke acquire {}\n0 ok acquire {\"owner\":\"a\",\"fence\":0}"),
            &["--model", "fenced-mutex", "--no-fence", "0"],
            5,
            &["not granted"],
        ),
        case(
            "negative fence",
            events("0 invoke acquire {}\n0 ok acquire {\"owner\":\"a\",\"fence\":-1}"),
            &["--model", "fenced-mutex"],
            6,
            &["fence -1 is not a valid fencing token"],
        ),
        case(
            "leases ran out",
            events(&renewed[..renewed.find("0 invoke renew").unwrap()]),
            &["--model", "fenced-mutex"],
            1,
            &["check it as fenced-mutex-leased"],
        ),
        case(
            "no model",
            events(renewed),
            &[],
            2,
            &["--model fenced-mutex-leased"],
        ),
        case(
            "no model, registers",
            events(STALE),
            &[],
            2,
            &["--model register"],
        ),
        case(
            "hostile names",
            hostile,
            &["--model", "register"],
            1,
            &["key L\\u{1b}[2J\\u{202e}"],
        ),
        case(
            "a member twice",
            "{\"index\":0,\"index\":1,\"process\":0,\"type\":\"invoke\",\"f\":\"read\"}\n{\"index\":2,\"process\":0,\"type\":\"ok\",\"f\":\"read\",\"value\":1}\n",
            &["--model", "register"],
            6,
            &["line 1", "twice"],
        ),
        case(
            "a null that may say nothing",
            events(&STALE.replace("read 1", "read null")),
            &["--model", "cas-register"],
            1,
            &["Knossos", "--initial"],
        ),
        case(
            "and that says nothing",
            events(&STALE.replace("read 1", "read null")),
            &["--model", "cas-register", "--initial", "0"],
            0,
            &["1 answers say nothing"],
        ),
        case(
            "beyond 2^53",
            events(
                "0 invoke write 9007199254740993\n0 ok write\n1 invoke read\n1 ok read 9007199254740992",
            ),
            &["--model", "register"],
            1,
            &["9007199254740992"],
        ),
        case(
            "map without order",
            events(
                "0 invoke write {\"a\":1,\"b\":[1.0]}\n0 ok write\n1 invoke read\n1 ok read {\"b\":[1],\"a\":1}",
            ),
            &["--model", "register"],
            0,
            &[],
        ),
        case(
            "text only with text",
            events("0 invoke write 7\n0 ok write\n1 invoke read\n1 ok read \"7\""),
            &["--model", "register"],
            1,
            &[],
        ),
        case(
            "a set is no list",
            "{:process 0 :type :invoke :f :write :value #{1}}\n{:process 0 :type :ok :f :write :value #{1}}\n{:process 1 :type :invoke :f :read}\n{:process 1 :type :ok :f :read :value [1]}\n",
            &["--model", "register"],
            1,
            &[],
        ),
        case(
            "printed over several lines",
            events(STALE)
                .replace('{', "{\n  ")
                .replace(",\"", ",\n  \""),
            &["--model", "register"],
            1,
            &["process 1: read"],
        ),
        case(
            "an answer that is neither yes nor no",
            events(&late.replace("true", "\"false\"")),
            &["--model", "fenced-mutex"],
            6,
            &["line 2", "held is \"false\""],
        ),
        case(
            "a mode that nobody knows",
            events("0 invoke acquire {\"mode\":\"S\"}\n0 ok acquire {}"),
            &["--model", "shared"],
            6,
            &["line 1", "mode \"S\"", "shared"],
        ),
        case(
            "members by other names",
            events(STALE).replace("\"process\"", "\"who\""),
            &["--model", "register"],
            6,
            &["line 1", "--fields process="],
        ),
        case(
            "keywords as JSON has them",
            "{\"process\":\":nemesis\",\"type\":\":info\",\"f\":\":start\"}\n{\"process\":0,\"type\":\":invoke\",\"f\":\":read\"}\n{\"process\":0,\"type\":\":ok\",\"f\":\":read\",\"value\":3}\n",
            &["--model", "register"],
            1,
            &["not checked: 1 events of named processes"],
        ),
        case(
            "pasted log with torn end",
            "x - 0 :invoke :write 1\nx - 0 :ok :write 1\nhello\nx - 1 :invoke",
            &["--model", "register"],
            0,
            &["torn", "no event"],
        ),
        case(
            "log line without its function",
            "x - 0 :invoke :write 1\nx - 0 :ok\n",
            &["--model", "register"],
            6,
            &["line 2"],
        ),
        case(
            "pairs",
            "{:process 0 :type :invoke :f :write :value [x 1]}\n{:process 0 :type :ok :f :write :value [x 1]}\n{:process 0 :type :invoke :f :write :value [x 2]}\n{:process 0 :type :ok :f :write :value [x 2]}\n",
            &["--model", "register"],
            0,
            &["--independent"],
        ),
        case(
            "not utf-8 inside edn",
            "[{:process 0 :type :invoke :f :read}\n{:process 0 :type :ok :f :read :value \"\u{e9}\"}]",
            &["--model", "register"],
            1,
            &["é"],
        ),
    ]
}
