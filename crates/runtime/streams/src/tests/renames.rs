//! Tests that column masks and filter rules still apply to renamed, swapped and partitioned tables.
//! Also tests the `schema_change` member of DDL records.

use std::sync::Arc;

use highwater_cdc::schema::{ObservedColumns, SchemaChange, SchemaHistory};
use highwater_connector::{Bounds, Column, HiddenColumn, Hw, Parent, TableIdentity};
use highwater_kafka_client::ReadRecord;
use serde_json::{Map, Value, json};

use super::client::Server;
use super::memory::MemoryLog;
use super::sessions::pos;
use super::trails::{TRAIL, describe, envelope, hw, orders, record};

/// A simulated source connector that writes table descriptions, DDL records and rows.
struct Source {
    log: Arc<MemoryLog>,
    history: SchemaHistory,
    transaction: u64,
}

impl Source {
    fn new() -> Self {
        let log = MemoryLog::new();
        log.make(TRAIL, 1);
        Self { log, history: SchemaHistory::default(), transaction: 0 }
    }

    /// Writes an insert record.
    ///
    /// `table` has the form `NAME#ID`, followed by `<PARENT#ID` for a partition. Each entry of
    /// `columns` has the form `ID:NAME=VALUE`. IDs may be empty, as in release 0.2.0. A column
    /// without a value stands for one that the source connector excludes.
    fn insert(&mut self, table: &str, columns: &str) {
        let optional = |id: &str| Some(id.to_owned()).filter(|id| !id.is_empty());
        let mut tables = table.split('<').map(|table| table.split_once('#').unwrap());
        let (name, id) = tables.next().unwrap();
        let bounds = Bounds::List { column: "card".into(), values: vec![Some("secret".into())] };
        let parents = tables.map(|(name, id)| Parent {
            table: format!("public.{name}"),
            id: optional(id),
            bounds: Some(bounds.clone()),
        });
        let identity =
            TableIdentity { id: optional(id), parents: parents.collect(), ..Default::default() };
        let mut observed = ObservedColumns { identity, ..Default::default() };
        let mut row = Map::new();
        for (position, column) in columns.split(' ').enumerate() {
            let [id, name, value] = column.split([':', '=']).collect::<Vec<_>>()[..] else {
                panic!()
            };

            if value.is_empty() {
                observed.identity.hidden.push(HiddenColumn {
                    id: optional(id),
                    name: name.into(),
                    position: Some(position),
                    is_excluded: true,
                    ..Default::default()
                });
                continue;
            }

            observed.columns.push(Column {
                id: optional(id),
                name: name.into(),
                ..Default::default()
            });
            row.insert(name.into(), value.into());
        }

        self.transaction += 1;
        let first = hw(self.transaction, 0);
        let resolved =
            self.history.resolve(&format!("public.{name}"), observed, (&first.position, 0));
        if resolved.fresh {
            describe(&self.log, &resolved.description);
        }

        let ddl = |change: SchemaChange| {
            format!(r#""op":"ddl","ddl":"ALTER","schema_change":{}"#, json!(change))
        };
        let mut events = Vec::from_iter(resolved.change.map(ddl));
        events.push(format!(r#""op":"c","after":{}"#, json!(row)));
        for (index, event) in (0..).zip(&events) {
            let table_version = Some(resolved.description.version);
            let hw = Hw { index, count: Some(events.len() as u64), table_version, ..first.clone() };
            let value =
                envelope(event).replace(r#""table":"orders""#, &format!(r#""table":"{name}""#));
            self.log.append(TRAIL, record(&hw, &value));
        }
    }

    async fn serve(&self, mut stream: Value) -> Server {
        // Masks and rules must not depend on the descriptions that clients receive.
        stream["encoding"] = json!({"json": {"includeObjectMetadataRecords": false, "includeJSONSchemaRecord": false}});
        Server::with_stream(&self.log, stream).await
    }
}

fn rows(records: &[Value]) -> Vec<Value> {
    records.iter().filter_map(|record| record.get("after").cloned()).collect()
}

fn card_mask() -> Value {
    json!({"masks": [{"table": "public.orders", "column": "card"}]})
}

#[tokio::test]
async fn a_mask_follows_its_column_for_readers_that_stay_resume_or_start_later() {
    let mut source = Source::new();
    source.insert("orders#", ":note=a :card=secret");
    let server = source.serve(card_mask()).await;
    let mut staying = server.connect("orders").await;
    source.insert("orders#T", "1:note=a 2:card=secret");
    source.insert("orders#T", "1:note=a 2:number=secret");
    source.insert("sales#T", "1:note=a 2:number=secret");
    source.insert("sales#COPY", "5:number=secret 6:note=a");
    source.insert("sales#COPY", "7:unproven=secret 6:note=a");
    let all = server.backlog("").await;
    let notes: Vec<_> = rows(&all).iter().map(|row| row["note"].clone()).collect();
    assert_eq!(notes, ["a"; 6]);
    let mut seen = Vec::new();
    while rows(&seen).len() < 6 {
        seen.push(staying.data().await);
    }

    let other_server = Server::start(&source.log, super::client::config()).await;
    let resumed = other_server.backlog(&format!("begin={}", pos(&all[all.len() - 2]))).await;
    assert_eq!(rows(&resumed), [json!({"unproven": "****", "note": "a"})]);
    assert!(!json!([all, seen]).to_string().contains("secret"));
}

#[tokio::test]
async fn a_mask_covers_both_columns_of_a_swap_and_the_rows_before_a_rename() {
    let mut source = Source::new();
    source.insert("sales#T", "1:note=a 2:number=secret 3:other=b");
    source.insert("orders#T", "1:note=a 2:card=secret 3:other=b");
    source.insert("orders#T", "1:note=a 2:other=secret 3:card=b");
    let all = source.serve(card_mask()).await.backlog("").await;
    assert_eq!(rows(&all)[2], json!({"note": "a", "other": "****", "card": "****"}));
    assert!(!json!(all).to_string().contains("secret"));
}

#[tokio::test]
async fn a_mask_follows_its_column_while_the_source_leaves_it_out() {
    let histories = [
        [
            "orders#T 2:card=secret",
            "orders#T 2:card=",
            "orders#T 2:number=",
            "orders#T 2:number=secret",
        ],
        ["orders#T 2:card=", "orders#T 2:number=", "sales#T 2:number=", "sales#T 2:number=secret"],
        [
            "orders#T 2:card=secret",
            "orders#T 2:pan=",
            "orders#U 5:pan=",
            "orders#U 5:number=secret",
        ],
        [
            "orders#T 2:card=secret",
            "orders#T 2:card=",
            "orders#T 7:pan=",
            "orders#T 7:number=secret",
        ],
        ["orders#T 2:card=secret", "orders#T 3:x=b", "orders#T 3:y=b", "orders#T 2:number=secret"],
    ];
    for history in histories {
        let mut source = Source::new();
        for (table, column) in history.map(|step| step.split_once(' ').unwrap()) {
            source.insert(table, &format!("1:note=a {column}"));
        }
        let all = source.serve(card_mask()).await.backlog("").await;
        assert_eq!(rows(&all)[3], json!({"note": "a", "number": "****"}), "{history:?}");
    }
}

#[tokio::test]
async fn a_mask_follows_a_renamed_key_column_into_tombstones() {
    let log = MemoryLog::new();
    let topic = "shop.public.orders";
    log.make(topic, 1);
    let rename_key = |version, name: &str| {
        let mut table = orders(version);
        table.identity.id = Some("T".into());
        table.columns = vec![Column {
            id: Some("1".into()),
            name: name.into(),
            key: true,
            ..Default::default()
        }];
        describe(&log, &table);
    };
    let insert = |transaction, version, name: &str| {
        let hw = Hw { table_version: Some(version), count: Some(1), ..hw(transaction, 0) };
        let row = format!(r#""op":"c","after":{}"#, json!({name: "secret"}));
        log.append(topic, record(&hw, &envelope(&row)));
    };
    let tombstone = |transaction, table_version, name: &str| {
        let hw = Hw { part: 1, table_version, count: Some(1), ..hw(transaction, 0) };
        let key = Some(json!({name: "secret"}).to_string().into());
        log.append(topic, ReadRecord { key, value: None, ..record(&hw, "") });
    };
    rename_key(1, "card");
    insert(1, 1, "card");
    let server = Server::start(&log, super::client::config()).await;
    let mut stream = card_mask();
    stream["source"] = json!({"topic": topic});
    assert_eq!(server.send("POST", "/services/v2/stream/orders", &stream).await.0, 201);
    let mut client = server.connect("orders").await;
    let mut next_key = async || loop {
        if let Some(key) = client.data().await.get("before").filter(|key| key.is_object()) {
            break key.clone();
        }
    };
    tombstone(2, None, "card");
    assert_eq!(next_key().await, json!({"card": "****"}));
    rename_key(2, "number");
    insert(3, 2, "number");
    tombstone(4, None, "number");
    assert_eq!(next_key().await, json!({"number": "****"}));
    rename_key(3, "pan");
    tombstone(5, Some(3), "pan");
    assert_eq!(next_key().await, json!({"pan": "****"}));
}

#[tokio::test]
async fn a_mask_on_a_partitioned_table_reaches_its_present_and_future_partitions() {
    let mut source = Source::new();
    source.insert("eu#A<orders#T", "1:note=a 2:card=secret");
    source.insert("eu#A<sales#T", "1:note=a 2:number=secret");
    source.insert("us#B<sales#T", "1:note=a 2:number=secret");
    source.insert("us#B", "8:note=a 9:number=secret");
    source.insert("unrelated#C", "1:note=a 2:card=visible");
    let server = source.serve(card_mask()).await;
    let all = server.backlog("").await;
    assert!(!json!(all).to_string().contains("secret"));
    assert!(rows(&all).iter().all(|row| row["note"] == "a"));
    assert_eq!(rows(&all)[4]["card"], "visible");
    let status = server.get("/highwater/v1/streams/orders").await.1;
    assert!(!status.to_string().contains("matches no"), "{status}");
}

#[tokio::test]
async fn a_masked_stream_sends_no_row_without_its_description() {
    let mut source = Source::new();
    source.insert("orders#T", "1:card=secret");
    let undescribed = Hw { table_version: Some(9), ..hw(2, 0) };
    source
        .log
        .append(TRAIL, record(&undescribed, &envelope(r#""op":"c","after":{"number":"secret"}"#)));
    let (records, _) = source.serve(card_mask()).await.connect("orders").await.rest().await;
    let text = json!(records).to_string();
    assert!(text.contains("table_description_missing") && !text.contains("secret"), "{text}");
}

#[tokio::test]
async fn a_rule_reaches_partitions_and_follows_a_renamed_column() {
    let mut source = Source::new();
    source.insert("eu#A<orders#T", "1:state=open");
    source.insert("eu#A<orders#T", "1:status=paid");
    source.insert("eu#A<sales#T", "1:status=open");
    source.insert("other#B", "1:state=open");
    let filter = json!({"objectNames": ["public.orders"], "columnValues": {"state": ["open"]}});
    let server = source.serve(json!({"rules": [{"action": "include", "filter": filter}]})).await;
    let all = server.backlog("").await;
    assert_eq!(rows(&all), [json!({"state": "open"}), json!({"status": "open"})]);
    let indicators: String = all.iter().filter_map(|record| record["transInd"].as_str()).collect();
    assert_eq!(indicators, "BEWBE");
    assert_eq!(server.backlog(&format!("begin={}", pos(&all[2]))).await, all[3..]);
}

#[tokio::test]
async fn excluding_a_copy_does_not_exclude_the_table_that_it_replaces() {
    let mut source = Source::new();
    source.insert("orders#T", "1:note=first");
    source.insert("copy#A", "1:note=early");
    source.insert("orders#A", "1:note=late");
    let rule = json!({"action": "exclude", "filter": {"objectNames": ["public.copy"]}});
    let server = source.serve(json!({"rules": [rule]})).await;
    let all = server.backlog("").await;
    assert_eq!(rows(&all), [json!({"note": "first"}), json!({"note": "late"})]);
    let status = server.get("/highwater/v1/streams/orders").await.1;
    assert!(status.to_string().contains("no longer applies to public.orders"), "{status}");
}

#[tokio::test]
async fn a_name_that_includes_its_former_holder_too_is_reported_until_a_rule_names_that_table() {
    for second_rule in [None, Some("include"), Some("exclude")] {
        let mut source = Source::new();
        source.insert("orders#T", "1:note=first");
        source.insert("archive#T", "1:note=renamed");
        source.insert("orders#A", "1:note=new");
        let rule = |action, name| json!({"action": action, "filter": {"objectNames": [name]}});
        let mut rules = vec![rule("include", "public.orders")];
        rules.extend(second_rule.map(|action| rule(action, "public.archive")));
        let server = source.serve(json!({"rules": rules})).await;
        let status = server.get("/highwater/v1/streams/orders").await.1.to_string();
        let is_reported = status.contains("also includes public.archive");
        assert_eq!(is_reported, second_rule.is_none(), "{status}");
    }
}

#[tokio::test]
async fn a_table_rule_follows_renames_for_rows_and_ddl_also_on_another_server() {
    for parents in [["", "", ""], ["<orders#P", "<sales#P", "<deals#P"]] {
        let names = if parents[0].is_empty() { ["orders", "sales", "deals"] } else { ["eu"; 3] };
        let table = |step: usize| format!("{}#T{}", names[step], parents[step]);
        let mut source = Source::new();
        source.insert(&table(0), "1:note=a");
        source.insert(&table(1), "1:note=b");
        source.insert(&table(1), "1:note=c 2:more=c");
        source.insert(&table(2), "1:note=d 2:more=d");
        source.insert("other#O", "1:note=other");
        let rules =
            |action| json!([{"action": action, "filter": {"objectNames": ["public.orders"]}}]);
        let server = source.serve(json!({"rules": rules("include")})).await;
        let all = server.backlog("").await;
        assert_eq!(rows(&all).len(), 4);
        assert!(json!(all).to_string().contains("column_added"));
        let other_server = Server::start(&source.log, super::client::config()).await;
        assert_eq!(other_server.backlog(&format!("begin={}", pos(&all[3]))).await, all[4..]);
        let patch = json!({"rules": rules("exclude")});
        assert_eq!(server.send("PATCH", "/services/v2/stream/orders", &patch).await.0, 200);
        let rest = server.backlog("").await;
        assert!(rest.iter().all(|record| record["qual_table"] == "public.other"), "{rest:?}");
        assert_eq!(rows(&rest).len(), 1);
    }
}

#[tokio::test]
async fn a_removed_column_is_in_no_row_under_any_name() {
    let mut source = Source::new();
    source.insert("orders#T", "1:note=a 2:card=secret");
    source.insert("sales#T", "1:note=a 2:number=secret");
    let masks = json!([{"table": "public.orders", "column": "card", "remove": true}]);
    let all = source.serve(json!({"masks": masks})).await.backlog("").await;
    assert_eq!(rows(&all), [json!({"note": "a"}), json!({"note": "a"})]);
}

#[tokio::test]
async fn a_stream_with_masks_has_no_ddl_text() {
    let mut source = Source::new();
    source.insert("orders#T", "1:note=a 2:card=secret");
    source.insert("orders#T", "1:remark=a 2:card=secret");
    let all = source.serve(json!({"masks": [{"column": "card"}]})).await.backlog("").await;

    let ddl = all.iter().rfind(|record| record["op_type"] == "DDL").unwrap();
    assert!(ddl["ddl"].is_null() && ddl["schema_change"].is_object(), "{ddl}");
}

#[tokio::test]
async fn ddl_has_its_structured_form_and_metadata_has_ids() {
    let mut source = Source::new();
    source.insert("orders#T", "1:note=a");
    source.insert("orders#T", "1:remark=a");
    let server = Server::with_stream(&source.log, json!({})).await;
    let mut client = server.connect("orders?heartbeat=3600").await;
    let metadata = loop {
        let record = client.next().await.unwrap();
        if record["op_type"] == "OBJECT_METADATA" {
            break record;
        }
    };
    assert_eq!([&metadata["table_id"], &metadata["columns"]["note"]["id"]], ["T", "1"]);
    let ddl = &client.backlog().await[1];
    let renamed = json!([{"action": "column_renamed", "id": "1", "from": "note", "to": "remark"}]);
    assert_eq!((&ddl["ddl"], &ddl["schema_change"]["actions"]), (&json!("ALTER"), &renamed));
}

#[tokio::test]
async fn a_rule_tests_the_rows_from_before_its_column_was_renamed_or_added() {
    for (column, expected) in [("status", &["a", "c"][..]), ("added", &["c"])] {
        for mut filter in
            [json!({"where": {column: {"eq": "on"}}}), json!({"columnValues": {column: ["on"]}})]
        {
            let mut source = Source::new();
            filter["objectNames"] = json!(["public.orders", "public.pages"]);
            source.insert("orders#T", "1:note=a 2:state=on");
            source.insert("orders#T", "1:note=b 2:state=off");
            source.insert("orders#T", "1:note=c 2:status=on 3:added=on");
            let server =
                source.serve(json!({"rules": [{"action": "include", "filter": filter}]})).await;
            let notes: Vec<_> =
                rows(&server.backlog("").await).iter().map(|it| it["note"].clone()).collect();
            assert_eq!(notes, expected, "{filter}");
        }
    }
}
