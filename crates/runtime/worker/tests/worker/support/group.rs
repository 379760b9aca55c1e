//! A scripted group coordinator, which forwards all other requests to a real broker.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use highwater_protocol::{
    ApiKey, ErrorCode, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse,
    JoinGroupResponseMember, LeaveGroupResponse, Message, RequestHeader, SyncGroupRequest,
    SyncGroupResponse, frame,
};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, mpsc, oneshot, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::timeout;

use crate::support::bench::WAIT_TIMEOUT;

/// The member ID of the only real member.
const MEMBER: &str = "member";

pub(crate) struct Group {
    pub(crate) address: SocketAddr,
    joins: Mutex<mpsc::UnboundedReceiver<Join>>,
    said: Arc<Said>,
    listening: JoinHandle<()>,
}

/// The coordinator's scripted responses and its counters.
struct Said {
    broker: watch::Sender<Option<SocketAddr>>,
    joins: mpsc::UnboundedSender<Join>,
    /// The error code for heartbeats.
    beat: watch::Sender<ErrorCode>,
    beats: watch::Sender<usize>,
    /// The assignment for a member that is not the leader.
    share: watch::Sender<Bytes>,
    generation: watch::Sender<i32>,
}

/// A pending join request, which the test answers.
pub(crate) struct Join {
    /// The connectors and tasks that the worker reports as its current assignment in the join
    /// request.
    pub(crate) has: Value,
    metadata: Bytes,
    said: Arc<Said>,
    answer: oneshot::Sender<JoinGroupResponse>,
}

impl Drop for Group {
    fn drop(&mut self) {
        self.listening.abort();
    }
}

impl Group {
    pub(crate) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (joins, asked) = mpsc::unbounded_channel();
        let said = Arc::new(Said {
            broker: watch::Sender::default(),
            joins,
            beat: watch::Sender::new(ErrorCode::NONE),
            beats: watch::Sender::default(),
            share: watch::Sender::default(),
            generation: watch::Sender::default(),
        });
        let shared = Arc::clone(&said);
        let listening = tokio::spawn(async move {
            let mut lines = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                lines.spawn(serve(client, Arc::clone(&shared)));
            }
        });
        Self { address, joins: Mutex::new(asked), said, listening }
    }

    pub(crate) fn stand_before(&self, broker: SocketAddr) {
        self.said.broker.send_replace(Some(broker));
    }

    /// Waits for the next join request.
    pub(crate) async fn join(&self) -> Join {
        let mut joins = self.joins.lock().await;
        timeout(WAIT_TIMEOUT, joins.recv()).await.unwrap().unwrap()
    }

    /// Asserts that no join request is pending.
    pub(crate) async fn assert_quiet(&self) {
        let join = self.joins.lock().await.try_recv();
        assert!(join.is_err(), "it joins again, with {}", join.unwrap().has);
    }

    /// Answers heartbeats with `code` from now on.
    pub(crate) fn say(&self, code: ErrorCode) {
        self.said.beat.send_replace(code);
    }

    /// Waits for `count` more heartbeat requests from the worker.
    ///
    /// Wait for three to be sure that the worker has seen a newly set error code. The first
    /// heartbeat may have been sent before the code was set. The second receives the code, and the
    /// third shows that the worker has read that response.
    pub(crate) async fn beats(&self, count: usize) {
        let mut beats = self.said.beats.subscribe();
        let goal = *beats.borrow() + count;
        let beaten = beats.wait_for(|beats| *beats >= goal);
        timeout(WAIT_TIMEOUT, beaten).await.unwrap().unwrap();
    }

    /// Starts a rebalance, and waits for the worker to rejoin.
    pub(crate) async fn rebalance(&self) -> Join {
        self.say(ErrorCode::REBALANCE_IN_PROGRESS);
        let join = self.join().await;
        self.say(ErrorCode::NONE);
        join
    }
}

impl Join {
    /// Admits the worker as a follower with this assignment.
    pub(crate) fn give(self, has: &Value) {
        // Nothing listens on this port.
        let leader = json!({ "id": "leader", "url": "http://127.0.0.1:1" });
        let share = json!({ "leader": leader, "has": has }).to_string();
        self.said.share.send_replace(share.into());
        self.let_in("other", Vec::new());
    }

    /// Admits the worker as the leader and only member.
    pub(crate) fn lead(self) {
        let own = JoinGroupResponseMember {
            member_id: MEMBER.to_owned(),
            metadata: self.metadata.clone(),
            ..Default::default()
        };
        self.let_in(MEMBER, vec![own]);
    }

    /// Admits the worker as the leader, with a second member that owns nothing.
    pub(crate) fn lead_beside_another(self) {
        let peer = json!({ "id": "other", "url": "http://127.0.0.1:1" });
        let claim = json!({ "worker": peer, "has": {} }).to_string();
        let member = |member_id: &str, metadata| JoinGroupResponseMember {
            member_id: member_id.to_owned(),
            metadata,
            ..Default::default()
        };
        let members = vec![member(MEMBER, self.metadata.clone()), member("other", claim.into())];
        self.let_in(MEMBER, members);
    }

    pub(crate) fn refuse(self, error_code: ErrorCode) {
        drop(self.answer.send(JoinGroupResponse { error_code, ..Default::default() }));
    }

    fn let_in(self, leader: &str, members: Vec<JoinGroupResponseMember>) {
        self.said.generation.send_modify(|generation| *generation += 1);
        let answer = JoinGroupResponse {
            generation_id: *self.said.generation.borrow(),
            protocol_type: Some("highwater".to_owned()),
            protocol_name: Some("highwater-1".to_owned()),
            leader: leader.to_owned(),
            member_id: MEMBER.to_owned(),
            members,
            ..Default::default()
        };
        assert!(self.answer.send(answer).is_ok(), "it does not wait any more");
    }
}

/// Serves the requests of one connection in order.
async fn serve(mut client: TcpStream, said: Arc<Said>) {
    let broker = said.broker.borrow().unwrap();
    let mut broker = TcpStream::connect(broker).await.unwrap();
    while let Some(request) = read(&mut client).await {
        let answer = match answered(&said, request.clone()).await {
            Some(answer) => answer,
            None => {
                broker.write_u32(u32::try_from(request.len()).unwrap()).await.unwrap();
                broker.write_all(&request).await.unwrap();
                let Some(answer) = read(&mut broker).await else { return };
                let mut whole =
                    BytesMut::from(&u32::try_from(answer.len()).unwrap().to_be_bytes()[..]);
                whole.extend_from_slice(&answer);
                whole
            }
        };
        if client.write_all(&answer).await.is_err() {
            return;
        }
    }
}

async fn read(io: &mut TcpStream) -> Option<Bytes> {
    let length = io.read_u32().await.ok()?;
    let mut body = vec![0; length as usize];
    io.read_exact(&mut body).await.ok()?;
    Some(body.into())
}

/// Answers a group request. Returns `None` for a request that the broker must answer.
async fn answered(said: &Arc<Said>, mut request: Bytes) -> Option<BytesMut> {
    let header = RequestHeader::decode(&mut request).unwrap();
    let version = header.api_version;
    match header.api_key {
        ApiKey::JoinGroup => {
            let request = JoinGroupRequest::decode_body(request, version).unwrap();
            Some(encoded(&header, &asked_to_join(said, &request).await))
        }
        ApiKey::SyncGroup => {
            let request = SyncGroupRequest::decode_body(request, version).unwrap();
            let own = request.assignments.into_iter().find(|own| own.member_id == MEMBER);
            let assignment = own.map_or_else(|| said.share.borrow().clone(), |own| own.assignment);
            let answer = SyncGroupResponse {
                assignment,
                protocol_type: request.protocol_type,
                protocol_name: request.protocol_name,
                ..Default::default()
            };
            Some(encoded(&header, &answer))
        }
        ApiKey::Heartbeat => {
            let error_code = *said.beat.borrow();
            said.beats.send_modify(|beats| *beats += 1);
            Some(encoded(&header, &HeartbeatResponse { error_code, ..Default::default() }))
        }
        ApiKey::LeaveGroup => Some(encoded(&header, &LeaveGroupResponse::default())),
        _ => None,
    }
}

async fn asked_to_join(said: &Arc<Said>, request: &JoinGroupRequest) -> JoinGroupResponse {
    let metadata = request.protocols[0].metadata.clone();
    let claim: Value = serde_json::from_slice(&metadata).unwrap();
    let (answer, answered) = oneshot::channel();
    let join = Join { has: claim["has"].clone(), metadata, said: Arc::clone(said), answer };
    // The receiver is gone once the test has ended.
    drop(said.joins.send(join));
    match answered.await {
        Ok(answer) => answer,
        Err(_) => std::future::pending().await,
    }
}

fn encoded(header: &RequestHeader, answer: &impl Message) -> BytesMut {
    let mut out = BytesMut::new();
    frame::encode_response(&mut out, header.api_version, header.correlation_id, answer);
    out
}
