//! Runs statements through the command-line client of MariaDB or MySQL. Either works with both
//! servers.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use fencepost_systems::host::spawn::find_program;
use fencepost_systems::host::{Host, Ran};

use crate::app::services::data::Access;
use crate::app::services::error::DataError;

pub(super) const SERVER: &str = "MySQL or MariaDB";

struct Program {
    name: &'static str,
    /// The option that lets it log in to a server whose certificate it does not know.
    trust_option: &'static str,
}

const PROGRAMS: [Program; 2] = [
    Program {
        name: "mariadb",
        trust_option: "--skip-ssl",
    },
    Program {
        name: "mysql",
        trust_option: "--loose-get-server-public-key",
    },
];

/// With these, the client interprets nothing in a statement, and prints one line for each row.
const OPTIONS: [&str; 6] = [
    "--protocol=tcp",
    "--batch",
    "--binary-mode",
    "--comments",
    "--skip-column-names",
    "--default-character-set=utf8mb4",
];

/// It ends a statement, because the body of a trigger has semicolons.
const DELIMITER: &str = "//fencepost//";

/// With this mode, a zero in a saved row stays a zero, and an invalid date is accepted again.
pub(super) const SQL_MODE: &str = "SET sql_mode = 'NO_AUTO_VALUE_ON_ZERO'";
const SESSION: &str = "SET time_zone = '+00:00', foreign_key_checks = 0, autocommit = 1";

/// The kernel's limit for one argument, and a host's limit for a command's output.
const LONGEST_ARGUMENT: usize = 128_000;
const LONGEST_OUTPUT: usize = 1 << 20;

const WITHIN: Duration = Duration::from_secs(240);

enum Place {
    /// On this machine. The statements and the output go through files in this folder.
    Here(PathBuf),
    /// In the container of this node.
    Beside(usize),
}

pub(super) struct Client {
    host: Arc<dyn Host>,
    command: Vec<String>,
    place: Place,
    /// The line that is printed before the result of each query.
    marker: String,
}

impl Client {
    /// Prefers a client on this machine, because its output may have any size.
    pub(super) async fn find(
        access: &Access,
        address: SocketAddr,
        user: &str,
    ) -> Result<Client, DataError> {
        let (program, place) = locate(access).await?;
        let password = access.login.password.as_deref().unwrap_or_default();

        let mut command = vec![
            "env".to_owned(),
            format!("MYSQL_PWD={password}"),
            program.name.to_owned(),
            "--no-defaults".to_owned(),
            program.trust_option.to_owned(),
            format!("--host={}", address.ip()),
            format!("--port={}", address.port()),
            format!("--user={user}"),
            format!("--delimiter={DELIMITER}"),
        ];
        command.extend(OPTIONS.map(String::from));

        Ok(Client {
            host: access.host.clone(),
            command,
            place,
            marker: format!("result {:032x}", rand::random::<u128>()),
        })
    }

    /// Runs the statements in one session, and stops at the first error.
    pub(super) async fn execute(&self, statements: &[String]) -> Result<(), DataError> {
        self.run(statements).await.map(drop)
    }

    /// Runs `preparation` and then the queries, and returns the lines that each query has printed.
    pub(super) async fn query(
        &self,
        preparation: &[String],
        queries: &[String],
    ) -> Result<Vec<String>, DataError> {
        let mut statements = preparation.to_vec();
        for query in queries {
            statements.push(format!("SELECT '{}'", self.marker));
            statements.push(query.clone());
        }

        // A warning of the client comes before the first marker.
        let output = self.run(&statements).await?;
        let separator = format!("{}\n", self.marker);
        Ok(output
            .split(separator.as_str())
            .skip(1)
            .map(str::to_owned)
            .collect())
    }

    async fn run(&self, statements: &[String]) -> Result<String, DataError> {
        let mut script = String::new();
        for statement in [SQL_MODE, SESSION]
            .into_iter()
            .chain(statements.iter().map(String::as_str))
        {
            script += &format!("{statement}\n{DELIMITER}\n");
        }

        match &self.place {
            Place::Here(folder) => self.run_here(folder, script).await,
            Place::Beside(node) => self.run_beside(*node, &script).await,
        }
    }

    async fn run_here(&self, folder: &Path, script: String) -> Result<String, DataError> {
        tokio::fs::write(folder.join("script"), script).await?;
        let mut command =
            Vec::from(["sh", "-c", r#"exec "$@" <"$0/script" >"$0/output""#].map(String::from));
        command.push(folder.display().to_string());
        command.extend_from_slice(&self.command);

        succeeded(self.host.run_here(&command, WITHIN).await?)?;
        let output = tokio::fs::read(folder.join("output")).await?;
        Ok(String::from_utf8_lossy(&output).into_owned())
    }

    async fn run_beside(&self, node: usize, script: &str) -> Result<String, DataError> {
        if script.len() > LONGEST_ARGUMENT {
            return Err(DataError::TooLargeForContainer);
        }
        let mut command =
            Vec::from(["sh", "-c", r#"printf %s "$0" | "$@""#, script].map(String::from));
        command.extend_from_slice(&self.command);

        let ran = self.host.run_beside(node, &command, WITHIN).await?;
        if ran.output.len() >= LONGEST_OUTPUT {
            return Err(DataError::TooLargeForContainer);
        }
        succeeded(ran)
    }
}

async fn locate(access: &Access) -> Result<(Program, Place), DataError> {
    if let Some(found) = PROGRAMS
        .into_iter()
        .find(|program| find_program(program.name).is_some())
    {
        return Ok((found, Place::Here(access.folder.clone())));
    }

    for program in PROGRAMS {
        let command = [program.name, "--version"].map(String::from);
        if access
            .host
            .run_beside(access.node, &command, WITHIN)
            .await
            .is_ok_and(|ran| ran.ok)
        {
            return Ok((program, Place::Beside(access.node)));
        }
    }
    Err(DataError::NoClient)
}

/// The client prints its error last, and may repeat the statement before it.
fn succeeded(ran: Ran) -> Result<String, DataError> {
    if ran.ok {
        return Ok(ran.output);
    }
    let last_line = ran.output.lines().rfind(|line| !line.trim().is_empty());
    Err(DataError::request(SERVER, last_line.unwrap_or(&ran.how)))
}

/// The rows of a result. A value may contain a carriage return, but no line feed.
pub(super) fn lines(result: &str) -> impl Iterator<Item = &str> {
    result.split_terminator('\n')
}

/// The values of a row.
pub(super) fn values(line: &str) -> Vec<String> {
    line.split('\t').map(unescape).collect()
}

fn unescape(value: &str) -> String {
    let mut text = String::new();
    let mut characters = value.chars();
    while let Some(character) = characters.next() {
        let escaped = if character == '\\' {
            characters.next()
        } else {
            None
        };
        text.push(match escaped {
            Some('n') => '\n',
            Some('t') => '\t',
            Some('0') => '\0',
            Some(other) => other,
            None => character,
        });
    }
    text
}

pub(super) fn quote(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_lose_their_escapes() {
        let rows = Vec::from_iter(lines("1\ta\\tb\\nc\\\\n\n2\t\r\n").map(values));

        assert_eq!(rows, [["1", "a\tb\nc\\n"], ["2", "\r"]]);
    }
}
