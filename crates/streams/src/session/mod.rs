//! One connection: pumps records until it has to end, and says why it ends.

pub(crate) mod close_reason;
pub(crate) mod frame_writer;
pub(crate) mod lease;
mod message;
mod revocation;
pub(crate) mod send_loop;
pub(crate) mod upgrade;
mod websocket;

use std::sync::Arc;
use std::time::Duration;

use highwater_access::Pass;
use hyper::upgrade::OnUpgrade;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::protocol::frame::coding::Control;

use crate::config::Limits;
use crate::fanout::chunk::Reading;
use crate::fanout::group::Audience;
use crate::pipeline::processor::Feed;
use crate::pipeline::stream_context::View;
use crate::position::query::{Begin, ConnectionRequest};
use crate::position::start::Start;
use crate::resource::registry::{Admission, Notice};
use crate::service::Service;
use crate::source::cursor::Cursor;
use close_reason::{CloseCode, Ending};
use frame_writer::Outlet;
use lease::Lease;
use send_loop::Pump;
use websocket::{Inbox, Liveness};

/// Everything that a connection needs once it is accepted.
pub(crate) struct Session {
    pub(crate) service: Arc<Service>,
    pub(crate) pass: Option<Pass>,
    pub(crate) admission: Admission,
    pub(crate) view: Arc<View>,
    pub(crate) audience: Arc<Audience>,
    pub(crate) start: Start,
    pub(crate) request: ConnectionRequest,
}

impl Session {
    /// Serves the connection until it ends.
    pub(crate) async fn run(self, upgrade: OnUpgrade, lease: Option<Lease>) {
        let Ok(socket) = upgrade.await else { return };
        let (outlet, mut inbox) = websocket::split(socket).await;
        let stream = &self.admission.stream;
        let mut notice = stream.notice();
        let silence = Duration::from_secs(stream.resource.tcp_keep_alive_timeout);
        let ping_every = self.service.config.limits.ping_every.min(silence / 3);
        let ending = tokio::select! {
            biased;
            ending = told(&mut notice, &stream.name) => ending,
            ending = revocation::lapse(self.pass.as_ref(), stream, self.view.screen.sight.as_ref()) => ending,
            ending = lease::loss(lease) => ending,
            ending = inbox.listen(&outlet, Liveness { ping_every, silence }) => ending,
            ending = Pump::new(&self, &outlet).run() => ending,
        };
        self.note(&ending);
        if let Ending::Closed { close: CloseCode::Fenced, .. } = ending {
            self.admission.leave();
            // A busy client that missed this would come back, and end the connection that has ended its own.
            tokio::select! {
                biased;
                () = self.part(&outlet, inbox, &ending, silence) => {}
                _ = told(&mut notice, &stream.name) => {}
            }
        } else {
            self.part(&outlet, inbox, &ending, self.service.config.limits.close_wait).await;
        }
    }

    /// The closing handshake, each half within a time: the client may be gone.
    async fn part(&self, outlet: &Outlet, mut inbox: Inbox, ending: &Ending, patience: Duration) {
        if timeout(patience, self.close(outlet, ending)).await == Ok(Ok(())) {
            let _ = timeout(patience, inbox.drain(outlet)).await;
        }
    }

    /// Where its reading stands at first.
    pub(crate) async fn reading(&self) -> Result<Arc<Reading>, Ending> {
        let Self { service, view, start, request, .. } = self;
        let (log, limits) = (&service.log, &service.config.limits);
        let buffer = u32::try_from(self.admission.stream.resource.buffer_size).unwrap_or(u32::MAX);
        let limits = Limits { fetch_bytes: limits.fetch_bytes.min(buffer), ..limits.clone() };
        let cursor = Cursor::new(log.clone(), view, limits, start.begin.offset, start.last).await;
        let feed = Feed::new(view.clone(), request.quality_of_service, start.marks.clone());
        let mut feed = feed.sending(request.transactions);
        if start.gap.is_some() || !matches!(request.begin, Begin::Position(_)) {
            feed.lose_track(start.transactions.clone());
        }
        Ok(Arc::new(Reading {
            cursor: cursor.map_err(|error| Ending::unavailable(&error))?,
            feed,
            on_gone: request.on_gone,
            pos: start.pos.clone(),
            descriptions: service.descriptions.clone(),
            tables: None,
        }))
    }

    /// Sends the last message and the close frame.
    async fn close(&self, outlet: &Outlet, ending: &Ending) -> Result<(), Ending> {
        if let Some(last) = ending.record(&self.view.encoding).and_then(|it| self.view.run_of(&it))
        {
            outlet.send(vec![last.text]).await?;
        }
        if let Ending::Closed { close, code, .. } = ending {
            outlet.control(Control::Close, websocket::close_payload(*close as u16, code));
        }
        outlet.flush().await
    }

    fn note(&self, ending: &Ending) {
        let (code, what) = match ending {
            Ending::Left => ("client_left", "the client closed the connection"),
            Ending::Closed { code, what, .. } => (*code, what.as_str()),
        };
        let stream = &self.admission.stream.name;
        tracing::info!(stream, session = self.admission.status.id, code, what, "connection ends");
        metrics::counter!("highwater_stream_closes_total", "stream" => stream.clone(), "code" => code)
            .increment(1);
    }
}

/// Waits until the stream tells its connections to end.
async fn told(notice: &mut watch::Receiver<Notice>, stream: &str) -> Ending {
    match notice.wait_for(|notice| *notice != Notice::Open).await.as_deref() {
        Ok(Notice::Stopping) | Err(_) => Ending::shutdown(),
        Ok(Notice::Deleted) => Ending::deleted(stream),
        Ok(Notice::Open | Notice::Reconfigured) => Ending::reconfigured(stream),
    }
}
