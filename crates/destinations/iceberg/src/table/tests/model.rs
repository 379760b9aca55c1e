//! Compares a table with a list of rows, under random changes, restarts and failures.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::lake::{Fault, Lake, schema, sorted};
use crate::data::{Row, Value};
use crate::error::Result;
use crate::format::{Design, Field, SortField, Type};
use crate::table::{Conversion, SnapshotEnd, SweepScope, TableOptions, TableWriter};

#[derive(Clone, Debug)]
enum Step {
    Insert {
        id: i64,
        value: i64,
    },
    /// `value` is None for an unchanged value, and `id` for an unchanged key.
    Update {
        pick: usize,
        id: Option<i64>,
        value: Option<i64>,
    },
    Delete {
        pick: usize,
    },
    Truncate,
    BeginSnapshot,
    EndSnapshot,
    AddColumn,
    /// Replaces the first column, which may be the key.
    ConvertColumn,
    DropColumn,
    ToggleKey,
    Flush,
    ReleaseMemory,
    CompactOutside,
}

#[derive(Clone, Debug)]
struct Round {
    steps: Vec<Step>,
    faults: Vec<Fault>,
    restart: bool,
    maintain: bool,
    is_draft: bool,
}

fn round() -> impl Strategy<Value = Round> {
    let optional = |limit: i64| proptest::option::of(0..limit);
    let step = prop_oneof![
        30 => (0..12_i64, 0..2_i64).prop_map(|(id, value)| Step::Insert { id, value }),
        16 => (0..99_usize, optional(12), optional(3)).prop_map(|(pick, id, value)| Step::Update { pick, id, value }),
        6 => (0..99_usize).prop_map(|pick| Step::Delete { pick }),
        8 => select(vec![Step::BeginSnapshot, Step::EndSnapshot, Step::Flush, Step::CompactOutside]),
        4 => Just(Step::ReleaseMemory),
        4 => select(vec![Step::AddColumn, Step::ConvertColumn, Step::Truncate, Step::DropColumn, Step::ToggleKey]),
    ];
    let fault = select(vec![
        Fault::None,
        Fault::RequestLost,
        Fault::AnswerLost,
        Fault::Delayed,
        Fault::CompactedBefore,
        Fault::AnswerLostThenCompacted,
        Fault::CrashBefore,
        Fault::CrashAfter,
    ]);
    (vec(step, 0..20), vec(fault, 0..4), proptest::bool::weighted(0.2), any::<[bool; 2]>())
        .prop_map(|(steps, faults, restart, [maintain, is_draft])| Round {
            steps,
            faults,
            restart,
            maintain,
            is_draft,
        })
}

#[derive(Clone, Default)]
struct Model {
    has_key: bool,
    rows: Vec<Row>,
    /// The rows from before a running snapshot that are still visible.
    stale: Vec<Row>,
    alterations: i32,
}

impl Model {
    fn insert(&mut self, row: Row) {
        if self.has_key {
            self.rows.retain(|old| old[0] != row[0]);
            self.stale.retain(|old| old[0] != row[0]);
        } else if let Some(index) = self.stale.iter().position(|old| *old == row) {
            self.stale.remove(index);
        }
        self.rows.push(row);
    }

    /// Sometimes omits a value of an old row without a key, if the others still identify the row.
    fn omit_value(&self, mut old: Row, pick: usize) -> Row {
        let column = pick % 5;
        let is_ambiguous = self.rows.iter().chain(&self.stale).any(|row| {
            *row != old && (0..old.len()).all(|other| other == column || row[other] == old[other])
        });
        if let Some(value) = old.get_mut(column).filter(|_| !self.has_key && !is_ambiguous) {
            *value = Value::Unchanged;
        }
        old
    }

    /// Applies a step to the model and the writer.
    fn apply(&mut self, step: &Step, writer: &mut TableWriter, lake: &Lake) -> Result<()> {
        match *step {
            Step::Insert { id, value } => {
                let mut row = vec![Value::Integer(value); writer.schema().fields.len()];
                row[0] = Value::Integer(id);
                self.insert(row.clone());
                writer.insert(row)?;
            }
            Step::Update { .. } | Step::Delete { .. } if self.rows.is_empty() => {}
            Step::Update { pick, id, value } => {
                let old = self.rows.remove(pick % self.rows.len());
                let mut sent = vec![Value::Unchanged; old.len()];
                let mut new = old.clone();
                new[0] = id.map_or(old[0].clone(), Value::Integer);
                sent[0] = new[0].clone();
                if let Some(value) = value {
                    new[1] = Value::Integer(value);
                    sent[1] = Value::Integer(value);
                }
                let old = self.omit_value(old, pick);
                self.insert(new);
                writer.update((id.is_some() || !self.has_key).then_some(old), sent)?;
            }
            Step::Delete { pick } => {
                let old = self.rows.remove(pick % self.rows.len());
                writer.delete(self.omit_value(old, pick))?;
            }
            Step::Truncate => {
                self.rows.clear();
                self.stale.clear();
                writer.truncate()?;
            }
            Step::BeginSnapshot => {
                self.stale.append(&mut self.rows);
                writer.begin_snapshot()?;
            }
            Step::EndSnapshot => {
                self.stale.clear();
                assert_eq!(writer.end_snapshot(SweepScope::Unconfirmed)?, SnapshotEnd::Complete);
            }
            Step::Flush => writer.flush()?,
            Step::ReleaseMemory => writer.release_memory()?,
            Step::CompactOutside => lake.compact_outside(),
            // The model does not predict how long stale rows stay visible in this case.
            _ if self.rows.is_empty() && !self.stale.is_empty() => {}
            Step::AddColumn | Step::ConvertColumn | Step::DropColumn | Step::ToggleKey => {
                self.alter(step, writer)?
            }
        }
        Ok(())
    }

    fn alter(&mut self, step: &Step, writer: &mut TableWriter) -> Result<()> {
        let mut schema = writer.schema().clone();
        let mut conversions = Vec::new();
        self.alterations += 1;
        let id = 2 + self.alterations;
        let new_field = Field::new(id, format!("c{id}"), Type::Int, false);
        let had_key = self.has_key;
        let rows = self.rows.iter_mut().chain(&mut self.stale);
        match *step {
            Step::AddColumn => {
                schema.fields.push(new_field);
                rows.for_each(|row| row.push(Value::Null));
            }
            Step::ConvertColumn => {
                let convert = |value| match value {
                    Value::Integer(number) => Value::Integer(number + 1),
                    other => other,
                };
                rows.for_each(|row| row[0] = convert(row[0].clone()));
                let from = std::mem::replace(&mut schema.fields[0], new_field);
                conversions.push(Conversion { from, to: id, convert: Box::new(convert) });
            }
            Step::DropColumn if schema.fields.len() > 2 => {
                schema.fields.remove(1);
                rows.for_each(|row| drop(row.remove(1)));
            }
            Step::ToggleKey => {
                self.has_key = !had_key;
                for row in std::mem::take(&mut self.rows) {
                    if self.rows.iter().any(|other| other[0] == row[0]) {
                        writer.delete(row)?;
                    } else {
                        self.rows.push(row);
                    }
                }
            }
            _ => return Ok(()),
        }

        if !(had_key && self.has_key && conversions.is_empty()) {
            self.stale.clear();
        }

        schema.fields[0].kind = Type::Long;
        let key = Vec::from_iter(self.has_key.then_some(schema.fields[0].id));
        writer.alter(schema, key, &conversions)
    }

    fn visible(&self) -> Vec<Row> {
        sorted([&self.rows[..], &self.stale[..]].concat())
    }
}

fn check(
    rounds: &[Round],
    design: &Design,
    has_key: bool,
    rewrite_files: bool,
    buffer_bytes: usize,
) {
    let lake = Lake::designed(&schema(&[Type::Int, Type::Int], &[]), design);
    let options =
        TableOptions { rewrite_files, buffer_bytes, target_file_bytes: 1500, ..lake.keeping(3) };
    let mut model = Model::default();
    let mut published = Vec::new();
    let mut writer = lake.open(options.clone()).unwrap();
    for (number, round) in rounds.iter().enumerate() {
        let checkpoint = number.to_string();
        *lake.faults.lock() = round.faults.iter().copied().collect();
        loop {
            let mut next = model.clone();
            let first = (has_key && number == 0).then_some(&Step::ToggleKey);
            for step in first.into_iter().chain(&round.steps) {
                next.apply(step, &mut writer, &lake).unwrap();
            }

            let commit =
                if round.is_draft { TableWriter::commit_draft } else { TableWriter::commit };
            let committed = commit(&mut writer, [("round".into(), checkpoint.clone())].into());
            let result = committed
                .clone()
                .and_then(|()| if round.maintain { writer.maintain() } else { Ok(()) });
            if let Err(error) = &result {
                assert_eq!(error.to_string(), "injected");
                lake.deliver_delayed();
            }
            if result.is_err() || round.restart {
                writer = lake.open(options.clone()).unwrap();
            }

            if lake.table().metadata.properties.get("round") == Some(&checkpoint) {
                model = next;
                if !round.is_draft {
                    published = model.visible();
                }
                break;
            }
            assert!(committed.is_err());
            assert_eq!(lake.rows(), published, "before round {number}");
        }
        assert_eq!(lake.rows(), published, "after round {number}");
        assert!(writer.incidents().is_empty());
    }

    for snapshot in lake.table().metadata.snapshots {
        lake.set_current(snapshot.snapshot_id);
        let rows = lake.rows();
        let total = |name| snapshot.summary.get(name).map(|text| text.parse::<usize>().unwrap());
        if let (Some(records), Some(deletes)) =
            (total("total-records"), total("total-position-deletes"))
        {
            assert_eq!(records - deletes, rows.len());
            assert!(deletes == 0 || !rewrite_files);
        }
    }
}

proptest! {
    #![proptest_config(highwater_testkit::config(highwater_testkit::sample(32)))]

    #[test]
    fn the_table_equals_the_model_at_its_checkpoint(
        rounds in vec(round(), 1..12),
        has_key: bool,
        is_sorted: bool,
        rewrite_files in proptest::bool::weighted(0.25),
        buffer_bytes in select(vec![1, 1000, 1 << 20]),
    ) {
        // The rows of a sorted table are spilled, and later changes must find them there.
        let sort = Vec::from_iter(is_sorted.then(|| SortField::new(2, true)));
        check(&rounds, &Design { sort, ..Design::default() }, has_key, rewrite_files, buffer_bytes);
    }
}
