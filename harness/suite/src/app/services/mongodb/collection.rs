//! One collection or view of MongoDB: reads it, compares it, and writes it back.

use std::collections::HashSet;
use std::time::{Duration, SystemTime};

use bson::{Bson, DateTime, Document, RawDocument, RawDocumentBuf, doc};
use serde_json::Value;

use super::connection::{Connection, failed, parse};
use crate::app::services::error::DataError;
use crate::app::services::rows::{Definition, Record};

/// A document that is inserted again comes last in a query without a sort order. A collection of up
/// to this many documents is therefore rebuilt if one has been deleted.
const MOST_REBUILT: usize = 10_000;

pub(super) struct Collection {
    pub database: String,
    pub name: String,
    options: Document,
    /// The indexes other than that on `_id`.
    indexes: Vec<Document>,
    documents: Vec<RawDocumentBuf>,
}

impl Collection {
    /// A collection without its documents. `listed` is its entry in the response to
    /// `listCollections`.
    pub(super) async fn describe(
        connection: &mut Connection,
        database: &str,
        listed: &RawDocument,
    ) -> Result<Collection, DataError> {
        let name = listed.get_str("name").map_err(failed)?;
        let mut collection = Collection {
            database: database.to_owned(),
            name: name.to_owned(),
            options: parse(listed.get_document("options").map_err(failed)?)?,
            indexes: Vec::new(),
            documents: Vec::new(),
        };
        if collection.is_view() {
            return Ok(collection);
        }

        for index in connection
            .all(database, doc! { "listIndexes": name })
            .await?
        {
            let is_on_id = index.get_str("name").is_ok_and(|name| name == "_id_")
                || index.get_bool("clustered").is_ok();
            if !is_on_id {
                collection.indexes.push(parse(&index)?);
            }
        }
        Ok(collection)
    }

    fn is_view(&self) -> bool {
        self.options.contains_key("viewOn")
    }

    pub(super) async fn read_documents(
        &mut self,
        connection: &mut Connection,
    ) -> Result<(), DataError> {
        if !self.is_view() {
            let find = doc! { "find": &self.name };
            self.documents = connection.all(&self.database, find).await?;
        }
        Ok(())
    }

    /// Deletes the documents that its TTL indexes let expire by `now`.
    pub(super) async fn expire(
        &self,
        connection: &mut Connection,
        now: SystemTime,
    ) -> Result<(), DataError> {
        let filters = (self.indexes.iter()).filter_map(|index| expired_filter(index, now));
        for filter in filters {
            let deletions = [doc! { "q": filter, "limit": 0 }];
            let command = doc! { "delete": &self.name, "deletes": deletions.as_slice() };
            connection.run(&self.database, command).await?;
        }
        Ok(())
    }

    pub(super) fn has_same_schema(&self, other: &Collection) -> bool {
        self.options == other.options && self.indexes == other.indexes
    }

    /// `table` is the collection's name in an outcome.
    pub(super) fn schema(&self, table: &str) -> Vec<Definition> {
        let options = if self.options.is_empty() {
            String::new()
        } else {
            self.options.to_string()
        };
        let mut definitions = vec![Definition::new(format!("collection {table}"), &options)];
        for index in &self.indexes {
            let name = index.get_str("name").unwrap_or_default();
            definitions.push(Definition::new(
                format!("index {table}.{name}"),
                &index.to_string(),
            ));
        }
        definitions
    }

    /// The documents that this has, and `other` has not.
    pub(super) fn without(&self, other: Option<&Collection>) -> Result<Vec<Document>, DataError> {
        let others = other
            .map(|other| other.documents.as_slice())
            .unwrap_or_default();
        if self.documents == others {
            return Ok(Vec::new());
        }

        let others: HashSet<&[u8]> = others.iter().map(|document| document.as_bytes()).collect();
        let own = self
            .documents
            .iter()
            .filter(|document| !others.contains(document.as_bytes()));
        own.map(|document| parse(document)).collect()
    }

    pub(super) async fn delete(&self, connection: &mut Connection) -> Result<(), DataError> {
        connection
            .run(&self.database, doc! { "drop": &self.name })
            .await?;
        Ok(())
    }

    pub(super) async fn create(&self, connection: &mut Connection) -> Result<(), DataError> {
        let mut create = doc! { "create": &self.name };
        create.extend(self.options.clone());
        connection.run(&self.database, create).await?;

        if !self.indexes.is_empty() {
            let command = doc! { "createIndexes": &self.name, "indexes": self.indexes.clone() };
            connection.run(&self.database, command).await?;
        }

        let insert = doc! { "insert": &self.name, "bypassDocumentValidation": true };
        connection
            .write(&self.database, insert, "documents", self.without(None)?)
            .await
    }

    /// Turns the documents of `present` into these, without rebuilding the collection. Returns
    /// whether that was possible. For example, a unique index may forbid a step in between.
    pub(super) async fn undo(
        &self,
        connection: &mut Connection,
        present: &Collection,
    ) -> Result<bool, DataError> {
        let (lost, written) = (self.without(Some(present))?, present.without(Some(self))?);
        let lost_ids: HashSet<Bson> = lost.iter().map(id).collect();
        let written_ids: HashSet<Bson> = written.iter().map(id).collect();
        if !lost_ids.is_subset(&written_ids) && self.documents.len() <= MOST_REBUILT {
            return Ok(false);
        }

        let new_ids = written_ids.difference(&lost_ids).cloned();
        let deletions = new_ids
            .map(|id| doc! { "q": { "_id": { "$eq": id } }, "limit": 1 })
            .collect();
        let delete = doc! { "delete": &self.name };
        if connection
            .write(&self.database, delete, "deletes", deletions)
            .await
            .is_err()
        {
            return Ok(false);
        }

        let updates = lost.into_iter().map(|document| {
            let id = id(&document);
            doc! { "q": { "_id": { "$eq": id } }, "u": document, "upsert": true }
        });
        let update = doc! { "update": &self.name, "bypassDocumentValidation": true };
        Ok(connection
            .write(&self.database, update, "updates", updates.collect())
            .await
            .is_ok())
    }
}

/// The filter for the documents that have expired by `now`, if this is a TTL index.
fn expired_filter(index: &Document, now: SystemTime) -> Option<Document> {
    let seconds = match *index.get("expireAfterSeconds")? {
        Bson::Int32(number) => f64::from(number),
        Bson::Int64(number) => number as f64,
        Bson::Double(number) => number,
        _ => return None,
    };
    let latest = now.checked_sub(Duration::try_from_secs_f64(seconds).ok()?)?;
    let field = index.get_document("key").ok()?.keys().next()?;

    let is_old = doc! { field: { "$lte": DateTime::from_system_time(latest) } };
    let is_indexed = index.get_document("partialFilterExpression").cloned();
    Some(doc! { "$and": [is_old, is_indexed.unwrap_or_default()] })
}

fn id(document: &Document) -> Bson {
    document.get("_id").cloned().unwrap_or_default()
}

/// A nested document becomes JSON, so that it is flattened like any other.
pub(super) fn record(document: &Document) -> Record {
    let mut record = Record::new();
    for (name, value) in document {
        let text = match json(value) {
            Value::String(text) => text,
            other => other.to_string(),
        };
        record.push((name.clone(), text));
    }
    record.sort();
    record
}

fn json(value: &Bson) -> Value {
    match value {
        Bson::Document(fields) => fields
            .iter()
            .map(|(name, value)| (name.clone(), json(value)))
            .collect(),
        Bson::Array(items) => items.iter().map(json).collect(),
        Bson::Null => Value::Null,
        Bson::Boolean(flag) => Value::from(*flag),
        Bson::Int32(number) => Value::from(*number),
        Bson::Int64(number) => Value::from(*number),
        Bson::String(text) => Value::from(text.as_str()),
        Bson::ObjectId(id) => Value::from(id.to_hex()),
        Bson::DateTime(time) => Value::from(time.to_string()),
        other => Value::from(other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::app::services::rows;

    #[test]
    fn nested_documents_become_columns() {
        let document = doc! { "_id": 7, "paid": null, "to": { "name": "ann", "limits": [1, 2] } };

        let expected = [
            ("_id", "7"),
            ("paid", "null"),
            ("to.limits", "[1,2]"),
            ("to.name", "ann"),
        ];
        assert_eq!(
            Record::from_iter(rows::row(record(&document))),
            rows::record(&expected)
        );
    }
}
