//! Tests that `deploy/openapi.json` matches a running node. Each documented request is sent, and
//! its response must have exactly the documented fields. Every path, field and error code must be
//! documented.

use std::collections::{BTreeMap, BTreeSet};

use raftlock_client::{RequestBuilder, Security};
use serde_json::{Value, json};

use crate::common::{Server, peers, scratch};

const DESCRIPTION: &str = include_str!("../../deploy/openapi.json");

/// Checks that a value matches a schema and has no other fields. `at` locates it in errors.
fn fits(spec: &Value, schema: &Value, value: &Value, at: &str) -> Result<(), String> {
    let wrong = |why: String| Err(format!("{at}: {value} {why}"));
    for (word, rule) in schema.as_object().unwrap() {
        let number = || value.as_f64().unwrap_or_default() - rule.as_f64().unwrap();
        let length = || value.as_str().map_or(0, |text| text.chars().count() as u64);
        let right = match word.as_str() {
            "$ref" => {
                let place = rule.as_str().unwrap().trim_start_matches('#');
                fits(spec, spec.pointer(place).unwrap(), value, at)?;
                true
            }
            "type" => {
                let is = |kind: &Value| match kind.as_str().unwrap() {
                    "object" => value.is_object(),
                    "array" => value.is_array(),
                    "string" => value.is_string(),
                    "integer" => value.is_u64(),
                    "boolean" => value.is_boolean(),
                    "null" => value.is_null(),
                    other => panic!("{at}: no type {other}"),
                };
                rule.as_array()
                    .map_or_else(|| is(rule), |any| any.iter().any(is))
            }
            "properties" => {
                for (name, value) in value.as_object().into_iter().flatten() {
                    let Some(schema) = rule.get(name) else {
                        return wrong(format!("has {name}, which is not described"));
                    };
                    fits(spec, schema, value, &format!("{at}.{name}"))?;
                }
                true
            }
            "required" => {
                let mut names = rule
                    .as_array()
                    .unwrap()
                    .iter()
                    .map(|name| name.as_str().unwrap());
                value.is_null() || names.all(|name| value.get(name).is_some())
            }
            "items" => {
                for one in value.as_array().into_iter().flatten() {
                    fits(spec, rule, one, &format!("{at}[]"))?;
                }
                true
            }
            "enum" => rule.as_array().unwrap().contains(value),
            "const" => rule == value,
            "minimum" => number() >= 0.0,
            "maximum" => number() <= 0.0,
            "minLength" => length() >= rule.as_u64().unwrap(),
            "maxLength" => length() <= rule.as_u64().unwrap(),
            "pattern" => {
                assert_eq!(rule, "^[0-9a-f]{16}$", "this test knows no other");
                let hex = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
                length() == 16 && value.as_str().unwrap().bytes().all(hex)
            }
            "description" | "format" | "default" | "additionalProperties" => true,
            other => panic!("{at}: this test does not know {other}"),
        };
        if !right {
            return wrong(format!("is against {word} {rule}"));
        }
    }
    Ok(())
}

struct Node {
    spec: Value,
    base: String,
    /// The operations whose responses matched their description.
    done: BTreeSet<String>,
}

impl Node {
    fn request(&self, method: &str, path: &str) -> RequestBuilder {
        let http = Security::default().http(None).unwrap();
        let url = format!("{}{path}", self.base);
        match method {
            "get" => http.get(url),
            "post" => http.post(url),
            "delete" => http.delete(url),
            other => panic!("no method {other}"),
        }
    }

    fn operation(&self, method: &str, path: &str) -> &Value {
        let operation = &self.spec["paths"][path][method];
        assert!(operation.is_object(), "{method} {path} is not described");
        operation
    }

    /// Sends a request with the path parameters `filled`, and returns its validated response.
    async fn ask(&mut self, what: &str, filled: &[&str], body: Value, status: u16) -> Value {
        let (method, path) = what.split_once(' ').unwrap();
        let mut at = path.to_owned();
        for value in filled {
            let (from, to) = (at.find('{').unwrap(), at.find('}').unwrap());
            at.replace_range(from..=to, value);
        }
        let operation = self.operation(method, path);
        let mut request = self.request(method, &at);
        if !body.is_null() {
            let schema = &operation["requestBody"]["content"]["application/json"]["schema"];
            fits(&self.spec, schema, &body, what).unwrap();
            request = request.json(&body);
        }
        let response = request.send().await.unwrap();
        let kind = response.headers()["content-type"]
            .to_str()
            .unwrap()
            .to_owned();
        let kind = kind.split(';').next().unwrap();
        let (code, bytes) = (response.status().as_u16(), response.bytes().await.unwrap());
        let said = String::from_utf8_lossy(&bytes);
        assert_eq!(code, status, "{what}: {said}");
        let mut described = &operation["responses"][code.to_string()];
        if described.is_null() {
            assert!(code >= 300, "{what}: {code} is not described");
            described = &self.spec["components"]["responses"]["Error"];
        }
        let schema = &described["content"][kind]["schema"];
        assert!(schema.is_object(), "{what}: {kind} is not described");
        let answer = match kind {
            "application/json" => serde_json::from_slice(&bytes).unwrap(),
            _ => Value::Null,
        };
        if kind == "application/json" {
            fits(&self.spec, schema, &answer, what).unwrap();
        }
        if code < 300 {
            let id = operation["operationId"].as_str().unwrap().to_owned();
            self.done.insert(id);
        }
        answer
    }

    /// All operations: method, path, description.
    fn operations(&self) -> Vec<(String, String, Value)> {
        let paths = self.spec["paths"].as_object().unwrap();
        let each = paths.iter().flat_map(|(path, methods)| {
            let methods = methods.as_object().unwrap().iter();
            let methods = methods.filter(|(method, _)| *method != "parameters");
            methods.map(move |(method, what)| (method.clone(), path.clone(), what.clone()))
        });
        each.collect()
    }
}

fn names(of: &Value) -> BTreeSet<String> {
    of.as_object()
        .into_iter()
        .flat_map(|all| all.keys().cloned())
        .collect()
}

async fn sessions_and_locks(node: &mut Node) {
    let none = Value::Null;
    let open = json!({ "ttl_ms": 30_000, "client": "ann", "lock": "jobs/a", "namespace": "jobs", "group": 0 });
    let opened = node.ask("post /v1/sessions", &[], open, 200).await;
    let id = opened["session"].as_str().unwrap();
    let other = node
        .ask(
            "post /v1/sessions",
            &[],
            json!({ "namespace": "jobs" }),
            200,
        )
        .await;
    node.ask("post /v1/sessions/{id}:keepalive", &[id], json!({}), 200)
        .await;
    let name = &["jobs%2Fa"];
    let acquire = json!({
        "session": id, "mode": "exclusive", "permits": 1, "wait_ms": 10, "owner": "me", "request_id": 7, "epoch": opened["epoch"],
    });
    let held = node
        .ask("post /v1/locks/{name}:acquire", name, acquire, 200)
        .await;
    let busy = json!({ "session": other["session"] });
    let busy = node
        .ask("post /v1/locks/{name}:acquire", name, busy, 409)
        .await;
    assert_eq!(busy["error"]["holder"]["owner"], "me");
    let token = &held["token"];
    node.ask(
        "post /v1/locks/{name}:check",
        name,
        json!({ "token": token }),
        200,
    )
    .await;
    node.ask("get /v1/locks/{name}", name, none.clone(), 200)
        .await;
    node.ask("get /v1/sessions/{id}", &[id], none.clone(), 200)
        .await;
    node.ask("get /v1/locks", &[], none.clone(), 200).await;
    let release =
        json!({ "session": id, "token": token, "request_id": 8, "epoch": opened["epoch"] });
    node.ask("post /v1/locks/{name}:release", name, release.clone(), 200)
        .await;
    let again = json!({ "session": id, "token": 1 });
    node.ask("post /v1/locks/{name}:release", name, again, 409)
        .await;
    let withdraw = json!({ "session": id, "request_id": 9 });
    node.ask("post /v1/locks/{name}:withdraw", name, withdraw, 200)
        .await;
    let broken = json!({ "lock": "jobs/a", "token": token, "by": "ann" });
    node.ask("post /v1/admin/break", &[], broken, 200).await;
    let broken = json!({ "session": other["session"] });
    node.ask("post /v1/admin/break", &[], broken, 200).await;
    node.ask("delete /v1/sessions/{id}", &[id], json!({}), 200)
        .await;
    node.ask("delete /v1/sessions/{id}", &[id], none, 404).await;
}

/// Validates the events that are sent while locks are acquired, released and broken.
async fn events(node: &mut Node) {
    let mut watched = node
        .request("get", "/v1/events?prefix=")
        .send()
        .await
        .unwrap();
    let kind = watched.headers()["content-type"]
        .to_str()
        .unwrap()
        .to_owned();
    sessions_and_locks(node).await;
    let (mut text, mut seen) = (String::new(), BTreeSet::new());
    let described = node.operation("get", "/v1/events");
    let schema = described["responses"]["200"]["content"][&kind]["schema"].clone();
    while !seen.contains("broken") {
        let bytes = watched.chunk().await.unwrap().unwrap();
        text.push_str(std::str::from_utf8(&bytes).unwrap());
        while let Some((line, rest)) = text.split_once('\n') {
            let event: Value = serde_json::from_str(line).unwrap();
            fits(&node.spec, &schema, &event, "an event").unwrap();
            seen.insert(event["event"].as_str().unwrap().to_owned());
            text = rest.to_owned();
        }
    }
    assert!(
        seen.contains("granted") && seen.contains("refused"),
        "{seen:?}"
    );
    node.done.insert("watchEvents".to_owned());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_does_what_is_described() {
    let dir = scratch();
    let data = dir.path().to_str().unwrap();
    let server = Server::start(&["--listen", "127.0.0.1:0", "--data", data]);
    let spec = serde_json::from_str(DESCRIPTION).unwrap();
    // Membership changes have their own test.
    let (base, done) = (server.url(), ["changeMembers".to_owned()].into());
    let mut node = Node { spec, base, done };
    events(&mut node).await;
    for path in [
        "/v1/status",
        "/v1/map",
        "/v1/buckets",
        "/v1/members",
        "/healthz",
        "/readyz",
        "/metrics",
        "/v1/admin/backup",
    ] {
        node.ask(&format!("get {path}"), &[], Value::Null, 200)
            .await;
    }
    let spread = json!({ "buckets": [7], "to": [0] });
    node.ask("post /v1/admin/buckets", &[], spread, 200).await;
    for path in [
        "/v1/admin/transfer-leader",
        "/v1/admin/upgrade",
        "/v1/admin/snapshot",
    ] {
        node.ask(&format!("post {path}"), &[], json!({}), 200).await;
    }
    let url = format!("ws://{}/v1/stream", server.addr);
    let (_, upgraded) = tokio_tungstenite::connect_async(url).await.unwrap();
    let described = &node.operation("get", "/v1/stream")["responses"];
    assert!(described.get(upgraded.status().as_str()).is_some());
    node.done.insert("openStream".to_owned());
    for (method, path, what) in node.operations() {
        let id = what["operationId"].as_str().unwrap();
        assert!(node.done.contains(id), "{method} {path} was not tried");
    }
}

/// A lone node becomes one of three.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_are_as_described() {
    let dir = scratch();
    let peers = peers(94, 3);
    let start = |id: u64| {
        let (data, number) = (dir.path().join(id.to_string()), id.to_string());
        let (peer, data) = (
            format!("{id}={}", peers[&id]),
            data.to_str().unwrap().to_owned(),
        );
        let mut args = vec![
            "--listen",
            "127.0.0.1:0",
            "--data",
            &data,
            "--id",
            &number,
            "--peers",
            &peer,
        ];
        if id > 1 {
            args.push("--join");
        }
        Server::start(&args)
    };
    let servers = [1, 2, 3].map(start);
    let spec = serde_json::from_str(DESCRIPTION).unwrap();
    let (base, done) = (servers[0].url(), BTreeSet::new());
    let mut node = Node { spec, base, done };
    node.ask("get /v1/members", &[], Value::Null, 200).await;
    let add = json!({ "add": { "2": peers[&2], "3": peers[&3] }, "remove": [] });
    node.ask("post /v1/admin/members", &[], add.clone(), 200)
        .await;
    let spent = node.ask("post /v1/admin/members", &[], add, 409).await;
    assert_eq!(spent["error"]["code"], "members_refused");
    let seen = node.ask("get /v1/members", &[], Value::Null, 200).await;
    assert_eq!(seen["members"].as_array().unwrap().len(), 3);
    let map = node.ask("get /v1/map", &[], Value::Null, 200).await;
    assert_eq!(map["nodes"].as_array().unwrap().len(), 3);
}

/// The node lists the valid fields when it rejects an unknown one, and they must be documented.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_requests_may_say_is_described() {
    let dir = scratch();
    let data = dir.path().to_str().unwrap();
    let server = Server::start(&["--listen", "127.0.0.1:0", "--data", data]);
    let spec: Value = serde_json::from_str(DESCRIPTION).unwrap();
    let (base, done) = (server.url(), BTreeSet::new());
    let node = Node { spec, base, done };
    for (method, path, what) in node.operations() {
        let at = path
            .replace("{id}", "0000000000000000")
            .replace("{name}", "a");
        let refused = async |request: RequestBuilder| {
            let answer: Value = request.send().await.unwrap().json().await.unwrap();
            answer["error"]["message"].as_str().unwrap().to_owned()
        };
        if let Some(body) = what.get("requestBody") {
            let asked = node.request(&method, &at).json(&json!({ "no such": 1 }));
            let said = refused(asked).await;
            let (_, known) = said
                .split_once("unknown field `no such`, ")
                .unwrap_or_else(|| panic!("{path}: {said}"));
            let known: BTreeSet<String> = known
                .split('`')
                .skip(1)
                .step_by(2)
                .map(str::to_owned)
                .collect();
            let schema = &body["content"]["application/json"]["schema"];
            assert_eq!(known, names(&schema["properties"]), "{method} {path}");
            assert_eq!(schema["additionalProperties"], false, "{method} {path}");
        }
        let said = refused(node.request(&method, &format!("{at}?no+such=1"))).await;
        let known = said
            .split_once("use one of ")
            .map_or("", |(_, names)| names);
        let known: Vec<&str> = known.split(", ").filter(|name| !name.is_empty()).collect();
        let parameters = what["parameters"].as_array().into_iter().flatten();
        let described: Vec<&str> = parameters
            .map(|one| {
                let place = one["$ref"].as_str().unwrap().trim_start_matches('#');
                node.spec.pointer(place).unwrap()["name"].as_str().unwrap()
            })
            .collect();
        assert_eq!(known, described, "{method} {path}: {said}");
    }
}

#[test]
fn every_path_and_every_code_is_described() {
    let spec: Value = serde_json::from_str(DESCRIPTION).unwrap();
    let fixed = |path: &str| path.split('{').next().unwrap().to_owned();
    let mut described: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (path, methods) in spec["paths"].as_object().unwrap() {
        let mut methods = names(methods);
        methods.remove("parameters");
        described
            .entry(fixed(path))
            .or_default()
            .append(&mut methods);
    }
    let (_, routes) = include_str!("../../src/http/routes.rs")
        .split_once("Router::new()")
        .unwrap();
    let (routes, _) = routes.split_once(".fallback(").unwrap();
    let mut there_are: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for route in routes.split(".route(").skip(1) {
        let path = route.split('"').nth(1).unwrap();
        let methods = ["get", "post", "put", "patch", "delete"].into_iter();
        let methods = methods.filter(|method| route.contains(&format!("{method}(")));
        there_are
            .entry(fixed(path))
            .or_default()
            .extend(methods.map(str::to_owned));
    }
    assert_eq!(described, there_are);

    let (_, errors) = include_str!("../../docs/api.md")
        .split_once("\n## Errors")
        .unwrap();
    let row = |line: &str| {
        let mut cells = line.strip_prefix("| ")?.split(" | ");
        let (codes, status) = (cells.next()?, cells.next()?);
        status
            .starts_with(|char: char| char.is_ascii_digit())
            .then(|| codes.to_owned())
    };
    let told: BTreeSet<String> = errors
        .lines()
        .filter_map(row)
        .flat_map(|codes| codes.split(", ").map(str::to_owned).collect::<Vec<_>>())
        .collect();
    let codes = spec["components"]["schemas"]["Error"]["properties"]["code"]["enum"].as_array();
    let codes: BTreeSet<String> = codes
        .unwrap()
        .iter()
        .map(|code| code.as_str().unwrap().to_owned())
        .collect();
    assert_eq!(codes, told);
}
