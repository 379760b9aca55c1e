//! Implements `highwater oracle journal inspect`, which shows the transactions that a starting task
//! would restore from the journal topic. It uses the same loader as the task.

use std::time::Instant;

use highwater_connector::{ConnectorError, OwnRecord, SideTopics};
use serde_json::{Value, json};

use crate::position::{Journaled, Position, ResumePoint};
use crate::settings::Settings;
use crate::transaction::journal::load::{JournalIndex, Returning, StaleChunks};
use crate::transaction::journal::record::JournalRecord;
use crate::{Identity, OracleError, Scn};

/// The contents of the journal, evaluated against the stored position.
#[derive(Debug, Default)]
pub(super) struct Inspection {
    records: u64,
    bytes: u64,
    stale: StaleChunks,
    pub(super) returning: Vec<Returning>,
    /// Transactions that the position lists as journaled, but that are missing or incomplete in the
    /// journal.
    pub(super) missing: Journaled,
    /// The error with which a starting task would fail when it loads this journal, if any.
    pub(super) damage: Option<OracleError>,
}

/// An error that ends the reading of the journal: the topic is unreadable, or its content is corrupt.
enum InspectionError {
    Log(ConnectorError),
    Damage(OracleError),
}

impl Inspection {
    /// Reads and checks the journal.
    ///
    /// # Errors
    /// Fails if the topic cannot be read. Corruption is reported in the result instead.
    pub(super) async fn of(
        settings: &Settings,
        stored: Option<&Position>,
        topics: &dyn SideTopics,
    ) -> Result<Self, ConnectorError> {
        // Without a stored offset, use a first start's position, under which no chunk is valid.
        let start = ResumePoint { scn: Scn(0), address: None };
        let first = Position::first(Identity::default(), start, None, &[].into());
        let mut inspection = Self::default();
        match inspection.load(settings, stored.unwrap_or(&first), topics).await {
            Ok(()) => Ok(inspection),
            Err(InspectionError::Damage(damage)) => Ok(Self { damage: Some(damage), ..inspection }),
            Err(InspectionError::Log(error)) => Err(error),
        }
    }

    async fn load(
        &mut self,
        settings: &Settings,
        stored: &Position,
        topics: &dyn SideTopics,
    ) -> Result<(), InspectionError> {
        let topic = &settings.topics.journal;
        let mut index = JournalIndex::new(&settings.journal.server);
        each(topics, topic, |offset, record| {
            self.records += 1;
            self.bytes += record.value.as_ref().map_or(0, Vec::len) as u64;
            index.add(offset, record)
        })
        .await?;
        let mut plan = index.plan(stored, Instant::now()).map_err(InspectionError::Damage)?;
        (self.stale, self.returning) = (plan.stale(), plan.returning());
        self.missing = stored.base.journaled.clone();
        let is_restored = |key: &_| {
            self.returning
                .iter()
                .any(|it| it.key == *key && it.chunks >= stored.needed_chunks(it.key))
        };
        self.missing.retain(|key, first| !is_restored(key) && !stored.reads_again(first));
        // A second pass decodes the frames, only to detect corruption.
        each(topics, topic, |offset, record| plan.frames(offset, record).map(drop)).await
    }

    pub(super) fn report(&self, topic: &str) -> Value {
        let StaleChunks { unacknowledged, superseded, mined_again, released } = self.stale;
        let missing = self.missing.iter().map(
            |(key, first)| json!({ "xid": key.to_string(), "first_scn": first.scn.to_string() }),
        );
        json!({
            "topic": topic, "records": self.records, "bytes": self.bytes,
            "transactions": self.returning.iter().map(transaction).collect::<Vec<_>>(),
            "missing": missing.collect::<Vec<_>>(),
            "stale_chunks": {
                "unacknowledged": unacknowledged, "superseded": superseded,
                "mined_again": mined_again, "released": released,
            },
            "damage": self.damage.as_ref().map(error),
        })
    }
}

fn transaction(it: &Returning) -> Value {
    json!({
        "xid": it.key.to_string(), "user": it.user, "first_scn": it.first.to_string(),
        "last_scn": it.last.to_string(), "chunks": it.chunks, "changes": it.changes,
    })
}

/// Formats an error as part of a report.
pub(super) fn error(error: &OracleError) -> Value {
    error.remedy.set_in(json!({ "code": error.code.text(), "what": error.what }))
}

/// Passes each record of the topic to `take`, until `take` reports corruption.
async fn each(
    topics: &dyn SideTopics,
    topic: &str,
    mut take: impl FnMut(u64, &JournalRecord) -> Result<(), OracleError> + Send,
) -> Result<(), InspectionError> {
    let mut taken = Ok(());
    let mut each = |OwnRecord { offset, key, value }| {
        if taken.is_ok() {
            let key = key.unwrap_or_default().into();
            let value = value.map(Into::into);
            taken = take(offset.unsigned_abs(), &JournalRecord { key, value });
        }
    };
    topics.read(topic, &mut each).await.map_err(InspectionError::Log)?;
    taken.map_err(InspectionError::Damage)
}
