//! Tests that row-level security never causes a snapshot to omit rows silently.

use highwater_connector::Retry;
use highwater_postgres::code;

use crate::rig::Rig;

/// Sets up a table `t` with three rows and row-level security, and a connector that logs in as an
/// ordinary user.
///
/// The word `USER` in `sql` is replaced with that user's name.
async fn secured(table: &str, sql: &str) -> Rig {
    let mut rig = Rig::new(table).await;
    let user = format!("secured_{}", rig.database);
    let setup = format!(
        "create role USER login replication password 'secret'; insert into t values (1), (2), (3);
         grant select on all tables in schema public to USER;
         create publication dbz_publication for table t, hw_mark; {sql}"
    );
    rig.sql(&setup.replace("USER", &user)).await;
    rig.set("database.user", &user);
    rig
}

const TABLE: &str = "create table t(id int primary key)";
const ENABLE: &str = "alter table t enable row level security";

async fn snapshot_rows(rig: &mut Rig) -> usize {
    rig.started().await;
    rig.settle().await;
    rig.events().filter(|event| event.op() == "r").count()
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn policies_that_may_hide_rows_are_rejected_and_the_remedy_works() {
    for policies in [
        "",
        "create policy p on t using (id = 1)",
        "create policy p on t for update using (true)",
        "create policy p on t to postgres using (true)",
        "create policy p on t using (true); create policy q on t as restrictive using (id = 1)",
        "alter table t owner to USER; alter table t force row level security",
    ] {
        let mut rig = secured(TABLE, &format!("{ENABLE}; {policies}")).await;
        let refusal = rig.refused().await;
        assert_eq!((refusal.code, refusal.retry), (code::ROW_SECURITY, Retry::Never), "{policies}");
        assert!(refusal.what.contains("public.t"), "{refusal}");
        assert!(rig.stored.last().is_none(), "no slot was created");
        rig.sql(refusal.remedy.split("; then").next().unwrap()).await;
        assert_eq!(snapshot_rows(&mut rig).await, 3, "{policies}");
    }
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn a_user_who_sees_every_row_is_accepted() {
    for policies in [
        "create policy p on t using (id = 1); create policy q on t for select to USER using (true)",
        "create policy p on t using (true); alter role USER set row_security = off",
        "alter table t owner to USER",
    ] {
        let mut rig = secured(TABLE, &format!("{ENABLE}; {policies}")).await;
        assert_eq!(snapshot_rows(&mut rig).await, 3, "{policies}");
    }
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn only_the_policies_of_the_queried_table_count() {
    let table = "create table t(id int primary key) partition by range (id);
                 create table leaf partition of t default";
    let via_root = "alter publication dbz_publication set (publish_via_partition_root = true)";
    let on_leaf = "alter table leaf enable row level security";
    for sql in [ENABLE.to_owned(), format!("{on_leaf}; {via_root}")] {
        assert_eq!(snapshot_rows(&mut secured(table, &sql).await).await, 3, "{sql}");
    }
    for sql in [on_leaf.to_owned(), format!("{ENABLE}; {via_root}")] {
        assert_eq!(secured(table, &sql).await.refused().await.code, code::ROW_SECURITY, "{sql}");
    }
}

#[tokio::test]
async fn a_policy_created_after_the_snapshot_began_stops_it() {
    let restrict = "create policy q on t as restrictive using (id = 1)";
    for (before, after) in [
        (String::new(), ENABLE),
        (format!("{ENABLE}; create policy p on t using (true)"), restrict),
    ] {
        let mut rig = secured(TABLE, &before).await;
        rig.started().await;
        rig.sql(after).await;
        let error = rig.fails().await;
        assert_eq!(error.code, code::ROW_SECURITY, "{error}");
        rig.crash();
        rig.sql(error.remedy.split("; then").next().unwrap()).await;
        assert_eq!(snapshot_rows(&mut rig).await, 3);
    }
}

#[tokio::test]
async fn changes_are_captured_whatever_the_policies() {
    let mut rig = secured(TABLE, ENABLE).await;
    assert_eq!(rig.stream("insert into t values (4)").await, [r#"c +{"id":4}"#]);
}
