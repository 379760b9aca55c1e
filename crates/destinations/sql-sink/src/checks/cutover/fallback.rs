//! Makes the old database usable again, without any access to the new one.
//!
//! The way back is the pipeline from the new database to the old one. For it, the old database is the target.

use async_trait::async_trait;
use highwater_database::WritableSession;
use highwater_pipeline_traits::connector::Pipeline;
use highwater_pipeline_traits::endpoint::Endpoint;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::{CUTOVER_REFUSED, FallbackTarget, Rejected, Reversal};
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::selection::selected;
use highwater_pipeline_traits::text::indented;
use highwater_verify::{Cause, CounterGap, Database, Engine, Error, TableName};

use super::SqlCutover;
use super::privileges::counter_grants;
use super::saved_triggers::{self, SavedTrigger};
use super::standby::{LOST_VALUES, StandbyRecord};
use crate::shared::evolve::TableMapping;
use crate::shared::sql::bookkeeping::{RowGroup, TABLES};
use crate::shared::target::ShownGrants;

const DISABLED_EVENTS: &str = "SELECT event_name FROM information_schema.events \
                               WHERE event_schema = DATABASE() AND status = 'DISABLED'";

/// Names the data of a PostgreSQL database that only a cut-over with its source copies.
const UNREPLICATED_DATA: &str = "\
    SELECT 'unlogged table ' || oid::regclass FROM pg_class WHERE relkind = 'r' AND relpersistence = 'u'
    UNION SELECT 'materialized view ' || oid::regclass FROM pg_class WHERE relkind = 'm'
    UNION SELECT 'the large objects' WHERE EXISTS (SELECT FROM pg_largeobject_metadata) ORDER BY 1";

#[async_trait(?Send)]
impl FallbackTarget for SqlCutover<'_> {
    fn target_login(&self) -> Endpoint {
        self.target.clone()
    }

    async fn save_suspended(&mut self, plan: &Reversal) -> Result<(), CommandError> {
        if self.source.engine != Engine::MySql {
            return self.save_links(plan).await;
        }

        let mut old = self.connect_source().await?;
        saved_triggers::save(&mut old, &self.source, plan).await
    }

    async fn skip_sequences(
        &mut self,
        way_back: &Pipeline,
        offset: u64,
    ) -> Result<(), CommandError> {
        let mut old = self.connect_target().await?;
        let mut writer = self.target.connect_writable(self.timeout).await?;
        let tables = self.followed_tables(&mut old, way_back).await?;

        // Each later record may have used a value that no column shows, as in 'INV-' || nextval().
        let observed = StandbyRecord::read(&mut old, &way_back.sink.name).await?;
        let margin = LOST_VALUES + offset.saturating_sub(observed.offset);

        let mut count = 0;
        let mut denied = Vec::new();
        for gap in old.sequence_skips(&tables, margin).await? {
            match gap {
                CounterGap::Behind { object, statement, .. } => match writer.rows(&statement).await
                {
                    Ok(_) => count += 1,
                    Err(error) if error.cause == Cause::Denied => denied.push(object),
                    // A reader can block this for long, and the counter has followed the rows.
                    Err(error)
                        if old.engine == Engine::MySql && error.cause == Cause::Statement =>
                    {
                        self.log.warn(&format!(
                            "{object} may give out ids of the lost database again, because {}; run: {statement}",
                            error.what
                        ));
                    }
                    Err(error) => return Err(error.into()),
                },
                CounterGap::Unreadable { object, .. } => denied.push(object),
                CounterGap::Missing { .. } => {}
            }
        }

        refuse_denied_sequences(&mut old, &denied).await?;
        self.log
            .say("sequences", &format!("{count} advanced, with a gap of up to {margin} values"));
        Ok(())
    }

    async fn restore_suspended(
        &mut self,
        way_back: &Pipeline,
    ) -> Result<Vec<Rejected>, CommandError> {
        let mut old = self.connect_target().await?;
        self.warn_of_held_drops(&mut old, &way_back.sink.name).await?;
        if old.engine == Engine::Postgres {
            let names = old.rows(UNREPLICATED_DATA).await?.concat().join(", ");
            if !names.is_empty() {
                self.log.warn(&format!("these have not followed the lost database: {names}"));
            }
            return self.restore_links(&mut old, &way_back.source.name).await;
        }

        for name in old.rows(DISABLED_EVENTS).await?.concat() {
            self.log.warn(&format!(
                "event {name} is disabled; if it ran before the move, run: ALTER EVENT {} ENABLE",
                old.engine.quoted(&name)
            ));
        }

        let saved = saved_triggers::saved(&mut old, &way_back.source.name).await?;
        match StandbyRecord::read(&mut old, &way_back.sink.name).await?.triggers {
            Some(latest) => self.warn_of_changed_triggers(&saved, &latest),
            None if saved.is_empty() => {
                self.log.warn("no triggers were saved; create any that the move has dropped");
            }
            None => {}
        }
        self.create_triggers(&mut old, &saved).await
    }
}

impl SqlCutover<'_> {
    /// Lists the old database's tables that the way back writes, with their partitioned tables.
    async fn followed_tables(
        &self,
        old: &mut Database,
        way_back: &Pipeline,
    ) -> Result<Vec<TableName>, CommandError> {
        let mut tables = old.tables().await?;
        if old.engine == Engine::MySql {
            // The connector's lists have the name of the new database.
            tables.retain(|table| table.name.schema == old.name);
            for table in &mut tables {
                self.source.part("dbname").clone_into(&mut table.name.schema);
            }
        }

        let mut tables = selected(&way_back.source.config, &tables)?;
        if old.engine == Engine::MySql {
            for table in tables.iter_mut() {
                table.name.schema.clone_from(&old.name);
            }
        }
        Ok(tables.into_iter().flat_map(|it| it.ancestors.into_iter().chain([it.name])).collect())
    }

    /// Prints the drops that still waited for consent, which the stopped sink can no longer run.
    async fn warn_of_held_drops(&self, old: &mut Database, sink: &str) -> Result<(), CommandError> {
        let sql = format!(
            "SELECT source_name FROM {TABLES} WHERE connector = {} AND {} ORDER BY target_table",
            old.engine.literal(sink),
            RowGroup::Mappings.condition()
        );
        let json = old.rows(&sql).await?.concat().concat();
        let mappings = serde_json::Deserializer::from_str(&json).into_iter::<TableMapping>();

        for held in mappings.map_while(Result::ok).flat_map(|mapping| mapping.held_drops()) {
            self.log.warn(&format!(
                "{held} is kept, but has not followed the lost database since its drop; to drop it, run: {}",
                held.sql(old.engine)
            ));
        }
        Ok(())
    }

    fn warn_of_changed_triggers(&self, saved: &[SavedTrigger], latest: &[SavedTrigger]) {
        for trigger in latest.iter().filter(|own| !saved.iter().any(|it| it.acts_like(own))) {
            self.log.warn(&format!(
                "trigger {} was created or changed after the move, and this version is not restored: {}",
                trigger.name, trigger.definition
            ));
        }

        for trigger in saved.iter().filter(|own| latest.iter().all(|it| it.name != own.name)) {
            let name = &trigger.name;
            self.log.warn(&format!("trigger {name} is restored, but the lost database lacked it"));
        }
    }

    async fn create_triggers(
        &self,
        old: &mut Database,
        saved: &[SavedTrigger],
    ) -> Result<Vec<Rejected>, CommandError> {
        let existing = saved_triggers::existing(old).await?;
        let mut writer = self.target.connect_writable(self.timeout).await?;

        let mut rejected = Vec::new();
        for trigger in saved.iter().filter(|own| existing.iter().all(|it| it.name != own.name)) {
            let name = &trigger.name;
            writer.rows(&trigger.session_settings()).await?;
            match self.create_trigger(&mut writer, trigger).await {
                Ok(()) => self.log.say("trigger", &format!("{name} restored")),
                Err(error) if error.cause == Cause::Connection => return Err(error.into()),
                Err(error) => {
                    let remedy = match error.cause {
                        Cause::Denied => "Run this script in the old database as an administrator",
                        _ => {
                            "Correct the cause, or correct this script and run it in the old database"
                        }
                    };
                    self.log.warn(&format!(
                        "trigger {name} was not restored: {}. {remedy}",
                        error.what
                    ));
                    self.log.operator.note(&trigger.script());
                    if !trigger.has_exact_script() {
                        self.log.warn(&format!(
                            "trigger {name} has carriage returns or other control characters, which the \
                             script omits or shows as escapes; restore any that are inside a string"
                        ));
                    }
                    rejected.push(Rejected::new(format!("trigger {name}"), true));
                }
            }
        }

        // A trigger that an administrator has created from its script fires after the restored ones.
        for name in saved_triggers::premature(saved, &saved_triggers::existing(old).await?) {
            self.log.warn(&format!(
                "trigger {name} fires earlier than before the move; so that the next attempt restores it in its \
                 place, run in the old database: DROP TRIGGER {}",
                old.engine.quoted(name)
            ));
            rejected.push(Rejected::new(format!("order of trigger {name}"), true));
        }
        Ok(rejected)
    }

    /// Creates a trigger with its own definer. Highwater's user replaces root if it may not name root,
    /// which in MySQL 8 needs `SYSTEM_USER`.
    async fn create_trigger(
        &self,
        writer: &mut WritableSession,
        trigger: &SavedTrigger,
    ) -> Result<(), Error> {
        let denial = match writer.rows(&trigger.definition).await {
            Err(error) if error.cause == Cause::Denied => error,
            created => return created.map(drop),
        };
        let Some(definition) = trigger.without_root() else { return Err(denial) };

        // The body may use any database, and MySQL checks the definer's rights only when it fires.
        // MariaDB gives a definer none of its roles, and leaves them out of this form of the statement.
        let lines = writer.rows("SHOW GRANTS FOR CURRENT_USER").await?.concat();
        let folds_case = false;
        let grants = ShownGrants::new(lines, folds_case);
        if !grants.covers_all_databases() {
            return Err(denial);
        }

        writer.rows(&definition).await?;
        self.log.warn(&format!(
            "trigger {} now runs as Highwater's user, who may not name root as its definer. \
             Keep that user and its privileges, or writes to {} will fail",
            trigger.name, trigger.table
        ));
        Ok(())
    }
}

async fn refuse_denied_sequences(old: &mut Database, names: &[String]) -> Result<(), CommandError> {
    if names.is_empty() {
        return Ok(());
    }

    let privileges = match old.engine {
        Engine::Postgres => "SELECT, UPDATE ON SEQUENCE",
        Engine::MySql => "SELECT, INSERT, ALTER ON",
    };
    let grants = counter_grants(old, privileges, names).await?;

    let what = "the user may not read or set some sequences";
    Err(CommandError::new(Exit::Denied, CUTOVER_REFUSED, what).remedy(format!(
        "run this SQL in the target as an administrator, then {RETRY}\n{}",
        indented(&grants)
    )))
}
