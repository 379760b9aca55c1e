//! Keeps the adopted tables and columns that the source has dropped, and drops them after consent.

use highwater_connector::Retry;

use crate::error::Result;
use crate::evolve::{HeldDrop, Mapping};
use crate::record::TableName;
use crate::schema::Obstacles;
use crate::settings::DROP_CONSENT;
use crate::sql::{Dialect as _, Table};
use crate::write::apply::Applier;
use crate::write::evolution::Subject;

/// The most drops that the warning names, and that its command covers.
const MAX_NAMED: usize = 20;

impl Applier {
    /// Keeps the copy of a dropped table with its rows.
    pub(in crate::write) async fn hold_table(
        &mut self,
        subject: Subject<'_>,
        mapping: &mut Mapping,
    ) -> Result<()> {
        // The name in the record may belong to another table by now.
        let shape = subject.shape.modified(|shape| shape.table = mapping.table.clone());
        if self.find_copy(Subject { shape: &shape, ..subject }, mapping).await?.is_none() {
            return self.discard_copy(subject, mapping).await.map(drop);
        }

        mapping.is_held = true;
        self.isolate(&mapping.table, mapping.table != mapping.wanted).await?;
        self.target.move_state(&mapping.table, None, None).await
    }

    /// Drops a held table's foreign keys, which would act on its rows and restrict their parents. If
    /// the table `is_replaced`, its successor also needs the names of its indexes.
    pub(in crate::write) async fn isolate(
        &mut self,
        table: &TableName,
        is_replaced: bool,
    ) -> Result<()> {
        let obstacles = Obstacles::read(&mut self.target, &self.settings, table).await?;
        let statements = obstacles.map(|it| it.of_retirement(is_replaced)).unwrap_or_default();
        self.remove(&statements).await.map(drop)
    }

    /// Saves the rows of `table` that meet `condition` in the table of `mapping`, before they are removed.
    /// A second call with the same mapping does nothing.
    pub(in crate::write) async fn hold_rows(
        &mut self,
        mut mapping: Mapping,
        table: &Table,
        condition: &str,
    ) -> Result<()> {
        let engine = self.settings.engine();
        let rows = format!("FROM {} t WHERE {condition}", table.rows(engine));
        if self.mappings.contains_key(&mapping.id)
            || self.target.query(&format!("SELECT 1 {rows} LIMIT 1")).await?.is_empty()
        {
            return Ok(());
        }

        // An asterisk would leave out MySQL's invisible columns.
        let columns: Vec<_> = table.columns.iter().map(|it| engine.quoted(&it.name)).collect();
        let sql = format!(
            "CREATE TABLE IF NOT EXISTS {} AS SELECT {} {rows}",
            engine.qualified(&mapping.table),
            columns.join(", ")
        );
        if let Err(error) = self.alter(&sql).await {
            return Err(self.not_altered(error, &sql));
        }

        mapping.marker = Some(self.target.described(&mapping.table).await?.marker);
        self.store(&mapping).await
    }

    pub(in crate::write) fn is_held(&self, table: &TableName) -> bool {
        self.mappings.values().any(|mapping| mapping.is_held && mapping.table == *table)
    }

    fn held_drops(&self) -> Vec<HeldDrop> {
        self.mappings.values().flat_map(Mapping::held_drops).collect()
    }

    /// Runs the drops that have consent. Returns a warning for each one that the target has rejected.
    /// No transaction may be open.
    pub(in crate::write) async fn run_consented_drops(
        &mut self,
    ) -> Result<Vec<(HeldDrop, String)>> {
        let mut drops = self.held_drops();
        drops.retain(|held| self.settings.consented_drops.contains(&held.code));

        let mut rejected = Vec::new();
        for held in drops {
            let Some(table) = self.find_held(&held).await? else { continue };

            self.target.execute("BEGIN").await?;
            let outcome = self.run_drop(&held, &table).await;
            self.target.execute(if outcome.is_ok() { "COMMIT" } else { "ROLLBACK" }).await?;

            match outcome {
                Ok(()) => drop(self.find_held(&held).await?),
                Err(error) if error.retry == Retry::Backoff => return Err(error),
                Err(error) => {
                    let warning = format!(
                        "{held} was not dropped, because {}; fix the cause, then run highwater connector restart {}",
                        error.what, self.settings.connector
                    );
                    rejected.push((held, warning));
                }
            }
        }
        Ok(rejected)
    }

    async fn run_drop(&mut self, held: &HeldDrop, table: &Table) -> Result<()> {
        let obstacles = Obstacles::read(&mut self.target, &self.settings, &table.name).await?;
        let dependents = match (obstacles, &held.column) {
            (None, _) => Vec::new(),
            (Some(mut obstacles), None) => obstacles.of_removal().await?,
            (Some(mut obstacles), Some(column)) => obstacles.of_column_removal(column).await?,
        };
        self.remove(&dependents).await?;

        self.alter(&held.sql(self.settings.engine())).await
    }

    /// Returns the table of a held drop. Forgets the drop instead if its object is gone.
    async fn find_held(&mut self, held: &HeldDrop) -> Result<Option<Table>> {
        let Some(mut mapping) = self.mappings.get(&held.mapping_id).cloned() else {
            return Ok(None);
        };
        let engine = self.settings.engine();
        let found = self.target.describe(&held.table).await?;
        let found = found.filter(|table| mapping.recognizes(table) != Some(false));

        match (found, &held.column) {
            (Some(table), Some(column)) if table.column(engine, column).is_none() => {
                mapping.forget_column(engine, column, &table);
            }
            (None, None) => {
                // MySQL has committed a rename that the sink has yet to record.
                let aside = mapping.aside_name();
                if aside != held.table && self.target.describe(&aside).await?.is_some() {
                    return Ok(None);
                }

                self.target.forget_table(&held.table).await?;
                mapping.is_held = false;
                mapping.table = aside;
                mapping.marker = None;
                mapping.columns.clear();
            }
            (found, _) => return Ok(found),
        }

        self.forget_descriptions();
        self.store(&mapping).await.map(|()| None)
    }

    /// Returns the warnings about the drops that still wait. `rejected` is the result of
    /// [`Self::run_consented_drops`].
    pub(in crate::write) async fn review_held_drops(
        &mut self,
        rejected: &[(HeldDrop, String)],
    ) -> Result<Vec<String>> {
        // An operator may have dropped an object by hand.
        for held in self.held_drops().iter().take(MAX_NAMED) {
            self.find_held(held).await?;
        }

        let mut warnings = Vec::new();
        let mut waiting = Vec::new();
        for held in self.held_drops() {
            match rejected.iter().find(|(own, _)| own.code == held.code) {
                Some((_, warning)) => warnings.push(warning.clone()),
                None => waiting.push(held),
            }
        }

        if !waiting.is_empty() {
            warnings.push(consent_request(&self.settings.connector, &waiting));
        }
        Ok(warnings)
    }
}

fn consent_request(connector: &str, waiting: &[HeldDrop]) -> String {
    let (named, others) = waiting.split_at(waiting.len().min(MAX_NAMED));
    let names: Vec<_> = named.iter().map(ToString::to_string).collect();
    let codes: Vec<_> = named.iter().map(|held| held.code.as_str()).collect();
    let more = match others.len() {
        0 => String::new(),
        count => format!(" ({count} more drops follow these)"),
    };

    format!(
        "the target keeps what the source has dropped or replaced until you consent: {}{more}; other changes are \
         still applied. To drop that data for good while the sink runs: highwater connector patch {connector} {DROP_CONSENT}={}",
        names.join(", "),
        codes.join(",")
    )
}
