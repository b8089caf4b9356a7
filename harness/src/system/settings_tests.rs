//! Tests that docs/reference/services.md names every setting with which a server is started.
#![allow(clippy::unwrap_used)]

use super::*;
use crate::host::{HostKind, Site};

/// Settings that depend on the run and need no documentation: addresses, ports, paths, members and
/// names.
const OWN: &[&str] = &[
    "bind",
    "port",
    "dir",
    "sentinel",
    "myid",
    "name",
    "data-dir",
    "listen-peer-urls",
    "initial-advertise-peer-urls",
    "listen-client-urls",
    "advertise-client-urls",
    "initial-cluster",
    "dataDir",
    "clientPort",
    "clientPortAddress",
    "server",
    "cp",
    "D",
    "listen",
    "listen_addresses",
    "data",
    "id",
    "peers",
    "host",
    "addr",
    "datadir",
    "bind-address",
    "socket",
    "pid-file",
    "store_dir",
    "config-file",
    "node_name",
    "data_dir",
    "bind_addr",
    "client_addr",
    "address",
    "certs-dir",
    "ip",
    "mdir",
    "master",
    "defaultStoreDir",
    "localSocket",
    "s3.port",
    "s3.localSocket",
    "advertise-address",
    "secure-port",
    "etcd-servers",
    "tls-cert-file",
    "tls-private-key-file",
    "bind_ip",
    "dbpath",
    "listen_addr",
    "listen_port",
    "h",
    "k",
    // The structure of PgBouncer's files.
    "[databases]",
    "[pgbouncer]",
    "\"postgres\"",
    // Statements for the client's user and its table.
    "CREATE",
    "GRANT",
];

/// The names of the settings among a server's arguments and in its files.
fn settings(node: &crate::host::NodeSpec) -> Vec<String> {
    let until = |text: &str, ends: &[char]| text.split(ends).next().unwrap_or("").to_owned();
    let mut all = Vec::new();
    let mut args = node.args.iter();
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "-c" => all.extend(args.next().map(|kv| until(kv, &['=']))),
            flag if flag.starts_with('-') => {
                let name = flag.trim_start_matches('-');
                let name = name.strip_prefix("Dzoo").map(|rest| format!("zoo{rest}"));
                let name = name.unwrap_or_else(|| flag.trim_start_matches('-').into());
                all.push(until(&name, &['=']));
            }
            _ => {}
        }
    }
    let is_credential = |path: &std::path::Path| {
        path.extension()
            .is_some_and(|e| e == "crt" || e == "key" || e == "csv")
    };
    let configuration = node.files.iter().filter(|f| !is_credential(&f.path));
    for line in configuration.flat_map(|f| f.contents.lines()) {
        match line.strip_prefix("sentinel ") {
            Some(rest) => all.push(until(rest, &[' '])),
            None if line.contains('=') => all.push(until(
                until(line, &['=', ' '])
                    .trim_end_matches(char::is_numeric)
                    .trim_end_matches('.'),
                &['='],
            )),
            None => all.push(until(line, &[' '])),
        }
    }
    all.retain(|s| !OWN.contains(&s.as_str()) && s.parse::<u32>().is_err());
    all
}

#[test]
fn every_setting_of_ours_is_documented() {
    let doc = include_str!("../../../docs/reference/services.md");
    let site = Site::planned(HostKind::Local);
    let mut seen = 0;
    for (name, _) in all() {
        let nodes = open(&name, Params::new()).unwrap().nodes(&site);
        for setting in nodes.iter().flat_map(settings) {
            assert!(
                doc.contains(&format!("`{setting}`")),
                "{}: {setting} is not in docs/reference/services.md",
                name
            );
            seen += 1;
        }
    }
    assert!(seen > 40, "{seen}");
}
