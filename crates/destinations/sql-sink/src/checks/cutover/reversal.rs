//! Checks and prepares two databases for a pipeline in the opposite direction.

use std::collections::BTreeSet;

use async_trait::async_trait;
use highwater_connector::name_pattern;
use highwater_pipeline_traits::connector::Pipeline;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Reversal, ReversalTarget, refused};
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::selection::{EXTENSION_TABLES, extension_tables, is_bookkeeping};
use highwater_pipeline_traits::text::{indented, plain};
use highwater_verify::{CopyOptions, Database, Engine, Listed, Scope, TableName};

use super::freezing::{freezing_postgres, mysql_guard, releasing_sql};
use super::omissions::LOSSLESS_VALUES;
use super::rehearsal::{lineages, own_tables};
use super::{SqlCutover, saved_links};
use crate::checks::administration::ReplicaRole;
use crate::checks::plan::obstacles::listed;
use crate::checks::stored::config::{LEVEL, configure_comparison};
use crate::checks::stored::forget_at;
use crate::checks::verify::access::role_map;
use crate::shared::settings::ROLE_MAP;

const OMIT_REVERSE: &str = "omit --reverse";

/// The prefixes of the settings under which a copy lacks some of the source's data.
const LOSSY_PREFIXES: [&str; 9] = [
    "column.include.",
    "column.exclude.",
    "column.mask.",
    "column.truncate.",
    "convert.",
    "field.include.",
    "field.exclude.",
    "time.truncate.",
    "transforms",
];

const MYSQL_TRIGGERS: &str = "SELECT trigger_name, event_object_table FROM information_schema.triggers \
                              WHERE trigger_schema = DATABASE()";

const MYSQL_EVENTS: &str = "SELECT event_name FROM information_schema.events \
                            WHERE event_schema = DATABASE() AND status = 'ENABLED'";

#[async_trait(?Send)]
impl ReversalTarget for SqlCutover<'_> {
    async fn plan(
        &mut self,
        pipeline: &Pipeline,
        all: &[Listed],
        mut options: CopyOptions,
    ) -> Result<Reversal, CommandError> {
        if self.source.engine != self.target.engine {
            return Err(refused("--reverse needs two databases of one engine", OMIT_REVERSE));
        }

        configure_comparison(&pipeline.sink, &mut options);
        if let Some(cause) = lossy_setting(pipeline).or(options.base.ignored_columns.first()) {
            let what = format!(
                "the copy hides or converts values ({cause}), so --reverse would destroy the originals"
            );
            return Err(refused(&what, OMIT_REVERSE));
        }

        let captured = self.captured(pipeline, all, &options).await?;
        let scope = captured.scope();
        let mut old = self.connect_source().await?;
        let mut new = self.connect_target().await?;
        let reverse_names = old.target_names(&new, None).await?;
        let is_renamed = |name: &TableName| {
            let copy = scope.names.of(name);
            reverse_names.of(&copy) != *name
                || new.engine == Engine::MySql && copy.schema != new.name
        };

        if options.folds_names || lineages(scope).any(is_renamed) {
            return Err(refused("--reverse needs the same names in both databases", OMIT_REVERSE));
        }

        let mut plan = Reversal::default();
        let mut tables = own_tables(&mut new).await?;
        let of_extensions = extension_tables(&mut new).await?;
        if lineages(scope).any(|name| of_extensions.contains(name)) {
            plan.source_settings.insert(EXTENSION_TABLES.to_owned(), "true".into());
        } else {
            // An exclusion would keep a cut-over back from copying the users' rows in them.
            tables.retain(|name| !of_extensions.contains(name));
        }
        self.warn_of_unshared(scope, &tables);

        let (key, list) = table_list(scope, tables);
        if !list.is_empty() {
            plan.source_settings.insert(key.to_owned(), list.into());
        }

        let level = Some(pipeline.sink.setting(LEVEL)).filter(|level| !level.is_empty());
        plan.sink_settings.insert(LEVEL.to_owned(), level.as_deref().unwrap_or("none").into());

        let merged = || {
            refused("--reverse cannot tell apart the roles that were mapped to one", OMIT_REVERSE)
        };
        let roles = role_map(&pipeline.sink)?.inverted().ok_or_else(merged)?;
        if !roles.is_empty() {
            plan.sink_settings.insert(ROLE_MAP.to_owned(), roles.into());
        }

        // The sink would mistake the old tables for its source: they have its names, and perhaps its server id.
        plan.sink_settings.insert("source.check.enabled".to_owned(), "false".into());
        if old.engine == Engine::MySql {
            self.require_writable(&mut old, scope).await?;
            for name in old.rows(MYSQL_EVENTS).await?.concat() {
                self.log.warn(&format!(
                    "event {name} can still write to the old database; run there: ALTER EVENT {} DISABLE",
                    old.engine.quoted(&name)
                ));
            }

            // Only a full schema copy creates them again. Otherwise the sink's checks name them.
            let mut triggers = old.rows(MYSQL_TRIGGERS).await?;
            triggers.retain(|row| {
                level.as_deref() == Some("full")
                    && lineages(scope).any(|it| row.last() == Some(&it.table))
            });
            plan.triggers = triggers.iter().filter_map(|row| row.first().cloned()).collect();
        } else if level.as_deref() == Some("full")
            && matches!(ReplicaRole::of(&mut old).await?, ReplicaRole::Forbidden(_))
        {
            plan.triggers = saved_links::names(&mut old, &lineages(scope).collect()).await?;
        }
        Ok(plan)
    }

    async fn logins(&mut self) -> Result<[String; 2], CommandError> {
        // Either login may ask for its password.
        self.connect_source().await?;
        self.connect_target().await?;
        let mut old = self.source.clone();
        old.override_read_only();
        Ok([self.target.login_url(), old.login_url()])
    }

    async fn clear_the_way(
        &mut self,
        plan: &Reversal,
        forward: &str,
        backward: &str,
    ) -> Result<(), CommandError> {
        // A table that is registered to a former sink would stop, or mislead, the next one.
        forget_at(forward, self.target.address()).await?;
        forget_at(backward, self.source.address()).await?;
        if plan.triggers.is_empty() {
            return Ok(());
        }

        if self.source.engine == Engine::Postgres {
            return self.drop_links(plan).await;
        }

        let copies = self.connect_target().await?.rows(MYSQL_TRIGGERS).await?;
        let mut old = self.source.connect_writable(self.timeout).await?;
        // A trigger that the new database lacks would be lost. The sink's checks name it instead.
        for row in old.rows(MYSQL_TRIGGERS).await?.iter().filter(|row| copies.contains(row)) {
            if let Some(name) = row.first().filter(|name| plan.triggers.contains(name)) {
                old.rows(&format!("DROP TRIGGER {}", Engine::MySql.quoted(name))).await?;
                self.log.say("trigger", &format!("{name} dropped in the old database"));
            }
        }
        Ok(())
    }

    async fn guarding_sql(&mut self) -> Result<Vec<String>, CommandError> {
        let mut old = self.connect_source().await?;
        if old.engine == Engine::Postgres {
            return freezing_postgres(&mut old).await;
        }
        mysql_guard(&mut old, &self.connect_target().await?).await
    }

    async fn releasing_sql(&mut self) -> Result<Vec<String>, CommandError> {
        releasing_sql(&mut self.connect_target().await?).await
    }
}

impl SqlCutover<'_> {
    /// Names the new database's `tables` that the way back leaves out, although the whole database moves.
    fn warn_of_unshared(&self, scope: Scope<'_>, tables: &[TableName]) {
        let copies: BTreeSet<_> = lineages(scope).map(|name| scope.names.of(name)).collect();
        let others = tables.iter().filter(|it| !copies.contains(*it) && !is_bookkeeping(&it.table));
        let names: Vec<_> = others.map(ToString::to_string).collect();

        if scope.is_whole && !names.is_empty() {
            let names = listed(&names);
            self.log
                .warn(&format!("these tables are no copies, so they are not copied back: {names}"));
        }
    }

    /// Fails if the MySQL source was made read-only in a way that also blocks the pipeline's user.
    async fn require_writable(
        &mut self,
        old: &mut Database,
        scope: Scope<'_>,
    ) -> Result<(), CommandError> {
        let Some(table) = scope.tables.first() else { return Ok(()) };
        let probe = format!("DELETE FROM {} WHERE FALSE", table.name.quoted(old.engine));
        let Err(error) = self.source.connect_writable(self.timeout).await?.rows(&probe).await
        else {
            return Ok(());
        };

        let guard = mysql_guard(old, &self.connect_target().await?).await?;
        Err(refused(
            &format!("--reverse cannot write to the {}", error.what),
            format!(
                "let the user write there, and release any read lock; then {RETRY}. If the database was made read-only, run this SQL in the source as an administrator\n{}",
                indented(&guard)
            ),
        ))
    }
}

/// Returns a setting under which the copy's values are not the source's.
fn lossy_setting(pipeline: &Pipeline) -> Option<&String> {
    let configs = [&pipeline.source.config, &pipeline.sink.config];
    let mut settings = configs.into_iter().filter_map(|config| config.as_object()).flatten();
    let found = settings.find(|(key, value)| {
        LOSSY_PREFIXES.iter().any(|start| key.starts_with(start))
            && !LOSSLESS_VALUES.contains(&plain(value).trim().to_lowercase().as_str())
    });
    found.map(|(key, _)| key)
}

/// Returns the setting that selects the copies among the new database's `tables`. It includes future
/// tables only if the whole old database has moved, so that they can overwrite nothing there.
fn table_list(scope: Scope<'_>, tables: Vec<TableName>) -> (&'static str, String) {
    let wanted: BTreeSet<_> = lineages(scope).map(|name| scope.names.of(name)).collect();
    let (copies, others): (Vec<_>, Vec<_>) =
        tables.into_iter().partition(|name| wanted.contains(name));
    let (key, names) = if scope.is_whole {
        ("table.exclude.list", others)
    } else {
        ("table.include.list", copies)
    };
    (key, names.iter().map(|name| name_pattern(&name.to_string())).collect::<Vec<_>>().join(","))
}
