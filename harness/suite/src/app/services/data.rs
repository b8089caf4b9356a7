//! What each kind of data provides, and what it is given to reach its servers.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use async_trait::async_trait;
use fencepost_systems::host::Host;
use fencepost_systems::system::{Params, param_text};
use futures_util::future::LocalBoxFuture;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::error::DataError;
use super::rows::Changes;

/// The characters that are escaped in a part of a URL.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// The data of one service.
#[async_trait(?Send)]
pub(super) trait Data {
    async fn save(&mut self) -> Result<(), DataError>;

    /// Ends the sessions that are left, and returns to the saved state.
    async fn restore(&mut self) -> Result<(), DataError>;

    /// Compares the data with the saved state. This never waits long for a lock.
    async fn changes(&mut self) -> Result<Changes, DataError>;

    /// Removes what has expired by `now`, if the server would do that only in a later sweep.
    async fn expire(&mut self, _now: SystemTime) -> Result<(), DataError> {
        Ok(())
    }
}

/// Holds `None` if servers that are set up in this way cannot be read.
pub(super) type Opened = Result<Option<Box<dyn Data>>, DataError>;

pub(super) type Variables = Vec<(&'static str, String)>;

/// A kind of data, such as that of PostgreSQL.
pub(super) struct Kind {
    pub port: u16,
    /// The name of its lock client, by which it is recognised on another port.
    pub client: &'static str,
    /// Whether moving the wall clock is enough to let something expire.
    pub uses_wall_clock: bool,
    /// Whether it has only keys, whose names do not show where they are stored.
    pub has_only_keys: bool,
    /// The usual variables for a program that reaches the service at these addresses. There is at
    /// least one address.
    pub variables: fn(&Access, &[SocketAddr]) -> Variables,
    pub open: fn(&Access) -> LocalBoxFuture<'_, Opened>,
}

/// How the controller reaches the data of a service.
pub(super) struct Access {
    pub host: Arc<dyn Host>,
    /// The servers that hold the data.
    pub servers: Vec<SocketAddr>,
    /// The index of the first server's node.
    pub node: usize,
    pub login: Login,
    /// A folder for temporary files.
    pub folder: PathBuf,
}

impl Access {
    pub(super) fn only_server(&self) -> Option<SocketAddr> {
        self.servers
            .first()
            .copied()
            .filter(|_| self.servers.len() == 1)
    }
}

/// What a system states about logging in. Each kind of data has its own defaults.
#[derive(Clone, Default)]
pub(super) struct Login {
    pub user: Option<String>,
    pub password: Option<String>,
    pub database: Option<String>,
}

impl Login {
    /// `params` are those of the system's client, and `user` is the one that its node names.
    pub(super) fn new(params: &Params, user: Option<String>) -> Login {
        let param = |name: &str| {
            params
                .get(name)
                .filter(|value| !value.is_null())
                .map(param_text)
                .filter(|text| !text.is_empty())
        };
        Login {
            user: param("user").or(user),
            password: param("password"),
            database: param("dbname").or_else(|| param("database")),
        }
    }

    /// A URL such as `scheme://user:password@address/database`.
    pub(super) fn url(&self, scheme: &str, address: &str) -> String {
        let escaped = |part: &Option<String>| {
            utf8_percent_encode(part.as_deref().unwrap_or_default(), RESERVED).to_string()
        };

        let mut url = format!("{scheme}://{}", escaped(&self.user));
        if self.password.is_some() {
            url += &format!(":{}", escaped(&self.password));
        }
        if self.user.is_some() || self.password.is_some() {
            url.push('@');
        }
        url += address;
        if self.database.is_some() {
            url += &format!("/{}", escaped(&self.database));
        }
        url
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn a_url_escapes_its_login() {
        let params = [
            ("password", Value::from("a@b/c")),
            ("dbname", Value::from(7)),
        ];
        let params = Params::from_iter(params.map(|(name, value)| (name.to_owned(), value)));

        assert_eq!(
            Login::new(&params, Some("app".into())).url("db", "h:1"),
            "db://app:a%40b%2Fc@h:1/7"
        );
        assert_eq!(
            Login::new(&params, None).url("db", "h:1"),
            "db://:a%40b%2Fc@h:1/7"
        );
        assert_eq!(Login::default().url("db", "h:1"), "db://h:1");
    }
}
