//! Tests resuming on a server that has switched to a new WAL timeline.
//!
//! See rule P3 in `internals/invariants.md`.

use highwater_postgres::code;
use highwater_testkit::PostgresServer;

use crate::rig::Rig;

impl Rig {
    /// Reconnects to the database after a server restart.
    async fn reconnect(&mut self, server: &PostgresServer) {
        self.db = server.client(&self.database).await;
    }
}

#[tokio::test]
async fn a_history_is_followed_and_a_fork_before_the_position_is_refused() {
    let server = PostgresServer::start();
    let mut rig = Rig::on(&server, "create table t(id int primary key)").await;
    rig.stream("insert into t values(1)").await;
    rig.task.take().unwrap().stop().await;

    // Save a copy of the server, then deliver a row that the copy lacks.
    server.command("pause");
    server.command("save");
    server.command("resume");
    rig.reconnect(&server).await;
    rig.stream("insert into t values(2)").await;
    rig.task.take().unwrap().stop().await;

    // The same server moves to a new timeline, which begins after the stored position.
    server.command("pause");
    server.command("promote");
    rig.reconnect(&server).await;
    assert_eq!(rig.stream("insert into t values(3)").await, [r#"c +{"id":3}"#]);
    rig.task.take().unwrap().stop().await;
    let followed = rig.stored.last().unwrap();
    assert_eq!(followed.number("timeline"), Some(2));

    // The copy replaces the server, on its own timeline.
    server.command("pause");
    server.command("swap");
    server.command("promote");
    rig.reconnect(&server).await;
    let on_the_first = rig
        .stored
        .0
        .lock()
        .unwrap()
        .iter()
        .rev()
        .find(|o| o.number("timeline") == Some(1))
        .cloned();
    rig.stored.put(on_the_first.unwrap());
    let refusal = rig.refused().await;
    assert_eq!(refusal.code, code::TIMELINE, "{refusal}");
}
