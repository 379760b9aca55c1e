//! The scenarios. [`suite!`](crate::suite) makes a test of each.
//!
//! Every scenario ends with the checks that the [crate documentation](crate) lists, and asserts here only what
//! those do not cover.

use std::sync::LazyLock;

use proptest::test_runner::{Config, TestCaseError, TestRunner};
use tokio::runtime::Runtime;

use crate::event::{Op, unqualified};
use crate::fault::Fault;
use crate::model::{ADDED, CUSTOMERS, INVOICES, TABLES};
use crate::pipeline::{MARKERS, Pipeline};
use crate::verify::Guarantee;
use crate::{Database, Options, Routing, TableFilter, history};

pub(crate) const ROUTINGS: [Routing; 2] = [Routing::Trail, Routing::Tables];

/// The histories of each of the four properties. `HW_CASES` and `HW_SCALE` change the number.
const HISTORIES: u32 = 4;

/// The runtime is never shut down, because the threads of a crashed task may still use it.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().expect("a runtime"));
    RUNTIME.block_on(future)
}

pub(crate) async fn check<D: Database>(pipeline: Pipeline<D>) {
    pipeline.finish().await.unwrap_or_else(|violation| panic!("{violation}"));
}

/// Commits an insert, an update and a delete to each table, which must have the rows 1 and 2 and no row 100.
async fn change_every_table<D: Database>(pipeline: &mut Pipeline<D>) {
    for table in TABLES {
        pipeline
            .commit(|model| vec![model.insert(table, 100), model.update(table, 1, "label")])
            .await;
        pipeline
            .commit(|model| vec![model.update(table, 1, "secret"), model.delete(table, 2)])
            .await;
    }
}

/// Existing rows are delivered once, between marks on a trail. A restart after the snapshot does not repeat it.
pub fn snapshot<D: Database>() {
    block_on(async {
        for routing in ROUTINGS {
            let options = Options { routing, snapshot: true, ..Options::default() };
            let mut pipeline = Pipeline::<D>::new(options).await;
            pipeline.fill(7).await;
            pipeline.catch_up().await;
            let pending = pipeline.log().pending();
            pipeline.crash(pending, pending);
            change_every_table(&mut pipeline).await;
            pipeline.catch_up().await;

            let mut expected = vec![Op::Read; 7];
            if routing == Routing::Trail {
                expected = [&[Op::SnapshotBegin], &expected[..], &[Op::SnapshotEnd]].concat();
            }
            expected.extend([Op::Create, Op::Update, Op::Update, Op::Delete]);
            expected.extend((routing == Routing::Tables).then_some(Op::Tombstone));
            for table in TABLES {
                assert_eq!(pipeline.operations(table), expected, "{table}, {routing:?}");
            }
            check(pipeline).await;
        }
    });
}

/// Inserts, updates, NULLs, deletes and `TRUNCATE` arrive in commit order. A rolled-back transaction does not.
pub fn each_operation<D: Database>() {
    block_on(async {
        for routing in ROUTINGS {
            let mut pipeline = Pipeline::<D>::new(Options { routing, ..Options::default() }).await;
            pipeline.start().await;
            pipeline.fill(3).await;
            change_every_table(&mut pipeline).await;
            pipeline
                .roll_back(|model| vec![model.insert(INVOICES, 9), model.delete(CUSTOMERS, 1)])
                .await;
            pipeline
                .commit(|model| {
                    vec![model.set_null(INVOICES, 3, "label"), model.insert(CUSTOMERS, 2)]
                })
                .await;
            pipeline.truncate(CUSTOMERS).await;
            pipeline.commit(|model| vec![model.insert(CUSTOMERS, 1)]).await;
            check(pipeline).await;
        }
    });
}

/// A key change on a trail is one update with both keys.
pub fn key_change_on_a_trail<D: Database>() {
    block_on(key_change::<D>(Routing::Trail, &[(Op::Update, 0)]));
}

/// A key change on a table's topic is a delete, a tombstone and a create: three parts of one event.
pub fn key_change_on_table_topics<D: Database>() {
    let parts = [(Op::Delete, 0), (Op::Tombstone, 1), (Op::Create, 2)];
    block_on(key_change::<D>(Routing::Tables, &parts));
}

async fn key_change<D: Database>(routing: Routing, expected: &[(Op, u32)]) {
    let mut pipeline = Pipeline::<D>::new(Options { routing, ..Options::default() }).await;
    pipeline.start().await;
    pipeline.commit(|model| vec![model.insert(CUSTOMERS, 1)]).await;
    pipeline.commit(|model| vec![model.change_key(CUSTOMERS, 1, 2)]).await;
    pipeline.catch_up().await;
    let parts = pipeline.delivered(CUSTOMERS).split_off(1);
    let found: Vec<_> = parts.iter().map(|part| (part.event.op, part.hw.part)).collect();
    assert_eq!(found, expected);
    for part in &parts {
        assert_eq!((&part.hw.position, part.hw.index), (&parts[0].hw.position, parts[0].hw.index));
    }
    check(pipeline).await;
}

/// An added column starts a new table version. A trail also has a DDL record between the two versions' rows.
pub fn schema_change<D: Database>() {
    block_on(async {
        for routing in ROUTINGS {
            let mut pipeline = Pipeline::<D>::new(Options { routing, ..Options::default() }).await;
            pipeline.start().await;
            pipeline.commit(|model| vec![model.insert(CUSTOMERS, 1)]).await;
            pipeline.add_column(CUSTOMERS).await;
            pipeline
                .commit(|model| vec![model.insert(CUSTOMERS, 2), model.update(CUSTOMERS, 1, ADDED)])
                .await;
            pipeline.catch_up().await;

            let mut expected = vec![Op::Create, Op::Ddl, Op::Create, Op::Update];
            expected.retain(|op| *op != Op::Ddl || routing == Routing::Trail);
            assert_eq!(pipeline.operations(CUSTOMERS), expected);
            let descriptions = pipeline.log().descriptions();
            let columns = |version| {
                let mut found = descriptions.iter().filter(|it| Some(it.version) == version);
                let found = found.find(|it| unqualified(&it.table) == CUSTOMERS);
                found.map(|description| description.columns.len())
            };
            let rows =
                pipeline.delivered(CUSTOMERS).into_iter().filter(|it| it.event.op != Op::Ddl);
            let widths: Vec<_> = rows.map(|row| columns(row.hw.table_version)).collect();
            assert_eq!(widths, [Some(3), Some(4), Some(4)], "the columns of each row's version");
            check(pipeline).await;
        }
    });
}

/// An include list and an exclude list each keep a table out of the snapshot, the changes and the descriptions.
pub fn table_filters<D: Database>() {
    block_on(async {
        for tables in
            [TableFilter::Include(&[CUSTOMERS, MARKERS]), TableFilter::Exclude(&[INVOICES])]
        {
            let options = Options { tables, snapshot: true, ..Options::default() };
            let mut pipeline = Pipeline::<D>::new(options).await;
            pipeline.fill(3).await;
            pipeline.catch_up().await;
            change_every_table(&mut pipeline).await;
            pipeline.truncate(INVOICES).await;
            pipeline.catch_up().await;
            let descriptions = pipeline.log().descriptions();
            assert!(descriptions.iter().all(|it| unqualified(&it.table) != INVOICES), "{tables:?}");
            check(pipeline).await;
        }
    });
}

/// `skipped.operations` leaves out exactly the operations that it lists. A skipped delete has no tombstone.
pub fn skipped_operations<D: Database>() {
    block_on(async {
        let cases: [(&'static [_], &[Op]); 2] = [
            (&[("skipped.operations", "u,d")], &[Op::Create; 4]),
            (&[("skipped.operations", "c")], &[Op::Update, Op::Update, Op::Delete, Op::Tombstone]),
        ];
        for (settings, expected) in cases {
            let options = Options { routing: Routing::Tables, settings, ..Options::default() };
            let mut pipeline = Pipeline::<D>::new(options).await;
            pipeline.start().await;
            pipeline.fill(3).await;
            change_every_table(&mut pipeline).await;
            // Markers are inserts, so the last delivered change shows the end instead.
            let is_done = async |pipeline: &mut Pipeline<D>| {
                pipeline.operations(INVOICES).len() >= expected.len()
            };
            pipeline.run_until("the last change", is_done).await;
            for table in TABLES {
                assert_eq!(pipeline.operations(table), expected, "{table}, {settings:?}");
            }
            pipeline.finish_unchecked().await;
        }
    });
}

/// With a converter, the snapshot and the changes have the same content as without one.
pub fn converted_records<D: Database>() {
    block_on(async {
        let routing = Routing::Tables;
        let options = Options { routing, snapshot: true, is_converted: true, ..Options::default() };
        let mut pipeline = Pipeline::<D>::new(options).await;
        pipeline.fill(4).await;
        pipeline.catch_up().await;
        change_every_table(&mut pipeline).await;
        check(pipeline).await;
    });
}

/// No value of an excluded column reaches any topic. Optional: for sources that have a column filter.
pub fn column_filter<D: Database>() {
    block_on(async {
        let excluded_column = Some("secret");
        let options = Options { excluded_column, snapshot: true, ..Options::default() };
        let mut pipeline = Pipeline::<D>::new(options).await;
        pipeline.fill(3).await;
        pipeline.catch_up().await;
        change_every_table(&mut pipeline).await;
        pipeline.catch_up().await;
        pipeline.log().assert_never_has("secret-");
        check(pipeline).await;
    });
}

/// A crash leaves a change in the trail while the stored offset covers only the first table of the snapshot.
/// The restart reads the second table again, and the change to the first table must keep its identity.
pub fn crash_before_the_snapshot_is_stored<D: Database>() {
    block_on(async {
        let mut pipeline =
            Pipeline::<D>::new(Options { snapshot: true, ..Options::default() }).await;
        pipeline.fill(3).await;
        pipeline.start().await;
        pipeline.commit(|model| vec![model.insert(INVOICES, 4), model.insert(CUSTOMERS, 4)]).await;
        pipeline.advance().await;
        let stored = pipeline.log().pending_until(|op| op == Op::SnapshotEnd)[0];
        let first_change = pipeline.log().pending_until(|op| op == Op::Create).first().copied();
        pipeline.crash(first_change.unwrap_or_default().max(stored), stored);
        check(pipeline).await;
    });
}

/// With crashes at any point, a trail has exactly the committed changes.
pub fn any_history_on_a_trail<D: Database>() {
    any_history::<D>(Routing::Trail, false);
}

/// With crashes at any point, the table topics have exactly the committed changes.
pub fn any_history_on_table_topics<D: Database>() {
    any_history::<D>(Routing::Tables, false);
}

/// With crashes at any point, also inside the snapshot, a trail replays to the tables.
pub fn any_history_with_a_snapshot_on_a_trail<D: Database>() {
    any_history::<D>(Routing::Trail, true);
}

/// With crashes at any point, also inside the snapshot, the table topics replay to the tables.
pub fn any_history_with_a_snapshot_on_table_topics<D: Database>() {
    any_history::<D>(Routing::Tables, true);
}

fn any_history<D: Database>(routing: Routing, snapshot: bool) {
    let options = Options { routing, snapshot, ..Options::default() };
    // Every attempt to shrink a failing history needs a new database.
    let config = Config {
        max_shrink_iters: 30,
        ..highwater_testkit::config(highwater_testkit::sample(HISTORIES))
    };
    let result = TestRunner::new(config).run(&history::histories(), |steps| {
        let result = block_on(history::run::<D>(options, &steps));
        result.map_err(|violation| TestCaseError::fail(violation.to_string()))
    });
    result.unwrap_or_else(|error| panic!("HW_SEED={}: {error}", highwater_testkit::seed()));
}

/// The checks fail if a snapshot row is lost, or an update whose value a later update overwrites.
pub fn a_dropped_record_is_detected<D: Database>() {
    assert_eq!(block_on(broken_by::<D>(Fault::Drop(2), true)), Some(Guarantee::Tables));
    assert_eq!(block_on(broken_by::<D>(Fault::Drop(7), false)), Some(Guarantee::Changes));
}

/// The checks fail if two inserts change places, although the tables end up the same.
pub fn reordered_records_are_detected<D: Database>() {
    assert_eq!(block_on(broken_by::<D>(Fault::Delay(0), false)), Some(Guarantee::Identities));
    let renumbered = Fault::DelayAndRenumber(0);
    assert_eq!(block_on(broken_by::<D>(renumbered, false)), Some(Guarantee::Changes));
}

/// Returns the guarantee that a fault breaks. Records 0 to 5 are the first rows of the two tables.
async fn broken_by<D: Database>(fault: Fault, snapshot: bool) -> Option<Guarantee> {
    let mut pipeline = Pipeline::<D>::new(Options { snapshot, ..Options::default() }).await;
    pipeline.fault = Some(fault);
    if !snapshot {
        pipeline.start().await;
    }
    pipeline.fill(3).await;
    pipeline.catch_up().await;
    change_every_table(&mut pipeline).await;
    pipeline.finish().await.err().map(|violation| violation.guarantee)
}
