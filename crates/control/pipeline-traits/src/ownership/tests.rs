use std::collections::BTreeMap;

use serde_json::json;

use super::claims::{TopicClaims, TopicRole, table_topics};
use super::verdict::{KeepReason, RecordAuthor, TopicEvidence, TopicVerdicts};
use crate::kind::Settings;
use crate::topology::{TopicUse, TopicUser, TopicUserKind, Topology};

const TRAIL_TOPICS: [&str; 4] = ["shop", "shop.schema", "shop.signals", "shop.state"];

fn settings(pairs: &[(&str, &str)]) -> Settings {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

/// A pipeline that has run, and whose topics are empty and have no record of their creation.
struct Shop {
    claims: TopicClaims,
    evidence: BTreeMap<String, TopicEvidence>,
    others: Topology,
}

impl Shop {
    fn new() -> Self {
        let connectors = ["shop".to_owned(), "shop-hook".to_owned()].into();
        let mut claims = TopicClaims { connectors, has_run: true, ..TopicClaims::default() };
        claims.add_trail("shop");

        let mut shop = Self { claims, evidence: BTreeMap::new(), others: Topology::default() };
        for topic in TRAIL_TOPICS {
            shop.topic(topic).id = format!("id of {topic}");
        }
        shop
    }

    fn topic(&mut self, name: &str) -> &mut TopicEvidence {
        self.evidence.entry(name.to_owned()).or_default()
    }

    fn verdicts(&self) -> TopicVerdicts {
        TopicVerdicts::decide(&self.claims, &self.evidence, &self.others)
    }

    fn deletable(&self) -> Vec<String> {
        self.verdicts().deletable.into_keys().collect()
    }

    fn reason(&self, topic: &str) -> Option<KeepReason> {
        self.verdicts().kept.remove(topic)
    }
}

#[test]
fn the_settings_of_a_source_that_has_run_prove_only_its_exact_topics() {
    let mut shop = Shop::new();
    shop.topic("shop.payments").authors.insert(RecordAuthor::Source);
    assert_eq!(shop.deletable(), TRAIL_TOPICS);

    shop.claims.has_run = false;
    shop.topic("shop").authors.insert(RecordAuthor::Source);
    shop.topic("shop.state").owner = Some("shop".to_owned());
    assert_eq!(shop.deletable(), ["shop.state"]);
}

#[test]
fn a_pipeline_that_records_creations_keeps_a_topic_that_it_only_found() {
    let mut shop = Shop::new();
    shop.topic("shop.schema").creator = Some("shop".to_owned());
    shop.topic("shop").authors.insert(RecordAuthor::Source);

    assert_eq!(shop.deletable(), ["shop", "shop.schema"]);
    assert_eq!(shop.reason("shop.signals"), Some(KeepReason::Unproven));
}

#[test]
fn the_records_of_a_topic_decide_by_its_role() {
    use RecordAuthor::{Sink, Source, Unknown};
    let foreign = || Some(KeepReason::ForeignRecords);
    let own_letter = || Sink("shop-hook".to_owned());
    for (role, authors, expected) in [
        (TopicRole::Changes, vec![], Some(KeepReason::Unproven)),
        (TopicRole::Changes, vec![Source], None),
        (TopicRole::Changes, vec![Source, Unknown], foreign()),
        (TopicRole::Changes, vec![Unknown], foreign()),
        (TopicRole::Routed, vec![Source, Unknown], foreign()),
        (TopicRole::Routed, vec![Unknown], Some(KeepReason::Unproven)),
        (TopicRole::DeadLetters, vec![own_letter()], None),
        (TopicRole::DeadLetters, vec![own_letter(), Sink("crm".to_owned())], foreign()),
        (TopicRole::DeadLetters, vec![own_letter(), Unknown], foreign()),
        (TopicRole::DeadLetters, vec![Source], Some(KeepReason::Unproven)),
    ] {
        let mut shop = Shop::new();
        shop.claims.add("other", role, false);
        shop.topic("other").authors.extend(authors.clone());
        assert_eq!(shop.reason("other"), expected, "{role:?} with {authors:?}");
    }
}

#[test]
fn another_creator_a_hold_or_a_failed_read_keeps_a_topic() {
    let mut shop = Shop::new();
    shop.topic("shop").hold = Some("audit".to_owned());
    shop.topic("shop.schema").failure = Some("denied".to_owned());
    shop.topic("shop.signals").creator = Some("crm".to_owned());
    shop.topic("shop.state").owner = Some("crm".to_owned());
    assert!(shop.deletable().is_empty());
}

#[test]
fn an_interrupted_removal_does_not_delete_a_recreated_topic() {
    let mut shop = Shop::new();
    shop.claims.has_run = false;
    shop.claims.proven_ids = ["id of shop.state".to_owned(), "earlier id".to_owned()].into();
    assert_eq!(shop.deletable(), ["shop.state"]);
}

#[test]
fn every_kind_of_reader_keeps_the_trail_and_its_descriptions() {
    for reader in [
        TopicUser::connector("a", &settings(&[("topics", "crm, shop")])),
        TopicUser::connector("a", &settings(&[("topics.regex", "sh.p|crm")])),
        TopicUser::stream("a", &json!({ "source": { "trail": "shop" } })),
        TopicUser::group("a", ["shop".to_owned()].into()),
    ] {
        let expected = KeepReason::Used(TopicUse::Read(reader.kind, "a".to_owned()));
        let mut shop = Shop::new();
        shop.others.users.push(reader);

        assert_eq!(shop.reason("shop"), Some(expected));
        assert_eq!(shop.deletable(), ["shop.signals", "shop.state"]);
    }
}

#[test]
fn another_connectors_settings_keep_the_topics_that_they_name() {
    let mut shop = Shop::new();
    let dead_letters = settings(&[("errors.deadletterqueue.topic.name", "shop.signals")]);
    shop.others.users.push(TopicUser::connector("a", &dead_letters));
    assert_eq!(shop.deletable(), ["shop", "shop.schema", "shop.state"]);

    shop.others.users.push(TopicUser::connector("b", &settings(&[("topic.prefix", "shop")])));
    assert!(shop.deletable().is_empty());
}

#[test]
fn a_reader_that_cannot_be_seen_keeps_every_topic() {
    let mut shop = Shop::new();
    shop.others.hidden_groups = Some("denied".to_owned());
    assert!(shop.deletable().is_empty());

    let mut shop = Shop::new();
    shop.others.hides_parts = true;
    assert!(shop.deletable().is_empty());

    let mut shop = Shop::new();
    shop.others.users.push(TopicUser::connector("a", &settings(&[("topics", "${env:TOPICS}")])));
    let expected = TopicUse::PossiblyRead(TopicUserKind::Connector, "a".to_owned());
    assert_eq!(shop.reason("shop.state"), Some(KeepReason::Used(expected)));
}

#[test]
fn described_tables_have_exact_topics() {
    let tables = ["dbo.\"order lines\"".to_owned()];
    let topics = |pairs| Vec::from_iter(table_topics("shop", &settings(pairs), &tables));
    assert_eq!(topics(&[]), ["shop.dbo.order_lines"]);
    assert_eq!(
        topics(&[("database.names", "a, b")]),
        ["shop.a.dbo.order_lines", "shop.b.dbo.order_lines"]
    );
}
