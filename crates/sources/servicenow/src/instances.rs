//! Server-wide state for the ServiceNow instances that connectors use.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_connector::{AllowedPaths, Config, Finding, Problem, TopicPartition};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::account::Account;
use crate::budget::Budget;
use crate::client::Client;
use crate::connection::Connection;
use crate::counters::Counters;
use crate::gate::Gate;
use crate::transport::{Http, Transport};

type Shared<K, V> = Arc<Mutex<HashMap<K, V>>>;

/// State that all sources and sinks share, so that together they respect each instance's request
/// limits. Cloning does not copy the state.
#[derive(Clone)]
pub struct Instances {
    transport_kind: TransportKind,
    /// Request limiters, by host and port.
    gates: Shared<String, Arc<Gate>>,
    /// The request budgets of comparisons, by host and port.
    budgets: Shared<String, Arc<Budget>>,
    /// Login states, by the digest of their credentials.
    accounts: Shared<[u8; 32], Arc<Account>>,
    /// The warnings of running source tasks, which `highwater doctor` reports. The key is the
    /// connector's name and the table's alias in its configuration.
    pub(crate) warnings: Shared<(String, String), Vec<Finding>>,
    /// The time until which ServiceNow may still be executing a write from a stopped sink task, by
    /// connector name and topic partition.
    pub(crate) unsettled: Shared<(String, TopicPartition), Instant>,
}

#[derive(Clone)]
enum TransportKind {
    Http(AllowedPaths),
    Given(Arc<dyn Transport>),
}

impl Instances {
    /// Creates the state for instances reached over HTTP. Certificate files must be inside the
    /// `allowed` folders.
    pub fn new(allowed: AllowedPaths) -> Self {
        Self::with_transport(TransportKind::Http(allowed))
    }

    /// Creates the state for instances reached through a custom transport, such as a simulator.
    /// Backoff has no random jitter, so that runs are reproducible.
    pub fn over(transport: Arc<dyn Transport>) -> Self {
        Self::with_transport(TransportKind::Given(transport))
    }

    fn with_transport(transport_kind: TransportKind) -> Self {
        let (gates, budgets, accounts, warnings, unsettled) = Default::default();
        Self { transport_kind, gates, budgets, accounts, warnings, unsettled }
    }

    /// Returns a client that has at most `max_in_flight` requests in flight.
    pub(crate) fn client(
        &self,
        config: &Config,
        max_in_flight: usize,
    ) -> Result<Arc<Client>, Problem> {
        self.new_client(config, max_in_flight).map(Arc::new)
    }

    /// Returns a client whose requests count toward the instance's budget for comparisons.
    pub(crate) fn budgeted_client(
        &self,
        config: &Config,
        per_hour: u32,
    ) -> Result<Arc<Client>, Problem> {
        let mut client = self.new_client(config, 1)?;
        let authority = client.connection.url.authority().to_owned();
        let budget = Arc::clone(self.budgets.lock().entry(authority).or_default());
        client.budget = Some((budget, per_hour));
        Ok(Arc::new(client))
    }

    fn new_client(&self, config: &Config, max_in_flight: usize) -> Result<Client, Problem> {
        let mut connection = Connection::read(config)?;
        let transport = match &self.transport_kind {
            TransportKind::Http(allowed) => Arc::new(Http::new(config, allowed)?),
            TransportKind::Given(transport) => {
                connection.retries.jitter = || 0.5;
                Arc::clone(transport)
            }
        };
        let authority = connection.url.authority().to_owned();
        let gate = Arc::clone(self.gates.lock().entry(authority).or_default());
        let mut accounts = self.accounts.lock();
        // Forget the accounts that no client uses, unless their rejection must still be remembered.
        accounts.retain(|_, it| Arc::strong_count(it) > 1 || it.was_recently_rejected());
        let account = Arc::clone(accounts.entry(connection.login.digest).or_default());
        Ok(Client::new(connection, transport, gate, account, Counters::of(config), max_in_flight))
    }
}
