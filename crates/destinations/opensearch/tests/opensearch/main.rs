//! The conformance suite of destinations, on a real OpenSearch.

// suite: server

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use highwater_connector::Config;
use highwater_keyed_sink::keyed::KeyedSink;
use highwater_keyed_sink::kind::{Access, StoreKind as _};
use highwater_opensearch::OpenSearchKind;
use highwater_sink_conformance::{self as conformance, Scenario, Subject};
use highwater_sink_task::CopySink;
use highwater_testkit::SearchServer;
use serde_json::Value;

struct Server(SearchServer);

impl Subject for Server {
    async fn reset(&mut self) {
        self.0.call("DELETE", "/*?expand_wildcards=all", "");
    }

    fn store(&self) -> impl CopySink {
        let config = Config::default().with("name", "copy").with("opensearch.indexes", "{table}");
        let access = Access {
            host: "127.0.0.1".to_owned(),
            port: self.0.port,
            path: String::new(),
            user: None,
            password: None,
            tls: None,
        };
        KeyedSink::new("copy", OpenSearchKind::open(&config, access).unwrap()).with_keyless_tables()
    }

    async fn notes(&mut self, table: &str) -> Vec<String> {
        self.0.call("POST", &format!("/{table}/_refresh"), "");
        let found: Value = self.0.call("GET", &format!("/{table}/_search"), "").parse().unwrap();
        let hits = found["hits"]["hits"].as_array().into_iter().flatten();
        hits.map(|hit| hit["_source"]["note"].as_str().unwrap().to_owned()).collect()
    }

    fn is_atomic(&self) -> bool {
        false
    }
}

#[tokio::test]
#[ignore = "starts OpenSearch"]
async fn the_server_passes_every_scenario_and_survives_crashes() {
    let Some(mut server) = SearchServer::start("opensearch").map(Server) else { return };
    conformance::run(&mut server).await;
    conformance::run_table_rules(&mut server).await;
    // These have a replacement and a sweep. The other scenarios add no request.
    for scenario in [Scenario::RowChanges, Scenario::Snapshot] {
        conformance::crash_at_every_call(&mut server, scenario).await;
    }
}
