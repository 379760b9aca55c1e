//! The upper SCN bound of a mining step.

use crate::Scn;

use super::inventory::Inventory;
use crate::mining::settings::CaptureMode;

/// Returns the exclusive upper SCN bound for the next LogMiner query.
///
/// `current` is the database's current SCN, or the applied SCN on a standby. It must be read before
/// the threads and logs are listed.
///
/// In online mode, the bound is `current`. A row with a lower SCN may still reach its log later,
/// from a private redo buffer (strand) or from another instance. That row is not lost, because the
/// next query selects rows by redo address and the row has a higher address.
///
/// The bound keeps dependent changes of different RAC instances in order. Oracle ships a changed
/// block to another instance only after the block's redo is on disk. Any change that a row below
/// the bound depends on was therefore on disk when `current` was read. That change is read before
/// the row, in the same query at the latest.
///
/// In archive-only mode, the bound is the SCN up to which every thread has archived its redo. On a
/// standby, the bound never exceeds the applied SCN, because the standby's dictionary has no newer
/// definitions.
pub(crate) fn safe_end(
    inventory: &Inventory,
    capture: CaptureMode,
    is_standby: bool,
    current: Scn,
) -> Scn {
    let settled = inventory.settled();
    match capture {
        CaptureMode::ArchiveOnly if !is_standby => settled,
        CaptureMode::Online | CaptureMode::ArchiveOnly => settled.min(current),
    }
}
