//! Handlers for ListTransactions and DescribeTransactions.

use std::collections::{BTreeSet, HashSet};

use highwater_protocol::ErrorCode;
use highwater_storage::now_ms;

use super::coordinator::TransactionCoordinator;
use super::metadata::{TransactionMetadata, TransactionState};

/// The filters of a ListTransactions request. An empty set of states or producer ids does not
/// filter.
#[derive(Clone, Debug)]
pub struct TransactionFilter {
    /// Transaction states to match, by Kafka's names.
    pub states: BTreeSet<String>,
    /// Producer ids to match.
    pub producer_ids: HashSet<i64>,
    /// Matches only transactions that started more than this many milliseconds ago. A negative
    /// value disables the filter.
    pub running_longer_ms: i64,
}

impl TransactionFilter {
    /// Returns the names in `states` that are not Kafka transaction states.
    pub fn unknown_states(&self) -> Vec<String> {
        let unknown = |name: &&String| !TransactionState::is_known(name);
        self.states.iter().filter(unknown).cloned().collect()
    }

    /// Returns true if a transactional id's metadata passes the filter.
    ///
    /// An id without a transaction has start time -1, so it passes the duration filter, as in
    /// Apache Kafka.
    fn accepts(&self, metadata: &TransactionMetadata, now_ms: i64) -> bool {
        let matches_state = self.states.is_empty() || self.states.contains(metadata.state.name());
        let matches_producer =
            self.producer_ids.is_empty() || self.producer_ids.contains(&metadata.producer.id);
        let matches_duration = self.running_longer_ms < 0
            || now_ms.saturating_sub(metadata.start_ms) > self.running_longer_ms;
        matches_state && matches_producer && matches_duration
    }
}

impl TransactionCoordinator {
    /// Returns the matching transactional ids in name order, each with its producer id and state.
    ///
    /// # Errors
    /// Returns `COORDINATOR_LOAD_IN_PROGRESS` until the state is loaded.
    pub fn list(
        &self,
        filter: &TransactionFilter,
    ) -> Result<Vec<(String, i64, TransactionState)>, ErrorCode> {
        let now_ms = now_ms();
        let ids = self.shared.ids.lock();
        let ids = ids.as_ref().ok_or(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)?;
        let mut listed: Vec<_> = ids
            .iter()
            .filter_map(|(id, entry)| {
                let slot = entry.slot.lock();
                let metadata =
                    slot.metadata().filter(|metadata| filter.accepts(metadata, now_ms))?;
                Some((id.clone(), metadata.producer.id, metadata.state))
            })
            .collect();
        listed.sort_unstable_by(|(one, ..), (other, ..)| one.cmp(other));
        Ok(listed)
    }

    /// Returns the metadata of a transactional id.
    ///
    /// # Errors
    /// Returns `TRANSACTIONAL_ID_NOT_FOUND`, `INVALID_REQUEST` for an empty id, or
    /// `COORDINATOR_LOAD_IN_PROGRESS`.
    pub fn describe(&self, transactional_id: &str) -> Result<TransactionMetadata, ErrorCode> {
        let entry = self.shared.find(transactional_id).map_err(|error| match error {
            ErrorCode::INVALID_PRODUCER_ID_MAPPING => ErrorCode::TRANSACTIONAL_ID_NOT_FOUND,
            other => other,
        })?;
        let slot = entry.slot.lock();
        slot.metadata().cloned().ok_or(ErrorCode::TRANSACTIONAL_ID_NOT_FOUND)
    }
}
