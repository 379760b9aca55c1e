//! A consumer that knows tables only by name, and an engine that feeds it across crashes.

use std::collections::BTreeMap;

use highwater_connector::{RecordKind, SourceOffset, SourceRecord};
use highwater_oracle::Verb;
use highwater_oracle::engine::{Engine, EngineStart, OnTableChange, Stopped};
use highwater_oracle::mining::table_filter::{ColumnFilter, TableFilter};
use highwater_oracle::schema::{KeyRules, MissingKey};
use highwater_oracle::settings::{Settings, definition};
use highwater_oracle::snapshot::SnapshotMode;
use highwater_oracle_sim::Script;
use serde_json::Value;

use crate::replay::checker::value;
use crate::replay::runs::{Journal, Long, descriptions};
use crate::replay::settings;
use crate::replay::watch::RecordCollector;

/// Rows by key, without their NULL values.
pub(super) type Rows = BTreeMap<String, BTreeMap<String, String>>;

/// An engine with its log and stored offset.
pub(super) struct Capture<'a> {
    script: &'a Script,
    pub(super) mode: OnTableChange,
    /// The pattern of the tables that are left out, from the next start on.
    pub(super) excluded: &'static str,
    /// The pattern of the excluded columns, from the next start on.
    pub(super) hidden: Option<&'static str>,
    /// The include list of a pipeline, from the next start on.
    pub(super) listed: Option<&'static str>,
    /// Whether a table needs no key, from the next start on.
    pub(super) allows_keyless: bool,
    /// The value of `cdc.key.columns`, from the next start on.
    pub(super) key_columns: Option<&'static str>,
    /// Whether deletes are skipped, from the next start on.
    pub(super) skips_deletes: bool,
    running: Option<(Engine<RecordCollector>, RecordCollector, tempfile::TempDir)>,
    log: Vec<SourceRecord>,
    /// The length of the log when `offset` was stored.
    stored: usize,
    pub(super) offset: Option<SourceOffset>,
}

impl<'a> Capture<'a> {
    pub(super) const fn new(script: &'a Script, mode: OnTableChange) -> Self {
        Self {
            script,
            mode,
            excluded: "X.*",
            hidden: None,
            listed: None,
            allows_keyless: false,
            key_columns: None,
            skips_deletes: false,
            running: None,
            log: Vec::new(),
            stored: 0,
            offset: None,
        }
    }

    fn start(&mut self) -> Result<(), Stopped> {
        let (spill, output) = (tempfile::tempdir().unwrap(), RecordCollector::default());
        let mut settings = settings::engine(spill.path(), 1, Long::None);
        let excluded = [format!(r"SHOP\.({})", self.excluded)];
        settings.tables = TableFilter::new(&[r"SHOP\..*".to_owned()], &excluded, false).unwrap();
        if let Some(list) = self.listed {
            settings.tables = pipeline_filter(list);
        }
        if let Some(hidden) = self.hidden {
            settings.columns = ColumnFilter::new(&[hidden.to_owned()], false).unwrap();
        }
        if self.allows_keyless {
            settings.keys = KeyRules::parse("", MissingKey::None).unwrap();
        }
        if let Some(keys) = self.key_columns {
            settings.keys = KeyRules::parse(keys, MissingKey::Fail).unwrap();
        }
        if self.skips_deletes {
            settings.output.debezium.skipped.extend([Verb::Delete]);
        }
        settings.snapshot.mode = SnapshotMode::Initial;
        let (offset, tables) = (self.offset.clone(), descriptions(&self.log));
        let start = EngineStart { offset, tables, last_signal: None };
        let (session, journal) =
            (Box::new(self.script.simulation().session()), Journal(Vec::new()));
        let mut engine =
            Engine::open_in(self.mode, settings, session, start, false, &journal, output.clone())?;
        if let Some(last) = self.log.iter().rev().find_map(|record| record.hw.clone()) {
            engine.note_last_written(last);
        }
        self.offset = Some(engine.position());
        self.running = Some((engine, output, spill));
        Ok(())
    }

    /// Runs some iterations of the engine's loop, after a start if necessary.
    pub(super) fn turn(&mut self, turns: usize) -> Result<(), Stopped> {
        if self.running.is_none() {
            self.start()?;
        }
        let (engine, output, _) = self.running.as_mut().unwrap();
        for _ in 0..turns {
            engine.turn()?;
            self.log.extend(output.take());
        }
        Ok(())
    }

    /// Runs until all redo so far is mined, and no snapshot has run for some iterations.
    pub(super) fn catch_up(&mut self) -> Result<(), Stopped> {
        self.turn(1)?;
        let (end, mut quiet) = (self.script.simulation().scn(), 0);
        for _ in 0..2_000 {
            self.turn(1)?;
            let progress = self.running.as_ref().unwrap().0.progress();
            let is_quiet = progress.mined_to >= end && progress.snapshot.is_none();
            quiet = if is_quiet { quiet + 1 } else { 0 };
            if quiet == 3 {
                return Ok(());
            }
        }
        panic!("the engine does not catch up");
    }

    /// Drops the engine. The log keeps `kept` percent of its unacknowledged records, and the offset
    /// covers `stored` percent of those.
    pub(super) fn crash(&mut self, kept: usize, stored: usize) {
        self.running = None;
        let kept = (self.log.len() - self.stored) * kept / 100;
        self.log.truncate(self.stored + kept);
        if let Some(last) = (kept * stored / 100).checked_sub(1) {
            self.offset = Some(self.log[self.stored + last].position.offset());
        }
        self.stored = self.log.len();
    }

    /// Stops the engine, and deletes its offset.
    pub(super) fn reset(&mut self) {
        self.crash(100, 100);
        self.offset = None;
    }

    /// Returns true if a record of any topic contains this text.
    pub(super) fn has_logged(&self, text: &str) -> bool {
        let mut values = self.log.iter().filter_map(|record| record.value.as_ref());
        values.any(|value| String::from_utf8_lossy(value).contains(text))
    }

    pub(super) fn warnings(&self) -> String {
        self.running.as_ref().unwrap().0.progress().warnings.join("\n")
    }

    /// Returns the trail's envelopes, without the repeats that consumers suppress.
    pub(super) fn events(&self) -> Vec<Value> {
        let mut mark = None;
        let mut events = Vec::new();
        for record in self.log.iter().filter(|record| record.kind == RecordKind::Event) {
            let Some(hw) = &record.hw else { continue };
            if hw.lane.is_some() {
                let place = Some((hw.position.clone(), hw.index, hw.part));
                if place <= mark {
                    continue;
                }
                mark = place;
            }
            events.push(value(record));
        }
        events
    }

    /// Returns the details of each operational event that reports a skipped snapshot.
    pub(super) fn skipped_snapshots(&self) -> Vec<Value> {
        let values = self.log.iter().filter_map(|record| record.value.as_ref());
        let events = values.filter_map(|value| serde_json::from_slice::<Value>(value).ok());
        let details = events.map(|event| event["details"].clone());
        details.filter(|details| details["skipped"].is_string()).collect()
    }

    /// Returns the operations of one table, separated by spaces.
    pub(super) fn operations(&self, table: &str) -> String {
        let own = self.events().into_iter().filter(|event| event["source"]["table"] == table);
        own.map(|event| text(&event["op"])).collect::<Vec<_>>().join(" ")
    }

    /// Returns the tables that a consumer has, apart from the empty ones.
    pub(super) fn copy(&self) -> BTreeMap<String, Rows> {
        let mut tables = BTreeMap::<String, Rows>::new();
        for event in self.events() {
            apply(tables.entry(text(&event["source"]["table"])).or_default(), &event);
        }
        tables.retain(|_, rows| !rows.is_empty());
        tables
    }

    /// Returns what [`Self::copy`] should return.
    pub(super) fn source(&self) -> BTreeMap<String, Rows> {
        let tables = self.script.simulation().tables_now().into_iter();
        let tables = tables.filter(|(name, rows)| !name.table.starts_with('X') && !rows.is_empty());
        let row = |row: highwater_oracle_sim::RowImage| {
            let known = row.into_iter().filter_map(|(column, value)| Some((column, value?)));
            let known: BTreeMap<_, _> = known.collect();
            (known["ID"].clone(), known)
        };
        tables.map(|(name, rows)| (name.table, rows.into_iter().map(row).collect())).collect()
    }
}

fn pipeline_filter(list: &str) -> TableFilter {
    let given = [
        ("cdc.database.url", "127.0.0.1:1/ORCL"),
        ("cdc.database.user", "cdc"),
        ("cdc.database.password", "secret"),
        ("cdc.topic.prefix", "shop"),
        ("cdc.tables.include", list),
    ];
    let given = BTreeMap::from(given.map(|(key, value)| (key.to_owned(), value.to_owned())));
    let config = definition().parse(&given, &[]).unwrap().with("recovery.policy", "manual");

    Settings::new(&config).unwrap().tables.tables
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn apply(rows: &mut Rows, event: &Value) {
    let id = |image: &str| {
        assert!(!event[image]["ID"].is_null(), "a change lacks its key: {event}");
        text(&event[image]["ID"])
    };
    match event["op"].as_str().unwrap() {
        "t" | "snapshot_begin" => rows.clear(),
        "d" => drop(rows.remove(&id("before"))),
        op @ ("c" | "r" | "u") => {
            let old = if op == "u" { rows.remove(&id("before")) } else { None };
            let mut row = old.unwrap_or_default();
            for (column, value) in event["after"].as_object().unwrap() {
                row.remove(column);
                row.extend((!value.is_null()).then(|| (column.clone(), text(value))));
            }
            rows.insert(id("after"), row);
        }
        "ddl" => {
            for action in event["schema_change"]["actions"].as_array().into_iter().flatten() {
                for row in rows.values_mut() {
                    match action["action"].as_str().unwrap() {
                        "column_dropped" | "column_removed" => {
                            drop(row.remove(&text(&action["name"])))
                        }
                        "column_renamed" => {
                            let value = row.remove(&text(&action["from"]));
                            row.extend(value.map(|value| (text(&action["to"]), value)));
                        }
                        _ => {}
                    }
                }
            }
        }
        _ => {}
    }
}
