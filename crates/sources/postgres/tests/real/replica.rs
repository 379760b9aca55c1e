//! A consumer that replays the records into tables, and a comparison with the database.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use highwater_connector::Retry;
use serde_json::{Map, Value};

use crate::rig::{Event, Rig, WAIT_TIMEOUT};

type Row = Map<String, Value>;

/// The rows of each non-empty table, by table name. The rows are sorted, and NULL columns are
/// omitted.
pub(crate) type Tables = BTreeMap<String, Vec<String>>;

/// Applies change events to empty tables, as a consumer with exactly-once delivery would, and
/// returns the resulting rows.
pub(crate) fn replay<'a>(events: impl Iterator<Item = &'a Event>, is_trail: bool) -> Tables {
    let mut tables: BTreeMap<String, Vec<(Option<Value>, Row)>> = BTreeMap::new();
    let (mut last, mut keyless) = (None, BTreeSet::new());
    for event in events {
        let hw = &event.hw;
        let identity = (&hw.position, hw.index, hw.part);
        if hw.lane.is_some() && is_trail {
            // A new generation may repeat changes, which only a key would absorb.
            let is_repeat = event.key.is_none()
                && matches!(event.op(), "c" | "u" | "d")
                && !keyless.insert(identity);
            if is_repeat
                || last.is_some_and(|(generation, last)| {
                    generation == hw.generation && identity <= last
                })
            {
                continue;
            }
            last = Some((hw.generation, identity));
        }
        let schema = event.payload()["source"]["schema"].as_str().filter(|it| *it != "public");
        let name = schema.map(|it| format!("{it}.")).unwrap_or_default() + event.table();
        apply(tables.entry(name).or_default(), event);
    }
    let rows = |rows: Vec<(_, Row)>| sorted(rows.into_iter().map(|(_, row)| row));
    tables
        .into_iter()
        .map(|(name, it)| (name, rows(it)))
        .filter(|(_, rows)| !rows.is_empty())
        .collect()
}

fn apply(rows: &mut Vec<(Option<Value>, Row)>, event: &Event) {
    let image = |name: &str| event.payload()[name].as_object().cloned();
    let mut remove = |key: &Option<Value>, like: Option<Row>| {
        let like = like.map(|row| sorted([row].into_iter()));
        let at = rows.iter().position(|(own, row)| match key {
            Some(_) => own == key,
            None => Some(sorted([row.clone()].into_iter())) == like,
        });
        at.map(|at| rows.swap_remove(at).1)
    };
    match event.op() {
        "snapshot_begin" | "t" => rows.clear(),
        "d" | "tombstone" => drop(remove(&event.key, image("before"))),
        "c" | "r" | "u" => {
            let old_key = event.key.as_ref().zip(image("before")).map(|(key, before)| {
                key.as_object()
                    .unwrap()
                    .keys()
                    .map(|name| (name.clone(), before.get(name).cloned().unwrap_or_default()))
                    .collect()
            });
            let old = remove(&old_key.map(Value::Object).or(event.key.clone()), image("before"));
            remove(&event.key, None);
            let mut row = image("after").unwrap();
            for column in &event.unchanged {
                row[column] =
                    old.as_ref().and_then(|old| old.get(column).cloned()).unwrap_or_default();
            }
            rows.push((event.key.clone(), row));
        }
        "ddl" => {
            for statement in event.value["ddl"].as_str().unwrap().split("; ") {
                let names: Vec<&str> = statement.split('"').skip(5).step_by(2).collect();
                for (_, row) in rows
                    .iter_mut()
                    .filter(|_| statement.contains("DROP COLUMN") || statement.contains("RENAME"))
                {
                    let value = row.remove(names[0]);
                    row.extend(names.get(1).map(|name| (*name).to_owned()).zip(value));
                }
            }
        }
        _ => {}
    }
}

fn sorted(rows: impl Iterator<Item = Row>) -> Vec<String> {
    let text = |row: Row| {
        let cells: BTreeMap<_, _> = row.into_iter().filter(|(_, value)| !value.is_null()).collect();
        let shown = |(name, value): (String, Value)| match value.to_string() {
            text if text.len() > 100 => format!("{name}={}…{}", &text[..20], text.len()),
            text => format!("{name}={text}"),
        };
        cells.into_iter().map(shown).collect::<Vec<_>>().join(" ")
    };
    let mut rows: Vec<String> = rows.map(text).collect();
    rows.sort();
    rows
}

impl Rig {
    /// Sets up a test database and a connector that checks the catalog every 100 ms and reads
    /// incremental snapshots in chunks of four rows.
    pub(crate) async fn watchful(schema: &str, settings: &[(&str, &str)]) -> Self {
        let mut rig = Self::new(schema).await;
        rig.tune(settings);
        rig
    }

    pub(crate) fn tune(&mut self, settings: &[(&str, &str)]) -> &mut Self {
        // This role needs no password, which saves a key derivation for each connection.
        self.set("database.user", "open")
            .set("slot.watch.interval.ms", "100")
            .set("incremental.snapshot.chunk.size", "4");
        for (key, value) in settings {
            self.set(key, value);
        }
        self
    }

    /// Polls the task once. If the task is not running, starts it instead. After a retriable error,
    /// drops the task so that the next call restarts it.
    pub(crate) async fn turn(&mut self) {
        let result = match self.task {
            Some(_) => self.poll().await.map(drop),
            None => self.start().await,
        };
        if let Err(error) = result {
            assert_eq!(error.retry, Retry::Backoff, "{error}");
            self.crash();
        }
    }

    /// Runs the connector until it has checked the current catalog and completed every snapshot.
    pub(crate) async fn quiesce(&mut self) {
        let begun = Instant::now();
        let now: u64 = self.ask("select txid_current()::text").await.unwrap().parse().unwrap();
        let mut fence = 0;
        loop {
            assert!(
                begun.elapsed() < WAIT_TIMEOUT,
                "{:?} {}",
                self.task.as_ref().map(|it| it.activity()),
                self.report().await
            );
            let mark =
                self.stored.last().and_then(|offset| offset.text("tables").map(str::to_owned));
            let xmax = mark.and_then(|mark| mark.rsplit(':').next()?.parse::<u64>().ok());
            if xmax.is_some_and(|xmax| xmax > now) {
                let report = self.report().await;
                let is_busy = |table: &Value| {
                    ["waiting", "reading"].contains(&table["state"].as_str().unwrap())
                };
                if report["pending_requests"][0].is_null()
                    && !report["tables"].as_array().unwrap().iter().any(is_busy)
                {
                    return;
                }
            } else if begun.elapsed().as_millis() / 50 >= fence {
                // A record makes the task store its position without waiting for the idle interval.
                fence = begun.elapsed().as_millis() / 50 + 1;
                self.sql("insert into hw_mark select least(min(n), 0) - 1 from hw_mark").await;
            }
            self.turn().await;
        }
    }

    /// Returns the table contents that a consumer would have after applying all records.
    pub(crate) fn copies(&self) -> Tables {
        replay(self.events(), self.values.get("topic.routing").is_none_or(|it| it == "trail"))
    }

    /// Queries the source database for the rows of these tables.
    pub(crate) async fn tables(&self, names: &[impl AsRef<str>]) -> Tables {
        let mut tables = Tables::new();
        for name in names.iter().map(AsRef::as_ref) {
            let rows = self
                .ask(&format!("select coalesce(json_agg(whole), '[]')::text from {name} whole"))
                .await;
            let rows =
                sorted(serde_json::from_str::<Vec<Row>>(&rows.unwrap()).unwrap().into_iter());
            tables.extend((!rows.is_empty()).then(|| (name.to_owned(), rows)));
        }
        tables
    }

    /// Runs the connector until it is idle, and asserts that a consumer's tables equal the source
    /// tables in `names`.
    pub(crate) async fn assert_converges(&mut self, names: &[impl AsRef<str>], context: &str) {
        self.quiesce().await;
        let (copies, tables) = (self.copies(), self.tables(names).await);
        let shown = |it: &Event| format!("{} {} {:.150}", it.hw.record_id(), it.table(), it.line());
        assert!(
            copies == tables,
            "{context}\ncopies {copies:?}\ntables {tables:?}\n{}",
            self.events().map(shown).collect::<Vec<_>>().join("\n")
        );
    }

    pub(crate) async fn version(&self) -> u32 {
        self.ask("select current_setting('server_version_num')")
            .await
            .unwrap()
            .parse::<u32>()
            .unwrap()
            / 10_000
    }
}
