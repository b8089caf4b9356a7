use super::{LOCK, check, client, offsets, redirected, server};

pub(super) fn command(words: &[&str]) -> String {
    let bulks: String = words
        .iter()
        .map(|word| format!("${}\r\n{word}\r\n", word.len()))
        .collect();
    format!("*{}\r\n{bulks}", words.len())
}

#[test]
fn a_pipeline_is_one_request_per_command() {
    let script =
        "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.pcall( \"del\", KEYS[1]) end";
    let set = command(&["set", LOCK, "a\n1", "NX"]);
    let pipeline = client(set.clone() + &command(&["EVAL", script, "1", LOCK, "a1f3"]));
    check(
        &[
            pipeline.clone(),
            server("$-1\r\n:1\r\n"),
            client("SCRIPT load 'return 1'\r\n\r\nPING\n"),
            server("$2\r\ne0\r\n+PONG\r\n"),
        ],
        &[
            "1 [SET] SET LOCK a\\n1 NX",
            "2 [EVAL] EVAL {get,del} LOCK a1f3",
            "1 -> nil",
            "2 -> 1",
            "3 [SCRIPT LOAD] SCRIPT LOAD {}",
            "4 keepalive [PING] PING",
            "3 -> \"e0\"",
            "4 -> PONG",
        ],
    );
    assert_eq!(offsets(&[pipeline]), [0, set.len()]);
}

#[test]
fn a_transaction_is_one_request() {
    check(
        &[
            client("MULTI\r\n"),
            server("+OK\r\n"),
            client("DEL k\r\nGET k\r\nEXEC\r\n"),
            server("+QUEUED\r\n+QUEUED\r\n*2\r\n:1\r\n_\r\n"),
            client("MULTI\r\nEXEC\r\n"),
            server("+OK\r\n*-1\r\n"),
        ],
        &[
            "1 [MULTI DEL GET EXEC] MULTI; DEL k; GET k; EXEC",
            "1 -> [1, nil]",
            "2 [MULTI EXEC] MULTI; EXEC",
            "2 -> nil",
        ],
    );
    assert_eq!(
        offsets(&[client("PING\r\nMULTI\r\nDEL k\r\nEXEC\r\n")]),
        [0, 6]
    );
}

#[test]
fn published_messages_are_notifications() {
    for kind in ['*', '>'] {
        let push = |name: &str, channel: &str, last: &str| {
            format!("{kind}3\r\n+{name}\r\n+{channel}\r\n:{last}\r\n")
        };
        check(
            &[
                client("SUBSCRIBE a b\r\nUNSUBSCRIBE\r\nLRANGE l 0 0\r\n"),
                server(
                    push("subscribe", "a", "1")
                        + &push("subscribe", "b", "2")
                        + &push("message", "a", "7"),
                ),
                server(
                    push("unsubscribe", "b", "1")
                        + &push("unsubscribe", "a", "0")
                        + "*1\r\n+message\r\n",
                ),
            ],
            &[
                "1 [SUBSCRIBE] SUBSCRIBE a b",
                "2 [UNSUBSCRIBE] UNSUBSCRIBE",
                "3 [LRANGE] LRANGE l 0 0",
                "1 -> [subscribe, a, 1]",
                "* -> [message, a, 7]",
                "2 -> [unsubscribe, b, 1]",
                "3 -> [message]",
            ],
        );
    }
}

#[test]
fn attributes_are_skipped() {
    check(
        &[
            client("GET k\r\n"),
            server("|1\r\n+ttl\r\n:3\r\n%1\r\n+a\r\n|1\r\n+b\r\n*0\r\n#t\r\n"),
        ],
        &["1 [GET] GET k", "1 -> [a, true]"],
    );
}

#[test]
fn credentials_are_hidden() {
    check(
        &[
            client(
                "HELLO 3 AUTH me pw\r\nAUTH pw\r\nCONFIG GET requirepass\r\nACL SETUSER me >pw\r\nMIGRATE h 1 k 0 9 AUTH pw\r\nCONFIG SET masterauth pw\r\n",
            ),
            server("-ERR unknown command, with args 'pw'\r\n+OK\r\n*2\r\n+requirepass\r\n+pw\r\n"),
        ],
        &[
            "1 handshake [HELLO] HELLO 3 ***",
            "2 handshake [AUTH] AUTH ***",
            "3 [CONFIG GET] CONFIG GET requirepass",
            "4 [ACL SETUSER] ACL SETUSER ***",
            "5 [MIGRATE] MIGRATE h 1 k ***",
            "6 [CONFIG SET] CONFIG SET masterauth ***",
            "1 -> ERR",
            "2 -> OK",
            "3 -> ***",
        ],
    );
}

#[test]
fn a_large_value_is_skipped() {
    let expected = format!("1 [MSET] MSET k {}… LOCK 1", "v".repeat(63));
    check(
        &[
            client(command(&["MSET", "k", &"v".repeat(40_000), LOCK, "1"])),
            server("+OK\r\n"),
        ],
        &[&expected, "1 -> OK"],
    );
}

#[test]
fn only_announced_hosts_lead_to_the_proxy() {
    let (cluster, get) = ("*1\r\n$7\r\nCLUSTER\r\n", "*1\r\n$3\r\nGET\r\n");
    for (request, sent, wanted) in [
        (
            cluster,
            "*3\r\n$2\r\ndb\r\n:7000\r\n$3\r\ndb2\r\n",
            "*3\r\n$9\r\n127.2.2.2\r\n:80\r\n$3\r\ndb2\r\n",
        ),
        (
            cluster,
            "$10\r\nid db:1@2\n\r\n",
            "$17\r\nid 127.2.2.2:1@2\n\r\n",
        ),
        (cluster, "$10\r\nid db:", "$10\r\nid db:"),
        (
            get,
            "-MOVED 7000 db:7000\r\n",
            "-MOVED 7000 127.2.2.2:80\r\n",
        ),
        (get, "$9\r\n-ASK db:1\r\n", "$9\r\n-ASK db:1\r\n"),
        (
            &[get, cluster, get].concat(),
            "$2\r\ndb\r\n$2\r\ndb\r\n$2\r\ndb\r\n",
            "$2\r\ndb\r\n$9\r\n127.2.2.2\r\n$2\r\ndb\r\n",
        ),
        (cluster, "*2\r\n$2\r\ndb\r\n?", "*2\r\n$2\r\ndb\r\n?"),
    ] {
        let got = redirected(request.as_bytes(), sent.as_bytes());
        assert_eq!(String::from_utf8(got).unwrap(), wanted);
    }
}

#[test]
fn a_sentinel_announces_the_new_primary_through_the_proxy() {
    let subscribe = command(&["SUBSCRIBE", "+switch-master", "data"]);
    let stream = |addresses: &str| {
        let switch = format!("db {addresses}");
        let messages = [
            command(&["subscribe", "+switch-master", "1"]),
            command(&["message", "+switch-master", &switch]),
            command(&["pmessage", "*", "+switch-master", &switch]),
            command(&["message", "data", "a db 7000"]),
        ];
        messages.concat()
    };
    let got = redirected(subscribe.as_ref(), stream("db 7000 db 1").as_ref());
    let wanted = stream("127.2.2.2 80 127.2.2.2 1");
    assert_eq!(got, wanted.as_bytes());
}

#[test]
fn a_response_that_is_too_long_to_hold_is_forwarded_unchanged() {
    let cluster = "*1\r\n$7\r\nCLUSTER\r\n".repeat(2);
    let long = format!("${}\r\n{}\r\n", 3 << 20, "db ".repeat(1 << 20));
    let sent = long.clone() + "$2\r\ndb\r\n";
    let got = super::redirected_in_reads(cluster.as_bytes(), sent.as_bytes(), 16 << 10);
    assert!(got == (long + "$9\r\n127.2.2.2\r\n").as_bytes());
}
