//! Tests of read permissions (grants), column masks and revoked credentials.

use std::sync::Arc;

use futures_util::future::join_all;
use highwater_access::{
    Access, Hash, Password, Principal, Session as UserSession, Token, User, UsersFile, Verifier,
};
use highwater_connector::{Hw, TableDescription};
use serde_json::{Value, json};

use super::client::{Server, log};
use super::gaps_and_snapshots::gap;
use super::memory::MemoryLog;
use super::sessions::{pos, rows};
use super::trails::{TRAIL, describe, envelope, hw, insert, orders, record};

/// A test user with its own users file.
pub(super) struct Ann {
    folder: tempfile::TempDir,
    user: User,
    token: String,
    access: Arc<Access>,
}

impl Ann {
    pub(super) fn new(grants: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let (token, secret) = Token::mint("app").unwrap();
        let grants =
            ["read stream orders"].iter().chain(grants).map(|it| it.parse().unwrap()).collect();
        let user = User {
            name: "ann".to_owned(),
            role: None,
            grants,
            verifiers: verifiers(b"old"),
            tokens: vec![token],
        };
        let access = Arc::new(Access::of_users(store(&folder, &user)).unwrap());
        Self { folder, user, token: secret.reveal().to_owned(), access }
    }

    pub(super) fn by_token(&self) -> UserSession {
        UserSession::of_token(&self.access, &self.token).unwrap()
    }

    fn by_password(&self) -> UserSession {
        UserSession::of_password(&self.access, "ann", &Password::new(b"old")).unwrap()
    }

    fn by_certificate(&self) -> UserSession {
        UserSession::of_certificate(
            &self.access,
            Principal::user("ann"),
            jiff::Timestamp::now().as_second() + 2,
        )
    }
}

fn verifiers(password: &[u8]) -> Vec<Verifier> {
    vec![Verifier::new(Hash::Sha256, &Password::new(password))]
}

fn store(folder: &tempfile::TempDir, user: &User) -> UsersFile {
    let file = UsersFile::new(folder.path().join("users.toml"));
    let changed = file.change(|users| {
        users.put(user.clone());
        Ok(())
    });
    changed.map(|()| file).unwrap()
}

/// Writes one transaction with three records: an `orders` row, a DDL change to `orders`, and a row
/// with a salary.
fn write(log: &MemoryLog) {
    describe(log, &TableDescription { table: "public.salaries".to_owned(), ..orders(1) });
    log.append(TRAIL, record(&hw(1, 0), &insert(1)));
    log.append(TRAIL, record(&hw(1, 1), &envelope(r#""op":"ddl","ddl":"alter table""#)));
    log.append(
        TRAIL,
        record(&Hw { count: Some(3), ..hw(1, 2) }, &insert(2).replace("orders", "salaries")),
    );
}

#[tokio::test]
async fn concurrent_readers_each_get_only_their_granted_data() {
    let log = log();
    let server = Server::with_stream(&log, json!({"requireGrants": true})).await;
    let whole = |id| json!({"id": id, "total": "12.50"});
    let cases = [
        (
            "read table public.*",
            json!([["B", whole(1), null], ["M", null, null], ["E", whole(2), null]]),
        ),
        ("read table public.salaries", json!([["W", whole(2), null]])),
        ("read column public.orders.id", json!([["W", {"id": 1}, ["total"]]])),
        ("read column public.order.id", json!([])),
        ("describe table *", json!([])),
    ];
    let mut clients = Vec::new();
    for (grant, _) in &cases {
        let door = server.entered_with(Ann::new(&[grant]).by_token()).await;
        clients.push(door.connect("orders?heartbeat=1").await);
    }

    write(&log);
    for (mut client, (grant, expected)) in clients.into_iter().zip(cases) {
        let mut seen = Vec::new();
        while let Some(it) = Some(client.data().await).filter(|it| it.get("lag").is_none()) {
            seen.push(json!([it["transInd"], it["after"], it["withheld"]]));
        }
        assert_eq!(json!(seen), expected, "{grant}");
    }
}

#[tokio::test]
async fn connection_closes_when_its_credential_or_grants_change() {
    type Case = (fn(&Ann) -> UserSession, fn(&mut User), u16);
    let server = Server::with_stream(&rows(1), json!({"requireGrants": true})).await;
    let cases: [Case; 6] = [
        (Ann::by_token, |user| user.tokens.clear(), 4000),
        (Ann::by_password, |user| user.verifiers = verifiers(b"new"), 4000),
        (Ann::by_certificate, |_| (), 4000),
        (Ann::by_token, |user| drop(user.grants.remove(0)), 4001),
        (Ann::by_password, |user| drop(user.grants.pop()), 4001),
        (Ann::by_token, |user| user.grants.push("read table more".parse().unwrap()), 4012),
    ];
    let reason = async |(pass, change, _): Case| {
        let mut ann = Ann::new(&["read table public.orders"]);
        let mut client = server.entered_with(pass(&ann)).await.connect("orders").await;
        change(&mut ann.user);
        store(&ann.folder, &ann.user);
        ann.access.refresh().unwrap();
        client.rest().await.1.code
    };
    assert_eq!(join_all(cases.map(reason)).await, cases.map(|(.., code)| code));
}

fn masks() -> Value {
    json!([{"table": "*.ORDERS", "column": "id", "keepLast": 2}, {"column": "tot*"}])
}

#[tokio::test]
async fn masked_value_appears_in_no_record_layout() {
    let rest = r#""op":"c","before":{"id":7,"total":null},"after":{"id":5550123,"total":"555.01"}"#;
    let mut changed = record(&hw(1, 0), &envelope(rest));
    changed.headers.push(("__debezium.oldkey".to_owned(), r#"{"id":5550199}"#.into()));
    for encoding in [json!({}), json!({"model": "row"}), json!({"flatten": true, "maxLobSize": 5})]
    {
        let log = log();
        log.append(TRAIL, changed.clone());
        let server =
            Server::with_stream(&log, json!({"masks": masks(), "encoding": {"json": encoding}}))
                .await;
        let shown = server.connect("orders").await.data().await;
        let text = shown.to_string().replace(pos(&shown), "");
        assert!(
            !text.contains("555") && text.contains("****23") && text.contains("****99"),
            "{text}"
        );
        assert_eq!(shown["masked"], json!(["id", "total"]));
        assert!(shown.get("before").is_none_or(|it| *it == json!({"id": "****", "total": null})));
    }
}

#[tokio::test]
async fn position_does_not_depend_on_a_masked_value() {
    let log = rows(1);
    let server = Server::with_stream(&log, json!({"masks": masks()})).await;
    let one = server.backlog("").await;
    let mut other = log.lag(TRAIL, 0).remove(0);
    other.value = Some(insert(1).replace("12.50", "99.99").into());
    log.append(TRAIL, other);
    assert_eq!(server.backlog("").await, one);
}

#[tokio::test]
async fn position_resumes_with_added_grants_and_reports_lost_ones() {
    let server = Server::with_stream(&rows(2), json!({"requireGrants": true})).await;
    let door = async |grants: &[&str]| server.entered_with(Ann::new(grants).by_token()).await;
    let [orders, items, more] =
        ["read table public.orders", "read table public.items", "read table more"];
    let begin = format!("begin={}", pos(&door(&[orders, items]).await.backlog("").await[0]));
    assert_eq!(door(&[items, orders, more]).await.backlog(&begin).await[0]["after"]["id"], 2);
    let fewer = door(&[items, more]).await;
    assert_eq!(fewer.refused(&format!("orders?{begin}")).await.1["code"], "grant_withdrawn");
    let told = fewer.backlog(&format!("{begin}&onGone=next")).await;
    assert_eq!((told.len(), &told[0]["code"]), (1, &json!("grant_withdrawn")));
}

#[tokio::test]
async fn the_key_of_a_gap_obeys_grants_and_masks() {
    for (grant, masks, expected) in [
        ("read table public.orders", json!([{"column": "total"}]), json!([{"id": 1}])),
        ("read table public.orders", json!([{"column": "id"}]), json!([{"id": "****"}])),
        ("read column public.orders.total", json!([{"column": "total"}]), json!([{}])),
        ("read table public.salaries", json!([{"column": "total"}]), json!([])),
    ] {
        let log = log();
        log.append(TRAIL, gap(&Hw { count: Some(1), ..hw(1, 0) }));
        let server =
            Server::with_stream(&log, json!({"requireGrants": true, "masks": masks})).await;
        let ann = Ann::new(&[grant]);
        let seen = server.entered_with(ann.by_token()).await.backlog("").await;
        assert_eq!(
            json!(seen.iter().map(|it| &it["key"]).collect::<Vec<_>>()),
            expected,
            "{grant}"
        );
    }
}

#[tokio::test]
async fn a_comparison_on_an_ungranted_column_reveals_nothing() {
    for (filter, count) in [
        (json!({"where": {"total": {"lt": 99}}}), 1),
        (json!({"where": {"total": {"gt": 99}}}), 0),
        (json!({"columnValues": {"total": [99]}}), 0),
    ] {
        let rule = json!({"action": "include", "filter": filter});
        let server =
            Server::with_stream(&rows(1), json!({"requireGrants": true, "rules": [rule]})).await;
        let ann = Ann::new(&["read column public.orders.id"]);
        let door = server.entered_with(ann.by_token()).await;
        let (records, closed) = door.connect("orders").await.rest().await;
        assert_eq!(closed.reason, "rule_not_granted");
        assert!(records.iter().all(|record| record["pos"].is_null()));
        let grant = records.last().unwrap()["do"].as_str().unwrap().split('\'').nth(1).unwrap();
        let ann = Ann::new(&[grant]);
        let received = server.entered_with(ann.by_token()).await.backlog("").await;
        assert_eq!(received.len(), count);
    }
}
