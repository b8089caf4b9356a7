#![allow(clippy::unwrap_used)]

use std::path::Path;

use serde_json::{Value, json};

use super::config::Config;
use super::{Proposal, Selection, translate};
use crate::host::project::{Condition, Project, Role, Source};

fn config(services: Value, folder: &Path) -> Config {
    let config = json!({
        "name": "shop",
        "services": services,
        "volumes": {"theirs": {"external": true}, "folder": {"driver_opts": {"device": "/tmp"}}},
        "networks": {"theirs": {"external": true}},
    });
    Config::parse(&config.to_string(), folder).unwrap()
}

fn project_like(like: &str, services: Value, servers: &[&str]) -> Result<Project, String> {
    let servers: Vec<String> = servers.iter().map(ToString::to_string).collect();
    let selection = Selection {
        servers: &servers,
        like,
        ..Selection::default()
    };
    Ok(translate::project(&config(services, Path::new("/etc")), &selection)?.0)
}

fn project(services: Value, servers: &[&str]) -> Result<Project, String> {
    project_like("", services, servers)
}

/// What `init` prints and writes for a project with these files.
fn proposed(services: Value, files: &[(&str, &str)]) -> String {
    let dir = tempfile::tempdir().unwrap();
    for (name, text) in files {
        std::fs::write(dir.path().join(name), text).unwrap();
    }
    let services = services
        .to_string()
        .replace("@", &dir.path().display().to_string());
    let found = Proposal::of(&config(services.parse().unwrap(), dir.path()), None).unwrap();
    found.keys.parse::<toml::Table>().unwrap();
    [
        vec![format!("like {}", found.like), found.keys],
        found.conclusions,
        found.questions,
    ]
    .concat()
    .join("\n")
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no {part:?} in:\n{text}");
    }
}

fn volume(name: &str) -> Value {
    json!({"type": "volume", "source": name, "target": format!("/{name}")})
}

#[test]
fn servers_come_first_and_wait_for_a_one_shot_service() {
    let wait = json!({"init": {"condition": "service_completed_successfully"}});
    let services = json!({
        "init": {"image": "tools"},
        "lock": {"build": {"context": "."}, "depends_on": wait, "command": ["echo", "$$HOME"]},
    });
    let project = project(services, &[]).unwrap();
    let [lock, init] = &project.containers[..] else {
        panic!("{project:?}")
    };
    assert_eq!((lock.role, init.role), (Role::Server, Role::OneShot));
    assert_eq!(lock.depends_on, [(1, Condition::Completed)]);
    assert_eq!(lock.image, "shop-lock");
    assert_eq!(lock.command.as_ref().unwrap()[1], "$HOME");
    assert_eq!(project.builds, ["lock"]);
}

#[test]
fn the_servers_of_a_mixed_project_are_not_guessed() {
    let services = json!({"app": {"image": "app"}, "lock": {"image": "lockd"}});
    for (named, error) in [
        (&[][..], "`services`"),
        (&["lok"], "it has app, lock"),
        (&["lock", "lock"], "twice"),
    ] {
        assert!(
            project(services.clone(), named)
                .unwrap_err()
                .contains(error)
        );
    }
    let project = project(services, &["lock"]).unwrap();
    assert_eq!(project.containers[1].role, Role::Companion);
}

#[test]
fn a_setting_that_cannot_be_honoured_is_refused_by_name() {
    for (service, setting) in [
        (json!({"network_mode": "host"}), "`network_mode`"),
        (json!({"privileged": true}), "`privileged`"),
        (json!({"of_a_later_release": 1}), "`of_a_later_release`"),
        (json!({"deploy": {"replicas": 300}}), "`deploy.replicas`"),
        (json!({"volumes": [volume("theirs")]}), "`external` volume"),
        (
            json!({"volumes": [{"type": "bind", "source": "/dev/null"}]}),
            "device",
        ),
        (
            json!({"networks": {"n": {"ipv4_address": "127.0.0.1"}}, "volumes": [{"type": "bind", "source": "/etc/hosts"}]}),
            "`ipv4_address`",
        ),
    ] {
        let error = project(json!({"lock": service}), &[]).unwrap_err();
        assert!(
            error.contains("service `lock`") && error.contains(setting),
            "{error}"
        );
    }
}

#[test]
fn a_volume_that_two_servers_mount_stays_shared() {
    let services = json!({
        "a": {"volumes": [volume("own"), volume("shared")]},
        "b": {"volumes": [volume("shared")]},
    });
    let project = project(services, &[]).unwrap();
    let volumes = &project.containers[0].volumes;
    assert!(project.is_data(&volumes[0]));
    assert!(!project.is_data(&volumes[1]));
}

#[test]
fn a_copy_replaces_an_external_network_and_copies_a_volume_that_is_a_folder() {
    let lock =
        json!({"networks": {"theirs": null}, "volumes": [volume("folder")], "dns_search": ["."]});
    let lock = &project(json!({"lock": lock}), &[]).unwrap().containers[0];
    assert!(matches!(&lock.volumes[0].source, Source::Bind(path) if path.ends_with("tmp")));
    assert_eq!(lock.settings.dns_search, Some(vec![".".into()]));
}

#[test]
fn each_replica_is_a_server_and_their_image_is_built_once() {
    for named in [&[][..], &["lock"]] {
        let services = json!({"lock": {"build": {"context": "."}, "deploy": {"replicas": 3}}});
        let project = project(services, named).unwrap();
        let names = Vec::from_iter(project.containers.iter().map(|own| &own.name));
        assert_eq!(names, ["lock", "lock-replica-2", "lock-replica-3"]);
        assert!(
            project
                .containers
                .iter()
                .all(|own| own.role == Role::Server && own.image == "shop-lock")
        );
        assert_eq!(project.builds, ["lock"]);
    }
}

fn sentinel_project() -> Value {
    json!({
        "master": {"image": "redis"},
        "slave": {"image": "redis", "command": ["redis-server", "--replicaof", "master", "6379"]},
        "sentinel": {"image": "redis", "command": ["redis-server", "--sentinel"], "deploy": {"replicas": 3}},
    })
}

#[test]
fn sentinels_come_last_and_a_wrong_role_is_an_error() {
    let project = project_like("sentinel", sentinel_project(), &[]).unwrap();
    let names = Vec::from_iter(project.containers.iter().map(|own| &own.name));
    assert_eq!(names[..3], ["master", "slave", "sentinel"]);
    assert!(
        project.containers[3]
            .aliases
            .contains(&"shop-sentinel-2".into())
    );

    for (like, named, error) in [
        (
            "sentinel",
            &["master", "sentinel", "slave"][..],
            "`sentinel` is a sentinel",
        ),
        (
            "sentinel",
            &["slave", "master", "sentinel"],
            "that of the primary",
        ),
        ("redis", &["slave"], "is replica"),
        ("etcd", &["master"], "in Redis"),
    ] {
        assert_has(
            &project_like(like, sentinel_project(), named).unwrap_err(),
            &[error],
        );
    }
}

#[test]
fn a_service_that_is_left_out_refuses_nothing() {
    let services = json!({"lock": {"image": "redis"}, "metrics": {"image": "redis-exporter", "network_mode": "host"}});
    assert_has(
        &project(services.clone(), &["lock"]).unwrap_err(),
        &["`companions`"],
    );
    let text = proposed(services, &[]);
    assert_has(
        &text,
        &[
            "services = [\"lock\"]",
            "companions = []",
            "left out: metrics",
        ],
    );
    assert!(!text.contains("cannot run"), "{text}");
}

#[test]
fn nested_settings_that_are_dropped_are_listed() {
    let lock = json!({
        "healthcheck": {"test": ["CMD", "true"], "start_period": "5s"},
        "deploy": {"placement": {}, "resources": {"limits": {"cpus": 1, "pids": 9}}},
    });
    let unused = project(json!({"lock": lock}), &[]).unwrap().unused;
    assert_eq!(
        unused,
        [
            "deploy.resources.limits.pids",
            "healthcheck.start_period",
            "networks.external",
            "volumes.external"
        ]
    );
}

#[test]
fn init_asks_for_an_unset_variable() {
    let mut config = config(json!({"lock": {"image": "redis"}}), Path::new("."));
    config.read_warnings(
        r#"time="…" level=warning msg="The \"SECRET\" variable is not set. Defaulting to a blank string.""#,
    );

    let questions = Proposal::of(&config, None).unwrap().questions.concat();

    assert_has(&questions, &["variables empty: SECRET."]);
}

#[test]
fn a_mount_outside_the_project_is_not_searched() {
    let root = json!([{"type": "bind", "source": "/", "target": "/host", "read_only": true}]);
    let lock = json!({"networks": {"n": {"ipv4_address": "127.0.0.1"}}, "volumes": root});
    let notes = project(json!({"lock": lock}), &[])
        .unwrap()
        .notes()
        .concat();
    assert_has(&notes, &["/ is outside the project"]);
}

#[test]
fn bitnami_sentinel_is_read_from_its_variables() {
    let services = json!({
        "a": {"image": "bitnami/redis-sentinel:7", "environment": {"REDIS_MASTER_SET": "locks"}},
        "b": {"image": "bitnami/redis", "environment": {"REDIS_REPLICATION_MODE": "slave"}},
        "c": {"image": "bitnami/redis", "environment": {"REDIS_PASSWORD": "hunter2x"}},
    });
    let text = proposed(services, &[]);
    assert_has(
        &text,
        &[
            "[\"c\", \"b\", \"a\"]",
            "master = \"locks\"",
            "sentinels = 1",
            "`password`",
            "everysec",
        ],
    );
    assert!(!text.contains("hunter2x"), "{text}");
}

#[test]
fn a_sentinel_has_the_defaults_of_its_image() {
    for (image, expected) in [
        (
            "bitnami/valkey-sentinel",
            ["myprimary", "down_after_ms = 60000"],
        ),
        ("redis", ["sentinels = 1", "down_after_ms = 30000"]),
    ] {
        let services = json!({
            "a": {"image": image, "command": ["redis-server", "--sentinel"]},
            "b": {"image": "redis", "command": ["redis-server", "--replicaof", "c", "6379"]},
            "c": {"image": "redis"},
        });
        assert_has(&proposed(services, &[]), &expected);
    }
}

#[test]
fn official_redis_is_read_from_its_mounted_files_and_scripts() {
    let mount = json!([{"type": "bind", "source": "@", "target": "/conf"}]);
    let script = "echo 'port 5000' > /s.conf; echo \"sentinel monitor $NAME one 6380 1\" >> /s.conf && exec redis-sentinel /s.conf";
    let services = json!({
        "one": {"image": "redis:7", "command": ["/conf/one.conf"], "volumes": mount, "environment": {"REDIS_PASSWORD": "unused"}},
        "two": {"image": "redis:7", "command": ["redis-server", "/conf/two.conf", "--port", "6381"], "volumes": mount},
        "arbiter": {"image": "redis:7", "command": ["sh", "-c", script], "environment": {"NAME": "locks"}},
        "seed": {"image": "redis:7", "command": ["redis-cli", "-h", "one", "ping"]},
    });
    let files = [
        ("one.conf", "# replicaof x 1\nport 6380"),
        ("two.conf", "port 1\nreplicaof one 6380"),
    ];
    let text = proposed(services, &files);
    assert_has(
        &text,
        &[
            "[\"one\", \"two\", \"arbiter\"]",
            "{ port = 6380 }, { port = 6381 }, { port = 5000 }",
            "master = \"locks\"",
        ],
    );
    assert!(!text.contains("password"), "{text}");
}

#[test]
fn each_product_is_read_from_the_official_and_the_bitnami_image() {
    for (service, wanted) in [
        (
            json!({"image": "postgres:16", "environment": {"POSTGRES_USER": "shop"}, "command": ["-c", "port=5433"]}),
            &["like postgres", "port = 5433", "dbname = \"shop\""][..],
        ),
        (
            json!({"image": "bitnami/postgresql", "environment": {"POSTGRESQL_USERNAME": "u", "POSTGRESQL_DATABASE": "d"}}),
            &["user = \"u\"", "dbname = \"d\""],
        ),
        (
            json!({"image": "zookeeper:3.9", "environment": {"ZOO_SERVERS": "server.1=lock:2888:3888;2182"}}),
            &["tick_ms = 2000", "port = 2182"],
        ),
        (
            json!({"image": "bitnami/zookeeper", "environment": {"ZOO_TICK_TIME": "500"}}),
            &["like zookeeper", "tick_ms = 500"],
        ),
        (
            json!({"image": "quay.io/coreos/etcd:v3.5.0", "command": ["etcd", "--listen-client-urls=http://0.0.0.0:4001"]}),
            &["like etcd", "port = 4001"],
        ),
        (
            json!({"image": "bitnami/etcd", "environment": {"ETCD_ROOT_PASSWORD": "x"}}),
            &["needs a login"],
        ),
        (
            json!({"image": "hashicorp/consul", "command": ["agent"], "environment": {"CONSUL_LOCAL_CONFIG": r#"{"server":true,"session_ttl_min":"2s"}"#}}),
            &["like consul", "min_ttl = \"2s\"", "loopback"],
        ),
        (json!({"image": "bitnami/consul"}), &["min_ttl = \"10s\""]),
    ] {
        assert_has(&proposed(json!({"lock": service}), &[]), wanted);
    }
}

#[test]
fn an_application_stack_keeps_the_servers_and_asks_about_other_candidates() {
    let server = json!({"image": "consul", "command": ["agent", "-server"], "depends_on": {"dns": {"condition": "service_started"}}});
    let services = json!({
        "agent": {"image": "consul", "command": ["agent", "-retry-join=s1"]},
        "app": {"image": "shop", "command": ["sh", "-c", "echo 'postgres is up'; ./wait consul"]},
        "db": {"image": "postgres"},
        "dns": {"image": "coredns"},
        "s1": server,
        "s2": server,
    });
    let wanted = [
        "services = [\"s1\", \"s2\"]",
        "companions = [\"dns\"]",
        "use db instead",
    ];
    assert_has(&proposed(services, &[]), &wanted);
}
