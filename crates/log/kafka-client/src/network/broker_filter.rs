//! Restricts the brokers that a client connects to.

use std::fmt;
use std::sync::Arc;

type AddressCheck = dyn Fn(&str) -> Result<(), String> + Send + Sync;

/// A check before each connection. It also covers the addresses that the cluster announces.
#[derive(Clone, Default)]
pub struct BrokerFilter(Option<Arc<AddressCheck>>);

impl BrokerFilter {
    /// `check` gets `host:port`. Its error becomes a [`crate::KafkaError::Authentication`].
    pub fn new(check: impl Fn(&str) -> Result<(), String> + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(check)))
    }

    pub(super) fn check(&self, address: &str) -> Result<(), String> {
        self.0.as_ref().map_or(Ok(()), |check| check(address))
    }
}

impl fmt::Debug for BrokerFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BrokerFilter").finish_non_exhaustive()
    }
}
