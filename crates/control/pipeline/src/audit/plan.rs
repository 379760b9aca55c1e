//! Lists the tables to compare. With many tables that costs more than a step, so a plan is kept
//! until the pipeline or its tables change, or the interval has passed.

use std::collections::BTreeMap;

use highwater_cdc::baseline::ReadState;
use highwater_pipeline_traits::kind::{Verifier, setting};
use highwater_pipeline_traits::selection::{qualified, selectable_tables};
use highwater_pipeline_traits::server::Server;
use highwater_verify::{CopiedTable, CopyOptions, Engine, Listed, Sessions};

use super::ledger::{Gap, ListedTable};
use super::meter::BusyMeter;
use super::{Hindrance, Observation, scope};
use crate::verify::stops::{TableStops, stop_of, table_stops};

/// The most tables without a comparison that are listed, so that the ledger fits into one record.
const MAX_GAPS: usize = 1_000;

const STOPPED: &str = "an error has stopped it, which highwater status shows";

/// The tables of a copy, by their names in the source.
pub(super) struct AuditPlan {
    pub(super) all: Vec<Listed>,
    pub(super) options: CopyOptions,
    pub(super) tables: BTreeMap<String, CopiedTable>,
    /// The selected tables that are not compared, each with the reason.
    pub(super) gaps: BTreeMap<String, (Gap, &'static str)>,
    pub(super) stops: TableStops,
    captured: Option<BTreeMap<String, ReadState>>,
    table_versions: usize,
}

impl AuditPlan {
    /// Reads the catalogs. The `doubted` tables are compared although they are stale.
    pub(super) async fn read(
        api: &dyn Server,
        verifier: &dyn Verifier,
        observation: &Observation,
        doubted: &[String],
        sessions: &mut Sessions,
        meter: &mut BusyMeter,
    ) -> Result<Self, Hindrance> {
        let pipeline = observation.connectors();
        // In the pairs of sessions and of settings, the source comes first.
        let all = match sessions {
            Sessions::Databases(both) if both[0].engine == Engine::Postgres => {
                selectable_tables(&mut both[0], &pipeline.source.config).await?
            }
            _ => sessions.tables().await?,
        };
        let partly_published = match sessions {
            Sessions::Databases(both) if both[0].engine == Engine::Postgres => {
                both[0]
                    .partly_published(setting(&observation.settings[0], "publication.name"))
                    .await?
            }
            _ => Vec::new(),
        };

        let mut options = CopyOptions::default();
        let selecting = observation.pipeline.select(api, verifier, &pipeline, &all, &mut options);
        let selected = meter.wait(selecting).await?;

        let mut captured = observation.captured.tables.clone().unwrap_or_default();
        for (name, state) in &mut captured {
            if *state == ReadState::Stale && doubted.contains(name) {
                *state = ReadState::Idle;
            }
        }

        let mut gaps = BTreeMap::new();
        for name in scope::uncaptured_tables(&pipeline.source, &selected, &captured) {
            let lacks_capture_instance =
                matches!(sessions, Sessions::Rows(rows, _) if rows.uncaptured(name).is_some());
            let gap = scope::uncaptured_gap(&pipeline.source, lacks_capture_instance);
            gaps.insert(qualified(name), (gap, "the source does not capture it"));
        }

        let selected = scope::captured_tables(selected, &all, &captured);
        let mut exemptions = scope::exemptions(&selected, &captured, &partly_published);
        let copies = sessions.copies(&selected, &options).await?;

        // Two source tables that share one copy cannot be compared with it.
        let mut writers = BTreeMap::new();
        for table in &copies {
            if let Some(other) = writers.insert(table.target(), table.source()) {
                let reason = "its copy also has the rows of another table";
                exemptions.extend([other, table.source()].map(|name| (name.clone(), reason)));
            }
        }

        let stops = meter.wait(table_stops(api, &pipeline.sink.name)).await?;
        let mut tables = BTreeMap::new();
        for table in copies {
            let name = qualified(table.source());
            if let Some(reason) = exemptions.get(table.source()) {
                gaps.insert(name, (Gap::Exempt, *reason));
            } else if stop_of(&stops, &name).is_some() {
                gaps.insert(name, (Gap::Exempt, STOPPED));
            } else {
                tables.insert(name, table);
            }
        }

        while gaps.len() > MAX_GAPS {
            gaps.pop_last();
        }

        Ok(Self {
            all,
            options,
            tables,
            gaps,
            stops,
            captured: observation.captured.tables.clone(),
            table_versions: observation.pipeline.table_versions,
        })
    }

    /// Returns false if the source has reported a change of its tables since the plan was read, or if
    /// other tables are stopped now.
    pub(super) fn is_current(&self, observation: &Observation, stops: &TableStops) -> bool {
        self.captured == observation.captured.tables
            && self.table_versions == observation.pipeline.table_versions
            && self.stops.keys().eq(stops.keys())
    }

    pub(super) fn uncopied(&self) -> impl Iterator<Item = &String> {
        self.gaps.iter().filter(|(_, (gap, _))| *gap == Gap::Uncopied).map(|(name, _)| name)
    }

    /// Returns the tables for the ledger, with their sizes as far as statistics are available.
    pub(super) async fn listing(&self, sessions: &mut Sessions) -> Vec<ListedTable> {
        let reads_rows = matches!(sessions, Sessions::Rows(..));
        let estimates = match sessions {
            Sessions::Databases(both) => both[0].row_estimates().await,
            Sessions::Rows(_, target) => target.row_estimates().await,
        };

        let mut sizes = BTreeMap::from_iter(estimates.unwrap_or_default());
        // A partitioned table gets the sum of its partitions.
        for leaf in self.all.iter().filter(|table| !table.is_partitioned) {
            let rows = sizes.get(&leaf.name).copied().unwrap_or(0);
            for parent in &leaf.ancestors {
                *sizes.entry(parent.clone()).or_default() += rows;
            }
        }

        let compared = self.tables.iter().map(|(name, table)| {
            let size = sizes.get(if reads_rows { table.target() } else { table.source() });
            ListedTable { name: name.clone(), rows: size.copied().unwrap_or(0), gap: None }
        });
        let others = self.gaps.iter().map(|(name, gap)| ListedTable {
            name: name.clone(),
            rows: 0,
            gap: Some(*gap),
        });
        compared.chain(others).collect()
    }
}
