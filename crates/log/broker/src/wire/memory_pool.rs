//! A memory budget for large requests and responses, shared by all connections.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The unit in bytes in which the memory pool counts reservations. Smaller buffers are not counted,
/// because the connection limit bounds their total size.
const UNIT: usize = 64 << 10;

/// A memory budget shared by all connections.
#[derive(Clone, Debug)]
pub(crate) struct MemoryPool(Arc<Semaphore>);

/// A reservation in a [`MemoryPool`], released on drop.
#[derive(Debug, Default)]
pub(crate) struct MemoryReservation(Option<OwnedSemaphorePermit>);

impl MemoryPool {
    pub(crate) fn new(bytes: usize) -> Self {
        Self(Arc::new(Semaphore::new((bytes / UNIT).clamp(1, Semaphore::MAX_PERMITS))))
    }

    /// Increases `reservation` to a total of `bytes`, waiting until the pool has enough
    /// free memory.
    pub(crate) async fn grow_reservation(&self, reservation: &mut MemoryReservation, bytes: usize) {
        let missing = (bytes / UNIT).saturating_sub(reservation.units());
        if missing == 0 {
            return;
        }
        let wanted = u32::try_from(missing).unwrap_or(u32::MAX);
        if let Ok(permit) = Arc::clone(&self.0).acquire_many_owned(wanted).await {
            reservation.add(permit);
        }
    }
}

impl MemoryReservation {
    fn units(&self) -> usize {
        self.0.as_ref().map_or(0, OwnedSemaphorePermit::num_permits)
    }

    fn add(&mut self, permit: OwnedSemaphorePermit) {
        match &mut self.0 {
            Some(held) => held.merge(permit),
            None => self.0 = Some(permit),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn dropped_share_releases_its_memory() {
        let pool = MemoryPool::new(4 * UNIT);
        let mut reservation = MemoryReservation::default();
        pool.grow_reservation(&mut reservation, UNIT).await;
        pool.grow_reservation(&mut reservation, 3 * UNIT).await;
        assert_eq!(pool.0.available_permits(), 1);
        drop(reservation);
        assert_eq!(pool.0.available_permits(), 4);
    }

    #[tokio::test]
    async fn amounts_below_one_unit_are_not_counted() {
        let pool = MemoryPool::new(UNIT);
        let mut reservation = MemoryReservation::default();
        pool.grow_reservation(&mut reservation, UNIT - 1).await;
        assert_eq!(reservation.units(), 0);
    }
}
