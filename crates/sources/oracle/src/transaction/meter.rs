//! Accounting of bytes in use, released automatically when their holder is dropped.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A byte counter shared by several holders.
#[derive(Clone, Debug, Default)]
pub(super) struct Meter(Arc<AtomicU64>);

impl Meter {
    /// Returns the current total in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Returns a new share of this counter, initially zero bytes.
    pub(super) fn holder(&self) -> Held {
        Held { meter: self.clone(), bytes: 0 }
    }
}

/// One holder's share of a shared byte counter. The share is subtracted from the total on drop.
#[derive(Debug)]
pub(super) struct Held {
    meter: Meter,
    bytes: u64,
}

impl Held {
    /// Returns this holder's share in bytes.
    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Sets this holder's share, and adjusts the total.
    pub(super) fn set(&mut self, bytes: u64) {
        if bytes > self.bytes {
            self.meter.0.fetch_add(bytes - self.bytes, Ordering::Relaxed);
        } else if bytes < self.bytes {
            self.meter.0.fetch_sub(self.bytes - bytes, Ordering::Relaxed);
        }
        self.bytes = bytes;
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropping_a_holder_releases_its_bytes() {
        let meter = Meter::default();
        let mut one = meter.holder();
        let mut other = meter.holder();
        one.set(10);
        other.set(5);
        one.set(7);
        assert_eq!((meter.bytes(), one.bytes()), (12, 7));
        drop(one);
        assert_eq!(meter.bytes(), 5);
    }
}
