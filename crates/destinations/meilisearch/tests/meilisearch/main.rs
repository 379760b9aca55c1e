//! The conformance suite of destinations, on a real Meilisearch.

// suite: server

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use highwater_connector::Config;
use highwater_keyed_sink::keyed::KeyedSink;
use highwater_keyed_sink::kind::{Access, StoreKind as _};
use highwater_meilisearch::MeilisearchKind;
use highwater_sink_conformance::{self as conformance, Scenario, Subject};
use highwater_sink_task::CopySink;
use highwater_testkit::SearchServer;
use serde_json::Value;

struct Server(SearchServer);

impl Server {
    fn json(&self, method: &str, path: &str) -> Value {
        self.0.call(method, path, "").parse().unwrap()
    }
}

impl Subject for Server {
    async fn reset(&mut self) {
        for index in self.json("GET", "/indexes")["results"].as_array().unwrap() {
            let path = format!("/indexes/{}", index["uid"].as_str().unwrap());
            let task = format!("/tasks/{}", self.json("DELETE", &path)["taskUid"]);
            while self.json("GET", &task)["finishedAt"].is_null() {
                tokio::time::sleep(std::time::Duration::from_millis(10)).await;
            }
        }
    }

    fn store(&self) -> impl CopySink {
        let config = Config::default().with("name", "copy").with("meilisearch.indexes", "{table}");
        let access = Access {
            host: "127.0.0.1".to_owned(),
            port: self.0.port,
            path: String::new(),
            user: None,
            password: None,
            tls: None,
        };
        KeyedSink::new("copy", MeilisearchKind::open(&config, access).unwrap())
            .with_keyless_tables()
    }

    async fn notes(&mut self, table: &str) -> Vec<String> {
        let found = self.json("GET", &format!("/indexes/{table}/documents"));
        let documents = found["results"].as_array().into_iter().flatten();
        documents.map(|document| document["note"].as_str().unwrap().to_owned()).collect()
    }

    fn is_atomic(&self) -> bool {
        false
    }
}

#[tokio::test]
#[ignore = "starts Meilisearch"]
async fn the_server_passes_every_scenario_and_survives_crashes() {
    let Some(mut server) = SearchServer::start("meilisearch").map(Server) else { return };
    conformance::run(&mut server).await;
    conformance::run_table_rules(&mut server).await;
    // These have a replacement and a sweep. The other scenarios add no request.
    for scenario in [Scenario::RowChanges, Scenario::Snapshot] {
        conformance::crash_at_every_call(&mut server, scenario).await;
    }
}
