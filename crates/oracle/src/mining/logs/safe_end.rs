//! The upper SCN bound of a mining step.

use crate::Scn;

use super::inventory::Inventory;
use crate::mining::settings::CaptureMode;

/// Returns the first SCN that a mining step must not read. `current` is the current SCN, taken
/// before the threads and logs were listed. On a standby it is the applied SCN.
///
/// In online mode, the bound is the current SCN. It does not ensure completeness: a row below it
/// may reach its log later, from a private strand or from an instance that has not written it yet.
/// Such a row has a higher address than any read from its thread, and rows are selected by address,
/// so the next step sees it.
///
/// The bound keeps the threads consistent. A change that depends on another instance's change has a
/// higher SCN, and its block was shipped only after the other instance's redo was on disk. Every
/// dependency of a row below the bound was therefore on disk when the bound was taken, and is read
/// before that row, at the latest in the same step.
///
/// In archive-only mode, the bound is the lowest archived end among the threads. A standby's redo
/// is read only as far as it is applied, because its dictionary knows nothing newer.
pub fn safe_end(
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
