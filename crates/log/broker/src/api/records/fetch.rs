//! Fetch: locates the requested records, and waits until `min_bytes` are available. Records are not
//! read into memory here; they are sent from the segment files to the socket.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_all;
use highwater_coordinator::blocking;
use highwater_protocol::{ErrorCode, FetchRequest, FetchResponse, FetchableTopicResponse};
use highwater_storage::{Slice, Visible};
use tokio::time::{Instant, sleep_until};

use super::fetch_partition::{FetchBudget, PartitionFetch};
use crate::api::call::{Call, Reply};
use crate::auth::filter::DeniedParts;
use crate::node::Node;
use crate::wire::answer::Answer;
use crate::wire::sendfile_writer::SendfileWriter;

pub(crate) fn begin(
    node: Arc<Node>,
    call: Call,
    request: FetchRequest,
    refused: DeniedParts<FetchResponse>,
) -> Reply {
    Reply::Fetch(Box::new(move |writer| Box::pin(answer(node, call, request, refused, writer))))
}

/// Runs a Fetch request and returns the unsent part of its response.
///
/// If `writer` is given, the thread that finds the records on disk also starts sending the
/// response.
async fn answer(
    node: Arc<Node>,
    call: Call,
    request: FetchRequest,
    refused: DeniedParts<FetchResponse>,
    writer: Option<SendfileWriter>,
) -> io::Result<Answer> {
    // Fetch sessions (KIP-227) are not supported: every response has session id 0, so there is no
    // session to continue. A request that opens a session (epoch 0) or uses none (-1) lists all its
    // partitions.
    if !matches!(request.session_epoch, 0 | -1) {
        let error_code = ErrorCode::FETCH_SESSION_ID_NOT_FOUND;
        let mut response = FetchResponse { error_code, ..Default::default() };
        refused.add_to(&mut response);
        return Ok(call.answer(&response));
    }

    let deadline = Instant::now() + max_wait(&node, request.max_wait_ms);
    let mut query = PendingFetch::begin(&node, &request, (call, refused));
    loop {
        query = match query.advance(writer.clone()).await? {
            FetchAttempt::Answered(answer) => return Ok(answer),
            FetchAttempt::TooLittle(query) => query,
        };
        tokio::select! {
            () = node.stopped() => break,
            () = sleep_until(deadline) => break,
            () = query.moved() => {}
        }
    }
    Ok(query.into_answer())
}

fn max_wait(node: &Node, max_wait_ms: i32) -> Duration {
    let requested = Duration::from_millis(u64::try_from(max_wait_ms).unwrap_or(0));
    requested.min(node.config.limits.fetch_wait)
}

/// A Fetch request in progress.
struct PendingFetch {
    visible: Visible,
    /// Minimum number of bytes to wait for (`min_bytes`).
    min_bytes: usize,
    /// Maximum number of bytes across all partitions.
    max_bytes: usize,
    topics: Vec<(String, Vec<PartitionFetch>)>,
    /// The request's header fields, and the errors to add to the response for topics that the
    /// client may not read.
    reply_to: (Call, DeniedParts<FetchResponse>),
}

/// The result of one attempt to complete a Fetch.
enum FetchAttempt {
    Answered(Answer),
    TooLittle(PendingFetch),
}

impl PendingFetch {
    fn begin(
        node: &Node,
        request: &FetchRequest,
        reply_to: (Call, DeniedParts<FetchResponse>),
    ) -> Self {
        let of_topic = |topic: &highwater_protocol::FetchTopic| {
            let begin = |partition| PartitionFetch::begin(node, &topic.topic, partition);
            (topic.topic.clone(), topic.partitions.iter().map(begin).collect())
        };
        Self {
            visible: match request.isolation_level {
                // 1 is `read_committed`.
                1 => Visible::LastStable,
                _ => Visible::HighWatermark,
            },
            min_bytes: usize::try_from(request.min_bytes).unwrap_or(0),
            max_bytes: usize::try_from(request.max_bytes)
                .unwrap_or(0)
                .min(node.config.limits.fetch_bytes),
            topics: request.topics.iter().map(of_topic).collect(),
            reply_to,
        }
    }

    fn fetches(&self) -> impl Iterator<Item = &PartitionFetch> {
        self.topics.iter().flat_map(|(_, fetches)| fetches)
    }

    fn bytes(&self) -> usize {
        self.fetches().map(PartitionFetch::bytes).sum()
    }

    fn has_unread(&self) -> bool {
        self.fetches().any(|fetch| fetch.has_unread(self.visible))
    }

    /// Tries to complete the Fetch. Uses a blocking thread only if there are records to look up.
    async fn advance(self, writer: Option<SendfileWriter>) -> io::Result<FetchAttempt> {
        if !self.has_unread() {
            return self.find_and_send(None);
        }
        blocking(move || self.find_and_send(writer)).await
    }

    /// Looks for records. If the Fetch can then be answered, sends as much of the response as
    /// `writer` accepts.
    ///
    /// Blocks on disk I/O if a partition [has unread records](Self::has_unread).
    fn find_and_send(mut self, writer: Option<SendfileWriter>) -> io::Result<FetchAttempt> {
        // A slice never crosses a segment boundary, so one pass may not be enough.
        while self.find() > 0 && !self.must_respond() && self.has_unread() {}
        if !self.must_respond() {
            return Ok(FetchAttempt::TooLittle(self));
        }
        let mut answer = self.into_answer();
        if let Some(writer) = writer {
            writer.send(&mut answer)?;
        }
        Ok(FetchAttempt::Answered(answer))
    }

    /// Looks for more records in every partition. Returns the number of additional bytes found.
    fn find(&mut self) -> usize {
        let before = self.bytes();
        let mut taken = before;
        let visible = self.visible;
        let max_bytes = self.max_bytes;
        for fetch in self.topics.iter_mut().flat_map(|(_, fetches)| fetches) {
            let budget =
                FetchBudget { visible, room: max_bytes.saturating_sub(taken), first: taken == 0 };
            taken += fetch.advance(budget);
        }
        taken - before
    }

    /// Returns true if the Fetch must be answered now. That is the case if enough bytes were found,
    /// a partition has failed, or the request lists no partitions.
    fn must_respond(&self) -> bool {
        let bytes = self.bytes();
        bytes >= self.min_bytes.min(self.max_bytes)
            || self.fetches().next().is_none()
            || self.fetches().any(PartitionFetch::has_failed)
    }

    /// Waits until the watermarks of any partition change.
    async fn moved(&mut self) {
        let fetches = self.topics.iter_mut().flat_map(|(_, fetches)| fetches);
        select_all(fetches.map(|fetch| Box::pin(fetch.moved()))).await;
    }

    fn into_answer(self) -> Answer {
        let mut slices = Vec::new();
        let mut of_partition = |fetch: PartitionFetch| {
            let (data, found) = fetch.into_response(self.visible);
            // The encoded response has gaps only for the partitions that have records.
            slices.extend(Some(found).filter(|found: &Vec<Slice>| !found.is_empty()));
            data
        };
        let of_topic = |(topic, fetches): (String, Vec<PartitionFetch>)| FetchableTopicResponse {
            topic,
            partitions: fetches.into_iter().map(&mut of_partition).collect(),
        };
        let responses = self.topics.into_iter().map(of_topic).collect();
        let mut response = FetchResponse { responses, ..Default::default() };
        let (call, refused) = self.reply_to;
        refused.add_to(&mut response);
        call.answer_with_slices(&response, slices)
    }
}
