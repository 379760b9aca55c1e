//! Serves one WebSocket connection, from the HTTP upgrade to the close frame.
//!
//! This module may import from every module folder of the crate except `api`.

pub(crate) mod frame_writer;
mod heartbeat;
mod message;
pub(crate) mod metadata;
pub(crate) mod refusal;
mod revocation;
pub(crate) mod send_loop;
mod snapshot;
pub(crate) mod start;
pub(crate) mod upgrade;
mod websocket;

use std::sync::Arc;
use std::time::Duration;

use highwater_access::Session as UserSession;
use hyper::upgrade::OnUpgrade;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::protocol::frame::coding::Control;

use crate::config::Limits;
use crate::fanout::chunk::ReadState;
use crate::fanout::group::FanoutGroup;
use crate::format::close_reason::{CloseCode, CloseReason};
use crate::pipeline::processor::Processor;
use crate::pipeline::stream_context::StreamContext;
use crate::position::query::{Begin, ConnectionRequest};
use crate::registry::lease::Lease;
use crate::registry::{Admission, Notice};
use crate::service::Service;
use crate::source::cursor::Cursor;
use frame_writer::FrameWriter;
use send_loop::SendLoop;
use start::Start;
use websocket::{Inbox, Liveness};

/// Everything that a connection needs once it is accepted.
pub(crate) struct Session {
    pub(crate) service: Arc<Service>,
    pub(crate) user: Option<UserSession>,
    pub(crate) admission: Admission,
    pub(crate) context: Arc<StreamContext>,
    pub(crate) group: Arc<FanoutGroup>,
    pub(crate) start: Start,
    pub(crate) request: ConnectionRequest,
}

impl Session {
    /// Serves the connection until it ends.
    pub(crate) async fn run(self, upgrade: OnUpgrade, lease: Option<Lease>) {
        let Ok(socket) = upgrade.await else { return };
        let (writer, mut inbox) = websocket::split(socket).await;
        let stream = &self.admission.stream;
        let mut notice = stream.notice();
        let silence = Duration::from_secs(stream.resource.tcp_keep_alive_timeout);
        let ping_every = self.service.config.limits.ping_every.min(silence / 3);

        let reason = tokio::select! {
            biased;
            reason = wait_for_notice(&mut notice, &stream.name) => reason,
            reason = revocation::wait(self.user.as_ref(), stream, self.context.redaction.sight.as_ref()) => reason,
            reason = crate::registry::lease::wait_for_loss(lease) => reason,
            reason = inbox.listen(&writer, Liveness { ping_every, silence }) => reason,
            reason = SendLoop::new(&self, &writer).run() => reason,
        };

        self.report_close(&reason);
        if let CloseReason::Closed { close: CloseCode::Fenced, .. } = reason {
            self.admission.leave();
            // Wait longer here. A busy client that missed this message would reconnect and fence
            // the connection that replaced it.
            tokio::select! {
                biased;
                () = self.finish_handshake(&writer, inbox, &reason, silence) => {}
                _ = wait_for_notice(&mut notice, &stream.name) => {}
            }
        } else {
            self.finish_handshake(&writer, inbox, &reason, self.service.config.limits.close_wait)
                .await;
        }
    }

    /// Runs the WebSocket closing handshake: sends the close frame, then waits for the client to
    /// close. Both steps have a timeout, because the client may be gone.
    async fn finish_handshake(
        &self,
        writer: &FrameWriter,
        mut inbox: Inbox,
        reason: &CloseReason,
        step_timeout: Duration,
    ) {
        if timeout(step_timeout, self.close(writer, reason)).await == Ok(Ok(())) {
            let _ = timeout(step_timeout, inbox.drain(writer)).await;
        }
    }

    /// Builds the connection's initial read state.
    pub(crate) async fn reading(&self) -> Result<Arc<ReadState>, CloseReason> {
        let Self { service, context, start, request, .. } = self;
        let log = &service.log;
        let limits = &service.config.limits;
        let buffer = u32::try_from(self.admission.stream.resource.buffer_size).unwrap_or(u32::MAX);
        let limits = Limits { fetch_bytes: limits.fetch_bytes.min(buffer), ..limits.clone() };
        let source = context.source.clone();
        let next = start.begin.offset;
        let mut cursor =
            Cursor::new(log.clone(), source, context.topic_id, limits, next, start.last).await?;
        cursor.baselines.clone_from(&service.config.baselines);
        let processor =
            Processor::new(context.clone(), request.quality_of_service, start.dedup.clone());
        let mut processor =
            processor.sending(request.transactions).starting_from(start.snapshots.clone());
        // A client that resumes or starts from snapshots has missed no part of an open transaction,
        // unless there is a gap.
        let is_whole = matches!(request.begin, Begin::Position(_) | Begin::Snapshot)
            || start.snapshots.is_some();
        if start.gap.is_some() || !is_whole {
            processor.start_midstream(start.transactions.clone());
        }

        Ok(Arc::new(ReadState {
            cursor,
            processor,
            on_gone: request.on_gone,
            pos: start.pos.clone(),
            schemas: service.schemas.clone(),
            tables: None,
        }))
    }

    /// Sends the last message and the close frame.
    async fn close(&self, writer: &FrameWriter, reason: &CloseReason) -> Result<(), CloseReason> {
        if let Some(last) =
            reason.record(&self.context.encoding).and_then(|it| self.context.run_of(&it))
        {
            writer.send(vec![last.text]).await?;
        }
        if let CloseReason::Closed { close, code, .. } = reason {
            writer.control(Control::Close, websocket::close_payload(*close as u16, code));
        }
        writer.flush().await
    }

    /// Logs the end of the connection and counts it in the metrics.
    fn report_close(&self, reason: &CloseReason) {
        let (code, what) = match reason {
            CloseReason::Left => ("client_left", "the client closed the connection"),
            CloseReason::Closed { code, what, .. } => (*code, what.as_str()),
        };
        let stream = &self.admission.stream.name;
        tracing::info!(
            stream,
            session = self.admission.status.id,
            code,
            what,
            "stream connection closed"
        );
        metrics::counter!("highwater_stream_closes_total", "stream" => stream.clone(), "code" => code)
            .increment(1);
    }
}

/// Waits until the stream is changed or deleted, or the server stops.
async fn wait_for_notice(notice: &mut watch::Receiver<Notice>, stream: &str) -> CloseReason {
    match notice.wait_for(|notice| *notice != Notice::Open).await.as_deref() {
        Ok(Notice::Stopping) | Err(_) => CloseReason::shutdown(),
        Ok(Notice::Deleted) => CloseReason::deleted(stream),
        Ok(Notice::Open | Notice::Reconfigured) => CloseReason::reconfigured(stream),
    }
}
