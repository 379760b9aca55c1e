//! `SQL_REDO` of row changes, as LogMiner writes it with `NO_ROWID_IN_STMT` and `NO_SQL_DELIMITER`.

use highwater_oracle::{SupplementalLogging, Verb};

use crate::logs::record::RowChange;
use crate::storage::column::{Column, ColumnType, quoted};
use crate::storage::table::{Kind, Layout};
use crate::storage::value::Value;

/// The dictionary's knowledge of a table, which determines how names and values are rendered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Names {
    /// The dictionary has the table's definition from the time of the change.
    Known,
    /// The dictionary has another definition, so columns are `COL n` and values are raw.
    Generic,
    /// The dictionary does not have the table.
    Lost,
}

impl RowChange {
    /// Returns true if the statement's WHERE clause has the column's old value.
    pub(crate) fn names(&self, place: usize) -> bool {
        let is_lob = self.layout.columns.get(place).is_some_and(|it| {
            it.kind.is_lob() || matches!(it.kind, ColumnType::Declared("CLOB", _))
        });
        let is_wanted = match (self.verb, self.layout.logging) {
            (Verb::Update, SupplementalLogging::All) | (Verb::Delete, _) => true,
            (Verb::Update, SupplementalLogging::None) => self.set.contains(&place),
            (Verb::Update, _) => self.layout.key.contains(&place) || self.set.contains(&place),
            (Verb::Insert, _) => false,
        };
        is_wanted && !is_lob
    }

    /// Returns true if the redo has the column's new value.
    pub(crate) fn tells(&self, place: usize) -> bool {
        let is_lob = self.layout.columns.get(place).is_some_and(|column| column.kind.is_lob());
        match self.verb {
            _ if is_lob => self.told_lobs.contains(&place),
            Verb::Insert => true,
            Verb::Update => self.set.contains(&place) || self.names(place),
            Verb::Delete => false,
        }
    }

    /// Renders the change as SQL.
    pub(crate) fn statement(&self, names: Names) -> String {
        let writer = Writer { layout: &self.layout, object: self.object, names };
        let before = self.before.as_deref().unwrap_or_default();
        let after = self.after.as_deref().unwrap_or_default();
        match (self.verb, self.is_undo) {
            (Verb::Insert, _) => writer.insert(after),
            (Verb::Delete, true) if self.layout.kind != Kind::IndexOrganised => {
                format!("delete from {} where ROWID = {}", writer.table(), quoted(&self.row_id))
            }
            (Verb::Delete, _) => {
                format!(
                    "delete from {} where {}",
                    writer.table(),
                    writer.condition(before, |place| self.names(place))
                )
            }
            // The undo of an update has no WHERE.
            (Verb::Update, true) => {
                format!("update {} set {}", writer.table(), self.assignments(&writer, after))
            }
            (Verb::Update, false) => format!(
                "update {} set {} where {}",
                writer.table(),
                self.assignments(&writer, after),
                writer.condition(before, |place| self.names(place))
            ),
        }
    }

    fn assignments(&self, writer: &Writer<'_>, row: &[Value]) -> String {
        let terms = self.set.iter().filter_map(|place| {
            let value = writer.literal(*place, row.get(*place)?);
            Some(format!("{} = {value}", writer.column(*place)))
        });
        terms.collect::<Vec<_>>().join(", ")
    }
}

/// A renderer of names and values for one table and dictionary.
pub(crate) struct Writer<'a> {
    pub(crate) layout: &'a Layout,
    pub(crate) object: u64,
    pub(crate) names: Names,
}

impl Writer<'_> {
    pub(crate) fn table(&self) -> String {
        match self.names {
            Names::Lost => format!("\"UNKNOWN\".\"OBJ# {}\"", self.object),
            _ => format!("{}.{}", name(&self.layout.name.owner), name(&self.layout.name.table)),
        }
    }

    pub(crate) fn column(&self, place: usize) -> String {
        match (self.names, self.layout.columns.get(place)) {
            (Names::Known, Some(column)) => name(&column.name),
            _ => format!("\"COL {}\"", self.layout.stored_position(place)),
        }
    }

    /// Renders the columns selected by `names` as conditions joined with `and`.
    pub(crate) fn condition(&self, row: &[Value], names: impl Fn(usize) -> bool) -> String {
        let named = row.iter().enumerate().filter(|(place, _)| names(*place));
        let terms = named.map(|(place, value)| match self.stored(place, value) {
            None => format!("{} IS NULL", self.column(place)),
            Some(_) => format!("{} = {}", self.column(place), self.literal(place, value)),
        });
        let guard = self.guard(row).map(|(name, bits)| match bits {
            None => format!("{name} IS NULL"),
            Some(bits) => format!("{name} = {bits}"),
        });
        terms.chain(guard).collect::<Vec<_>>().join(" and ")
    }

    /// Returns the guard column and its literal, if the redo has them. It has a bit for each guarded
    /// column that the row stores, and is NULL if there is none.
    fn guard(&self, row: &[Value]) -> Option<(String, Option<String>)> {
        let is_logged = self.layout.columns.iter().any(|column| column.has_logged_guard);
        if !is_logged || self.names != Names::Known {
            return None;
        }

        let guarded = self.layout.columns.iter().zip(row).filter(|(column, _)| column.is_guarded);
        let mut bits = 0_u8;
        for (bit, (column, value)) in guarded.enumerate() {
            let is_stored = !value.as_ref().is_some_and(|it| column.is_only_in_dictionary(it));
            bits |= u8::from(is_stored) << bit;
        }
        let guard = name(&format!("SYS_NC{:05}$", self.layout.guard_position()?));
        Some((guard, (bits != 0).then(|| format!("HEXTORAW('{bits:02x}')"))))
    }

    /// Returns a value as the row stores it. A row from before `ADD ... DEFAULT` stores NULL
    /// (averemee-si/oracdc, issue 1).
    fn stored<'v>(&self, place: usize, value: &'v Value) -> Option<&'v str> {
        let value = value.as_ref()?;
        let column = self.layout.columns.get(place)?;
        (!column.is_only_in_dictionary(value)).then_some(&**value)
    }

    fn literal(&self, place: usize, value: &Value) -> String {
        match (self.stored(place, value), self.layout.columns.get(place)) {
            // A value that is empty, or too long for a literal.
            (Some(value), Some(column))
                if column.kind.is_lob() && (value.is_empty() || column.kind.is_large(value)) =>
            {
                column.kind.empty_lob().to_owned()
            }
            (Some(value), Some(column)) if self.names == Names::Known => column.kind.literal(value),
            (Some(value), Some(column)) => format!(
                "HEXTORAW('{}')",
                base16ct::lower::encode_string(&column.stored_bytes(value))
            ),
            _ => "NULL".to_owned(),
        }
    }

    fn insert(&self, row: &[Value]) -> String {
        let mut columns: Vec<_> = (0..row.len()).map(|place| self.column(place)).collect();
        let mut values: Vec<_> = row
            .iter()
            .zip(&self.layout.columns)
            .enumerate()
            .map(|(place, (value, column))| self.inserted(place, column, value))
            .collect();
        if let Some((name, bits)) = self.guard(row) {
            columns.push(name);
            values.push(bits.unwrap_or_else(|| "NULL".to_owned()));
        }
        format!("insert into {}({}) values ({})", self.table(), columns.join(","), values.join(","))
    }

    /// Renders an inserted value. A LOB is rendered empty, because its content follows in separate
    /// rows.
    fn inserted(&self, place: usize, column: &Column, value: &Value) -> String {
        match column.kind.is_lob() {
            true => column.kind.empty_lob().to_owned(),
            false => self.literal(place, value),
        }
    }
}

/// Quotes an identifier.
pub(crate) fn name(text: &str) -> String {
    format!("\"{}\"", text.replace('"', "\"\""))
}
