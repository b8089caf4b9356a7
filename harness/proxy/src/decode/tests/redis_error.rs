use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use super::super::error_reply::ErrorReply;
use super::resp::command;

/// Encodes commands that are separated by semicolons.
fn encode(commands: &str) -> String {
    let words = commands
        .split(';')
        .map(|one| Vec::from_iter(one.split(' ')));
    words.map(|words| command(&words)).collect()
}

fn error_reply(commands: &str) -> Option<ErrorReply> {
    let mut requests = super::super::new().requests(encode(commands).as_bytes());
    requests.pop().unwrap().error_reply
}

#[test]
fn server_is_asked_about_every_command_of_a_request() {
    let reads = ["hexists", "zrangebyscore", "sismember", "lrange", "exists"];
    let calls = reads.map(|name| format!("redis.call('{name}')")).concat();
    let long_script = format!("EVAL {calls}redis.pcall('JSON.SET') 0");
    let long_calls = format!("{} json.set", reads.join(" "));

    for (request, wanted) in [
        ("DELIFEQ a b", "DELIFEQ|A"),
        ("xgroup create a", "XGROUP|CREATE"),
        (&*long_script, &*long_calls),
        ("EVAL redis.call('get')redis.call(ARGV[1]) 0", "get ?"),
        ("EVAL pcall(f)redis.call('get') 0", "get"),
        ("EVALSHA 0123 0", "?"),
        ("FCALL release 0", "?"),
    ] {
        let commands = Vec::from_iter(wanted.split(' ').map(String::from));
        assert_eq!(error_reply(request), Some(ErrorReply::Redis(commands)));
    }
}

#[test]
fn requests_that_are_always_served_have_no_error() {
    for commands in [
        "PUBLISH a b",
        "MULTI;DEL a;DISCARD",
        "MULTI;EXEC",
        "MULTI;PUBLISH a b;EXEC",
        "SUBSCRIBE a;PING",
    ] {
        assert_eq!(error_reply(commands), None, "{commands}");
    }
}

/// A real server, and a connection that has logged in to it.
struct Server {
    process: Child,
    socket: PathBuf,
    connection: BufReader<UnixStream>,
}

impl Server {
    fn start(program: &str, name: &str, options: &[&str]) -> Server {
        let socket = std::env::temp_dir().join(format!("{program}-{name}-{}", std::process::id()));
        let mut start = Command::new(program);
        start.args(["--port", "0", "--save", "", "--requirepass", "pw"]);
        start.arg("--unixsocket").arg(&socket).args(options);
        let mut process = start.stdout(Stdio::null()).spawn().expect(program);

        let connection = loop {
            if let Ok(stream) = UnixStream::connect(&socket) {
                break BufReader::new(stream);
            }
            assert_eq!(process.try_wait().unwrap(), None, "{program} has exited");
            std::thread::sleep(Duration::from_millis(10));
        };
        let mut server = Server {
            process,
            socket,
            connection,
        };
        assert_eq!(server.send(encode("AUTH pw").as_bytes()), "OK");
        server
    }

    /// Sends requests whose responses have one line each. Returns the first word of each response.
    fn send(&mut self, requests: &[u8]) -> String {
        let end = encode("PING");
        let stream = self.connection.get_mut();
        stream
            .write_all(&[requests, end.as_bytes()].concat())
            .unwrap();

        let lines = (&mut self.connection).lines().map(Result::unwrap);
        let responses = lines.take_while(|line| line != "+PONG");
        let codes = responses.map(|line| line[1..].split(' ').next().unwrap().to_owned());
        Vec::from_iter(codes).join(" ")
    }

    fn refuse(&mut self, commands: &str, lasting: bool) -> String {
        self.send(&error_reply(commands).unwrap().substitute(lasting).to_server)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        let _ = std::fs::remove_file(&self.socket);
    }
}

#[test]
#[ignore = "needs redis-server and valkey-server"]
fn only_writes_get_the_error_of_a_write() {
    for program in ["redis-server", "valkey-server"] {
        let mut server = Server::start(program, "writes", &[]);
        for (commands, wanted) in [
            ("SET a b", "MISCONF"),
            ("SMOVE a b c", "MISCONF"),
            ("DELIFEQ a b", "MISCONF"),
            ("HKEYS a", "LOADING"),
            ("PING", "LOADING"),
            ("WAIT 1 0", "LOADING"),
            ("FUNCTION DELETE a", "MISCONF"),
            ("FUNCTION LIST", "LOADING"),
            ("SCRIPT LOAD a", "LOADING"),
            ("EVAL redis.call('get') 0", "LOADING"),
            ("EVAL redis.call('get')redis.call('DEL') 0", "MISCONF"),
            ("EVAL redis.call('xgroup','create') 0", "MISCONF"),
            ("EVALSHA 0123 0", "MISCONF"),
            ("FCALL_RO a 0", "LOADING"),
            ("MULTI;GET a;DEL a;EXEC", "OK QUEUED MISCONF EXECABORT"),
            (
                "MULTI;GET a;PUBLISH a b;EXEC",
                "OK LOADING QUEUED EXECABORT",
            ),
            (
                "MULTI;EVAL redis.call('del') 0;EXEC",
                "OK MISCONF EXECABORT",
            ),
        ] {
            assert_eq!(
                server.refuse(commands, false),
                wanted,
                "{program}: {commands}"
            );
            let lasting = wanted.replace("MISCONF", "READONLY");
            assert_eq!(
                server.refuse(commands, true),
                lasting,
                "{program}: {commands}"
            );
        }
    }
}

#[test]
#[ignore = "needs redis-server and valkey-server"]
fn everything_is_a_write_if_the_server_refuses_command() {
    for program in ["redis-server", "valkey-server"] {
        let mut renamed = Server::start(program, "renamed", &["--rename-command", "COMMAND", "C"]);
        let mut denied = Server::start(program, "denied", &[]);
        let rule = encode("ACL SETUSER default -command");
        assert_eq!(denied.send(rule.as_bytes()), "OK");

        for server in [&mut renamed, &mut denied] {
            assert_eq!(server.refuse("SET a b", false), "MISCONF", "{program}");
            assert_eq!(server.refuse("GET a", false), "MISCONF", "{program}");
        }
    }
}
