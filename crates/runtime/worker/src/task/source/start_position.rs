//! Decides the source offset and generation id with which a task starts. Consumers detect duplicate
//! events only among records with the same generation id. Performs no I/O.

use highwater_connector::{Generation, GenerationMark, SourceOffset};

/// The stored state from which a task's start position is decided.
#[derive(Debug)]
pub(crate) struct StoredStart {
    /// The stored offset; `None` before the first start and after a reset.
    pub(crate) offset: Option<SourceOffset>,
    /// The `hw.generation` header of the newest offset record.
    pub(crate) mark: Option<GenerationMark>,
    /// The source offset just before the transaction that was in progress at the stored offset.
    /// `None` if the stored offset is at the end of a transaction.
    pub(crate) before_open_transaction: Option<SourceOffset>,
    /// Whether the log may hold records after the stored offset.
    pub(crate) may_hold_more: bool,
}

/// The source offset at which a task starts, and the generation id that its records carry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct StartPosition {
    /// The offset to start at.
    pub(crate) offset: Option<SourceOffset>,
    /// The generation id that the task writes into every data record and offset record, with the
    /// fingerprint of the configuration.
    pub(crate) mark: GenerationMark,
    /// Whether the generation id in `mark` must be written to the offsets topic before the task
    /// sends its first record.
    pub(crate) must_store: bool,
}

/// Decides the source offset and generation id with which a task starts. `minted` is the id to use
/// if a new generation is needed.
///
/// Consumers detect duplicates by event number within one generation. A changed configuration
/// `fingerprint` can change the event numbers, so consumers could mistake new events for
/// duplicates.
///
/// After such a change, a partly delivered transaction is delivered again in full under a new
/// generation. The generation is kept only if the log provably has no records after the stored
/// offset, because those could belong to a partly delivered transaction.
pub(crate) fn decide(known: StoredStart, fingerprint: &str, minted: Generation) -> StartPosition {
    let StoredStart { offset, mark, before_open_transaction, may_hold_more } = known;
    let mark_of = |generation| GenerationMark { generation, fingerprint: fingerprint.to_owned() };
    match mark {
        Some(mark) if mark.fingerprint == fingerprint => {
            StartPosition { offset, mark, must_store: false }
        }
        Some(mark) if before_open_transaction.is_none() && !may_hold_more => {
            StartPosition { offset, mark: mark_of(mark.generation), must_store: true }
        }
        Some(_) => StartPosition {
            offset: before_open_transaction.or(offset),
            mark: mark_of(minted),
            must_store: true,
        },
        None => StartPosition { offset, mark: mark_of(minted), must_store: true },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: Generation = Generation::from_bits(1);
    const NEW: Generation = Generation::from_bits(2);

    fn offset(lsn: u64, index: u64) -> SourceOffset {
        let mut offset = SourceOffset::default();
        offset.set("lsn", lsn);
        offset.set("event_index", index);
        offset
    }

    fn known(fingerprint: &str) -> StoredStart {
        StoredStart {
            offset: Some(offset(9, 0)),
            mark: Some(GenerationMark { generation: OLD, fingerprint: fingerprint.to_owned() }),
            before_open_transaction: None,
            may_hold_more: false,
        }
    }

    #[test]
    fn first_start_creates_and_stores_a_generation() {
        let known = StoredStart {
            offset: None,
            mark: None,
            before_open_transaction: None,
            may_hold_more: true,
        };
        let start_at = decide(known, "f", NEW);
        assert_eq!((start_at.offset, start_at.mark.generation), (None, NEW));
        assert!(start_at.must_store);
    }

    #[test]
    fn restart_keeps_its_generation() {
        let start_at = decide(StoredStart { may_hold_more: true, ..known("f") }, "f", NEW);
        assert_eq!((start_at.offset, start_at.mark.generation), (Some(offset(9, 0)), OLD));
        assert!(!start_at.must_store);
    }

    #[test]
    fn offset_without_a_generation_starts_a_new_one() {
        let start_at = decide(StoredStart { mark: None, ..known("f") }, "f", NEW);
        assert_eq!((start_at.offset, start_at.mark.generation), (Some(offset(9, 0)), NEW));
        assert!(start_at.must_store);
    }

    #[test]
    fn new_fingerprint_keeps_the_generation_at_a_clean_transaction_end() {
        let start_at = decide(known("old"), "new", NEW);
        assert_eq!((start_at.mark.generation, start_at.mark.fingerprint.as_str()), (OLD, "new"));
        assert!(start_at.must_store);
    }

    #[test]
    fn new_fingerprint_redelivers_a_partial_transaction_in_full() {
        let known = StoredStart {
            offset: Some(offset(9, 3)),
            before_open_transaction: Some(offset(8, 0)),
            ..known("old")
        };
        let start_at = decide(known, "new", NEW);
        assert_eq!((start_at.offset, start_at.mark.generation), (Some(offset(8, 0)), NEW));
        assert!(start_at.must_store);
    }

    #[test]
    fn new_fingerprint_starts_a_generation_if_the_log_may_hold_more() {
        let start_at = decide(StoredStart { may_hold_more: true, ..known("old") }, "new", NEW);
        assert_eq!((start_at.offset, start_at.mark.generation), (Some(offset(9, 0)), NEW));
    }

    #[test]
    fn same_fingerprint_resumes_inside_a_transaction() {
        let known = StoredStart {
            offset: Some(offset(9, 3)),
            before_open_transaction: Some(offset(8, 0)),
            ..known("f")
        };
        let start_at = decide(known, "f", NEW);
        assert_eq!((start_at.offset, start_at.mark.generation), (Some(offset(9, 3)), OLD));
    }
}
