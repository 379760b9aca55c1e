//! Lets one request at a time change a pipeline.

use std::collections::BTreeSet;
use std::time::Duration;

use async_trait::async_trait;
use highwater_api::lifecycle::DeleteRequest;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::server::Server;
use http::Method;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::time::Instant;

use crate::model::record::applied_files;
use crate::model::{Context, refused};

/// The names of the pipelines that a request on this server is creating or changing.
static RESERVED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// The names of the pipelines whose running change must end, once for each request that needs that.
static TAKEN_OVER: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// The time that a change gets to reach its next request to the server.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Keeps a second request from creating a pipeline of the same name. Its command would adopt the
/// first one's connectors, and replace their excluded columns and their destination.
pub(crate) struct Reservation(String);

impl Reservation {
    pub(crate) fn new(name: &str) -> Result<Self, CommandError> {
        if RESERVED.lock().insert(name.to_owned()) {
            return Ok(Self(name.to_owned()));
        }
        let what = format!("an earlier request is still creating the pipeline {name}");
        Err(CommandError::unchanged(Exit::Refused, "CONNECTOR_EXISTS", what)
            .remedy("look for it in the overview, or choose another name"))
    }

    /// Returns an API whose requests fail once another request takes the pipeline over.
    pub(crate) fn interruptible<'a>(&self, api: &'a dyn Server) -> InterruptibleApi<'a> {
        InterruptibleApi { api, name: self.0.clone() }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        RESERVED.lock().remove(&self.0);
    }
}

/// Returns true while a request changes the pipeline.
pub(super) fn is_reserved(name: &str) -> bool {
    RESERVED.lock().contains(name)
}

/// Keeps a second request from changing the same pipeline. Only the leader changes pipelines.
pub(crate) fn reserve(name: &str) -> Result<Reservation, CommandError> {
    Reservation::new(name).map_err(|_| {
        let what = format!("an earlier request is still changing pipeline {name}");
        refused(what, format!("wait until it has finished, then {RETRY}"))
    })
}

/// A reservation for which a running change is interrupted.
pub(crate) struct PriorityReservation {
    name: String,
    reservation: Option<Reservation>,
}

impl Drop for PriorityReservation {
    fn drop(&mut self) {
        drop(self.reservation.take());

        let mut names = TAKEN_OVER.lock();
        if let Some(index) = names.iter().position(|name| *name == self.name) {
            names.swap_remove(index);
        }
    }
}

/// Interrupts the file that is being applied to a pipeline, and reserves the pipeline.
pub(crate) async fn take_over(name: &str) -> Result<PriorityReservation, CommandError> {
    TAKEN_OVER.lock().push(name.to_owned());
    let mut priority = PriorityReservation { name: name.to_owned(), reservation: None };

    priority.reservation = Some(reserve_within(name, TAKEOVER_TIMEOUT).await?);
    Ok(priority)
}

/// Reserves a pipeline once its running change has ended.
pub(crate) async fn reserve_within(
    name: &str,
    timeout: Duration,
) -> Result<Reservation, CommandError> {
    let deadline = Instant::now() + timeout;
    loop {
        match reserve(name) {
            Err(_) if Instant::now() < deadline => tokio::time::sleep(POLL_INTERVAL).await,
            reserved => return reserved,
        }
    }
}

/// Takes a pipeline over for its deletion. A request that can only be planned or refused interrupts
/// nothing.
pub(crate) async fn reserve_deletion(
    context: Context<'_>,
    name: &str,
    request: &DeleteRequest,
) -> Result<Option<PriorityReservation>, CommandError> {
    let file = applied_files(&context.platform.records()).remove(name);
    if let Some(file) = file.filter(|file| context.platform.follows(file)) {
        let what = format!("the followed folder would create pipeline {name} again from {file}");
        return Err(refused(what, format!("remove the file, then {RETRY}")));
    }

    if request.yes || request.approve.is_some() {
        take_over(name).await.map(Some)
    } else {
        Ok(None)
    }
}

/// Ends the application of a file that a newer version replaces. After a timeout, that version is
/// refused until the change has ended.
pub async fn interrupt_change(name: &str) {
    drop(take_over(name).await);
}

/// Returns true while a deletion or a newer file has priority over other changes of a pipeline.
pub fn is_taken_over(name: &str) -> bool {
    TAKEN_OVER.lock().iter().any(|own| own == name)
}

/// Ends a change between two requests, so that none of its writes is still under way. Every wait
/// for a connector polls the server, and so ends too.
pub(crate) struct InterruptibleApi<'a> {
    api: &'a dyn Server,
    name: String,
}

#[async_trait(?Send)]
impl Server for InterruptibleApi<'_> {
    fn url(&self) -> &str {
        self.api.url()
    }

    fn operator(&self) -> &dyn Operator {
        self.api.operator()
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, CommandError> {
        if is_taken_over(&self.name) {
            let name = &self.name;
            let what =
                format!("a deletion or a newer file interrupted the change of pipeline {name}");
            return Err(refused(what, "highwater pipeline list"));
        }
        self.api.send(method, path, body).await
    }
}
