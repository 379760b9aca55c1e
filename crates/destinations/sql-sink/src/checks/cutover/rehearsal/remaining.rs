//! Estimates the steps of a cut-over that grow with the data, and that have not been done beforehand.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use highwater_pipeline_traits::connector::{Pipeline, is_set};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::refused;
use highwater_pipeline_traits::selection::selected;
use highwater_pipeline_traits::text::{printable, shell_word};
use highwater_pipeline_traits::units::duration;
use highwater_verify::{Cause, Engine, TableName};

use crate::checks::cutover::SqlCutover;
use crate::checks::plan::obstacles::listed;
use crate::checks::plan::schema::{SchemaCopySteps, failed};
use crate::checks::stored::config::LEVEL;

/// The assumed bytes per second of a copy with its comparison, and of a scan inside the target.
const COPY_RATE: f64 = 5e6;
const SCAN_RATE: f64 = 50e6;

/// The assumed bytes per second with which MySQL rebuilds a table and its indexes.
const REBUILD_RATE: f64 = 20e6;

/// The longest time that a cut-over spends on rebuilds without the operator's consent.
const MAX_REBUILD_TIME: Duration = Duration::from_secs(5);

/// MySQL would otherwise report the sizes of up to a day ago. MariaDB ignores the comment.
const FRESH_SIZES: &str = "SET /*!80000 information_schema_stats_expiry = 0, */ @highwater = 0";

const MYSQL_SIZES: &str =
    "SELECT table_name, data_length + index_length FROM information_schema.tables
    WHERE table_schema = DATABASE() AND table_type <> 'VIEW'";

const UNLOGGED: &str = "SELECT nspname, relname, relname, pg_table_size(c.oid)
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind = 'r' AND relpersistence = 'u'";

const LARGE_OBJECTS: &str =
    "SELECT pg_table_size('pg_largeobject') FROM pg_largeobject_metadata LIMIT 1";

const CONSTRAINTS: &str = "SELECT nspname, relname, conname, pg_relation_size(c.oid)
    FROM pg_constraint JOIN pg_class c ON c.oid = conrelid JOIN pg_namespace n ON n.oid = relnamespace
    WHERE contype IN ('f', 'c') AND convalidated";

fn time_for(bytes: &str, rate: f64) -> Duration {
    Duration::try_from_secs_f64(bytes.parse().unwrap_or(0.0) / rate).unwrap_or_default()
}

/// Work that must be done during the pause, while the applications cannot write.
struct RemainingStep {
    name: String,
    time: Duration,
}

impl SqlCutover<'_> {
    /// Reports the remaining steps, the longest first, and returns their expected duration.
    pub(super) async fn report_remaining(
        &mut self,
        pipeline: &Pipeline,
    ) -> Result<Duration, CommandError> {
        let mut steps = self.rebuilds(pipeline, Duration::ZERO).await?;
        if self.source.engine == Engine::Postgres {
            steps.extend(self.sized_steps(pipeline).await?);
            steps.extend(self.timed_refreshes().await?);
        }
        steps.sort_by_key(|step| std::cmp::Reverse(step.time));

        let total: Duration = steps.iter().map(|step| step.time).sum();
        let names: Vec<_> = steps.into_iter().map(|step| step.name).collect();
        if !names.is_empty() {
            let time = duration(total.as_secs_f64().ceil().max(1.0));
            self.log.say("in the pause", &format!("about {time} for {}", listed(&names)));
        }
        Ok(total)
    }

    /// Fails if the cut-over would spend a long time on rebuilds, which a rehearsal does under writes.
    pub(in crate::checks::cutover) async fn refuse_slow_rebuilds(
        &mut self,
        pipeline: &Pipeline,
    ) -> Result<(), CommandError> {
        let mut steps = self.rebuilds(pipeline, MAX_REBUILD_TIME).await?;
        steps.retain(|step| !self.log.accepts(&step.name));
        let total: Duration = steps.iter().map(|step| step.time).sum();
        if total <= MAX_REBUILD_TIME {
            return Ok(());
        }

        let names: Vec<_> = steps.into_iter().map(|step| step.name).collect();
        let flags: Vec<_> = names.iter().map(|it| format!("--accept {}", shell_word(it))).collect();
        let time = duration(total.as_secs_f64().ceil());
        Err(refused(
            &format!("writes would wait about {time} for the {}", listed(&names)),
            format!(
                "let the applications write again, and run this command with --check, which rebuilds \
                 tables meanwhile. To wait instead, add {}",
                flags.join(" ")
            ),
        ))
    }

    /// Lists the rebuilds of MySQL tables that remain. Does not look for any if the rebuild of all
    /// tables would take less than `least`.
    async fn rebuilds(
        &mut self,
        pipeline: &Pipeline,
        least: Duration,
    ) -> Result<Vec<RemainingStep>, CommandError> {
        if [self.source.engine, self.target.engine] != [Engine::MySql; 2] {
            return Ok(Vec::new());
        }

        let mut target = self.connect_target().await?;
        target.rows(FRESH_SIZES).await?;
        let sizes = target.rows(MYSQL_SIZES).await?.into_iter().flat_map(<[String; 2]>::try_from);
        let times: BTreeMap<_, _> =
            sizes.map(|[table, bytes]| (table, time_for(&bytes, REBUILD_RATE))).collect();
        if times.values().sum::<Duration>() < least {
            return Ok(Vec::new());
        }

        let configs = [&pipeline.source.config, &pipeline.sink.config];
        let Some(schema) =
            SchemaCopySteps::of([&self.source, &self.target], configs, &self.narrowing)
        else {
            return Ok(Vec::new());
        };
        let copier = schema.copier(self.log.operator).await?;
        let tables = copier.pending_rebuilds().await.map_err(|error| failed(error.into()))?;

        let steps = tables.iter().map(|it| RemainingStep {
            name: printable(format!("rebuild of table {}", it.table).as_bytes()),
            time: times.get(&it.table).copied().unwrap_or_default(),
        });
        Ok(steps.collect())
    }

    /// Lists the steps of a PostgreSQL source whose duration is estimated from the size of their data.
    async fn sized_steps(
        &mut self,
        pipeline: &Pipeline,
    ) -> Result<Vec<RemainingStep>, CommandError> {
        let mut source = self.connect_source().await?;
        let tables =
            self.narrowing.tables(selected(&pipeline.source.config, &source.tables().await?)?);
        let copied: BTreeSet<_> = tables.into_iter().map(|table| table.name).collect();
        let step = |row: Vec<String>, kind: &str, rate| {
            let [schema, table, name, bytes] = row.try_into().ok()?;
            let step =
                RemainingStep { name: format!("{kind} {name}"), time: time_for(&bytes, rate) };
            if copied.contains(&TableName { schema, table }) { Some(step) } else { None }
        };

        let unlogged = source.rows(UNLOGGED).await?.into_iter();
        let mut steps: Vec<_> =
            unlogged.filter_map(|it| step(it, "unlogged table", COPY_RATE)).collect();
        if self.target.engine != Engine::Postgres {
            return Ok(steps);
        }

        for bytes in source.rows(LARGE_OBJECTS).await?.concat() {
            steps.push(RemainingStep {
                name: "large objects".to_owned(),
                time: time_for(&bytes, COPY_RATE),
            });
        }

        if is_set(&pipeline.sink.config, LEVEL, "full") {
            let existing = self.connect_target().await?.rows(CONSTRAINTS).await?;
            // A constraint is identified by its table's name and its own, because the schema can differ.
            let existing: BTreeSet<_> = existing.iter().map(|row| row.get(1..3)).collect();
            let mut missing = source.rows(CONSTRAINTS).await?;
            missing.retain(|row| !existing.contains(&row.get(1..3)));
            steps.extend(missing.into_iter().filter_map(|it| step(it, "constraint", SCAN_RATE)));
        }
        Ok(steps)
    }

    /// Runs the query of each materialized view in the target, and stores nothing.
    async fn timed_refreshes(&mut self) -> Result<Vec<RemainingStep>, CommandError> {
        let mut target = self.connect_target().await?;
        let mut steps = Vec::new();
        for view in self.refreshed_views().await? {
            let id = format!("{}::regclass", Engine::Postgres.literal(&view));
            let began = Instant::now();
            let run = async {
                let query = target.value(&format!("SELECT pg_get_viewdef({id})")).await?;
                target.rows(&format!("EXPLAIN (ANALYZE, TIMING OFF) {query}")).await?;
                target.value(&format!("SELECT pg_total_relation_size({id})")).await
            };

            let mut name = format!("materialized view {view}");
            let writing = match run.await {
                Ok(bytes) => time_for(&bytes, SCAN_RATE),
                Err(error) if error.cause == Cause::Connection => return Err(error.into()),
                Err(_) => {
                    name += " (not measured)";
                    Duration::ZERO
                }
            };
            steps.push(RemainingStep { name, time: began.elapsed() + writing });
        }
        Ok(steps)
    }
}
