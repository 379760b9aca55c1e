//! One shared state, which `server` exposes as a REST API, `target` as a destination, and
//! `databases` as the two databases of a cut-over.

mod databases;
mod platform;
mod server;
mod target;

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::{Kinds, Marker, Rejected};
use highwater_pipeline_traits::operator::Operator;
use highwater_postgres::PostgresConnector;
use highwater_sqlserver::SqlServerConnector;
use parking_lot::{Mutex, MutexGuard};
use serde_json::{Value, json};

use self::server::Api;
pub(crate) use self::target::{PASSWORD, TOKEN};

pub(crate) type Result<T> = std::result::Result<T, CommandError>;

/// No test connects to this address.
pub(crate) const SOURCE: &str = "postgres://app:source-secret@source.invalid/shop";
pub(crate) const TARGET: &str = "fake:copy";
pub(crate) const SINK: &str = "shop-sink";
pub(crate) const RESUME: &str = "PUT /connectors/shop-sink/resume";

/// Something that happens just before or just after a call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Fault {
    /// The call fails.
    Error,
    /// The call and all later ones fail, so nothing is cleaned up.
    Crash,
    /// An application writes to the source.
    Write,
}

#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Stored {
    pub(crate) config: Value,
    pub(crate) is_running: bool,
    pub(crate) starts: u32,
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) connectors: BTreeMap<String, Stored>,
    pub(crate) streams: BTreeMap<String, Value>,
    /// The records of pipelines.
    pub(crate) records: BTreeMap<String, Value>,
    pub(crate) topics: Vec<String>,
    /// The `op` of each record.
    pub(crate) trail: Vec<&'static str>,
    /// The number of records that the target has.
    pub(crate) applied: usize,
    pub(crate) marker: Option<Marker>,
    pub(crate) source_findings: Vec<Value>,
    pub(crate) sink_findings: Option<Vec<Value>>,
    pub(crate) warnings: Vec<String>,
    pub(crate) rejected: Vec<Rejected>,
    pub(crate) is_copy_damaged: bool,
    pub(crate) has_sequence_moved: bool,
    /// The calls that have taken effect, and the writes of [`Fault::Write`].
    pub(crate) calls: Vec<String>,
    /// Whether faults spare GET requests, whose number can depend on the time.
    pub(crate) spares_reads: bool,
    /// A fault, and the point at which it happens.
    fault: Option<(Fault, usize)>,
    points: usize,
}

impl State {
    /// A `call` without a query matches any query.
    pub(crate) fn has_call(&self, call: &str) -> bool {
        self.calls.iter().any(|made| made == call || made.split('?').next() == Some(call))
    }

    pub(crate) fn is_running(&self, name: &str) -> bool {
        self.connectors.get(name).is_some_and(|stored| stored.is_running)
    }

    pub(crate) fn connector(&mut self, name: &str) -> &mut Stored {
        self.connectors.get_mut(name).unwrap()
    }

    pub(crate) fn add_running(&mut self, name: &str, config: Value) {
        self.connectors.insert(name.to_owned(), Stored { config, is_running: true, starts: 1 });
    }

    fn pass_point(&mut self) -> Result<()> {
        let point = self.points;
        self.points += 1;
        let injected = CommandError::new(Exit::Failed, "INJECTED", "the test injected a fault");
        match self.fault {
            Some((Fault::Error, at)) if at == point => return Err(injected),
            Some((Fault::Crash, at)) if at <= point => return Err(injected),
            Some((Fault::Write, at)) if at == point => {
                self.trail.push("u");
                self.calls.push("write".to_owned());
            }
            _ => {}
        }
        // Unlike the real sink, this one ignores the marker, so only the operation protects the target.
        if self.is_running(SINK) {
            self.applied = self.trail.len();
        }
        Ok(())
    }
}

#[derive(Clone, Default)]
pub(crate) struct World(Arc<Mutex<State>>);

impl World {
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    pub(crate) fn api<'a>(&'a self, operator: &'a dyn Operator) -> Api<'a> {
        Api { world: self, operator }
    }

    pub(crate) fn kinds(&self) -> Kinds {
        let mut kinds = Kinds::default();
        kinds.add_source(Arc::new(PostgresConnector::new()));
        kinds.add_source(Arc::new(SqlServerConnector::default()));
        kinds.add_target(self.clone());
        kinds
    }

    /// Runs an operation with a fault. Returns `None` if it succeeds before it reaches the point.
    pub(crate) async fn disturb(
        &self,
        fault: Fault,
        point: usize,
        operation: impl Future<Output = Result<()>>,
    ) -> Option<Result<()>> {
        self.state().points = 0;
        self.state().fault = Some((fault, point));
        let result = operation.await;
        self.state().fault = None;
        if self.state().points > point {
            return Some(result);
        }
        assert!(point > 0 && result.is_ok(), "{result:?} at point {point}");
        None
    }

    fn call<T>(&self, name: &str, effect: impl FnOnce(&mut State) -> T) -> Result<T> {
        let mut state = self.state();
        if state.spares_reads && name.starts_with("GET ") {
            return Ok(effect(&mut state));
        }
        state.pass_point()?;
        state.calls.push(name.to_owned());
        let answer = effect(&mut state);
        state.pass_point().map(|()| answer)
    }
}

pub(crate) fn finding(severity: &str, code: &str, keys: &[&str]) -> Value {
    json!({
        "severity": severity, "code": code, "subject": "connector shop", "keys": keys,
        "what": "any wording", "reason": "any reason", "do": "any remedy", "sql": null,
    })
}
