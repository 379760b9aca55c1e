//! The resume token (`pos`), which identifies a record's position. The same record always yields
//! the same token, on any server and at any time.
//!
//! A token is a header and an encrypted body, encoded as unpadded base64url. The unencrypted header
//! contains short hashes of the stream, the topic and the topic ID, and its own checksum. The
//! header lets the server distinguish a damaged token from one that belongs to another stream or
//! topic.
//!
//! The body is encrypted with AES-GCM-SIV under a key derived from the topic ID and the stream.
//! Tokens must be deterministic (rule S1 in `internals/invariants.md`), so the nonce is fixed.
//! This cipher stays secure with a fixed nonce (RFC 8452). The key is not secret and the token is
//! not a credential. The encryption only keeps clients from depending on the token's content.

use std::sync::Arc;

use aws_lc_rs::aead::{AES_256_GCM_SIV, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use highwater_cdc::decode::{DedupState, LaneMark};
use highwater_connector::Generation;
use sha2::{Digest, Sha256};
use uuid::Uuid;

use super::fingerprint::Fingerprint;
use super::shard::Shard;
use crate::resource::contract::{ContractHash, first};
use crate::source::log::TopicPartition;

/// The version of the resume token's binary format.
const VERSION: u8 = 1;
/// Header size in bytes: the version, three 4-byte hashes and a 3-byte checksum.
const HEAD: usize = 16;
/// Maximum token length in bytes. It bounds how much a request can make the server decode.
pub(crate) const MAX_TOKEN_BYTES: usize = 16 << 10;

/// A record's location in the log and its identity.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct RecordPosition {
    pub(crate) offset: i64,
    pub(crate) leader_epoch: i32,
    pub(crate) contract: ContractHash,
    pub(crate) fingerprint: Fingerprint,
    /// A hash of the read permissions (grants) that the client had when it read the record, or
    /// `None` if it needed no grant.
    pub(crate) grants: Option<u64>,
    /// The number of offsets directly after this record that hold nothing to deliver, because they
    /// contain Kafka transaction markers or aborted records.
    pub(crate) vacant: u32,
    pub(crate) shard: Option<Shard>,
    /// The end of the snapshots from which the consumer is starting, if it is.
    pub(crate) snapshots_until: Option<SnapshotsEnd>,
}

/// The end of a consumer's snapshots. It can lie ahead of the token's own record, in a part of the
/// log that a restore loses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SnapshotsEnd {
    /// The offset after the last snapshot mark, rename or drop.
    pub(crate) offset: i64,
    /// The fingerprint of that record. `None` if release 0.3.0 wrote both it and the stream.
    pub(crate) mark: Option<Fingerprint>,
}

/// The reason that a token cannot be used.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TokenError {
    /// The token is corrupted or truncated.
    Damaged,
    /// The token has a version that this release cannot read.
    Version(u8),
    /// The token was issued by another stream.
    OtherStream,
    /// The token was issued while this stream read another topic or partition.
    OtherTopic,
    /// The topic was deleted and recreated after the token was issued.
    TopicRemade,
}

/// Encrypts and decrypts the resume tokens of one stream and topic partition.
#[derive(Clone)]
pub(crate) struct Sealer {
    head: [u8; HEAD],
    /// The AES-256-GCM-SIV key that encrypts token bodies. Never `None` in practice, because only a
    /// key of the wrong length is rejected.
    cipher: Option<Arc<LessSafeKey>>,
}

impl std::fmt::Debug for Sealer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Sealer").field("head", &self.head).finish_non_exhaustive()
    }
}

impl Sealer {
    pub(crate) fn new(stream: &str, source: &TopicPartition, topic_id: Uuid) -> Self {
        let mut head = [0; HEAD];
        head[0] = VERSION;
        head[1..5].copy_from_slice(&short_hash("stream", stream.as_bytes()));
        head[5..9].copy_from_slice(&short_hash("topic", source.to_string().as_bytes()));
        head[9..13].copy_from_slice(&short_hash("topic id", topic_id.as_bytes()));
        let check = checksum(&head);
        head[13..].copy_from_slice(&check);

        let key = Sha256::new()
            .chain_update(b"highwater stream position key 1")
            .chain_update(topic_id.as_bytes())
            .chain_update(stream.as_bytes())
            .finalize();
        let cipher = UnboundKey::new(&AES_256_GCM_SIV, &key).ok();
        Self { head, cipher: cipher.map(|key| Arc::new(LessSafeKey::new(key))) }
    }

    /// Returns the resume token for the record at `position`. `dedup` is the duplicate-suppression
    /// state after that record.
    pub(crate) fn seal(&self, position: &RecordPosition, dedup: &DedupState) -> String {
        let mut token = Vec::with_capacity(160);
        token.extend_from_slice(&self.head);
        write_body(&mut token, position, dedup);

        let (head, body) = token.split_at_mut(HEAD);
        // The cipher fails only for messages of many gigabytes.
        let seal = |cipher: &LessSafeKey| {
            cipher.seal_in_place_separate_tag(nonce(), Aad::from(head), body).ok()
        };
        let Some(tag) = self.cipher.as_deref().and_then(seal) else { return String::new() };
        token.extend_from_slice(tag.as_ref());
        URL_SAFE_NO_PAD.encode(token)
    }

    /// Verifies and decodes a token.
    ///
    /// # Errors
    /// Fails if the token is damaged, has another version, or belongs to another stream or topic.
    pub(crate) fn open(&self, token: &str) -> Result<(RecordPosition, DedupState), TokenError> {
        let bytes =
            if token.len() > MAX_TOKEN_BYTES { None } else { URL_SAFE_NO_PAD.decode(token).ok() };
        let mut bytes = bytes.ok_or(TokenError::Damaged)?;
        let (head, sealed) = bytes.split_first_chunk_mut::<HEAD>().ok_or(TokenError::Damaged)?;
        self.check_head(head)?;
        let open = |cipher: &LessSafeKey| {
            decode(cipher.open_in_place(nonce(), Aad::from(head), sealed).ok()?)
        };
        self.cipher.as_deref().and_then(open).ok_or(TokenError::Damaged)
    }

    fn check_head(&self, head: &[u8; HEAD]) -> Result<(), TokenError> {
        match head {
            _ if checksum(head) != head[13..] => Err(TokenError::Damaged),
            _ if head[0] != VERSION => Err(TokenError::Version(head[0])),
            _ if head[1..5] != self.head[1..5] => Err(TokenError::OtherStream),
            _ if head[5..9] != self.head[5..9] => Err(TokenError::OtherTopic),
            _ if head[9..13] != self.head[9..13] => Err(TokenError::TopicRemade),
            _ => Ok(()),
        }
    }
}

fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

/// Returns a 4-byte hash of a stream name, topic or topic ID. Resume tokens store these hashes, so
/// that the server can reject a token from another stream or topic.
fn short_hash(kind: &str, what: &[u8]) -> [u8; 4] {
    first(&Sha256::new().chain_update(kind).chain_update([0]).chain_update(what).finalize())
}

/// Returns the checksum of a header's first 13 bytes.
fn checksum(head: &[u8; HEAD]) -> [u8; 3] {
    first(&Sha256::new().chain_update(b"head").chain_update(&head[..13]).finalize())
}

/// Encodes a token's body as varints, fixed-size fields and length-prefixed strings.
pub(crate) fn write_body(out: &mut Vec<u8>, position: &RecordPosition, dedup: &DedupState) {
    varint(out, position.offset as u64);
    varint(out, u64::from(position.leader_epoch as u32));
    out.extend_from_slice(&position.contract.0);
    out.extend_from_slice(&position.fingerprint.0);

    // One bit for each optional field. The first flag is the lowest bit.
    let flags = [
        dedup.generation.is_some(),
        position.grants.is_some(),
        position.vacant > 0,
        position.shard.is_some(),
        position.snapshots_until.is_some(),
        position.snapshots_until.is_some_and(|end| end.mark.is_some()),
    ];
    out.push(flags.into_iter().rfold(0, |bits, flag| bits << 1 | u8::from(flag)));

    if let Some(grants) = position.grants {
        varint(out, grants);
    }
    if position.vacant > 0 {
        varint(out, position.vacant.into());
    }

    if let Some(Shard { index, count }) = position.shard {
        varint(out, index.into());
        varint(out, count.into());
    }
    if let Some(until) = position.snapshots_until {
        varint(out, until.offset as u64);
        if let Some(mark) = until.mark {
            out.extend_from_slice(&mark.0);
        }
    }

    out.extend_from_slice(&dedup.generation.map_or(0, Generation::bits).to_be_bytes());
    varint(out, dedup.lanes.len() as u64);
    for (lane, mark) in &dedup.lanes {
        text(out, lane);
        text(out, &mark.position);
        varint(out, mark.index);
        varint(out, u64::from(mark.part));
    }

    // Tokens of streams without rules omit these counts.
    if dedup.lanes.values().any(|mark| mark.shown > 0) {
        for mark in dedup.lanes.values() {
            varint(out, mark.shown);
        }
    }
}

/// Decodes a body that [`write_body`] encoded. Returns `None` if it is malformed.
pub(crate) fn decode(body: &[u8]) -> Option<(RecordPosition, DedupState)> {
    let mut body = TokenBody(body);
    let offset = i64::try_from(body.varint()?).ok()?;
    let leader_epoch = u32::try_from(body.varint()?).ok()? as i32;
    let contract = ContractHash(body.array()?);
    let fingerprint = Fingerprint(body.array()?);

    let [flags] = body.array()?;
    let [has_generation, has_grants, has_vacant, has_shard, has_snapshots, has_mark] =
        [1, 2, 4, 8, 16, 32].map(|bit| flags & bit != 0);
    let grants = if has_grants { Some(body.varint()?) } else { None };
    let vacant = if has_vacant { u32::try_from(body.varint()?).ok()? } else { 0 };
    let shard = if has_shard { Some(Shard::new(body.varint()?, body.varint()?)?) } else { None };
    let until = if has_snapshots { Some(i64::try_from(body.varint()?).ok()?) } else { None };
    let mark = if has_mark { Some(Fingerprint(body.array()?)) } else { None };
    let snapshots_until = until.map(|offset| SnapshotsEnd { offset, mark });
    let position = RecordPosition {
        offset,
        leader_epoch,
        contract,
        fingerprint,
        grants,
        vacant,
        shard,
        snapshots_until,
    };

    let generation = Generation::from_bits(u64::from_be_bytes(body.array()?));
    let mut dedup =
        DedupState { generation: has_generation.then_some(generation), lanes: Default::default() };
    for _ in 0..body.varint()? {
        let lane = body.text()?;
        let source_position = body.text()?;
        let index = body.varint()?;
        let part = u32::try_from(body.varint()?).ok()?;
        dedup.lanes.insert(lane, LaneMark { position: source_position, index, part, shown: 0 });
    }

    if !body.0.is_empty() {
        for mark in dedup.lanes.values_mut() {
            mark.shown = body.varint()?;
        }
    }
    body.0.is_empty().then_some((position, dedup))
}

/// Appends an unsigned LEB128 integer.
fn varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Appends a string with its length as a prefix.
fn text(out: &mut Vec<u8>, text: &str) {
    varint(out, text.len() as u64);
    out.extend_from_slice(text.as_bytes());
}

/// The unread remainder of a token's body.
struct TokenBody<'a>(&'a [u8]);

impl TokenBody<'_> {
    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (array, rest) = self.0.split_first_chunk::<N>()?;
        self.0 = rest;
        Some(*array)
    }

    fn varint(&mut self) -> Option<u64> {
        let mut number = 0;
        for shift in (0..64).step_by(7) {
            let [byte] = self.array()?;
            number |= u64::from(byte & 0x7f).checked_shl(shift)?;
            if byte < 0x80 {
                return Some(number);
            }
        }
        None
    }

    fn text(&mut self) -> Option<String> {
        let length = usize::try_from(self.varint()?).ok()?;
        let (text, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        String::from_utf8(text.to_vec()).ok()
    }
}
