//! Reports the adopted tables and columns that the source has dropped, and drops them after consent.

use highwater_connector::remedy::{Action, Advice};
use highwater_connector::{Retry, advice};

use crate::error::Result;
use crate::shared::evolve::{HeldDrop, TableMapping};
use crate::shared::settings::DROP_CONSENT;
use crate::shared::sql::Table;
use crate::write::migration::SchemaEditor;
use crate::write::session::WriteSession;
use crate::write::tables::{MappingStore, TargetTables};

/// The most drops that the warning names, and that its command covers.
const MAX_NAMED: usize = 20;

/// Runs and reports the drops that the mappings list as held.
#[derive(Default)]
pub(crate) struct HeldDrops {
    rejected: Vec<RejectedDrop>,
}

/// A drop that had consent, and that the target has rejected.
struct RejectedDrop {
    code: String,
    warning: Advice,
}

impl HeldDrops {
    /// Runs the drops that have consent. No transaction may be open.
    pub(crate) async fn run_consented(
        &mut self,
        session: &mut WriteSession,
        tables: &mut TargetTables,
        editor: &mut SchemaEditor,
    ) -> Result<()> {
        let mut drops = pending_drops(&tables.mappings);
        drops.retain(|held| session.settings.consented_drops.contains(&held.code));

        let mut rejected = Vec::new();
        for held in drops {
            let Some(table) = find_held(session, tables, &held).await? else { continue };

            session.target.execute("BEGIN").await?;
            let outcome = run_drop(session, editor, &held, &table).await;
            session.target.execute(if outcome.is_ok() { "COMMIT" } else { "ROLLBACK" }).await?;

            match outcome {
                // The search notices that the object is gone, and forgets its drop.
                Ok(()) => drop(find_held(session, tables, &held).await?),
                Err(error) if error.retry == Retry::Backoff => return Err(error),
                Err(error) => {
                    let warning = advice!(
                        "{held} was not dropped, because {}; fix the cause, then run {}",
                        error.what,
                        Action::Restart.of(&session.settings.connector)
                    );
                    rejected.push(RejectedDrop { code: held.code, warning });
                }
            }
        }

        self.rejected = rejected;
        Ok(())
    }

    /// Returns the warnings about the drops that still wait.
    pub(crate) async fn review(
        &self,
        session: &mut WriteSession,
        tables: &mut TargetTables,
    ) -> Result<Vec<Advice>> {
        // An operator may have dropped an object by hand.
        for held in pending_drops(&tables.mappings).iter().take(MAX_NAMED) {
            find_held(session, tables, held).await?;
        }

        Ok(self.warnings(&session.settings.connector, pending_drops(&tables.mappings)))
    }

    fn warnings(&self, connector: &str, pending: Vec<HeldDrop>) -> Vec<Advice> {
        let mut warnings = Vec::new();
        let mut waiting = Vec::new();
        for held in pending {
            match self.rejected.iter().find(|rejected| rejected.code == held.code) {
                Some(rejected) => warnings.push(rejected.warning.clone()),
                None => waiting.push(held),
            }
        }

        if !waiting.is_empty() {
            warnings.push(consent_request(connector, &waiting));
        }
        warnings
    }
}

fn pending_drops(mappings: &MappingStore) -> Vec<HeldDrop> {
    mappings.iter().flat_map(TableMapping::held_drops).collect()
}

async fn run_drop(
    session: &mut WriteSession,
    editor: &mut SchemaEditor,
    held: &HeldDrop,
    table: &Table,
) -> Result<()> {
    let obstacles = session.obstacles(&table.name).await?;
    let dependents = match (obstacles, &held.column) {
        (None, _) => Vec::new(),
        (Some(mut obstacles), None) => obstacles.of_removal().await?,
        (Some(mut obstacles), Some(column)) => obstacles.of_column_removal(column).await?,
    };
    editor.remove_objects(session, &dependents).await?;

    let sql = held.sql(session.engine());
    editor.alter(session, &sql).await
}

/// Returns the table of a held drop. Forgets the drop instead if its object is gone.
async fn find_held(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    held: &HeldDrop,
) -> Result<Option<Table>> {
    let Some(mut mapping) = tables.mappings.get(&held.mapping_id).cloned() else { return Ok(None) };
    let engine = session.engine();
    let found = session.target.describe(&held.table).await?;
    // Another table that has taken the name does not count.
    let found = found.filter(|table| mapping.recognizes(table) != Some(false));

    match (found, &held.column) {
        (Some(table), Some(column)) if table.column(engine, column).is_none() => {
            mapping.forget_column(engine, column, &table);
        }
        (None, None) => {
            // MySQL has committed a rename that the sink has yet to record.
            let placeholder = mapping.placeholder_table_name();
            if placeholder != held.table && session.target.describe(&placeholder).await?.is_some() {
                return Ok(None);
            }

            session.target.forget_table(&held.table).await?;
            mapping.is_held = false;
            mapping.release_copy();
        }
        (found, _) => return Ok(found),
    }

    tables.forget_all();
    tables.mappings.store(session, &mapping).await?;
    Ok(None)
}

fn consent_request(connector: &str, waiting: &[HeldDrop]) -> Advice {
    let (named, others) = waiting.split_at(waiting.len().min(MAX_NAMED));
    let names: Vec<_> = named.iter().map(ToString::to_string).collect();
    let codes: Vec<_> = named.iter().map(|held| held.code.as_str()).collect();
    let more = match others.len() {
        0 => String::new(),
        count => format!(" ({count} more drops follow these)"),
    };

    advice!(
        "the target keeps what the source has dropped or replaced until you consent: {}{more}; other changes are \
         still applied. To drop that data for good while the sink runs: {}",
        names.join(", "),
        Action::set(DROP_CONSENT, codes.join(",")).of(connector)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write::test_support::table_name;

    fn held(number: usize) -> HeldDrop {
        HeldDrop {
            mapping_id: number.to_string(),
            table: table_name(&format!("t{number}")),
            column: None,
            code: format!("c{number}"),
        }
    }

    #[test]
    fn a_rejected_drop_is_not_asked_for_again() {
        let rejected = vec![RejectedDrop { code: "c1".to_owned(), warning: "failed".into() }];

        let warnings = HeldDrops { rejected }.warnings("copy", vec![held(1), held(2)]);

        assert_eq!(warnings.len(), 2);
        assert_eq!(warnings[0], "failed");
        assert!(warnings[1].ends_with(&format!("{DROP_CONSENT}=c2")), "{}", warnings[1]);
    }

    #[test]
    fn the_command_covers_only_the_drops_that_the_warning_names() {
        let waiting: Vec<_> = (1..=MAX_NAMED + 3).map(held).collect();

        let request = consent_request("copy", &waiting);

        assert!(request.contains("table t20 (3 more drops follow these)"), "{request}");
        assert!(request.ends_with(",c19,c20"), "{request}");
    }
}
