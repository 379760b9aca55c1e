//! Infers DDL from the difference between two descriptions of a table.
//!
//! The stream sends a table's columns, but not the statement that changed them. The result is one
//! possible statement, and is marked as inferred.

use highwater_connector::{Column, TableDescription};

use crate::name::{TableName, quoted};

/// Returns the statement that turns `before` into `after`. `is_renamed` says whether an old name and
/// a new name are those of one column, which the descriptions alone cannot show.
pub(crate) fn inferred(
    table: &TableName,
    before: &TableDescription,
    after: &TableDescription,
    is_renamed: impl Fn(&str, &str) -> bool,
) -> String {
    let actions = actions(&before.columns, &after.columns, is_renamed);
    let statements: Vec<String> =
        actions.into_iter().map(|action| format!("ALTER TABLE {} {action}", table.sql())).collect();
    if statements.is_empty() && before.key_columns().count() > after.key_columns().count() {
        return format!("-- {} no longer has a record key", table.sql());
    }
    if statements.is_empty() {
        // Only the order of columns differs: the table was recreated.
        return format!("-- the columns of {} have another order", table.sql());
    }
    statements.join("; ")
}

fn actions(
    before: &[Column],
    after: &[Column],
    is_renamed: impl Fn(&str, &str) -> bool,
) -> Vec<String> {
    let lacks = |columns: &[Column], name: &str| columns.iter().all(|it| it.name != name);
    let was = |column: &Column| {
        let is_new = lacks(before, &column.name);
        let mut gone = before.iter().filter(|old| is_new && lacks(after, &old.name));
        gone.find(|old| is_renamed(&old.name, &column.name)).unwrap_or(column).name.clone()
    };
    let renamed = after.iter().map(|new| (was(new), &new.name)).filter(|(old, new)| old != *new);
    let mut actions: Vec<String> = renamed
        .map(|(old, new)| format!("RENAME COLUMN {} TO {}", quoted(&old), quoted(new)))
        .collect();
    let dropped = before.iter().filter(|old| !after.iter().any(|new| was(new) == old.name));
    actions.extend(dropped.map(|column| format!("DROP COLUMN {}", quoted(&column.name))));
    for new in after {
        let name = quoted(&new.name);
        match before.iter().find(|old| old.name == was(new)) {
            None => actions.push(format!("ADD COLUMN {name} {}", new.source_type)),
            Some(old) if old.type_id != new.type_id => {
                actions.push(format!("ALTER COLUMN {name} TYPE {}", new.source_type));
            }
            Some(_) => {}
        }
    }
    actions.extend(rekeyed(before, after, was));
    actions
}

fn rekeyed(before: &[Column], after: &[Column], was: impl Fn(&Column) -> String) -> Option<String> {
    let old: Vec<&str> =
        before.iter().filter(|column| column.key).map(|column| column.name.as_str()).collect();
    let new: Vec<&Column> = after.iter().filter(|column| column.key).collect();
    if old.iter().copied().eq(new.iter().map(|column| was(column))) || new.is_empty() {
        return None;
    }
    let names: Vec<String> = new.iter().map(|column| quoted(&column.name)).collect();
    Some(format!("ADD PRIMARY KEY ({})", names.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn description(columns: &str) -> TableDescription {
        let column = |text: &str| {
            let mut parts = text.split(' ');
            let name = parts.next().unwrap().to_owned();
            let source_type = parts.next().unwrap().to_owned();
            let type_id = source_type.clone();
            let key = parts.next() == Some("key");
            Column {
                name,
                source_type,
                json_type: String::new(),
                nullable: true,
                key,
                type_id,
                id: None,
            }
        };
        TableDescription {
            table: "public.t".to_owned(),
            version: 1,
            from_position: String::new(),
            from_index: 0,
            columns: columns.split(',').map(column).collect(),
            notes: None,
            identity: highwater_connector::TableIdentity::default(),
        }
    }

    fn between(before: &str, after: &str) -> String {
        let (before, after) = (description(before), description(after));
        let statement = inferred(&TableName::new("s", "t"), &before, &after, |_, new| new == "c");
        statement.replace("ALTER TABLE \"s\".\"t\" ", "")
    }

    #[test]
    fn each_kind_of_difference_has_its_statement() {
        assert_eq!(between("id int", "id int,b text"), "ADD COLUMN \"b\" text");
        assert_eq!(between("id int,b text", "id int"), "DROP COLUMN \"b\"");
        assert_eq!(between("id int,b text", "id int,c text"), "RENAME COLUMN \"b\" TO \"c\"");
        assert_eq!(between("id int", "id bigint"), "ALTER COLUMN \"id\" TYPE bigint");
        assert_eq!(between("id int", "id int key"), "ADD PRIMARY KEY (\"id\")");
        assert_eq!(
            between("id int,b text", "id int,d text"),
            "DROP COLUMN \"b\"; ADD COLUMN \"d\" text"
        );
        assert_eq!(
            between("a int,b text", "b text,a int"),
            "-- the columns of \"s\".\"t\" have another order"
        );
    }
}
