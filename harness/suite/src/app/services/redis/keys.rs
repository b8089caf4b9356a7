//! Reads the keys of one Redis server: as dumps that can be restored, and as rows.

use std::collections::BTreeMap;

use redis::Value;

use super::connection::{Connection, Key};
use crate::app::cases::request::without_ids;
use crate::app::services::error::DataError;
use crate::app::services::rows::{MOST_COLUMNS, Record, text_of};

/// The column with the id of a stream's entry, which the server usually chooses.
pub(super) const ENTRY_ID: &str = "id";

/// Two equal dumps have the same value, but two different ones may too.
#[derive(PartialEq, Eq)]
pub(super) struct Dump {
    /// The remaining time in milliseconds, or zero if the key does not expire.
    pub ttl: i64,
    pub payload: Vec<u8>,
}

pub(super) type Dumps = BTreeMap<Key, Dump>;

pub(super) async fn dump_all(connection: &mut Connection) -> Result<Dumps, DataError> {
    // Each database that has keys has a line such as `db0:keys=2,expires=1`.
    let keyspace: String = connection.call(&["INFO", "keyspace"]).await?;
    let number = |line: &str| {
        line.strip_prefix("db")?
            .split_once(':')?
            .0
            .parse::<u32>()
            .ok()
    };

    let mut keys = Vec::new();
    for database in keyspace.lines().filter_map(number) {
        connection
            .execute(&["SELECT", &database.to_string()])
            .await?;
        let names: Vec<Vec<u8>> = connection.call(&["KEYS", "*"]).await?;
        keys.extend(names.into_iter().map(|name| Key { database, name }));
    }

    let responses: Vec<(i64, Option<Vec<u8>>)> = connection
        .for_each(&keys, |pipeline, _, key| {
            pipeline
                .cmd("PTTL")
                .arg(&key.name)
                .cmd("DUMP")
                .arg(&key.name);
        })
        .await?;

    // A key that has expired in the meantime has no payload.
    let dumps = keys
        .into_iter()
        .zip(responses)
        .filter_map(|(key, (ttl, payload))| {
            let ttl = if ttl < 0 { 0 } else { ttl.max(1) };
            Some((
                key,
                Dump {
                    ttl,
                    payload: payload?,
                },
            ))
        });
    Ok(dumps.collect())
}

/// Reads the rows of each key. They do not have the key's name yet.
pub(super) async fn read(
    connection: &mut Connection,
    keys: &[Key],
) -> Result<Vec<Vec<Record>>, DataError> {
    let types: Vec<String> = connection
        .for_each(keys, |pipeline, _, key| {
            pipeline.cmd("TYPE").arg(&key.name);
        })
        .await?;

    let values: Vec<Value> = connection
        .for_each(keys, |pipeline, position, key| {
            let name = &key.name;
            match types[position].as_str() {
                "string" => pipeline.cmd("GET").arg(name),
                "hash" => pipeline.cmd("HGETALL").arg(name),
                "list" => pipeline.cmd("LRANGE").arg(name).arg(0).arg(-1),
                "set" => pipeline.cmd("SMEMBERS").arg(name),
                "zset" => pipeline
                    .cmd("ZRANGE")
                    .arg(name)
                    .arg(0)
                    .arg(-1)
                    .arg("WITHSCORES"),
                "stream" => pipeline.cmd("XRANGE").arg(name).arg("-").arg("+"),
                "ReJSON-RL" => pipeline.cmd("JSON.GET").arg(name),
                _ => pipeline.cmd("DUMP").arg(name),
            };
        })
        .await?;

    Ok(types
        .iter()
        .zip(&values)
        .map(|(kind, value)| records(kind, value))
        .collect())
}

/// The items of a list have no position, so that taking the first does not change all others.
fn records(kind: &str, value: &Value) -> Vec<Record> {
    match (kind, value) {
        ("hash", _) => hash_records(pairs(&texts(value))),
        ("zset", _) => {
            let members = pairs(&texts(value)).into_iter();
            members
                .map(|(member, score)| vec![column("value", member), column("score", score)])
                .collect()
        }
        ("stream", Value::Array(entries)) => entries.iter().filter_map(stream_record).collect(),
        _ => texts(value)
            .into_iter()
            .map(|text| vec![column("value", text)])
            .collect(),
    }
}

/// A hash is used as an object, or as a map from ids to values. The fields of an object are the
/// columns of one row, and each field of a map is a row.
fn hash_records(fields: Record) -> Vec<Record> {
    let is_object = fields.len() <= MOST_COLUMNS;
    let (named, mapped): (Record, Record) = fields
        .into_iter()
        .partition(|(field, _)| is_object && without_ids(field) == *field);

    let mapped = mapped
        .into_iter()
        .map(|(field, text)| vec![column("field", field), column("value", text)]);
    let object = (!named.is_empty()).then(|| field_columns(named));
    object.into_iter().chain(mapped).collect()
}

fn stream_record(entry: &Value) -> Option<Record> {
    let texts = texts(entry);
    let (id, fields) = texts.split_first()?;

    let mut record = field_columns(pairs(fields));
    record.push(column(ENTRY_ID, id.clone()));
    Some(record)
}

/// The server returns the fields of a hash in any order.
fn field_columns(mut fields: Record) -> Record {
    fields.sort();
    fields
        .into_iter()
        .map(|(field, text)| (format!("value.{field}"), text))
        .collect()
}

fn column(name: &str, text: String) -> (String, String) {
    (name.to_owned(), text)
}

fn pairs(texts: &[String]) -> Record {
    let (pairs, _) = texts.as_chunks::<2>();
    pairs
        .iter()
        .map(|[name, text]| (name.clone(), text.clone()))
        .collect()
}

/// All strings in a response, in their order.
fn texts(value: &Value) -> Vec<String> {
    match value {
        Value::BulkString(bytes) => vec![text_of(bytes)],
        Value::Array(items) => items.iter().flat_map(texts).collect(),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::app::services::rows::record;

    fn array(texts: &[&str]) -> Value {
        Value::Array(
            texts
                .iter()
                .map(|text| Value::BulkString(text.as_bytes().to_vec()))
                .collect(),
        )
    }

    #[test]
    fn only_fields_without_ids_are_columns() {
        let rows = records(
            "hash",
            &array(&["state", "done", "job:7", "x", "at", "noon"]),
        );

        let object = record(&[("value.at", "noon"), ("value.state", "done")]);
        assert_eq!(
            rows,
            [object, record(&[("field", "job:7"), ("value", "x")])]
        );
    }

    #[test]
    fn each_stream_entry_is_a_row() {
        let entry = Value::Array(vec![
            Value::BulkString(b"1-0".to_vec()),
            array(&["payout", "4"]),
        ]);

        let rows = records("stream", &Value::Array(vec![entry]));

        assert_eq!(rows, [record(&[("value.payout", "4"), (ENTRY_ID, "1-0")])]);
    }
}
