//! The routes that the operations use. Any other request fails the test.

use async_trait::async_trait;
use highwater_api::delivery::Attempt;
use highwater_api::edits::EditPlan;
use highwater_api::overview::ServerOverview;
use highwater_api::topics::ListedTopic;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::server::Server;
use http::Method;
use serde_json::{Value, json};

use super::{Result, State, Stored, World};

pub(crate) struct Api<'a> {
    pub(super) world: &'a World,
    pub(super) operator: &'a dyn Operator,
}

#[async_trait(?Send)]
impl Server for Api<'_> {
    fn url(&self) -> &str {
        "http://server.invalid"
    }

    fn operator(&self) -> &dyn Operator {
        self.operator
    }

    async fn send(&self, method: Method, path: &str, body: Option<&Value>) -> Result<Value> {
        let body = body.unwrap_or(&Value::Null);
        let answer = |state: &mut State| state.answer(method.as_str(), path, body);
        let answer = self.world.call(&format!("{method} {path}"), answer)?;
        answer.ok_or_else(|| CommandError::unchanged(Exit::NotFound, "HTTP_404", path))
    }
}

impl State {
    /// Returns `None` for a resource that does not exist.
    fn answer(&mut self, method: &str, path: &str, body: &Value) -> Option<Value> {
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let segments: Vec<_> = path.split('/').skip(1).collect();
        Some(match (method, &segments[..]) {
            ("GET", [""]) => {
                json!({ "version": "0.4.0", "commit": "0", "kafka_cluster_id": "log" })
            }
            // Without the brokers' address, no operation opens a socket.
            ("GET", ["highwater", "v1", "kafka"] | ["console", ..]) => return None,
            ("GET", ["highwater", "v1", "pipelines", name, "status"])
                if !self.records.contains_key(*name) =>
            {
                return None;
            }
            // These reports only add advice and counts.
            ("GET", ["highwater", "v1", "connectors", _, "target" | "overview"]) => return None,
            (_, ["highwater", "v1", route @ ..]) => self.own_route(method, route, query, body),
            ("GET", ["connectors"]) => {
                let all = self.connectors.iter();
                all.map(|(name, stored)| (name, json!({ "info": stored.info(name) }))).collect()
            }
            ("POST", ["connectors"]) => self.create(body),
            ("DELETE", ["connectors", name]) => {
                self.connectors.remove(*name).map(|_| Value::Null)?
            }
            (_, ["connectors", name, route]) => self.connector_route(method, name, route, body)?,
            ("PUT", ["connector-plugins", class, "config", "validate"]) => {
                let is_source = body["topics"].is_null();
                let findings = if is_source {
                    Some(&self.source_findings)
                } else {
                    self.sink_findings.as_ref()
                };
                json!({
                    "name": class, "error_count": 0, "groups": [], "configs": [],
                    "highwater": { "warnings": self.warnings, "findings": findings },
                })
            }
            ("GET", ["services", "v2", "stream"]) => {
                let item = |(name, details)| json!({ "name": name, "details": details });
                json!({ "response": { "items": self.streams.iter().map(item).collect::<Value>() } })
            }
            ("DELETE", ["services", "v2", "stream", name]) => self.streams.remove(*name)?,
            (_, ["services", "v2", "stream", name]) => {
                if method == "POST" {
                    assert!(self.streams.insert((*name).to_owned(), body.clone()).is_none());
                } else if method == "PATCH" {
                    let stored = self.streams.get_mut(*name)?.as_object_mut()?;
                    stored.extend(body.as_object()?.clone());
                    stored.retain(|_, value| !value.is_null());
                }
                json!({ "response": self.streams.get(*name)? })
            }
            ("GET", ["connector-plugins", _, "config"]) => {
                json!([{ "name": "recovery.policy" }, { "name": "http.retry.not.found.ms" }])
            }
            _ => panic!("unexpected request {method} {path}"),
        })
    }

    fn create(&mut self, body: &Value) -> Value {
        let name = body["name"].as_str().unwrap();
        let is_running = body["initial_state"] != "STOPPED";
        let stored =
            Stored { config: body["config"].clone(), is_running, starts: is_running.into() };
        assert!(self.connectors.insert(name.to_owned(), stored).is_none(), "{name} exists");
        self.connectors[name].info(name)
    }

    fn connector_route(
        &mut self,
        method: &str,
        name: &str,
        route: &str,
        body: &Value,
    ) -> Option<Value> {
        let stored = self.connectors.get_mut(name)?;
        Some(match (method, route) {
            ("GET", "config") => stored.info(name)["config"].take(),
            ("GET", "status") => stored.status(name),
            ("GET", "offsets") if stored.starts == 0 => json!({ "offsets": [] }),
            ("GET", "offsets") if stored.direction() == "source" => json!({ "offsets": [{
                "partition": { "server": name },
                "offset": { "state": "streaming", "lsn": "0/100" },
            }] }),
            ("GET", "offsets") => json!({ "offsets": [{
                "partition": { "kafka_topic": stored.config["topics"], "kafka_partition": 0 },
                "offset": { "kafka_offset": self.applied },
            }] }),
            ("DELETE", "offsets") => Value::Null,
            ("PUT", "config") => {
                stored.config = body.clone();
                stored.starts += u32::from(stored.is_running);
                stored.info(name)
            }
            ("PUT", "resume" | "stop") => {
                stored.is_running = route == "resume";
                stored.starts += u32::from(stored.is_running);
                Value::Null
            }
            _ => panic!("unexpected request {method} {route} for connector {name}"),
        })
    }

    fn own_route(&mut self, method: &str, route: &[&str], query: &str, body: &Value) -> Value {
        match (method, route) {
            ("POST", ["connectors", name, "barrier"]) => json!({
                "state": "reached", "trail": name, "offset": self.trail.len().to_string(),
                "stale_tables": [],
            }),
            ("GET", ["connectors", _, "tables"]) => json!({ "tables": [{
                "table": "public.t", "version": 1, "columns": 2, "key": ["id"], "hidden_columns": [],
                "column_names": ["id", "card"],
            }], "topic": null }),
            ("GET", ["connectors", _, "snapshots"]) => json!({
                "pending_requests": [],
                "tables": [{ "table": "public.t", "state": "completed", "rows": "1" }],
            }),
            ("POST", ["connectors", _, "snapshots"]) => {
                self.trail.extend(["snapshot_begin", "r", "snapshot_end"]);
                self.is_copy_damaged = false;
                json!({ "request": "1", "tables": body["tables"] })
            }
            ("POST", ["connectors", name, "offsets", "plan"]) => self.move_to_end(name),
            ("POST", ["connectors", _, "config", "plan"]) => json!(EditPlan::default()),
            ("POST", ["connectors", _, "test"]) => json!(Attempt::default()),
            ("POST", ["pipelines", "cutovers"] | ["pipelines", _, "cutover"]) => body.clone(),
            ("GET", ["overview", "granted"]) => json!(ServerOverview::default()),
            ("GET", ["topics"]) => {
                let topics = self
                    .topics
                    .iter()
                    .map(|it| ListedTopic { name: it.clone(), ..Default::default() });
                json!({ "topics": Vec::from_iter(topics) })
            }
            ("GET", ["topics", topic, "records"]) => self.first_record(topic, query),
            _ => panic!("unexpected request {method} {route:?}"),
        }
    }

    fn move_to_end(&self, sink: &str) -> Value {
        let side = |at: usize| {
            let offset = json!({ "kafka_offset": at.to_string() });
            json!({ "words": [], "offset": offset, "position": null })
        };
        let count =
            |n: usize| json!({ "records": n.to_string(), "certainty": "exact", "words": "" });
        json!({
            "connector": sink, "from": side(self.applied), "to": side(self.trail.len()),
            "again": count(0), "skipped": count(self.trail.len() - self.applied),
            "direction": "forward", "summary": "", "effects": [], "undo": "",
            "needs": { "allow_skip": null }, "running": self.is_running(sink),
            "refused": null, "hash": "0",
        })
    }

    fn first_record(&self, topic: &str, query: &str) -> Value {
        let parameter = |prefix| query.split('&').find_map(|pair| pair.strip_prefix(prefix));
        let from: usize = parameter("from=").unwrap().parse().unwrap();
        let text = parameter("q=").unwrap_or_default().replace("%22", "\"").replace("%3A", ":");
        let value =
            |at: usize| json!({ "source": { "table": "t" }, "op": self.trail[at] }).to_string();
        let end = self.trail.len();
        let found = (from..end).find(|at| value(*at).contains(&text));
        let record = found.map(|at| {
            json!({
                "topic": topic, "partition": 0, "offset": at.to_string(), "timestamp": "1",
                "leader_epoch": 0, "key": null, "value": value(at), "headers": [],
            })
        });
        let next = found.map_or(end, |at| at + 1);
        json!({
            "topic": topic, "partition": 0, "partitions": 1, "filled_partitions": [0],
            "start": "0", "end": end.to_string(), "from": from.to_string(), "next": next.to_string(),
            "stopped": if next == end { "end" } else { "limit" }, "records": record.as_slice(),
        })
    }
}

impl Stored {
    fn direction(&self) -> &'static str {
        if self.config["topics"].is_null() { "source" } else { "sink" }
    }

    fn info(&self, name: &str) -> Value {
        let mut config = self.config.clone();
        for (key, value) in config.as_object_mut().unwrap() {
            if key.ends_with("password") {
                *value = "********".into();
            }
        }
        json!({ "name": name, "config": config, "tasks": [], "type": self.direction() })
    }

    fn status(&self, name: &str) -> Value {
        let since = format!("2026-01-01T00:00:{:02}Z", self.starts);
        let connector = json!({
            "state": if self.is_running { "RUNNING" } else { "STOPPED" },
            "worker_id": "server.invalid:80",
            "highwater": { "since": since, "activity": "Idle", "facts": {} },
        });
        let mut task = connector.clone();
        task["id"] = 0.into();
        let tasks = Vec::from_iter(self.is_running.then_some(task));
        json!({ "name": name, "connector": connector, "tasks": tasks, "type": self.direction() })
    }
}
