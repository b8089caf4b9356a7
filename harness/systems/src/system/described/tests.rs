#![allow(clippy::unwrap_used)]
use super::*;
use crate::host::HostKind;
use crate::system::described::check;

const CLUSTER: &str = r#"
client = "etcd"
program = "boxd"
nodes = 3
port = 70
args = ["--me={name}@{addr}", "--peers={peers}", "--dir={data}/db", "--beat={beat}"]
packages = ["boxd"]

[params]
beat = 100

[lists]
peers = "{number}=http://{ip}:71"

[files]
"conf/a.json" = '{"id": {node}, "all": "{addrs}"}'

[first]
run = ["boxd", "init", "{data}"]
unless = "db"

[promises]
lease = true
"#;

fn made(text: &str, params: &str) -> Result<Box<dyn System>, SystemError> {
    let table = check::read("dir/box.toml", text).unwrap();
    let params = serde_json::from_str(params).unwrap();
    open(&Arc::new(table), params, crate::system::open)
}

#[test]
fn a_hook_can_be_an_http_request() {
    let read = |hook: &str| check::read("box.toml", &format!("{CLUSTER}[hooks]\n{hook}"));
    let hooks = read("transfer = { http = '/lead', body = '{to}' }")
        .unwrap()
        .hooks;
    assert_eq!(hooks.transfer.unwrap().run, ["POST", "/lead", "{to}", ""]);
    for (hook, expected) in [
        ("leader = { http = 'status' }", "must be a path"),
        (
            "leader = { http = '/', run = ['true'] }",
            "has `run` and `http`",
        ),
        ("leader = { run = ['true'], body = 'x' }", "set `http` too"),
        ("resume = { http = '/resume' }", "must be a command"),
    ] {
        let error = read(hook).unwrap_err().to_string();
        assert!(error.contains(expected), "{hook}: {error}");
    }
}

#[test]
fn placeholders_stand_for_each_node() {
    let system = made(CLUSTER, r#"{"beat": 7, "watchdog": false}"#).unwrap();
    let site = Site::planned(HostKind::Docker);
    let nodes = system.nodes(&site);
    assert_eq!(nodes.len(), 3);
    let node = &nodes[1];
    assert_eq!(
        node.args,
        [
            "--me=box-1@10.213.0.12:70",
            "--peers=1=http://10.213.0.11:71,2=http://10.213.0.12:71,3=http://10.213.0.13:71",
            "--dir=DATA-1/db",
            "--beat=7",
        ]
    );
    let conf = &node.files[0].contents;
    assert_eq!(
        conf,
        r#"{"id": 1, "all": "10.213.0.11:70,10.213.0.12:70,10.213.0.13:70"}"#
    );
    assert_eq!(node.prepare.as_ref().unwrap().args, ["init", "DATA-1"]);
    let client = system.client(&site);
    assert_eq!((client.name.as_str(), client.endpoints.len()), ("etcd", 3));
    assert_eq!(client.params.len(), 1, "{:?}", client.params);
    assert_eq!((system.port(2), system.port(3)), (Some(70), None));
}

#[test]
fn what_nobody_knows_is_refused() {
    let e = made(CLUSTER, r#"{"beet": 7}"#).err().unwrap().to_string();
    assert_eq!(
        e,
        "system box: unknown parameter `beet`; `params` declares [beat]"
    );
    let own = CLUSTER.replace("client = \"etcd\"", "worker = \"python3 {here}/box.py\"");
    let system = made(&own, r#"{"mine": 1}"#).unwrap();
    // A user's worker gets all parameters.
    let params = system.client(&Site::planned(HostKind::Local)).params;
    assert_eq!((params.len(), params["mine"].as_i64()), (2, Some(1)));
    let worker = system.worker("unused".as_ref()).unwrap().unwrap();
    assert!(
        worker.starts_with("python3 /") && worker.ends_with("dir/box.py"),
        "{worker}"
    );
}

#[test]
fn a_wrong_table_is_refused_at_its_place() {
    let refused = |from: &str, to: &str| {
        let text = CLUSTER.replacen(from, to, 1);
        assert_ne!(text, CLUSTER);
        check::read("box.toml", &text).unwrap_err().to_string()
    };
    for (from, to, wanted) in [
        (
            "nodes",
            "nods",
            "box.toml:4:1: unknown key `nods`; did you mean `nodes`?",
        ),
        (
            "{addr}",
            "{adr}",
            "box.toml:6:22: unknown placeholder `{adr}`; did you mean `{addr}`?",
        ),
        (
            "lease = true",
            "leese = true",
            "box.toml:23:1: unknown key `leese`; did you mean `lease`?",
        ),
        (
            "\"etcd\"",
            "\"etcdd\"",
            "box.toml:2:11: no lock client \"etcdd\"",
        ),
        ("nodes = 3", "nodes = -1", "box.toml:4:9: invalid value"),
        (
            "beat = 100",
            "data = 100",
            "`{data}` is a built-in placeholder",
        ),
        ("unless = \"db\"", "", "missing field `unless`"),
        ("lease = true", "", "`promises.lease` is missing"),
        ("program = \"boxd\"", "", "`program` is missing"),
    ] {
        let said = refused(from, to);
        assert!(said.contains(wanted), "{said}");
    }
}

#[test]
fn nodes_may_differ() {
    let text = CLUSTER.replace(
        "nodes = 3",
        r#"nodes = [{ role = "server" }, { role = "watch", port = 80, args = ["--watch"] }]"#,
    );
    let system = made(&text, "{}").unwrap();
    let nodes = system.nodes(&Site::planned(HostKind::Local));
    assert_eq!(
        (nodes[0].name.as_str(), nodes[1].name.as_str()),
        ("box-server-0", "box-watch-1")
    );
    assert_eq!(nodes[1].args.last().unwrap(), "--watch");
    assert_eq!((system.port(0), system.port(1)), (Some(70), Some(80)));
}

#[test]
fn versions_and_times_are_found_in_outputs() {
    let found = |text: &str| version_in(text).unwrap();
    assert_eq!(
        found("Valkey server v=8.0.1 sha=00000000:0 malloc=jemalloc-5.3.0"),
        "8.0.1"
    );
    assert_eq!(found("nats-server: v2.10.27."), "2.10.27");
    assert_eq!(version_in("none"), None);
    assert_eq!(
        hooks::time("12\n500000\n"),
        Some(Duration::from_millis(12_500))
    );
    assert_eq!(hooks::time("12.25"), Some(Duration::from_millis(12_250)));
    let warned = hooks::time("WARNING: a password, 1 of 2, is none.\n12.25\n");
    assert_eq!(warned, Some(Duration::from_millis(12_250)));
    assert_eq!(hooks::time("x"), None);
}

#[test]
fn a_scenario_may_hold_the_table() {
    let text = format!(
        "about = \"x\"\n{}",
        CLUSTER.replace("\n[", "\n[system.").trim_start()
    );
    let text = text.replacen("client", "[system]\nname = \"box\"\nclient", 1);
    let s = crate::scenario::parse("own.toml", &text).unwrap();
    assert_eq!(s.system.name(), "box");
    assert!(s.system.open(Params::new()).is_ok());
    let json = serde_json::to_value(&s).unwrap();
    assert_eq!(json["system"]["nodes"], 3);
    assert!(
        json["system"].get("user").is_none(),
        "defaults are left out"
    );
    let wrong = crate::scenario::parse("own.toml", &text.replace("{peers}", "{pears}"));
    let said = wrong.unwrap_err().to_string();
    assert!(
        said.starts_with("own.toml:8:40: unknown placeholder `{pears}`"),
        "{said}"
    );
}

const FRONT_AND_STORE: &str = r#"
worker = "w"
packages = ["store"]
files = { crt = "{tls_cert}" }
promises = { lease = true }

[[nodes]]
role = "front"
program = "front"
image = "front:1"
install = "download it"
port = 443
tls = true
args = ["{store_ip}"]
ready = { http = "/", token = "t" }
worker_params = { url = "https://{addr}", ca = "{tls_ca}" }

[[nodes]]
role = "store"
program = "store"
port = 70
endpoint = false
"#;

#[test]
fn a_node_can_use_tls_and_another_can_be_hidden_from_clients() {
    let system = made(FRONT_AND_STORE, "{}").unwrap();
    let site = Site::planned(HostKind::Docker);
    let (nodes, client) = (system.nodes(&site), system.client(&site));
    assert_eq!(nodes, system.nodes(&site));
    assert_eq!(nodes[0].args, ["10.213.0.12"]);
    assert_eq!(nodes[0].image, Some(OwnImage::Named("front:1".into())));
    assert!(matches!(nodes[1].image, Some(OwnImage::Packages { .. })));
    assert_ne!(nodes[0].files, nodes[1].files);
    assert_eq!(client.endpoints.len(), 1);
    assert_eq!(client.params["url"], "https://10.213.0.11:443");
    assert!(
        client.params["ca"]
            .as_str()
            .unwrap()
            .starts_with("-----BEGIN CERTIFICATE")
    );
    assert!(system.server_info(0).tls && !system.server_info(1).tls);
    let needs = crate::system::requirements(&*system);
    let fixes: Vec<String> = needs.iter().map(|need| need.instructions()).collect();
    assert_eq!(fixes, ["download it", "apt-get install store"]);
    let same_program = made(
        &FRONT_AND_STORE.replace("program = \"store", "program = \"front"),
        "{}",
    );
    assert_eq!(
        crate::system::requirements(&*same_program.unwrap()).len(),
        1
    );
}

#[test]
fn wrong_keys_of_a_node_are_refused() {
    for (from, to, wanted) in [
        (
            "{tls_cert}",
            "mine",
            "`tls` needs a server that Fencepost starts",
        ),
        ("http = \"/\", ", "", "set `http` too"),
        ("tls = true", "endpoint = false", "clients have no server"),
        ("{store_ip}", "{stor_ip}", "did you mean `{store_ip}`?"),
        ("{addr}", "{adr}", "did you mean `{addr}`?"),
        ("{tls_cert}", "{tls_crt}", "did you mean `{tls_cert}`?"),
        ("tls = true", "", "no `[[nodes]]` table sets `tls`"),
        ("port = 443", "", "needs a `port`, and node 0 has none"),
        ("http = \"/\"", "http = \"up\"", "write \"/up\""),
        ("program = \"store\"", "", "`program` is missing"),
        ("tls = true", "packages = [\"a\"]", "are both set"),
        (
            "worker = \"w\"",
            "client = \"redis\"",
            "take no `worker_params`",
        ),
    ] {
        let text = FRONT_AND_STORE.replacen(from, to, 1);
        let error = check::read("box.toml", &text).unwrap_err().to_string();
        assert!(error.contains(wanted), "{error}");
    }
}

#[test]
fn a_parameter_may_have_the_name_of_a_certificate_placeholder() {
    let system = made(&CLUSTER.replace("beat", "tls_key"), "{}").unwrap();
    let nodes = system.nodes(&Site::planned(HostKind::Local));
    assert_eq!(nodes[0].args[3], "--tls_key=100");
}

#[test]
fn a_system_like_a_file_inherits_its_worker_and_its_parameters() {
    let dir = tempfile::tempdir().unwrap();
    let plain = made("like = \"kubernetes\"", "{}").unwrap();
    let worker = plain.worker(dir.path()).unwrap().unwrap();
    assert!(worker.ends_with("kubernetes_lease.py"), "{worker}");
    let own = made("like = \"kubernetes\"\nworker = \"w\"", "{}").unwrap();
    let client = own.client(&Site::planned(HostKind::Local));
    assert!(client.params.contains_key("kubeconfig") && client.endpoints.len() == 1);
    assert!(own.server_info(0).tls);
}

#[test]
fn more_nodes_of_a_file_inherit_its_program_or_are_refused() {
    for like in ["nats", "mongodb", "mariadb"] {
        let system = made(&format!("like = \"{like}\"\nnodes = 3"), "{}").unwrap();
        let site = Site::planned(HostKind::Local);
        let nodes = system.nodes(&site);
        assert!(!nodes[2].program.is_empty() && nodes[2].program == nodes[0].program);
        assert_eq!(system.client(&site).endpoints.len(), 3);
    }
    let why = made("like = \"kubernetes\"\nnodes = 5", "{}")
        .err()
        .unwrap();
    assert!(
        why.to_string().contains("cannot run with 5 servers"),
        "{why}"
    );
}

#[test]
fn a_system_states_its_recovery_time() {
    let file = |time: &str| format!("like = \"etcd\"\nready.recovery = \"{time}\"");
    let stated = made(&file("12s"), "{}").unwrap().recovery();
    assert_eq!(stated.map(|time| time.as_secs()), Some(12));
    assert!(check::read("box.toml", &file("1h")).is_err());
}

#[test]
fn maintenance_hooks_are_added_to_the_inherited_ones() {
    let file = |hooks: &str| format!("like = 'etcd'\n[maintenance]\n{hooks}");
    let system = made(&file("compact = ['true']\nback-up.http = '/save'"), "{}").unwrap();
    assert_eq!(system.maintenance(), ["back-up", "compact", "defragment"]);
    for (hook, expected) in [
        ("Back_up = ['true']", "3:1: invalid hook name"),
        ("save = ['{adr}']", "3:10: unknown placeholder"),
        ("save = []", "3:8: the command is empty"),
    ] {
        let error = check::read("box.toml", &file(hook)).unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[test]
fn promises_about_sessions_are_inherited_and_can_be_withdrawn() {
    let promised = |text: &str| {
        let s = crate::scenario::parse("own.toml", &format!("[system]\n{text}")).unwrap();
        (
            usize::from(s.system.has_health_checks()),
            s.system.expiry_factor(),
        )
    };
    assert_eq!(promised("like = 'consul'"), (1, 2));
    assert_eq!(promised("like = 'etcd'"), (0, 1));
    assert_eq!(
        promised("like = 'consul'\npromises.health_checks = false"),
        (0, 2)
    );
}

#[test]
fn a_path_gets_the_scheme_of_its_node_and_a_url_keeps_its_own() {
    let text = FRONT_AND_STORE.replace("http = \"/\"", "http = 'http://{ip}:8/'");
    let known = Known {
        definition: Arc::new(check::read("box.toml", &text).unwrap()),
        params: Params::new(),
        like: None,
        size: 2,
    };
    let site = Site::planned(HostKind::Docker);
    let url = |node, target| known.filler(&site, node).url(target);
    assert_eq!(url(0, "/a"), "https://10.213.0.11:443/a");
    assert_eq!(url(1, "/{node}"), "http://10.213.0.12:70/1");
    assert_eq!(url(0, "http://{ip}:8/"), "http://10.213.0.11:8/");
}
