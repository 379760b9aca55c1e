//! Asks `sys_audit` which rows once had one of a table's classes, and finds the classes for which
//! it cannot tell.
//!
//! That table is far too large to poll, so it is queried only by `documentkey`.
//!
//! A row's *class* is the most specific table that has it. A change of class writes an audit
//! *entry* with the old class, but only if the new class is audited. A *lineage* is a table
//! followed by the tables that it extends.
//!
//! `class_feed` calls this for each page of changed rows of the *base table*, such as `task`. A
//! list response has a count from before access rules, so a count above its length shows hidden
//! rows.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_connector::{Finding, Severity};
use tokio::time::Instant;

use super::class_changes::ClassEffect;
use super::lookup::IDS_AT_ONCE;
use super::table::{CLASS, DELETED_ID as AUDITED_ID, Table};
use crate::call::Call;
use crate::client::Client;
use crate::clock::Second;
use crate::dictionary::{self, Lineage};
use crate::error::Error;
use crate::query::{escaped, is_name};

pub(super) const AUDIT: &str = "sys_audit";

/// Maximum number of audit entries that one lookup returns.
const MAX_ENTRIES: usize = 10_000;

/// The time for which the facts about a class are used without asking again.
const FACTS_TTL: Duration = Duration::from_secs(300);

const USE_A_TRAIL: &str = "capture the table with a servicenow:// URL, which needs no audit";

/// An audit entry which says that a row once had one of the table's classes.
pub(super) struct Entry {
    /// The entry's own ID.
    pub(super) id: String,
    /// The ID of the row that has changed its class.
    pub(super) row: String,
    pub(super) time: Second,
}

/// Reads the audit for one table, and caches the facts about the classes that it meets.
pub(super) struct ClassAudit {
    lineages: BTreeMap<String, Lineage>,
    /// The classes whose audit setting has been read.
    checked: BTreeSet<String>,
    /// When `lineages` and `checked` are forgotten.
    expiry: Instant,
    /// The classes outside the table that have updated rows, and are not known to be audited.
    unaudited: BTreeSet<String>,
    /// Whether a lookup has counted entries that it did not return. It is never reset, because
    /// their deletes may have been missed.
    pub(super) has_hidden_entries: bool,
}

impl ClassAudit {
    /// `unaudited` is a class that was found to lack auditing before a restart.
    pub(super) fn new(unaudited: Option<String>) -> Self {
        Self {
            lineages: BTreeMap::new(),
            checked: BTreeSet::new(),
            expiry: Instant::now() + FACTS_TTL,
            unaudited: unaudited.into_iter().collect(),
            has_hidden_entries: false,
        }
    }

    async fn lineage(&mut self, client: &Client, class: &str) -> Result<&Lineage, Error> {
        let lineage = match self.lineages.remove(class) {
            Some(known) => known,
            None => Lineage::visible(client, class).await?,
        };
        Ok(self.lineages.entry(class.to_owned()).or_insert(lineage))
    }

    /// Returns the entries, from `since` on, which show that one of the rows `ids` had a class of
    /// `table`.
    pub(super) async fn entries(
        &mut self,
        client: &Client,
        table: &Table,
        ids: &[&str],
        since: Second,
    ) -> Result<Vec<Entry>, Error> {
        let columns = ["sys_id", AUDITED_ID, "fieldname", "oldvalue", "sys_created_on"];
        let mut rows = Vec::new();
        for ids in ids.chunks(IDS_AT_ONCE) {
            let query = format!("{AUDITED_ID}IN{}^fieldname={CLASS}", escaped(&ids.join(",")));
            let call = Call::list(AUDIT, &query, MAX_ENTRIES);
            let (page, count) =
                client.rows(&call.with("sysparm_fields", columns.join(","))).await?;
            self.has_hidden_entries |= count > Some(page.len());
            rows.extend(page);
        }

        let mut entries = Vec::new();
        for row in &rows {
            // Each of these is an error if access rules hide its column.
            let [id, key, field, old_class, time] =
                columns.map(|it| row.text(it).ok_or_else(|| Error::ColumnHidden(it.to_owned())));
            let old_class = old_class?;
            let Some(time) = Second::parse(time?) else { continue };
            if field? != CLASS || time < since {
                continue;
            }

            // The old class is one of the table's configured classes, or extends the table.
            if table.deleted_classes.iter().any(|class| class == old_class)
                || self.lineage(client, old_class).await?.contains(&table.name)
            {
                entries.push(Entry { id: id?.to_owned(), row: key?.to_owned(), time });
            }
        }
        Ok(entries)
    }

    /// Finds out whether a move from `table` into each of the `classes` would have been audited,
    /// and updates `unaudited`. A class needs no audit if its rows stay in the table's topic.
    /// `base` is the name of the base table.
    pub(super) async fn check_classes(
        &mut self,
        client: &Client,
        table: &Table,
        base: &str,
        classes: BTreeSet<String>,
    ) -> Result<(), Error> {
        if self.expiry <= Instant::now() {
            self.lineages.clear();
            self.checked.clear();
            self.expiry = Instant::now() + FACTS_TTL;
        }

        // Unaudited classes are checked again, so that the warning ends once auditing is turned on.
        let mut unchecked: Vec<_> = classes.union(&self.unaudited).cloned().collect();
        unchecked.retain(|class| is_name(class) && !self.checked.contains(class));
        let settings = dictionary::table_settings(client, &unchecked, "audit").await?;
        for class in unchecked {
            let is_audited = settings.get(&class).is_some_and(|it| it == "true");
            if is_audited
                || ClassEffect::of(self.lineage(client, &class).await?, &table.topic_tables, base)
                    == ClassEffect::Keeps
            {
                self.unaudited.remove(&class);
            } else {
                self.unaudited.insert(class.clone());
            }
            self.checked.insert(class);
        }
        Ok(())
    }

    pub(super) fn first_unaudited(&self) -> Option<&String> {
        self.unaudited.first()
    }

    /// Warns if rows may have left `table` without an entry.
    pub(super) fn warning(&self, table: &Table) -> Option<Finding> {
        let Table { name, alias, .. } = table;
        let class = self.first_unaudited()?;
        let others = match self.unaudited.len() - 1 {
            0 => String::new(),
            count => format!(" and {count} more classes"),
        };
        Some(Finding::new(
            Severity::Warning,
            "SOURCE_DELETES",
            format!(
                "rows that change their class may remain in copies of {name}: the dictionary shows \
                 no auditing for {class:.80}{others}"
            ),
            "only the audit shows that a row of such a class was once in the table",
            format!(
                "turn on auditing, let the user read sys_dictionary.audit, and find the rows that \
                 remain with highwater servicenow verify; or {USE_A_TRAIL}; or set \
                 snow.table.{alias}.deletes.class.changes=false"
            ),
        ))
    }
}

/// Names the changes of class that leave no trace even in an audited class.
pub(super) fn note(table: &str) -> Finding {
    Finding::new(
        Severity::Note,
        "SOURCE_DELETES",
        format!(
            "a row that leaves {table} by a change of class is deleted only if {AUDIT} shows that"
        ),
        "the instance audits no change by an import set, or by a script that turns off the workflow",
        format!("highwater servicenow verify finds such rows; or {USE_A_TRAIL}"),
    )
}

/// Checks that lookups by key work. The instance silently ignores a condition that it rejects, and
/// each lookup would then scan the audit.
pub(super) async fn check_lookups(client: &Client) -> Result<(), Error> {
    let call = Call::list(AUDIT, &format!("{AUDITED_ID}=no_such_row"), 1)
        .with("sysparm_fields", "sys_id")
        .with("sysparm_no_count", true);
    if client.rows(&call).await?.0.is_empty() {
        return Ok(());
    }
    Err(Error::QueryIgnored(format!("conditions on {AUDIT}.{AUDITED_ID} are ignored")))
}
