//! Producer sequence numbers, which have 31 bits and wrap around.

/// Sequence number of a batch that has none. Only the broker's own coordinators write batches with
/// a producer id but no sequence number.
const NO_SEQUENCE: i32 = -1;

/// Returns the next sequence number, wrapping to 0.
pub(crate) fn after(sequence: i32) -> i32 {
    sequence.checked_add(1).unwrap_or(0)
}

/// Adds `count` to a sequence number, with wraparound.
pub(crate) fn advance(sequence: i32, count: i32) -> i32 {
    if sequence == NO_SEQUENCE { NO_SEQUENCE } else { sequence.wrapping_add(count) & i32::MAX }
}

/// Subtracts `count` from a sequence number, with wraparound.
pub(super) fn subtract(sequence: i32, count: i32) -> i32 {
    if sequence == NO_SEQUENCE { NO_SEQUENCE } else { sequence.wrapping_sub(count) & i32::MAX }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequence_numbers_wrap_around() {
        assert_eq!((after(i32::MAX), after(NO_SEQUENCE)), (0, 0));
        assert_eq!((advance(i32::MAX, 1), advance(i32::MAX - 1, 3)), (0, 1));
        assert_eq!(subtract(0, 1), i32::MAX);
        assert_eq!((advance(NO_SEQUENCE, 4), subtract(NO_SEQUENCE, 4)), (NO_SEQUENCE, NO_SEQUENCE));
    }
}
