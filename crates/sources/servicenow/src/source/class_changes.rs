//! Decides which rows have left a table by a change of their class.
//!
//! Such a row keeps its ID and gets a new timestamp, but the instance records no delete
//! (KB0727652). Only the *base table* of the hierarchy, such as `task`, still returns it.
//!
//! A row's *class* is the most specific table that has it, such as `incident`. A *lineage* is a
//! table followed by the tables that it extends, as far as access rules show them. A *departure* is
//! a row's move to a class outside the table.
//!
//! Both ServiceNow sources poll the base table for candidates, and confirm them with [`departed`].
//! A poll's *overlap* is the time before its position that it reads again, for rows that appear
//! late.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_connector::{Finding, Severity};

use super::lookup::existing_ids;
use super::stepped_reader::SteppedReader;
use super::table::{CLASS, Table};
use crate::client::Client;
use crate::dictionary::Lineage;
use crate::error::Error;
use crate::query::BaseQuery;

/// The base table of all configuration items. Its own parent, `cmdb`, is not polled, because the
/// classes of items lie below this one.
const CONFIGURATION_ITEMS: &str = "cmdb_ci";

/// The longest pause between two polls of a base table, unless the poll interval is longer.
const MAX_PAUSE: Duration = Duration::from_secs(60);

pub(super) const HIDDEN_BASE: &str = "its base table is hidden in sys_db_object";

/// The table in whose rows the departures from a table appear.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Base {
    /// The table extends no other, so no row can leave it.
    Itself,
    /// The name of the base table.
    Table(String),
    /// Access rules hide the top of the table's lineage.
    Unknown,
}

impl Base {
    pub(super) async fn read(client: &Client, table: &str) -> Result<Self, Error> {
        Ok(Self::of(&Lineage::visible(client, table).await?))
    }

    fn of(Lineage { tables, is_complete }: &Lineage) -> Self {
        let top = if *is_complete { tables.last() } else { None };
        match tables.iter().find(|table| *table == CONFIGURATION_ITEMS).or(top) {
            None => Self::Unknown,
            Some(base) if Some(base) == tables.first() => Self::Itself,
            Some(base) => Self::Table(base.clone()),
        }
    }
}

/// Returns the pause between two polls of a base table. A pause as long as the overlap lists each
/// changed row only about twice.
pub(super) fn pause(table: &Table) -> Duration {
    Duration::from_secs(table.overlap.unsigned_abs()).min(MAX_PAUSE).max(table.interval)
}

/// Returns the reason that a reader of a base table may have missed a change of class.
pub(super) fn blind_spot(SteppedReader { reader, .. }: &SteppedReader) -> Option<String> {
    let base = &reader.table.name;
    let omissions = &reader.read_status.borrow().omissions;
    if omissions.hidden_rows > 0 {
        return Some(hidden_rows(base));
    }
    let column = omissions.missing_column.as_ref()?;
    Some(format!("some rows of {base} are returned without {column}"))
}

pub(super) fn hidden_rows(table: &str) -> String {
    format!("access rules hide rows of {table}")
}

/// Warns that rows which leave `tables` are not deleted. `remedy` follows the common part.
pub(super) fn warning(tables: &str, why: &str, remedy: &str) -> Finding {
    Finding::new(
        Severity::Warning,
        "SOURCE_DELETES",
        format!("rows that change their class may remain in copies of {tables}: {why}"),
        "the instance records no delete when a row moves to another table",
        format!(
            "grant the user read access to sys_db_object, and read and query_range access to \
             sys_id, sys_updated_on and {CLASS} in all rows of the base table; if its queries time \
             out, index its sys_updated_on; {remedy}"
        ),
    )
    .about(format!("{tables}:class"))
}

/// The effect on a table of a row that is seen in some class.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ClassEffect {
    /// The class is in the same hierarchy, but outside the table.
    Removes,
    /// The class extends the table, or belongs to another hierarchy.
    Keeps,
    /// Too little of the class's lineage is visible.
    Unknown,
}

impl ClassEffect {
    /// Classifies a class by its lineage. `tables` are the table and the others that share its
    /// topic. A row that moves between them keeps its key there, so it must not be deleted.
    pub(super) fn of(class: &Lineage, tables: &[String], base: &str) -> Self {
        if tables.iter().any(|table| class.contains(table)) {
            Self::Keeps
        } else if class.contains(base) {
            Self::Removes
        } else if class.is_complete {
            Self::Keeps
        } else {
            Self::Unknown
        }
    }
}

/// The result of [`departed`].
pub(super) struct Departures {
    /// The rows that are proven to have left the table.
    pub(super) ids: BTreeSet<String>,
    /// The reason that further rows, which are kept, may have left too.
    pub(super) doubt: Option<String>,
}

/// Returns the `candidates` that have left `table`. They map a row's ID to the class in which it
/// was seen.
///
/// A row must both be in an outside class and be absent from the table (rule R13). Absence alone
/// proves nothing, because a before-query business rule can hide a row even from counts. The class
/// alone proves nothing either, because the row may have returned since.
pub(super) async fn departed(
    client: &Client,
    table: &Table,
    base: &str,
    candidates: &BTreeMap<String, String>,
) -> Result<Departures, Error> {
    let mut outside_classes = BTreeSet::new();
    let mut doubt = None;
    for class in BTreeSet::from_iter(candidates.values()) {
        match ClassEffect::of(&Lineage::visible(client, class).await?, &table.topic_tables, base) {
            ClassEffect::Removes => outside_classes.extend([class]),
            ClassEffect::Keeps => {}
            ClassEffect::Unknown => {
                doubt = Some(format!("the class {class:.80} is hidden in sys_db_object"))
            }
        }
    }

    let moved = candidates.iter().filter(|(_, class)| outside_classes.contains(class));
    let ids: Vec<_> = moved.map(|(id, _)| id.clone()).collect();

    // The lookup omits the table's query, because a row that fails it is still in the table.
    let mut whole = table.clone();
    whole.query = BaseQuery::parse("").map_err(Error::QueryIgnored)?;
    let existing = existing_ids(client, &whole, &ids).await?;
    Ok(Departures { ids: ids.into_iter().filter(|id| !existing.contains(id)).collect(), doubt })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lineage(tables: &str, is_complete: bool) -> Lineage {
        Lineage { tables: tables.split_whitespace().map(str::to_owned).collect(), is_complete }
    }

    #[test]
    fn the_base_is_the_top_of_a_complete_lineage_or_cmdb_ci() {
        for (tables, is_complete, expected) in [
            ("incident task", true, Base::Table("task".into())),
            ("incident task", false, Base::Unknown),
            ("", false, Base::Unknown),
            ("task", true, Base::Itself),
            ("cmdb_ci cmdb", true, Base::Itself),
            ("cmdb_ci_computer cmdb_ci", false, Base::Table("cmdb_ci".into())),
        ] {
            assert_eq!(Base::of(&lineage(tables, is_complete)), expected, "{tables}");
        }
    }

    #[test]
    fn neither_a_subclass_nor_another_hierarchy_takes_a_row_out_of_a_table() {
        for (class, is_complete, expected) in [
            ("problem task", true, ClassEffect::Removes),
            ("task", true, ClassEffect::Removes),
            ("", false, ClassEffect::Unknown),
            ("u_outage incident task", true, ClassEffect::Keeps),
            ("u_outage incident", false, ClassEffect::Keeps),
            ("sys_user", true, ClassEffect::Keeps),
        ] {
            let found = ClassEffect::of(&lineage(class, is_complete), &["incident".into()], "task");
            assert_eq!(found, expected, "{class}");
        }
    }
}
