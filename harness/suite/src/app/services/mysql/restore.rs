//! Plans the statements that turn the present state of MySQL or MariaDB into the saved one.

use std::collections::BTreeMap;

use super::client::{SQL_MODE, quote};
use super::state::{Kind, Name, Object, SAVED_DATABASE, State};

/// The name of the copy of each saved table. A program that looks for one of its tables in all
/// databases must not find the copy, so that has only a number.
pub(super) fn copies(saved: &State) -> BTreeMap<&Name, String> {
    let tables = saved
        .objects
        .keys()
        .filter(|name| name.kind == Kind::Table)
        .enumerate();
    tables
        .map(|(number, name)| (name, format!("{SAVED_DATABASE}.copy_{number}")))
        .collect()
}

pub(super) fn statements(saved: &State, present: &State) -> Vec<String> {
    let mut statements = Vec::new();
    for name in present
        .objects
        .keys()
        .rev()
        .filter(|name| !can_stay(name, saved, present))
    {
        statements.push(format!(
            "DROP {} IF EXISTS {}",
            name.kind.keyword(),
            name.quoted()
        ));
    }

    let copies = copies(saved);
    for (name, object) in in_order_of_creation(saved) {
        let kept = present
            .objects
            .get(name)
            .filter(|_| can_stay(name, saved, present));
        match kept {
            None => statements.extend(create(name, object)),
            // Only a database stays although its definition has changed.
            Some(kept) if kept.definition != object.definition => {
                statements.push(object.definition.replacen("CREATE", "ALTER", 1));
            }
            Some(_) => {}
        }

        let quoted = name.quoted();
        let counter = object.counter.unwrap_or(1);
        if let Some(copy) = copies.get(name) {
            statements.extend(
                object
                    .table
                    .write_back(&quoted, copy, kept.map(|kept| &kept.table)),
            );
            if kept.and_then(|kept| kept.counter) != object.counter {
                statements.push(format!("ALTER TABLE {quoted} AUTO_INCREMENT = {counter}"));
            }
        } else if name.kind == Kind::Sequence {
            // The counter does not show how many of the cached numbers have been used.
            statements.push(format!("ALTER SEQUENCE {quoted} RESTART WITH {counter}"));
        }
    }

    statements.extend(
        present
            .accounts
            .difference(&saved.accounts)
            .map(|account| format!("DROP {account}")),
    );
    statements
}

/// Whether a present object need not be dropped. A trigger must not fire while the rows of its
/// table are written back.
fn can_stay(name: &Name, saved: &State, present: &State) -> bool {
    let Some((before, now)) = saved.objects.get(name).zip(present.objects.get(name)) else {
        return false;
    };

    let is_untouched = |table: &Name| {
        let both = saved.objects.get(table).zip(present.objects.get(table));
        both.is_some_and(|(before, now)| {
            before.definition == now.definition && before.table.rows == now.table.rows
        })
    };
    name.kind == Kind::Database
        || (before.definition == now.definition && now.parent.as_ref().is_none_or(is_untouched))
}

fn create(name: &Name, object: &Object) -> Vec<String> {
    let mut statements = Vec::new();
    if name.kind != Kind::Database {
        statements.push(format!("USE {}", quote(&name.database)));
    }

    match &object.sql_mode {
        Some(mode) => statements.extend([
            format!("SET sql_mode = '{mode}'"),
            object.definition.clone(),
            SQL_MODE.to_owned(),
        ]),
        None => statements.push(object.definition.clone()),
    }
    statements
}

/// Triggers keep their order, and a view comes after the views that it mentions.
fn in_order_of_creation(state: &State) -> Vec<(&Name, &Object)> {
    let mut objects = Vec::from_iter(&state.objects);
    objects.sort_by_key(|(name, object)| (name.kind, object.order));

    let first_view = objects.partition_point(|(name, _)| name.kind < Kind::View);
    let end = objects.partition_point(|(name, _)| name.kind <= Kind::View);
    for position in first_view..end {
        let waiting = &objects[position..end];
        let ready = waiting.iter().position(|(name, view)| {
            let mut others = waiting.iter().filter(|(other, _)| other != name);
            !others.any(|(other, _)| view.definition.contains(&other.quoted()))
        });
        objects.swap(position, position + ready.unwrap_or_default());
    }
    objects
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(kind: Kind, own: &str) -> Name {
        let (database, own) = ("d".to_owned(), own.to_owned());
        Name {
            kind,
            database,
            own,
        }
    }

    fn object(definition: &str) -> Object {
        Object {
            definition: definition.to_owned(),
            ..Object::default()
        }
    }

    fn table_with_trigger(rows: &str) -> State {
        let (mut table, mut trigger) = (object("CREATE TABLE t"), object("CREATE TRIGGER g"));
        table.table.rows = rows.to_owned();
        trigger.parent = Some(name(Kind::Table, "t"));

        let mut state = State::default();
        state.objects.extend([
            (name(Kind::Table, "t"), table),
            (name(Kind::Trigger, "g"), trigger),
        ]);
        state
    }

    #[test]
    fn no_trigger_fires_during_a_restore() {
        let saved = table_with_trigger("\t1\n");

        let planned = statements(&saved, &table_with_trigger("\t2\n"));

        let verbs = Vec::from_iter(
            planned
                .iter()
                .filter_map(|statement| statement.split(' ').next()),
        );
        assert_eq!(verbs, ["DROP", "DELETE", "INSERT", "USE", "CREATE"]);
        assert!(statements(&saved, &saved).is_empty());
    }

    #[test]
    fn a_view_follows_the_views_it_reads() {
        let mut saved = State::default();
        saved
            .objects
            .insert(name(Kind::View, "a"), object("a FROM `d`.`b`"));
        saved
            .objects
            .insert(name(Kind::View, "b"), object("b FROM `d`.`t`"));

        let order = Vec::from_iter(
            in_order_of_creation(&saved)
                .into_iter()
                .map(|(name, _)| name.own.as_str()),
        );

        assert_eq!(order, ["b", "a"]);
    }
}
