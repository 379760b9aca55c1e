//! Estimates the steps of a cut-over from PostgreSQL that grow with the data, and that no rehearsal
//! can do beforehand.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use highwater_control::connector::{Pipeline, is_set};
use highwater_control::error::CommandError;
use highwater_control::selection::selected;
use highwater_control::units::duration;
use highwater_verify::{Cause, Engine, TableName};

use crate::kind::cutover::SqlCutover;
use crate::kind::obstacles::listed;
use crate::kind::schema::LEVEL;

/// The assumed bytes per second of a copy with its comparison, and of a scan inside the target.
const COPY_RATE: f64 = 5e6;
const SCAN_RATE: f64 = 50e6;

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

/// Work that waits for the pause.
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
        if self.source.engine != Engine::Postgres {
            return Ok(Duration::ZERO);
        }
        let mut steps = self.sized_steps(pipeline).await?;
        steps.extend(self.timed_refreshes().await?);
        steps.sort_by_key(|step| std::cmp::Reverse(step.time));

        let total: Duration = steps.iter().map(|step| step.time).sum();
        let names: Vec<_> = steps.into_iter().map(|step| step.name).collect();
        if !names.is_empty() {
            let time = duration(total.as_secs_f64().ceil().max(1.0));
            self.log.say("in the pause", &format!("about {time} for {}", listed(&names)));
        }
        Ok(total)
    }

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
            copied.contains(&TableName { schema, table }).then_some(step)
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
