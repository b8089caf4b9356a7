//! Authorization with bearer tokens. A token grants access to some namespaces, or to everything.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use axum::http::StatusCode;
use ring::digest;

use super::error::ApiError;
use crate::Config;

/// A caller's permissions, according to its bearer token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Caller {
    /// May do everything, because it is an administrator or the node has no tokens.
    Any,
    /// May use these namespaces.
    Of(Arc<BTreeSet<String>>),
}

impl Caller {
    /// Checks that the caller may use this namespace.
    pub(super) fn may_use(&self, namespace: &str) -> Result<(), ApiError> {
        match self {
            Caller::Any => Ok(()),
            Caller::Of(namespaces) if namespaces.contains(namespace) => Ok(()),
            Caller::Of(_) => Err(forbidden(format!(
                "this token is not valid for namespace {namespace}"
            ))),
        }
    }

    /// Checks that the caller may administer the node.
    pub(super) fn may_tend(&self) -> Result<(), ApiError> {
        match self {
            Caller::Any => Ok(()),
            Caller::Of(_) => Err(forbidden(
                "this request requires an administrator's token".to_owned(),
            )),
        }
    }

    /// Whether the caller may see this lock's events.
    pub(super) fn sees(&self, lock: &str) -> bool {
        self.may_use(crate::machine::namespace_of(lock)).is_ok()
    }
}

fn forbidden(message: String) -> ApiError {
    ApiError::new(StatusCode::FORBIDDEN, "forbidden", message)
}

/// A token's SHA-256. Comparing hashes reveals nothing about how much of a guess was right.
type Fingerprint = [u8; 32];

fn fingerprint(token: &str) -> Fingerprint {
    let mut out = [0; 32];
    out.copy_from_slice(digest::digest(&digest::SHA256, token.as_bytes()).as_ref());
    out
}

/// Identifies a caller for the audit log, by its own name and the start of its token's SHA-256.
pub(super) fn badge(name: &str, header: Option<&str>) -> String {
    let name = if name.is_empty() { "unnamed" } else { name };
    let token = header.and_then(|text| text.split_once(' '));
    match token {
        Some((_, token)) => {
            let [a, b, c, d, ..] = fingerprint(token.trim());
            format!("{name} (token {a:02x}{b:02x}{c:02x}{d:02x}…)")
        }
        None => format!("{name} (no token)"),
    }
}

/// The tokens of a node.
#[derive(Debug, Default)]
pub(crate) struct Access {
    tokens: HashMap<Fingerprint, Caller>,
}

impl Access {
    /// Whether the node has no tokens, so that anyone may do everything.
    pub(super) fn is_open(&self) -> bool {
        self.tokens.is_empty()
    }

    /// Collects the tokens of a configuration.
    pub(crate) fn of(config: &Config) -> Self {
        let mut named: HashMap<Fingerprint, BTreeSet<String>> = HashMap::new();
        for (name, namespace) in &config.namespaces {
            for token in &namespace.tokens {
                let of = named.entry(fingerprint(token)).or_default();
                of.insert(name.clone());
            }
        }
        let mut tokens: HashMap<_, _> = named
            .into_iter()
            .map(|(token, of)| (token, Caller::Of(Arc::new(of))))
            .collect();
        for token in &config.admin_tokens {
            tokens.insert(fingerprint(token), Caller::Any);
        }
        Access { tokens }
    }

    /// Authenticates a caller by its `Authorization` header.
    pub(super) fn caller(&self, header: Option<&str>) -> Result<Caller, ApiError> {
        if self.tokens.is_empty() {
            return Ok(Caller::Any);
        }
        let token = header.and_then(|text| text.split_once(' '));
        let token = token.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
        let known = token.and_then(|(_, token)| self.tokens.get(&fingerprint(token.trim())));
        known.cloned().ok_or_else(|| {
            let message = "send a bearer token of this namespace: Authorization: Bearer …";
            ApiError::new(StatusCode::UNAUTHORIZED, "unauthenticated", message)
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::config::Namespace;

    #[test]
    fn a_token_opens_its_namespaces_only() {
        let mut config = Config::single("127.0.0.1:1".parse().unwrap(), "unused".into());
        assert_eq!(Access::of(&config).caller(None).unwrap(), Caller::Any);
        config.admin_tokens = vec!["administrator-token".to_owned()];
        for name in ["a", "b"] {
            let tokens = vec![format!("token-of-{name}-only"), "token-of-both".to_owned()];
            let namespace = Namespace {
                tokens,
                ..Namespace::default()
            };
            config.namespaces.insert(name.to_owned(), namespace);
        }
        let access = Access::of(&config);
        assert!(access.caller(None).is_err());
        assert!(access.caller(Some("Bearer wrong")).is_err());
        assert!(access.caller(Some("token-of-a-only")).is_err());
        let a = access.caller(Some("Bearer token-of-a-only")).unwrap();
        assert!(a.may_use("a").is_ok() && a.may_use("b").is_err() && a.may_tend().is_err());
        let both = access.caller(Some("Bearer token-of-both")).unwrap();
        assert!(both.may_use("a").is_ok() && both.may_use("b").is_ok() && !both.sees("c/x"));
        let admin = access.caller(Some("Bearer administrator-token")).unwrap();
        assert!(admin.may_tend().is_ok() && admin.sees("c/x"));
    }
}
