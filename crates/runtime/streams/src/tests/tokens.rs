//! Tests that each kind of invalid resume token is rejected with its own error.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use highwater_cdc::decode::DedupState;
use highwater_connector::{Generation, Hw};
use proptest::prelude::*;
use uuid::Uuid;

use super::trails::hw;
use crate::position::fingerprint::Fingerprint;
use crate::position::query::{Begin, ConnectionRequest};
use crate::position::token::{RecordPosition, Sealer, SnapshotsEnd, TokenError};
use crate::resource::contract::ContractHash;
use crate::resource::qos::QualityOfService;
use crate::source::log::TopicPartition;

fn place() -> RecordPosition {
    RecordPosition {
        grants: None,
        vacant: 0,
        shard: None,
        snapshots_until: None,
        offset: 1_234_567,
        leader_epoch: 3,
        contract: ContractHash([9; 8]),
        fingerprint: Fingerprint([5; 8]),
    }
}

fn dedup() -> DedupState {
    let mut dedup = DedupState::default();
    dedup.advance(&hw(0x01A2_B3C8, 4));
    dedup.advance(&Hw { lane: Some("other".to_owned()), part: 2, ..hw(7, 300) });
    dedup
}

fn sealer() -> Sealer {
    Sealer::new("orders", &TopicPartition::first("shop"), Uuid::from_u128(1))
}

#[test]
fn the_token_of_a_record_never_changes() {
    // A change of this text makes every stored position invalid.
    assert_eq!(
        sealer().seal(&place(), &dedup()),
        "AV-NLG7OhIB8v3BkhlOlyomThUu_RcXPLYva_azuwxNajGuupdhYT5GQslycG8bLA88hFtfdsuk7Mz0-Iy3gGjVYRoBJtFYKF76l-72KRNe3Y64k2OQUSHU2jE2dJ7JCjiSmKZP9FSgSBTVffWRhrA"
    );
    assert_eq!(sealer().open(&sealer().seal(&place(), &dedup())), Ok((place(), dedup())));
}

#[test]
fn token_of_another_stream_or_topic_gets_a_specific_error() {
    let token = sealer().seal(&place(), &dedup());
    let id = Uuid::from_u128(1);
    let open = |stream, topic, id| {
        Sealer::new(stream, &TopicPartition::first(topic), id).open(&token).unwrap_err()
    };
    assert_eq!(open("orders2", "shop", id), TokenError::OtherStream);
    assert_eq!(open("orders", "shop2", id), TokenError::OtherTopic);
    assert_eq!(open("orders", "shop", Uuid::from_u128(2)), TokenError::TopicRemade);
}

#[test]
fn any_flipped_bit_is_detected_as_damage() {
    let bytes = URL_SAFE_NO_PAD.decode(sealer().seal(&place(), &dedup())).unwrap();
    for at in 0..bytes.len() * 8 {
        let mut flipped = bytes.clone();
        flipped[at / 8] ^= 1 << (at % 8);
        let token = URL_SAFE_NO_PAD.encode(flipped);
        assert_eq!(sealer().open(&token), Err(TokenError::Damaged), "bit {at}");
    }
}

#[test]
fn any_changed_character_is_detected_as_damage() {
    let token = sealer().seal(&place(), &dedup());
    for at in 0..token.len() {
        for other in ["A", "B", "_", "-", "9", "=", "%", "+", " ", "é"] {
            let mut changed = token.clone();
            changed.replace_range(at..=at, other);
            if changed != token {
                assert_eq!(sealer().open(&changed), Err(TokenError::Damaged), "{at} {other}");
            }
        }
    }
}

#[test]
fn truncated_or_extended_token_is_detected_as_damage() {
    let token = sealer().seal(&place(), &dedup());
    for length in 0..token.len() {
        assert_eq!(sealer().open(&token[..length]), Err(TokenError::Damaged), "{length}");
        assert_eq!(sealer().open(&token[length + 1..]), Err(TokenError::Damaged), "{length}");
    }
    let long = token.repeat(1_000);
    for other in [format!("{token}="), format!("{token}{token}"), format!(" {token}"), long] {
        assert_eq!(sealer().open(&other), Err(TokenError::Damaged));
    }
}

#[test]
fn token_needs_no_percent_encoding() {
    let token = sealer().seal(&place(), &dedup());
    assert!(token.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)));
}

fn begin(value: &str) -> Result<Begin, &'static str> {
    let pairs = [("begin".to_owned(), value.to_owned())];
    ConnectionRequest::parse(&pairs, QualityOfService::ExactlyOnce)
        .map(|request| request.begin)
        .map_err(|error| error.code)
}

#[test]
fn begin_accepts_only_well_formed_values() {
    let token = sealer().seal(&place(), &dedup());
    assert_eq!(begin("earliest"), Ok(Begin::Earliest));
    assert_eq!(begin("now"), Ok(Begin::Now));
    assert_eq!(begin(&token), Ok(Begin::Position(token.clone())));
    assert_eq!(begin("2026-07-13T04:00:01"), Err("begin_malformed"));
    // A generic encoder applied twice may escape even a dash.
    let twice = format!("{}%2D{}", &token[..40], &token[40..]);
    for malformed in ["", "latest", "NOW", "0", &format!("{token} "), &format!("{token}="), &twice]
    {
        assert_eq!(begin(malformed), Err("begin_malformed"), "{malformed}");
    }
}

#[test]
fn parameters_are_known_given_once_and_never_weaken_the_stream() {
    let parse = |query: &[(&str, &str)], default| {
        let pairs: Vec<(String, String)> =
            query.iter().map(|(n, v)| ((*n).to_owned(), (*v).to_owned())).collect();
        ConnectionRequest::parse(&pairs, default).map_err(|error| error.code)
    };
    let exactly = QualityOfService::ExactlyOnce;
    let at_most = QualityOfService::AtMostOnce;
    let repeated = [("begin", "now"), ("begin", "now")];
    assert_eq!(parse(&repeated, exactly), Err("parameter_repeated"));
    assert_eq!(parse(&[("ongone", "next")], exactly), Err("parameter_unknown"));
    assert_eq!(parse(&[("onGone", "skip")], exactly), Err("parameter_malformed"));
    assert_eq!(parse(&[("qualityOfService", "best")], exactly), Err("parameter_malformed"));
    let weaker = [("qualityOfService", "atLeastOnce")];
    assert_eq!(parse(&weaker, exactly), Err("quality_of_service_weaker"));
    let stricter = parse(&weaker, at_most).unwrap();
    assert_eq!(stricter.quality_of_service, QualityOfService::AtLeastOnce);
    assert_eq!(stricter.on_gone, crate::resource::qos::OnGone::Fail);
    assert_eq!(parse(&[], at_most).unwrap().on_gone, crate::resource::qos::OnGone::Next);
}

proptest! {
    #![proptest_config(highwater_testkit::config(256))]

    #[test]
    fn every_sealed_token_opens_to_its_input(
        offset in 0..i64::MAX,
        leader_epoch in any::<i32>(),
        contract in any::<[u8; 8]>(),
        fingerprint in any::<[u8; 8]>(),
        generation in any::<u64>(),
        lanes in proptest::collection::vec((".{0,9}", ".{0,40}", any::<u64>(), any::<u32>()), 0..6),
    ) {
        let place = RecordPosition { grants: Some(u64::MAX), vacant: 300,
            shard: crate::position::shard::Shard::parse("200/1024"),
            snapshots_until: Some(SnapshotsEnd { offset: i64::MAX, mark: Some(Fingerprint(contract)) }),
            offset,
            leader_epoch,
            contract: ContractHash(contract),
            fingerprint: Fingerprint(fingerprint),
        };
        let mut dedup = DedupState::default();
        for (lane, position, index, part) in lanes {
            let generation = Generation::from_bits(generation);
            dedup.advance(&Hw { generation, lane: Some(lane), position, index, part, ..hw(0, 0) });
        }
        let token = sealer().seal(&place, &dedup);
        prop_assert_eq!(sealer().open(&token), Ok((place, dedup)));
    }

    #[test]
    fn random_text_is_not_a_valid_token(text in ".{0,300}") {
        prop_assert_eq!(sealer().open(&text), Err(TokenError::Damaged));
    }

    #[test]
    fn random_bytes_are_not_a_valid_token(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
        let token = URL_SAFE_NO_PAD.encode(bytes);
        prop_assert!(sealer().open(&token).is_err());
    }
}

#[test]
fn shard_and_snapshot_fields_have_a_stable_layout() {
    let shard = crate::position::shard::Shard::parse("1/3");
    let snapshots_until = Some(SnapshotsEnd { offset: 300, mark: None });
    let mut body = Vec::new();
    let place = RecordPosition { shard, snapshots_until, ..place() };
    crate::position::token::write_body(&mut body, &place, &DedupState::default());
    assert!(body.ends_with(&[24, 1, 3, 0xAC, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0]), "{body:?}");
}
