//! Tests the event builder on simulated sequences of transactions. After any crash, it must produce
//! again exactly the records that follow the stored offset.

use highwater_connector::{
    Generation, OtherKey, RecordKind, RecordPath, Routing, SourceOffset, TableDescription,
};
use proptest::prelude::*;

use super::*;
use crate::error::code;
use crate::inventory::{Inventory, Publication};
use crate::name::TableName;
use crate::offset::{State, StoredOffset, TableProgress};
use crate::output::Output;
use crate::pgoutput::{OldTuple, RelationColumn, ReplicaIdentity, Tuple};
use crate::settings::Settings;
use crate::settings::filter::Filter;
use crate::tracking::{StoredRecords, Tracker};

fn offset(lsn: u64) -> StoredOffset {
    StoredOffset {
        state: State::Streaming,
        slot: Some("s".to_owned()),
        system_id: Some("7".to_owned()),
        timeline: Some(1),
        database: Some("d".to_owned()),
        lsn: Lsn(lsn),
        ..StoredOffset::default()
    }
}

fn engine_with(offset: &StoredOffset, descriptions: Vec<TableDescription>) -> EventBuilder {
    engine_of(&trail(), offset, descriptions)
}

fn trail() -> Routing {
    Routing::Trail("shop".to_owned())
}

fn tables() -> Routing {
    Routing::Tables("shop".to_owned())
}

fn engine_of(
    routing: &Routing,
    offset: &StoredOffset,
    descriptions: Vec<TableDescription>,
) -> EventBuilder {
    let filter = Filter::new("", "", "", r"public\.t0").unwrap();
    let mut settings = Settings { filter, ..Settings::sample() };
    settings.source.is_per_table = matches!(routing, Routing::Tables(_));
    settings.source.record_limit = 10_000;
    let output = Output::new(&settings, "d", Generation::from_bits(1), descriptions);
    let tables =
        (0..10).map(|oid| crate::inventory::Table::sample(oid, &format!("t{oid}"))).collect();
    let inventory =
        Inventory::new(tables, Some(Publication::sample(&[0, 1, 2, 3, 4])), &settings.filter);
    // The table state is not kept between runs, so each run takes the same baseline.
    let offset = StoredOffset { tables: None, publication: None, ..offset.clone() };
    let mut tracker = Tracker::load(&Arc::new(settings), StoredRecords::default(), offset).unwrap();
    tracker.migrate(&inventory, &Default::default(), |_| true);
    let mut delivery = Delivery::new(output, tracker);
    delivery.flush(&mut Vec::new());
    EventBuilder::new(delivery, ChangeLog::new(Vec::new()), Skipped::default())
}

fn engine(offset: &StoredOffset) -> EventBuilder {
    engine_with(offset, Vec::new())
}

/// Returns the Relation message for the test table `t<table>`, which has an id column and `width`
/// further columns. The table `t0` is not captured.
fn relation(table: u32, width: u32) -> Message {
    let column = |n: u32| RelationColumn {
        key: n == 0,
        name: if n == 0 { "id".to_owned() } else { format!("c{n}") },
        type_oid: 23,
        type_modifier: -1,
    };
    Message::Relation(Relation {
        oid: table,
        schema: "public".to_owned(),
        table: format!("t{table}"),
        identity: ReplicaIdentity::Default,
        columns: (0..=width).map(column).collect(),
    })
}

fn tuple(id: u32, width: u32) -> Tuple {
    let id = Cell::Text(Bytes::from(id.to_string()));
    Tuple(std::iter::once(id).chain((0..width).map(|_| Cell::Null)).collect())
}

fn insert(table: u32, id: u32, width: u32) -> Message {
    Message::Insert { relation: table, new: tuple(id, width) }
}

fn begin(commit: u64) -> Message {
    Message::Begin { commit_lsn: Lsn(commit), commit_time: PgTime(0), xid: 3 }
}

fn commit(commit: u64, end: u64) -> Message {
    let commit_lsn = Lsn(commit);
    let end_lsn = Lsn(end);
    Message::Commit { commit_lsn, end_lsn, commit_time: PgTime(0) }
}

/// A comparable summary of an output record.
#[derive(Clone, PartialEq, Debug)]
enum Out {
    Event { topic: String, id: String, version: Option<u32>, count: Option<u64>, value: String },
    Description(u32, String, u64),
}

fn run(engine: &mut EventBuilder, messages: &[Message]) -> Result<Vec<SourceItem>, ConnectorError> {
    let mut items = Vec::new();
    for message in messages {
        engine.apply(message, Lsn(1), &mut items)?;
    }
    Ok(items)
}

fn records(items: Vec<SourceItem>) -> Vec<SourceRecord> {
    let record = |item| match item {
        SourceItem::Record(record) => record,
        other => panic!("the engine gives records, and no idle position by itself: {other:?}"),
    };
    items.into_iter().map(record).collect()
}

fn shown(record: &SourceRecord) -> Out {
    let value = record.value.as_deref().unwrap_or(b"null");
    let value: serde_json::Value = serde_json::from_slice(value).unwrap();
    match &record.hw {
        Some(hw) => Out::Event {
            topic: record.topic.to_string(),
            id: hw.record_id().to_string(),
            version: hw.table_version,
            count: hw.count,
            value: format!(
                "{} {} {} {}",
                value["op"], value["before"], value["after"], value["ddl"]
            ),
        },
        None => {
            let description: TableDescription = serde_json::from_value(value).unwrap();
            let TableDescription { version, from_position, from_index, .. } = description;
            Out::Description(version, from_position, from_index)
        }
    }
}

fn reached(position: Option<Arc<dyn Position>>) -> Reached {
    let offset = stored(&position.unwrap().offset());
    (offset.lsn, offset.partial)
}

fn stored(offset: &SourceOffset) -> StoredOffset {
    StoredOffset::read(offset).unwrap()
}

#[test]
fn positions_inside_and_after_a_transaction() {
    let mut engine = engine(&offset(10));
    let messages = [begin(20), relation(1, 0), insert(1, 1, 0), insert(1, 2, 0), commit(20, 25)];
    let records = records(run(&mut engine, &messages).unwrap());
    let at = |n: usize| stored(&records[n].position.offset());
    // The description covers nothing, the first row the first event, the last row everything.
    assert_eq!((at(0).lsn, at(0).partial), (Lsn(10), None));
    let first = Partial { commit_lsn: Lsn(20), event_index: 1 };
    assert_eq!((at(1).lsn, at(1).partial), (Lsn(10), Some(first)));
    assert_eq!((at(2).lsn, at(2).partial), (Lsn(25), None));
    let boundaries: Vec<bool> = records.iter().map(|record| record.boundary).collect();
    assert_eq!(boundaries, [false, false, true]);
    let counts: Vec<_> = records.iter().filter_map(|r| r.hw.as_ref()).map(|hw| hw.count).collect();
    assert_eq!(counts, [None, Some(2)]);
}

#[test]
fn key_change_becomes_a_delete_and_a_create() {
    let key = |n: u32| Bytes::from(format!(r#"{{"id":{n}}}"#));
    let old = Some(OldTuple::Key(tuple(1, 1)));
    let new = tuple(2, 1);
    let delete = Message::Delete { relation: 1, old: OldTuple::Key(tuple(2, 1)) };
    let messages = [
        begin(20),
        relation(1, 1),
        Message::Update { relation: 1, old, new },
        delete,
        commit(20, 25),
    ];
    let mut engine = engine_of(&tables(), &offset(10), Vec::new());
    let records = records(run(&mut engine, &messages).unwrap());
    let seen: Vec<_> = records[1..]
        .iter()
        .map(|record| {
            let hw = record.hw.as_ref().unwrap();
            let op = record.value.as_deref().map(|value| {
                serde_json::from_slice::<serde_json::Value>(value).unwrap()["op"].to_string()
            });
            let partial = stored(&record.position.offset()).partial;
            let at = partial.map(|partial| partial.event_index);
            (hw.index, hw.part, op, record.key.clone().unwrap(), record.other_key.clone(), at)
        })
        .collect();
    let op = |op: &str| Some(format!("\"{op}\""));
    let expected = [
        (0, 0, op("d"), key(1), Some(OtherKey::New(key(2))), None),
        (0, 1, None, key(1), Some(OtherKey::New(key(2))), None),
        (0, 2, op("c"), key(2), Some(OtherKey::Old(key(1))), Some(1)),
        (1, 0, op("d"), key(2), None, Some(1)),
        // The last record of the transaction covers all of it.
        (1, 1, None, key(2), None, None),
    ];
    assert_eq!(seen, expected);
    assert!(records[1..].iter().all(|record| record.topic.as_ref() == "shop.public.t1"));
    assert!(records[1..].iter().all(|record| record.partition.is_none()));
    assert_eq!(records.last().unwrap().hw.as_ref().unwrap().count, Some(2));
}

#[test]
fn record_without_a_key_goes_to_partition_0() {
    let cascade = false;
    let restart_identity = false;
    let relations = vec![1];
    let truncate = Message::Truncate { relations, cascade, restart_identity };
    let mut engine = engine_of(&tables(), &offset(10), Vec::new());
    let out = run(&mut engine, &[begin(20), relation(1, 0), truncate, commit(20, 25)]).unwrap();
    let last = records(out).pop().unwrap();
    assert_eq!((last.key, last.partition), (None, Some(0)));
}

#[test]
fn changes_before_the_snapshot_point_are_skipped() {
    let mut offset = offset(10);
    let table = TableName::new("public", "t1");
    offset.snapshot = vec![TableProgress { table, point: Some(Lsn(30)), done: true }];
    let mut engine = engine(&offset);
    let transaction = |lsn| {
        [
            begin(lsn),
            relation(1, 0),
            insert(1, 1, 0),
            relation(2, 0),
            insert(2, 2, 0),
            commit(lsn, lsn + 1),
        ]
    };
    let below = records(run(&mut engine, &transaction(29)).unwrap());
    let rows = |records: &[SourceRecord]| records.iter().filter(|r| r.hw.is_some()).count();
    assert_eq!(rows(&below), 1);
    assert_eq!(below.last().unwrap().hw.as_ref().unwrap().count, Some(1));
    let at = records(run(&mut engine, &transaction(30)).unwrap());
    assert_eq!(rows(&at), 2);
}

#[test]
fn idle_position_waits_for_commits_and_stored_records() {
    let mut engine = engine(&offset(10));
    let nothing = (Lsn(10), None);
    assert!(engine.idle_position(nothing).is_none(), "nothing new");
    engine.reached(Lsn(15)).unwrap();
    assert_eq!(reached(engine.idle_position(nothing)), (Lsn(15), None));
    let _ = run(&mut engine, &[begin(20), relation(1, 0), insert(1, 1, 0)]).unwrap();
    engine.reached(Lsn(99)).unwrap();
    assert!(engine.idle_position(nothing).is_none(), "inside a transaction");
    let _ = run(&mut engine, &[commit(20, 25)]).unwrap();
    engine.reached(Lsn(30)).unwrap();
    assert!(engine.idle_position(nothing).is_none(), "a record is not stored");
    assert_eq!(reached(engine.idle_position((Lsn(25), None))), (Lsn(30), None));
    // The idle position also covers a transaction without captured events.
    let _ = run(&mut engine, &[begin(40), commit(40, 45)]).unwrap();
    assert_eq!(reached(engine.idle_position((Lsn(30), None))), (Lsn(45), None));
}

#[test]
fn partly_delivered_transaction_must_be_resent() {
    let mut partly = offset(10);
    partly.partial = Some(Partial { commit_lsn: Lsn(20), event_index: 2 });
    let code = |result: Result<Vec<SourceItem>, ConnectorError>| result.unwrap_err().code;
    assert_eq!(code(run(&mut engine(&partly), &[begin(30)])), code::TRANSACTION);
    assert_eq!(engine(&partly).reached(Lsn(21)).unwrap_err().code, code::TRANSACTION);
    assert!(engine(&partly).reached(Lsn(20)).is_ok());
    let shorter = [begin(20), relation(1, 0), insert(1, 1, 0), insert(1, 2, 0), commit(20, 25)];
    assert_eq!(code(run(&mut engine(&partly), &shorter)), code::TRANSACTION);
}

#[test]
fn repeated_description_does_not_rewind_the_position() {
    let mut partly = offset(10);
    let partial = Partial { commit_lsn: Lsn(20), event_index: 2 };
    partly.partial = Some(partial);
    let messages = [begin(20), relation(1, 0), insert(1, 1, 0), insert(1, 2, 0), insert(1, 3, 0)];
    let description = records(run(&mut engine(&partly), &messages).unwrap()).swap_remove(0);
    assert_eq!(description.kind, RecordKind::TableDescription);
    assert_eq!(stored(&description.position.offset()).partial, Some(partial));
}

#[test]
fn unexpected_messages_are_rejected() {
    let refused = |messages: &[Message]| {
        let code = run(&mut engine(&offset(10)), messages).unwrap_err().code;
        assert_eq!(code, code::STREAM, "{messages:?}");
    };
    refused(&[Message::StreamStart { xid: 1, first: true }]);
    refused(&[begin(20), begin(30)]);
    refused(&[commit(20, 25)]);
    refused(&[begin(20), insert(1, 1, 0)]);
    refused(&[relation(1, 0), insert(1, 1, 0)]);
}

#[test]
fn oversized_row_fails_only_in_a_captured_table() {
    let cut = |table: u32| {
        let mut wire = vec![b'I'];
        wire.extend(table.to_be_bytes());
        wire.extend(b"N\0\x02t\0\0\0\x0242t");
        let mut engine = engine(&offset(10));
        let _ = run(&mut engine, &[begin(20), relation(table, 1)]).unwrap();
        engine.apply_oversized(Bytes::from(wire), 99_999, &mut Vec::new())
    };
    let error = cut(1).unwrap_err();
    assert_eq!(error.code, code::TOO_LARGE);
    assert!(error.what.contains("public.t1") && error.what.contains(r#"{"id":42}"#), "{error}");
    assert!(error.what.contains("99999"), "{error}");
    assert!(cut(0).is_ok());
}

#[test]
fn a_skipped_row_has_no_key_if_a_transform_may_mask_it() {
    for (path, has_key) in [(RecordPath::Direct, true), (RecordPath::Transformed, false)] {
        let mut settings = Settings::sample();
        settings.source.is_per_table = false;
        settings.source.record_limit = 10_000;
        settings.source.options.path = path;
        let mut engine = engine(&offset(10));
        engine.delivery.output = Output::new(&settings, "d", Generation::from_bits(1), Vec::new());
        engine.delivery.output.shared.is_tolerant = true;
        let mut items = run(&mut engine, &[begin(20), relation(1, 1)]).unwrap();
        let wire = Bytes::from_static(b"I\0\0\0\x01N\0\x02t\0\0\0\x0242t");
        engine.apply_oversized(wire, 99_999, &mut items).unwrap();
        assert_eq!(engine.delivery.output.shared.skipped[0].key.is_some(), has_key);
        items.extend(run(&mut engine, &[commit(20, 21)]).unwrap());
        let gap = records(items).into_iter().rfind(|record| record.hw.is_some()).unwrap();
        assert_eq!(gap.key.is_some(), has_key);
    }
}

/// One change within a simulated transaction.
#[derive(Clone, Debug)]
enum Step {
    Insert(u32),
    Delete(u32),
    Rekey(u32),
    Truncate,
    /// Changes the number of columns of a table. The stream shows the new columns with the table's
    /// next row.
    Widen(u32, u32),
}

fn step() -> impl Strategy<Value = Step> {
    let table = || 0..3_u32;
    prop_oneof![
        4 => table().prop_map(Step::Insert),
        2 => table().prop_map(Step::Delete),
        1 => table().prop_map(Step::Rekey),
        1 => Just(Step::Truncate),
        2 => (table(), 0..3_u32).prop_map(|(table, width)| Step::Widen(table, width)),
    ]
}

/// A simulated sequence of transactions, each given as a list of changes.
type History = Vec<Vec<Step>>;

fn history() -> impl Strategy<Value = History> {
    prop::collection::vec(prop::collection::vec(step(), 0..6), 0..6)
}

/// Counts the inserts, deletes and key changes of these tables. Each produces at least one record.
fn row_changes(history: &History, tables: &[u32]) -> usize {
    let is_counted = |step: &&Step| match step {
        Step::Insert(table) | Step::Delete(table) | Step::Rekey(table) => tables.contains(table),
        Step::Truncate | Step::Widen(..) => false,
    };
    history.iter().flatten().filter(is_counted).count()
}

fn commit_lsn(n: usize) -> u64 {
    100 + 10 * u64::try_from(n).unwrap()
}

/// Returns the pgoutput messages that a server would send for `history` when replication starts at
/// `from`.
///
/// As on a real server, a Relation message precedes the first row that needs it.
fn sent(history: &History, from: Lsn) -> Vec<Message> {
    let mut widths = [0_u32; 3];
    let mut told = [None; 3];
    let mut messages = Vec::new();
    for (n, steps) in history.iter().enumerate() {
        let lsn = commit_lsn(n);
        let mut transaction = vec![begin(lsn)];
        for (id, step) in (0_u32..).zip(steps) {
            let mut tell = |table: u32, transaction: &mut Vec<Message>| {
                let at = usize::try_from(table).unwrap();
                if lsn >= from.0 && told[at] != Some(widths[at]) {
                    transaction.push(relation(table, widths[at]));
                    told[at] = Some(widths[at]);
                }
                widths[at]
            };
            match *step {
                Step::Insert(table) => {
                    let width = tell(table, &mut transaction);
                    transaction.push(insert(table, id, width));
                }
                Step::Delete(table) => {
                    let width = tell(table, &mut transaction);
                    let old = OldTuple::Key(tuple(id, width));
                    transaction.push(Message::Delete { relation: table, old });
                }
                Step::Rekey(table) => {
                    let width = tell(table, &mut transaction);
                    let old = Some(OldTuple::Key(tuple(id, width)));
                    let new = tuple(id + 100, width);
                    transaction.push(Message::Update { relation: table, old, new });
                }
                Step::Truncate => {
                    for table in 0..3 {
                        tell(table, &mut transaction);
                    }
                    let cascade = false;
                    let restart_identity = false;
                    let relations = vec![0, 1, 2];
                    transaction.push(Message::Truncate { relations, cascade, restart_identity });
                }
                Step::Widen(table, width) => widths[usize::try_from(table).unwrap()] = width,
            }
        }

        transaction.push(commit(lsn, lsn + 5));
        if lsn >= from.0 {
            messages.extend(transaction);
        }
    }
    messages
}

proptest! {
    #![proptest_config(highwater_testkit::config(250))]

    #[test]
    fn restart_produces_exactly_the_remaining_records(
        routing in prop_oneof![Just(trail()), Just(tables())],
        history in history(),
        point in 95..140_u64,
        crashes in prop::collection::vec((any::<prop::sample::Index>(), any::<prop::sample::Index>()), 1..5),
    ) {
        let mut begin = offset(90);
        let table = TableName::new("public", "t2");
        begin.snapshot = vec![TableProgress { table, point: Some(Lsn(point)), done: true }];
        let messages = sent(&history, begin.lsn);
        let mut first = engine_of(&routing, &begin, Vec::new());
        let whole = records(run(&mut first, &messages).unwrap());
        let events: Vec<&SourceRecord> = whole.iter().filter(|record| record.hw.is_some()).collect();
        // The snapshot may cover the changes of `t2`.
        prop_assert!(events.len() >= row_changes(&history, &[1]));
        let mut descriptions: Vec<TableDescription> = Vec::new();
        let (mut least, mut from) = (0, begin);
        for (read, acknowledged) in crashes {
            // A run reads some messages, and some of its records are acknowledged, in order.
            let messages = sent(&history, from.lsn);
            let messages = &messages[..read.index(messages.len() + 1)];
            let mut engine = engine_of(&routing, &from, descriptions.clone());
            let out = records(run(&mut engine, messages).unwrap());
            let written = &out[..acknowledged.index(out.len() + 1)];
            let got: Vec<Out> = written.iter().filter(|r| r.hw.is_some()).map(shown).collect();
            let expected: Vec<Out> =
                events[least..].iter().take(got.len()).map(|record| shown(record)).collect();
            prop_assert_eq!(&got, &expected);
            // An offset covers all parts of an event or none, so they are repeated together.
            least += got.len();
            while events.get(least).and_then(|next| next.hw.as_ref()).is_some_and(|hw| hw.part > 0) {
                least -= 1;
            }
            for record in written.iter().filter(|record| record.hw.is_none()) {
                descriptions.push(serde_json::from_slice(record.value.as_deref().unwrap()).unwrap());
            }
            if let Some(last) = written.last() {
                from = StoredOffset { snapshot: from.snapshot, ..stored(&last.position.offset()) };
            }
        }
        // The final run delivers the rest, and each description was written once.
        let out = records(
            run(&mut engine_of(&routing, &from, descriptions.clone()), &sent(&history, from.lsn)).unwrap(),
        );
        let rest: Vec<Out> = out.iter().filter(|record| record.hw.is_some()).map(shown).collect();
        let expected: Vec<Out> = events[least..].iter().map(|record| shown(record)).collect();
        prop_assert_eq!(rest, expected);
        for record in out.iter().filter(|record| record.hw.is_none()) {
            descriptions.push(serde_json::from_slice(record.value.as_deref().unwrap()).unwrap());
        }
        let first: Vec<TableDescription> = whole
            .iter()
            .filter(|record| record.hw.is_none())
            .map(|record| serde_json::from_slice(record.value.as_deref().unwrap()).unwrap())
            .collect();
        prop_assert_eq!(descriptions, first);
    }

    /// Checks that each record has a unique id, and that sorting the ids as text gives the order of
    /// the records.
    ///
    /// See rule P5 in `internals/invariants.md`.
    #[test]
    fn identities_are_in_order(
        routing in prop_oneof![Just(trail()), Just(tables())],
        history in history(),
    ) {
        let begin = offset(90);
        let mut engine = engine_of(&routing, &begin, Vec::new());
        let whole = records(run(&mut engine, &sent(&history, begin.lsn)).unwrap());
        let places: Vec<(String, u64, u32)> = whole
            .iter()
            .filter_map(|record| record.hw.as_ref())
            .map(|hw| (hw.position.clone(), hw.index, hw.part))
            .collect();
        prop_assert!(places.len() >= row_changes(&history, &[1, 2]), "{:?}", places);
        prop_assert!(places.windows(2).all(|pair| pair[0] < pair[1]), "{:?}", places);
    }
}

#[test]
fn outbox_messages_leave_the_changes_alone_and_keep_their_identity() {
    let message = |prefix: &str| Message::Logical {
        transactional: true,
        lsn: Lsn(15),
        prefix: prefix.to_owned(),
        content: Bytes::from_static(b"{}"),
    };
    let stream = [
        begin(20),
        message("billing"),
        relation(1, 0),
        insert(1, 1, 0),
        insert(1, 2, 0),
        message("other"),
        message("billing"),
        commit(20, 25),
    ];
    let events = |offset: &StoredOffset| {
        let mut engine = engine(offset);
        let settings = Arc::make_mut(&mut engine.delivery.output.settings);
        settings.outbox_prefixes = vec!["billing".to_owned()];
        let records = records(run(&mut engine, &stream).unwrap());
        let headers = records.into_iter().filter_map(|record| record.hw);
        Vec::from_iter(
            headers.map(|hw| (hw.lane.as_deref() == Some(LANE), hw.index, hw.part, hw.count)),
        )
    };

    let whole = events(&offset(10));
    let first = [(false, 0, 1, Some(1)), (true, 0, 0, None)];
    let rest = [(false, 1, 3, Some(2)), (true, 1, 0, Some(2))];
    assert_eq!(whole, [first, rest].concat());

    let resumed = StoredOffset { partial: partial(Lsn(20), 1), ..offset(10) };
    assert_eq!(events(&resumed), rest);
}
