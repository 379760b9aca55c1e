//! Tests changes to the publication. If the server omitted a table's changes, the table must get a
//! new snapshot or be named in an error.

use highwater_connector::{ConnectorError, Retry};
use highwater_postgres::code;

use crate::rig::{Rig, replayed};

const BOTH: &str =
    "create table a(id int primary key, v int); create table b(id int primary key, v int);
     create publication dbz_publication for table a, b, hw_mark";

impl Rig {
    /// Sets up a connector that is streaming the tables that the SQL in `BOTH` creates, with one
    /// row in each.
    async fn capturing(mode: &str) -> Self {
        let mut rig = Self::new(BOTH).await;
        rig.tune(&[("publication.autocreate.mode", mode)]);
        rig.started().await;
        rig.sql("insert into a values(1,1); insert into b values(1,1)").await;
        rig.settle().await;
        rig
    }

    /// Returns the error that stops the task, and the error that it reports after a restart.
    async fn fails_and_stays_so(&mut self) -> [ConnectorError; 2] {
        let error = self.fails().await;
        self.crash();
        match self.start().await {
            Ok(()) => [error, self.fails().await],
            Err(refusal) => [error, refusal],
        }
    }

    /// Removes a field from the stored offset, as `offsets set --remove` does.
    fn forget(&self, field: &str) {
        let mut offset = self.stored.last().unwrap();
        offset.0.shift_remove(field).unwrap();
        self.stored.put(offset);
    }

    /// Returns the ids in a consumer's copy of a table.
    fn ids(&self, table: &str) -> Vec<i64> {
        let rows = replayed(self.events().filter(|event| event.table() == table));
        let mut ids: Vec<i64> = rows.values().filter_map(|row| row["id"].as_i64()).collect();
        ids.sort_unstable();
        ids
    }

    /// Returns the number of completed snapshots of a table.
    fn reads(&self, table: &str) -> usize {
        let of = self.events().filter(|event| event.table() == table);
        of.filter(|event| event.op() == "snapshot_end").count()
    }
}

fn is(error: &ConnectorError, code: &str, retry: Retry) {
    assert_eq!((error.code, error.retry), (code, retry), "{error}");
}

/// SQL scripts that each change the publication so that row 2 of table `b` is not streamed, and
/// then undo that change.
const OUT_AND_IN: [&str; 3] = [
    "alter publication dbz_publication drop table b;;insert into b values(2,2);;\
     alter publication dbz_publication add table b",
    "begin; alter publication dbz_publication drop table b; insert into b values(2,2); \
     alter publication dbz_publication add table b; commit",
    "alter publication dbz_publication set table a, hw_mark, b where (id > 9);;\
     insert into b values(2,2);;alter publication dbz_publication set table a, hw_mark, b",
];

#[tokio::test]
#[ignore = "slow: restarts the task for each variant"]
async fn temporarily_unpublished_table_is_read_again() {
    for (number, statements) in OUT_AND_IN.into_iter().enumerate() {
        for (running, mode) in [(false, "filtered"), (true, "filtered"), (true, "disabled")] {
            if number == 2 && crate::rig::is_before(15).await {
                return;
            }
            let mut rig = Rig::capturing(mode).await;
            // A running task must not see the row filter, which is an error of its own.
            if running {
                rig.sql(&statements.replace(";;", ";")).await;
            } else {
                rig.stopped().await;
                rig.run(statements).await;
            }
            let context = format!("{number} {running} {mode}");
            for _ in 0..2 {
                rig.assert_converges(&["a", "b"], &context).await;
                assert_eq!((rig.reads("a"), rig.reads("b")), (1, 2), "{context}");
                rig.stopped().await;
            }
        }
    }
}

#[tokio::test]
#[ignore = "slow: restarts the task for each variant"]
async fn table_removed_from_an_administrators_publication_stops_the_task() {
    for (statement, is_added) in
        [("alter publication dbz_publication drop table b", true), (REMADE, true), (REMADE, false)]
    {
        let mut rig = Rig::capturing("disabled").await;
        rig.run(&format!("{statement};; insert into b values(2,2)")).await;
        let [error, again] = rig.fails_and_stays_so().await;
        for error in [&error, &again] {
            is(error, code::PUBLICATION_CHANGED, Retry::Never);
            assert!(error.what.contains("public.b") && !error.what.contains("public.a"), "{error}");
        }
        rig.crash();
        if is_added {
            let (_, remedy) = error.remedy.split_once("then ").unwrap();
            rig.sql(remedy.split_once(';').unwrap().0).await;
            rig.assert_converges(&["a", "b"], statement).await;
        } else {
            assert!(error.remedy.contains("table.exclude.list"), "{error}");
            rig.set("table.exclude.list", "public.b").quiesce().await;
            assert_eq!(rig.ids("b"), [1]);
        }
    }
}

#[tokio::test]
async fn temporarily_omitted_operations_cause_a_snapshot_unless_accepted() {
    let narrowed = "alter publication dbz_publication set (publish = 'insert');
                    update a set v = 2;
                    alter publication dbz_publication set (publish = 'insert,update,delete,truncate')";
    let mut rig = Rig::capturing("disabled").await;
    rig.sql(narrowed).await;
    rig.assert_converges(&["a", "b"], "").await;
    assert!(rig.warnings().contains("was altered"), "{}", rig.warnings());
    rig.stopped().await;
    rig.sql(narrowed).await;
    rig.forget("publication");
    rig.started().await;
    rig.quiesce().await;
    assert_eq!(rig.reads("a"), 2);
}

#[tokio::test]
async fn harmless_publication_changes_cause_no_snapshot() {
    let mut rig = Rig::capturing("disabled").await;
    rig.stopped().await;
    rig.sql("create table c(id int primary key); alter publication dbz_publication add table c")
        .await;
    rig.sql("comment on publication dbz_publication is 'ours'").await;
    rig.sql("alter publication dbz_publication set table a, b, c, hw_mark").await;
    for catalog in ["pg_publication", "pg_publication_rel"] {
        rig.sql(&format!("vacuum (full, freeze) {catalog}")).await;
    }
    rig.started().await;
    rig.sql("insert into b values(2,2); insert into c values(1)").await;
    rig.assert_converges(&["a", "b", "c"], "").await;
    assert_eq!((rig.reads("a"), rig.reads("b")), (1, 1));
}

#[tokio::test]
async fn row_filter_is_rejected_before_anything_is_created() {
    if crate::rig::is_before(15).await {
        return;
    }
    let mut rig = Rig::new(
        "create table t(id int primary key, v int); create table other(id int primary key);
         create publication dbz_publication for table t where (id > 10), other where (id > 10)",
    )
    .await;
    rig.set("table.include.list", "public.t,public.hw_mark");
    let refusal = rig.refused().await;
    is(&refusal, code::FILTER, Retry::Never);
    assert!(refusal.what.contains("public.t") && !refusal.what.contains("other"), "{refusal}");
    assert!(rig.stored.last().is_none());
    rig.sql(&refusal.remedy).await;
    rig.sql("insert into t values(1,1)").await;
    rig.started().await;
    rig.settle().await;
    assert_eq!(rig.ids("t"), [1]);
}

#[tokio::test]
async fn row_filter_added_while_streaming_stops_the_task() {
    if crate::rig::is_before(15).await {
        return;
    }
    let mut rig = Rig::capturing("disabled").await;
    rig.sql("alter publication dbz_publication set table a, hw_mark, b where (id > 9)").await;
    for error in rig.fails_and_stays_so().await {
        is(&error, code::FILTER, Retry::Never);
        assert!(error.what.contains("public.b") && error.remedy.contains("ADD TABLE"), "{error}");
    }
}

/// Recreates table `b` under the same name, without its rows.
const REMADE: &str = "drop table b; create table b(id int primary key, v int)";

#[tokio::test]
async fn recreated_table_is_read_again() {
    let mut rig = Rig::capturing("filtered").await;
    rig.run(&format!("{REMADE};; insert into b values(2,2)")).await;
    rig.assert_converges(&["a", "b"], "").await;
}

#[tokio::test]
async fn recreated_publication_is_a_permanent_error() {
    for known in [true, false] {
        let mut rig = Rig::capturing("disabled").await;
        rig.stopped().await;
        rig.sql("drop publication dbz_publication").await;
        rig.sql("insert into b values(2,2)").await;
        rig.sql("create publication dbz_publication for table a, b, hw_mark").await;
        // An offset of an earlier release does not identify the publication, so the server reports
        // the error.
        let error = if known {
            rig.refused().await
        } else {
            rig.forget("publication");
            rig.started().await;
            rig.fails().await
        };
        is(&error, code::PUBLICATION, Retry::Never);
        for part in ["start over", "replaces slot", "--to snapshot --dry-run"] {
            assert!(error.remedy.contains(part), "{part} is missing in {error}");
        }
    }
}

#[tokio::test]
async fn table_removed_from_the_publication_is_read_again() {
    let mut rig = Rig::capturing("filtered").await;
    rig.run("alter publication dbz_publication drop table a;; insert into a values(2,2)").await;
    rig.assert_converges(&["a", "b"], "").await;
    assert_eq!((rig.reads("a"), rig.reads("b")), (2, 1));
}

#[tokio::test]
async fn narrowed_or_dropped_publication_stops_the_task() {
    for (statement, expected) in [
        ("alter publication dbz_publication set (publish = 'insert')", code::PUBLISH),
        ("drop publication dbz_publication", code::PUBLICATION),
    ] {
        let mut rig = Rig::capturing("disabled").await;
        rig.sql(statement).await;
        for error in rig.fails_and_stays_so().await {
            is(&error, expected, Retry::Never);
        }
    }
}
