//! A test fixture that talks to a worker as a controller does.
#![allow(clippy::unwrap_used)]

use std::collections::HashMap;
use std::process::{ExitCode, Stdio};
use std::time::Duration;

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader, Lines};

use super::{Input, Out, serve};
use crate::protocol::{FromWorker, OpName};
use crate::stores::witness::{Rules, Witness};

type Reader = Box<dyn AsyncRead + Send + Unpin>;

/// The task or process that runs the worker. It ends with the fixture.
pub(crate) enum Running {
    Task(tokio::task::JoinHandle<ExitCode>),
    Program(#[allow(dead_code)] tokio::process::Child),
}

pub(crate) struct Bench {
    to: Box<dyn AsyncWrite + Send + Unpin>,
    from: Lines<BufReader<Reader>>,
    seen: Vec<Value>,
    asked: HashMap<u64, OpName>,
    log: tempfile::NamedTempFile,
    pub running: Running,
}

impl Bench {
    /// Starts the built-in worker in this process.
    pub(crate) async fn new(system: Value, fenced: bool) -> Bench {
        let (ours, theirs) = tokio::io::duplex(1 << 16);
        let (input, output) = tokio::io::split(theirs);
        let task = tokio::spawn(serve(None, Input::over(input), Out::to(output)));
        let (from, to) = tokio::io::split(ours);
        Bench::begin(
            Box::new(to),
            Box::new(from),
            Running::Task(task),
            system,
            fenced,
        )
        .await
    }

    /// Starts a program as the worker.
    pub(crate) async fn program(words: &[&str], system: Value, fenced: bool) -> Bench {
        let child = tokio::process::Command::new(words[0])
            .args(&words[1..])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn();
        let mut child = child.unwrap_or_else(|e| panic!("{} does not start: {e}", words[0]));
        let (to, from) = (child.stdin.take().unwrap(), child.stdout.take().unwrap());
        let running = Running::Program(child);
        Bench::begin(Box::new(to), Box::new(from), running, system, fenced).await
    }

    async fn begin(
        to: Box<dyn AsyncWrite + Send + Unpin>,
        from: Reader,
        running: Running,
        system: Value,
        fenced: bool,
    ) -> Bench {
        let log = tempfile::NamedTempFile::new().unwrap();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        let rules = Rules {
            fenced,
            raise_on_read: true,
        };
        let witness = Witness::new(rules, log.reopen().unwrap());
        tokio::spawn(crate::stores::witness::serve(listener, witness));
        let from = BufReader::new(from).lines();
        let mut bench = Bench {
            to,
            from,
            seen: Vec::new(),
            asked: HashMap::new(),
            log,
            running,
        };
        let hello = bench
            .ask(json!({"id":1,"op":"init","protocol":1,"worker":0,"clients":4,"seed":7,"system":system,
                "store":{"kind":"witness","addr":addr},"ttl_ms":300,"timeout_ms":20_000}))
            .await;
        assert_eq!(hello["type"], "ok", "{hello}");
        bench
    }

    pub(crate) async fn send(&mut self, line: Value) {
        if let Ok(op) = serde_json::from_value(line["op"].clone()) {
            self.asked.insert(line["id"].as_u64().unwrap(), op);
        }
        self.to
            .write_all(format!("{line}\n").as_bytes())
            .await
            .unwrap();
    }

    /// Reads until a line matches `which`, and keeps the other lines in `seen`.
    pub(crate) async fn until(&mut self, which: impl Fn(&Value) -> bool) -> Value {
        let read = async {
            loop {
                let line = self.from.next_line().await.unwrap().unwrap();
                let said = FromWorker::parse(line.as_bytes(), |id| self.asked.get(&id).copied());
                match said.unwrap() {
                    FromWorker::Reply(reply) => drop(self.asked.remove(&reply.id)),
                    FromWorker::Event(_) => {}
                    FromWorker::Unasked(_) => panic!("{line}"),
                }
                let line: Value = serde_json::from_str(&line).unwrap();
                if which(&line) {
                    return line;
                }
                self.seen.push(line);
            }
        };
        tokio::time::timeout(Duration::from_secs(60), read)
            .await
            .unwrap()
    }

    pub(crate) async fn event(&mut self, name: &str) -> Value {
        if let Some(at) = self.seen.iter().position(|l| l["event"] == name) {
            return self.seen.remove(at);
        }
        self.until(|l| l["event"] == name).await
    }

    pub(crate) async fn answer(&mut self, id: u64) -> Value {
        self.until(|l| l["id"] == id && l["type"].is_string()).await
    }

    pub(crate) async fn ask(&mut self, line: Value) -> Value {
        let id = line["id"].as_u64().unwrap();
        self.send(line).await;
        self.answer(id).await
    }

    /// Acquires as client 0, and returns the fields that identify the grant.
    pub(crate) async fn grant(&mut self, id: u64, ttl_ms: u64) -> Value {
        let got = self
            .ask(json!({"id":id,"op":"acquire","client":0,"key":"L0","ttl_ms":ttl_ms,"wait_ms":0}))
            .await;
        let v = &got["value"];
        json!({"client":0,"key":"L0","owner":v["owner"],"fence":v["fence"]})
    }

    pub(crate) async fn claims(&mut self, id: u64) -> usize {
        let got = self.ask(json!({"id":id,"op":"ping"})).await;
        got["value"]["claims"].as_array().unwrap().len()
    }

    pub(crate) fn stored(&self) -> Vec<Value> {
        let text = std::fs::read_to_string(self.log.path()).unwrap();
        text.lines()
            .map(|l| serde_json::from_str(l).unwrap())
            .collect()
    }
}
