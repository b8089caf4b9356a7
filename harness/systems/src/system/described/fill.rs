//! Fills in the placeholders of a system file, such as `{ip}`, for one node.

use std::path::Path;
use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

use super::command::{Command, Outcome, Place, is_url};
use super::definition::Definition;
use crate::certificates::authority;
use crate::host::{Host, Site};
use crate::system::{Params, ServerInfo, System};

/// The placeholders that servers' settings and all commands in a system file may use.
pub(crate) const PLACEHOLDERS: &[&str] = &[
    "node", "number", "name", "ip", "port", "addr", "ips", "addrs", "data", "here",
];
/// The placeholders for TLS certificates. A list or parameter with the same name overrides one.
pub(crate) const CERTIFICATES: &[&str] = &["tls_ca", "tls_ca_base64", "tls_cert", "tls_key"];
/// The placeholders for a hook's target node, which only hooks may use.
pub(crate) const TARGET: &[&str] = &["to", "to_name", "to_ip", "to_addr"];
/// The placeholder for the name of a lock, which only the hooks `delete` and `revoke` may use.
pub(super) const LOCK: &str = "lock";

/// The placeholder `ROLE_ip` of each node. It expands to the address of the role's first node.
pub(super) fn role_placeholders(definition: &Definition) -> impl Iterator<Item = String> {
    let nodes = definition.node_tables().iter();
    nodes.map(|node| format!("{}_ip", node.role.replace('-', "_")))
}

/// What is known about a system file's service before any server runs.
#[derive(Clone)]
pub(crate) struct Known {
    pub definition: Arc<Definition>,
    /// The declared parameters, with their values for this run.
    pub params: Params,
    /// The system that the file's `like` key inherits from.
    pub like: Option<Arc<dyn System>>,
    pub size: usize,
}

impl Known {
    pub(crate) fn port(&self, node: usize) -> Option<u16> {
        let like = self.like.as_ref().filter(|_| node < self.size);
        let like = like.and_then(|like| like.port(node));
        like.or_else(|| self.definition.port(node))
    }

    pub(crate) fn server_info(&self, node: usize) -> ServerInfo {
        let own = self.definition.node(node);
        let like = self.like.as_ref().map(|like| like.server_info(node));
        let like = like.unwrap_or_default();
        ServerInfo {
            tls: own.tls.unwrap_or(like.tls),
            internal: own.endpoint.map_or(like.internal, |endpoint| !endpoint),
            install: own.install.or(like.install),
            login: own.login.or(like.login),
            ..like
        }
    }

    pub(crate) fn filler<'a>(&'a self, site: &'a Site, node: usize) -> Filler<'a> {
        Filler {
            system: self,
            site,
            node,
            to: None,
            lock: None,
            here: &self.definition.here,
        }
    }
}

/// Fills in placeholders with the values of one node.
#[derive(Clone, Copy)]
pub(crate) struct Filler<'a> {
    pub system: &'a Known,
    pub site: &'a Site,
    pub node: usize,
    /// The target node of a hook.
    pub to: Option<usize>,
    /// The lock whose hold a hook ends.
    pub lock: Option<&'a str>,
    /// The folder that `{here}` stands for.
    pub here: &'a Path,
}

impl Filler<'_> {
    pub(crate) fn fill(&self, text: &str) -> String {
        fill(text, &|name| self.value(name))
    }

    pub(crate) fn all(&self, texts: &[String]) -> Vec<String> {
        texts.iter().map(|t| self.fill(t)).collect()
    }

    /// Fills in a URL. A path is completed with the node's scheme and address.
    pub(super) fn url(&self, target: &str) -> String {
        if is_url(target) {
            return self.fill(target);
        }
        let tls = self.system.server_info(self.node).tls;
        let scheme = if tls { "https" } else { "http" };
        self.fill(&format!("{scheme}://{{addr}}{target}"))
    }

    /// Runs a command of the system file for this node. `key` is its key in that file.
    pub(super) async fn run(self, host: &Arc<dyn Host>, key: &str, command: &Command) -> Outcome {
        let mut filled = command.clone();
        filled.run = self.all(&command.run);
        if let (Place::Http, Some(target)) = (command.on, command.run.get(1)) {
            filled.run[1] = self.url(target);
        }
        filled.execute(key, host.as_ref(), self.node).await
    }

    fn value(&self, name: &str) -> Option<String> {
        let (system, d, n) = (self.system, &self.system.definition, self.node);
        let each = |what: &dyn Fn(usize) -> String| {
            (0..system.size).map(what).collect::<Vec<_>>().join(",")
        };
        let to = |what: &dyn Fn(usize) -> String| self.to.map(what).unwrap_or_default();
        let ip = |i: usize| self.site.node_addr(i).to_string();
        let port = |i: usize| system.port(i).unwrap_or(0);
        let addr = |i: usize| format!("{}:{}", ip(i), port(i));
        Some(match name {
            "node" => n.to_string(),
            "number" => (n + 1).to_string(),
            "name" => d.node_name(n),
            "ip" => ip(n),
            "port" => port(n).to_string(),
            "addr" => addr(n),
            "ips" => each(&ip),
            "addrs" => each(&addr),
            "data" => self.site.node_data_dir(n),
            "here" => self.here.display().to_string(),
            "to" => to(&|i| i.to_string()),
            "to_name" => to(&|i| d.node_name(i)),
            "to_ip" => to(&ip),
            "to_addr" => to(&addr),
            LOCK if self.lock.is_some() => self.lock?.into(),
            own => match (d.lists.get(own), system.params.get(own)) {
                // A list inside a list could recurse forever, so it expands to nothing.
                (Some(one), _) => each(&|node| {
                    let of = Filler { node, ..*self };
                    fill(one, &|name| {
                        if d.lists.contains_key(name) {
                            None
                        } else {
                            of.value(name)
                        }
                    })
                }),
                (None, Some(serde_json::Value::String(text))) => text.clone(),
                (None, Some(other)) => other.to_string(),
                (None, None) => return self.certificate(own).or_else(|| self.role_address(own)),
            },
        })
    }

    fn role_address(&self, name: &str) -> Option<String> {
        let mut roles = role_placeholders(&self.system.definition);
        let node = roles.position(|role| role == name)?;
        Some(self.site.node_addr(node).to_string())
    }

    fn certificate(&self, name: &str) -> Option<String> {
        Some(match name {
            "tls_ca" => authority().ca_pem(),
            "tls_ca_base64" => BASE64_STANDARD.encode(authority().ca_pem()),
            "tls_cert" => authority().server_certificate_pem(self.site.node_addr(self.node).into()),
            "tls_key" => authority().server_key_pem(),
            _ => return None,
        })
    }
}

/// A literal part of a text, or a placeholder.
enum Piece<'a> {
    Plain(&'a str),
    Name(&'a str),
}

/// Splits a text at its placeholders, such as `{word}`. `{{word}}` is a literal `{word}`, and any
/// other brace is literal too.
fn pieces(text: &str) -> Vec<Piece<'_>> {
    let mut all = Vec::new();
    let (mut from, mut at) = (0, 0);
    while let Some(open) = text[at..].find('{').map(|i| at + i) {
        let literal = word(&text[open + 1..]).filter(|_| text[open + 1..].starts_with('{'));
        if let Some(name) = literal.filter(|name| text[open + name.len() + 3..].starts_with('}')) {
            all.push(Piece::Plain(&text[from..open]));
            at = open + name.len() + 4;
            all.push(Piece::Plain(&text[open + 1..at - 1]));
            from = at;
        } else if let Some(name) = word(&text[open..]) {
            all.push(Piece::Plain(&text[from..open]));
            all.push(Piece::Name(name));
            at = open + name.len() + 2;
            from = at;
        } else {
            at = open + 1;
        }
    }
    all.push(Piece::Plain(&text[from..]));
    all
}

/// Returns `word` if the text begins with `{word}`.
fn word(text: &str) -> Option<&str> {
    let inner = text.strip_prefix('{')?;
    let inner = &inner[..inner.find('}')?];
    let fits = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    (inner.starts_with(|c: char| c.is_ascii_lowercase()) && inner.chars().all(fits))
        .then_some(inner)
}

pub fn names(text: &str) -> impl Iterator<Item = &str> {
    pieces(text).into_iter().filter_map(|piece| match piece {
        Piece::Name(name) => Some(name),
        Piece::Plain(_) => None,
    })
}

pub fn fill(text: &str, value: &dyn Fn(&str) -> Option<String>) -> String {
    let filled = pieces(text).into_iter().map(|piece| match piece {
        Piece::Plain(text) => text.to_owned(),
        Piece::Name(name) => value(name).unwrap_or_default(),
    });
    filled.collect()
}

/// Fills in the placeholders that have a value, and keeps all else for a later [`fill`].
pub(super) fn fill_known(text: &str, value: &dyn Fn(&str) -> Option<String>) -> String {
    let filled = pieces(text).into_iter().map(|piece| match piece {
        Piece::Plain(escaped) if word(escaped).is_some() => format!("{{{escaped}}}"),
        Piece::Plain(text) => text.to_owned(),
        Piece::Name(name) => value(name).unwrap_or_else(|| format!("{{{name}}}")),
    });
    filled.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_words_in_braces_are_placeholders() {
        let value = |name: &str| Some(name.to_uppercase());
        let filled = |text: &str| fill(text, &value);
        assert_eq!(filled("--addr={addr}:{port}"), "--addr=ADDR:PORT");
        assert_eq!(filled(r#"{"a":{"b":1}} { x }"#), r#"{"a":{"b":1}} { x }"#);
        assert_eq!(filled("a{{data}}b{data}"), "a{data}bDATA");
        assert_eq!(filled("{{data}"), "{DATA");
        assert_eq!(filled("{ü}{"), "{ü}{");
        assert_eq!(names("{a}{{b}}{c_1}{D}").collect::<Vec<_>>(), ["a", "c_1"]);
    }
}
