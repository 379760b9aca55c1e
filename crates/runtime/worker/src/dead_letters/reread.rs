//! Decides which rows a source must read again to replace a dead letter. No I/O.

use std::collections::BTreeMap;

use highwater_api::snapshots::{SnapshotAccepted, SnapshotProgress, SnapshotState};
use highwater_cdc::decode::{ChangeEvent, Image, Operation, key_columns};
use highwater_cdc::schema::described_types::DescribedType;
use highwater_cdc::types::DataType;
use highwater_connector::{Dialect, TableDescription};

use super::LetterId;

/// The length limit of a snapshot's condition, in bytes.
const MAX_CONDITION_BYTES: usize = 4_000;

/// The rows of a table that replace a dead letter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Rows {
    /// The row that meets this SQL condition.
    Matching(String),
    /// All rows, because no condition is certain to find the row.
    All,
    /// All rows, because only a whole snapshot removes rows from the target.
    Sweep,
}

/// A read of the source.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Reread {
    /// The table's current name.
    pub(crate) table: String,
    pub(crate) rows: Rows,
}

/// Plans the read for a change. `tables` are the source's descriptions in the order of their topic.
/// Without a `dialect`, tables are read whole.
pub(crate) fn plan(
    change: &ChangeEvent<'_>,
    tables: &[TableDescription],
    dialect: Option<Dialect>,
) -> Result<Reread, String> {
    let name = change.qualified_table().ok_or("the record names no table")?;
    let version = change.hw.table_version;
    // The table as it was at the change, and as it is today. Its id finds it after a rename.
    let at_change =
        tables.iter().rfind(|table| table.table == name && Some(table.version) == version);
    let current = match at_change.and_then(|at_change| at_change.identity.id.as_ref()) {
        Some(id) => tables.iter().rfind(|table| table.identity.id.as_ref() == Some(id)),
        None => tables.iter().rfind(|table| table.table == name),
    };
    if current.is_some_and(|current| current.identity.is_dropped) {
        return Err(format!("table {name} was dropped"));
    }

    let key = change.key.and_then(key_columns).and_then(Image::parse);
    let rows = match key.filter(|key| !key.0.is_empty() && keeps_key(change, key)) {
        None => Rows::Sweep,
        Some(key) => {
            let known = at_change.zip(current).zip(dialect);
            let condition = known.and_then(|((at_change, current), dialect)| {
                condition(&key, at_change, current, dialect)
            });
            condition.map_or(Rows::All, Rows::Matching)
        }
    };
    Ok(Reread { table: current.map_or(name, |current| &current.table).to_owned(), rows })
}

/// Returns true if the change only writes the row with this key, and removes no row.
fn keeps_key(change: &ChangeEvent<'_>, key: &Image<'_>) -> bool {
    let is_same =
        |before: Image<'_>| key.0.iter().all(|(name, new)| before.value(name) == Some(new));
    matches!(change.operation, Operation::Insert | Operation::Update | Operation::SnapshotRow)
        && change.other_key.is_none()
        && change.envelope.before.and_then(Image::parse).is_none_or(is_same)
}

/// Builds the SQL condition that selects the row with this key, under the columns' current names.
/// Returns `None` if a key column is gone, masked or of another type, or has no safe literal.
fn condition(
    key: &Image<'_>,
    at_change: &TableDescription,
    current: &TableDescription,
    dialect: Dialect,
) -> Option<String> {
    let terms = key.0.iter().map(|(name, json)| {
        let old = at_change.columns.iter().find(|column| column.name == *name)?;
        let new = current.columns.iter().find(|new| match &old.id {
            Some(_) => new.id == old.id,
            None => new.name == old.name,
        })?;
        let is_masked = at_change.identity.hidden.iter().any(|hidden| hidden.name == old.name);
        let value = literal(&DescribedType::of(current, new), json, dialect)
            .filter(|_| !is_masked && new.source_type == old.source_type)?;
        Some(format!("{} = {value}", dialect.quote(&new.name)))
    });
    let condition = terms.collect::<Option<Vec<_>>>()?.join(" AND ");
    (condition.len() <= MAX_CONDITION_BYTES).then_some(condition)
}

/// Writes a value as SQL. Returns `None` for types whose JSON form depends on the source's settings,
/// and for text that a session's settings could make the database read differently.
fn literal(described: &DescribedType, json: &str, dialect: Dialect) -> Option<String> {
    use DataType as T;

    if matches!(described.kind, T::Integer(_) | T::Year) {
        return json.parse::<i64>().ok().map(|number| number.to_string());
    }
    if described.kind == T::WideInteger {
        // A large unsigned number can be encoded as a negative one, or in base64.
        return json.parse::<u64>().ok().map(|number| number.to_string());
    }

    // Oracle reads a literal in the database's character set, which can lack national characters.
    let is_national = dialect == Dialect::Oracle && described.has_name(&["nchar", "nvarchar2"]);
    if is_national || !matches!(described.kind, T::Text(..) | T::Uuid) {
        return None;
    }

    let text: String = serde_json::from_str(json).ok()?;
    let is_plain =
        !text.chars().any(|letter| letter.is_control() || "\\$'\u{fffd}".contains(letter));
    let prefix = if dialect == Dialect::SqlServer { "N" } else { "" };
    is_plain.then(|| format!("{prefix}'{text}'"))
}

/// One snapshot of a table, and the letters that it replaces.
pub(crate) struct Group {
    pub(crate) condition: Option<String>,
    pub(crate) letters: Vec<LetterId>,
}

/// Joins the letters of one table into as few snapshots as the length limit allows.
pub(crate) fn grouped(letters: &BTreeMap<LetterId, Rows>) -> Vec<Group> {
    const OR: &str = " OR ";
    let mut keys = BTreeMap::<_, Vec<_>>::new();
    for (id, rows) in letters {
        let Rows::Matching(key) = rows else {
            return vec![Group { condition: None, letters: letters.keys().copied().collect() }];
        };
        keys.entry(key.as_str()).or_default().push(*id);
    }

    let mut groups = Vec::new();
    for (key, ids) in keys {
        match groups.last_mut() {
            Some(Group { condition: Some(condition), letters })
                if condition.len() + OR.len() + key.len() <= MAX_CONDITION_BYTES =>
            {
                condition.extend([OR, key]);
                letters.extend(ids);
            }
            _ => groups.push(Group { condition: Some(key.to_owned()), letters: ids }),
        }
    }
    groups
}

/// The progress of a requested snapshot.
pub(crate) enum ReadState {
    Running,
    Completed,
    Failed,
    /// The source has dropped the request, or a later snapshot has replaced its entry.
    Unreported,
}

/// Finds an accepted request in the source's snapshot report. Another request's completion does not
/// count, because it may have read other rows.
pub(crate) fn state(accepted: &SnapshotAccepted, report: &SnapshotProgress) -> ReadState {
    let id = &accepted.request;
    let entries = || report.tables.iter().filter(|entry| accepted.tables.contains(&entry.table));
    let own: Vec<_> = entries().filter(|entry| entry.request.as_ref() == Some(id)).collect();

    if report.pending_requests.contains(id) || entries().any(|entry| entry.state.is_open()) {
        ReadState::Running
    } else if own.iter().any(|entry| entry.state != SnapshotState::Completed) {
        ReadState::Failed
    } else if own.is_empty() || own.len() < accepted.tables.len() {
        ReadState::Unreported
    } else {
        ReadState::Completed
    }
}

#[cfg(test)]
mod tests {
    use highwater_cdc::snapshot::check_condition;
    use highwater_connector::Column;

    use super::*;

    fn table(name: &str, key: &str, source_type: &str) -> TableDescription {
        let id = Some("1".to_owned());
        let column = Column {
            name: key.into(),
            source_type: source_type.into(),
            id: id.clone(),
            ..Column::default()
        };
        let mut table = TableDescription {
            table: name.into(),
            version: 1,
            columns: vec![column],
            ..Default::default()
        };
        table.identity.id = id;
        table
    }

    #[test]
    fn a_key_is_read_under_its_current_names_only_if_that_repairs_the_target() {
        let matching = |value| Rows::Matching(format!(r#""new ""id" = {value}"#));
        for (op, before, source_type, key, rows) in [
            ("c", "null", "bigint", "9007199254740993", matching("9007199254740993")),
            ("u", r#"{"id":"é"}"#, "character varying(9)", r#""é""#, matching("'é'")),
            ("u", r#"{"id":2}"#, "integer", "1", Rows::Sweep),
            ("d", r#"{"id":1}"#, "integer", "1", Rows::Sweep),
            ("r", "null", "date", "19000", Rows::All),
            ("c", "null", "bigint unsigned", "-1", Rows::All),
            ("c", "null", "text", r#""a' OR 'b""#, Rows::All),
            ("c", "null", "text", r#""a\\""#, Rows::All),
        ] {
            let headers = [("hw".to_owned(), r#"{"v":1,"g":"07","pos":"1","i":0,"tv":1}"#.into())];
            let value = format!(
                r#"{{"op":"{op}","before":{before},"source":{{"schema":"s","table":"t"}}}}"#
            );
            let key = format!(r#"{{"id":{key}}}"#);
            let change =
                ChangeEvent::decode(0, Some(key.as_bytes()), Some(value.as_bytes()), &headers)
                    .unwrap();
            let tables = [table("s.t", "id", source_type), table("s.u", "new \"id", source_type)];
            let expected = Reread { table: "s.u".to_owned(), rows };
            assert_eq!(plan(&change, &tables, Some(Dialect::Postgres)), Ok(expected), "{key}");
        }
    }

    #[test]
    fn joined_conditions_are_accepted_and_complete() {
        let letter = |offset| {
            (LetterId { partition: 0, offset }, Rows::Matching(format!("id = {offset:07}")))
        };
        let groups = grouped(&(0..500).map(letter).collect());
        let conditions: Vec<_> = groups.into_iter().filter_map(|group| group.condition).collect();
        assert!(conditions.iter().all(|condition| check_condition(condition).is_ok()));
        assert_eq!((conditions.len(), conditions.concat().matches("id").count()), (2, 500));
    }
}
