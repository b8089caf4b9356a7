//! Saves and restores what a Redis server holds apart from its keys: its configuration, users,
//! functions and scripts. A part that the server does not offer is empty.

use std::collections::BTreeMap;

use redis::InfoDict;

use super::connection::Connection;
use crate::app::services::error::DataError;

#[derive(Default)]
pub(super) struct Settings {
    configuration: BTreeMap<String, String>,
    /// The rules of each user.
    users: BTreeMap<String, String>,
    functions: Option<Vec<u8>>,
    has_scripts: bool,
}

impl Settings {
    pub(super) async fn read(connection: &mut Connection) -> Result<Settings, DataError> {
        let configuration: Option<Vec<(String, String)>> =
            connection.try_call(&["CONFIG", "GET", "*"]).await?;
        let memory: InfoDict = connection.call(&["INFO", "memory"]).await?;

        // Each line has the form `user NAME RULES`.
        let lines: Vec<String> = connection
            .try_call(&["ACL", "LIST"])
            .await?
            .unwrap_or_default();
        let users = lines
            .iter()
            .filter_map(|line| line.strip_prefix("user ")?.split_once(' '));

        Ok(Settings {
            configuration: configuration.into_iter().flatten().collect(),
            users: users
                .map(|(name, rules)| (name.to_owned(), rules.to_owned()))
                .collect(),
            functions: connection.try_call(&["FUNCTION", "DUMP"]).await?,
            has_scripts: memory.get::<u64>("number_of_cached_scripts") != Some(0),
        })
    }

    pub(super) async fn restore(&self, connection: &mut Connection) -> Result<(), DataError> {
        let present = Settings::read(connection).await?;

        for (name, value) in &self.configuration {
            if present.configuration.get(name) != Some(value) {
                connection.execute(&["CONFIG", "SET", name, value]).await?;
            }
        }

        for name in present
            .users
            .keys()
            .filter(|name| !self.users.contains_key(*name))
        {
            connection.execute(&["ACL", "DELUSER", name]).await?;
        }
        for (name, rules) in &self.users {
            if present.users.get(name) != Some(rules) {
                let mut words = vec!["ACL", "SETUSER", name.as_str(), "reset"];
                words.extend(rules.split(' '));
                connection.execute(&words).await?;
            }
        }

        if let Some(functions) = &self.functions
            && present.functions != self.functions
        {
            connection
                .send::<()>(
                    redis::cmd("FUNCTION")
                        .arg("RESTORE")
                        .arg(functions)
                        .arg("FLUSH"),
                )
                .await?;
        }

        // A script cannot be read back. If the saved state has one, all scripts must therefore
        // stay.
        if present.has_scripts && !self.has_scripts {
            connection.execute(&["SCRIPT", "FLUSH"]).await?;
        }
        Ok(())
    }
}
