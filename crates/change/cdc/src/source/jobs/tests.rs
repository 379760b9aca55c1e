//! Tests of the job queue, and of the cleanup that a job causes.

use super::*;
use crate::repair::Repair;
use crate::source::{
    Cleanup, Dialect, QualifiedName, TableRead, after_last_row, before_first_row, keys,
};

static DIALECT: Dialect = Dialect {
    config_code: "CONFIG",
    connection_code: "CONNECTION",
    offset_code: "OFFSET",
    value_code: "VALUE",
    check_condition: crate::snapshot::check_condition,
};

#[derive(Clone, PartialEq, Debug, Default)]
struct Progress {
    is_begun: bool,
}

impl Cursor for Progress {
    fn has_begun(&self) -> bool {
        self.is_begun
    }
}

fn settings(pairs: &[(&str, &str)]) -> SourceSettings {
    let pairs = pairs.iter().chain(&[("topic.prefix", "shop")]);
    let values = pairs.map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    let config = keys::definition(Vec::new(), &[], &[]).parse(&values, &[]).unwrap();
    SourceSettings::new(&config, DIALECT.options(&config).unwrap(), &DIALECT).unwrap()
}

fn table() -> QualifiedName {
    QualifiedName::new("s", "t")
}

struct OneTable;

impl CapturedTables<QualifiedName> for OneTable {
    fn captured(&self) -> Vec<QualifiedName> {
        vec![table()]
    }
}

fn send(jobs: &mut Jobs<QualifiedName, Progress>, signal: &str) {
    jobs.apply(Command::of_request(signal.as_bytes(), &settings(&[]), &OneTable));
}

const WHOLE: &str = r#"{"id":"a","type":"snapshot","data":{"tables":["s.t"]}}"#;
const STOP: &str = r#"{"id":"b","type":"snapshot-stop"}"#;

#[test]
fn a_replaced_snapshot_leaves_the_table_stale_if_its_successor_is_cancelled() {
    let mut jobs = Jobs::new(&settings(&[]));
    send(&mut jobs, WHOLE);
    jobs.change_job(&table(), |job| job.cursor.is_begun = true);
    send(&mut jobs, WHOLE);
    assert_eq!(jobs.stale_tables(), []);
    send(&mut jobs, STOP);
    assert_eq!(jobs.stale_tables().len(), 1);
    send(&mut jobs, WHOLE);
    jobs.end(&table(), Ending::Completed, None);
    assert_eq!(jobs.stale_tables(), []);
}

#[test]
fn a_first_snapshot_is_not_replaced_paused_or_cancelled() {
    let mut jobs = Jobs::new(&settings(&[]));
    let first = Job { is_first: true, ..Job::default() };
    jobs.queue(&table(), first.clone());
    send(&mut jobs, WHOLE);
    send(&mut jobs, STOP);
    jobs.is_paused = true;
    assert_eq!(jobs.tables()[&table()].jobs, [first]);
    assert_eq!(jobs.runnable().count(), 1);
}

#[test]
fn a_request_that_cannot_run_is_reported_as_failed() {
    for (data, name) in [
        (r#"{"tables":["s.u"]}"#, QualifiedName::new("s", "u")),
        (r#"{"tables":["s.t"],"predicate":"1=1) OR (1=1"}"#, table()),
    ] {
        let mut jobs = Jobs::new(&settings(&[]));
        send(&mut jobs, &format!(r#"{{"id":"a","type":"snapshot","data":{data}}}"#));
        let report = jobs.tables()[&name].report(&name).unwrap();
        assert_eq!((report.state, report.request.as_deref()), ("failed", Some("a")));
        assert!(jobs.is_idle() && jobs.stale_tables().is_empty());
    }
}

#[test]
fn only_a_whole_read_removes_rows_and_only_if_deletes_are_delivered() {
    use Cleanup::{BeginMark, EndMark, Nothing, Tombstones, Truncate};
    let again = TableRead { is_partial: false, is_repeat: true, has_key: true };
    let first = TableRead { is_repeat: false, ..again };
    let partial = TableRead { is_partial: true, ..again };
    let topics = ("topic.routing", "table");
    let archive = ("skipped.operations", "d");
    for (pairs, read, expected) in [
        (&[][..], again, [BeginMark, EndMark]),
        (&[], partial, [Nothing, Nothing]),
        (&[archive], again, [Nothing, Nothing]),
        (&[archive], first, [BeginMark, EndMark]),
        (&[topics], again, [Nothing, Tombstones]),
        (&[topics], TableRead { has_key: false, ..again }, [Truncate, Tombstones]),
        (&[topics], first, [Nothing, Nothing]),
        (&[topics], partial, [Nothing, Nothing]),
        (&[topics, archive], again, [Nothing, Nothing]),
    ] {
        let settings = settings(pairs);
        let found = [before_first_row(&settings, read), after_last_row(&settings, read)];
        assert_eq!(found, expected, "{pairs:?} {read:?}");
    }

    let mut transformed = settings(&[topics]);
    transformed.options.path = highwater_connector::RecordPath::Transformed;
    assert_eq!(after_last_row(&transformed, again), Nothing);
    let keeps = [again, first, partial].map(|read| read.keeps_vanished_rows(&transformed));
    assert_eq!(keeps, [true, false, false]);
    assert!(!again.keeps_vanished_rows(&settings(&[topics])));
}

const BASELINE: &str = r#"{"id":"n","type":"baseline","data":{"tables":["s.t"]}}"#;

#[test]
fn a_baseline_never_takes_the_place_of_a_repair() {
    let repair = Job { reason: Some("it changed".to_owned()), ..Job::default() };
    let mut jobs = Jobs::new(&settings(&[]));
    send(&mut jobs, BASELINE);
    jobs.change_job(&table(), |job| job.cursor.is_begun = true);
    jobs.queue(&table(), repair.clone());
    send(&mut jobs, BASELINE);
    assert_eq!(jobs.remove(&table()), TableJobs { jobs: [repair].into(), ..TableJobs::default() });
}

#[test]
fn a_baseline_neither_sets_nor_clears_a_stale_mark() {
    let mut jobs = Jobs::new(&settings(&[]));
    send(&mut jobs, BASELINE);
    jobs.change_job(&table(), |job| job.cursor.is_begun = true);
    send(&mut jobs, STOP);
    assert_eq!(jobs.stale_tables(), []);
    jobs.mark_stale(&table(), "it changed".to_owned());
    send(&mut jobs, BASELINE);
    assert_eq!((jobs.waiting_count(), jobs.stale_tables().len()), (1, 1));
    jobs.end(&table(), Ending::Completed, None);
    assert_eq!(jobs.stale_tables().len(), 1);
}

#[test]
fn a_repair_of_some_rows_is_no_snapshot_for_anyone_else() {
    let repair = |condition: &str| Repair {
        id: "r".to_owned(),
        sink: "replica".to_owned(),
        table: "s.t".to_owned(),
        condition: Some(condition.to_owned()),
        ..Repair::default()
    };
    let mut jobs = Jobs::new(&settings(&[]));
    jobs.mark_stale(&table(), "it was rewritten".to_owned());
    let before = jobs.tables().clone();
    send(&mut jobs, &repair("1=1) OR (1=1").signal());
    assert!(jobs.is_idle());
    send(&mut jobs, &repair("id IN (7)").signal());
    let job = jobs.job(&table()).unwrap();
    assert_eq!((job.mark(), job.replaces()), (SnapshotMark::Baseline, false));
    assert_eq!(Repair::of_job(job).unwrap().sink, "replica");
    jobs.end(&table(), Ending::Completed, None);
    assert_eq!(*jobs.tables(), before);
}

#[test]
fn a_cancelled_repair_of_a_whole_table_leaves_it_stale() {
    for signals in [&[STOP][..], &[WHOLE, STOP]] {
        let mut jobs = Jobs::new(&settings(&[]));
        send(&mut jobs, &Repair { table: "s.t".to_owned(), ..Repair::default() }.signal());
        jobs.change_job(&table(), |job| job.cursor.is_begun = true);
        for signal in signals {
            send(&mut jobs, signal);
        }
        assert_eq!(jobs.stale_tables().len(), 1, "{signals:?}");
    }
}

#[test]
fn each_sink_that_requests_a_table_at_the_same_time_gets_one_read() {
    let mut jobs = Jobs::new(&settings(&[]));
    for sink in ["copy", "hook", "copy"] {
        let repair = Repair { sink: sink.to_owned(), table: "s.t".to_owned(), ..Repair::default() };
        send(&mut jobs, &repair.signal());
    }

    for sink in ["copy", "hook"] {
        assert_eq!(Repair::of_job(jobs.job(&table()).unwrap()).unwrap().sink, sink);
        jobs.end(&table(), Ending::Completed, None);
    }
    assert!(jobs.is_idle());
}
