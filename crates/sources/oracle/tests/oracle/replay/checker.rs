//! Compares the delivered records with the simulation's committed history.

use std::collections::{BTreeMap, HashSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_connector::SourceRecord;
use highwater_oracle::transaction::journal_record::JournalRecord;
use highwater_oracle::{Code, OracleError, Scn, Verb};
use highwater_oracle_sim::{
    CommittedChange, CommittedTransaction, DdlStatement, Definitions, Quirk, RowImage,
};
use serde_json::Value;

use crate::replay::edit::{Edited, Intent};
use crate::replay::runs::{self, Plan, Restart, Run};
use crate::replay::settings;

/// A change's identity: its commit position, which includes the thread, and its index.
type Identity = (String, u64);

/// Checks the records of a test run against the simulation's committed history. The error describes
/// the violation and lists the commits.
pub(crate) fn judge(run: &Run, plan: &Plan) -> Result<(), String> {
    judge_lanes(run, plan).map_err(|wrong| format!("{wrong}\n  {}", books(run)))
}

/// Formats the simulation's commits for a failure message.
fn books(run: &Run) -> String {
    let commits = run.simulation.history().into_iter().flat_map(|history| history.transactions);
    let commits = commits.map(|it| {
        let address = it.commit.address.map(|address| address.to_string()).unwrap_or_default();
        format!(
            "{} {} scn {} at {address}, {} changes",
            it.commit.thread,
            it.key,
            it.commit.scn,
            it.changes.len()
        )
    });
    let commits: Vec<_> = commits.take(120).collect();
    format!(
        "began at {}, {:?}, starts {:?}, commits:\n  {}",
        run.began,
        run.edited,
        run.starts,
        commits.join("\n  ")
    )
}

/// Returns true if the fatal error is acceptable, because the table or layout of some redo cannot
/// be determined. The records delivered before it are still checked.
pub(crate) fn may_stop(failure: &OracleError, run: &Run, plan: &Plan) -> bool {
    let has_definitions =
        [Quirk::Partitions, Quirk::Ddl].iter().any(|quirk| plan.settings.quirks.contains(quirk));
    let may_be_unknown = plan.settings.definitions == Definitions::Restless || !was_described(run);
    // A column that was added and dropped again before either DDL was read leaves no version.
    let is_unseen_column =
        failure.code == Code::Decode && failure.what.contains("refers to column");
    let is_unknown =
        may_be_unknown && (failure.code == Code::DictionaryUnavailable || is_unseen_column);
    has_definitions && (is_unknown || is_unseen_column && skipped_its_ddl(failure, run))
}

/// Returns true if the engine failed on a column whose `ADD` statement was skipped when the offset
/// was moved forward.
///
/// That failure is expected if the table is altered again later. Neither the stored table
/// definition nor the data dictionary then matches the rows between the two statements.
fn skipped_its_ddl(failure: &OracleError, run: &Run) -> bool {
    let skip = run.edited.as_ref().filter(|edited| edited.intent == Intent::SkipForward);
    let (Some(skip), Some(column)) = (skip, failure.what.split('"').nth(1)) else { return false };
    let definitions = run.simulation.definitions();
    definitions.iter().any(|ddl| ddl.at.scn < skip.scn && ddl.text.contains(column))
}

/// Returns true if the first run delivered a change, and so had stored its table descriptions.
fn was_described(run: &Run) -> bool {
    let first = &run.log[..run.starts.first().map_or(run.log.len(), |second| second.begins)];
    first.iter().any(|record| record.hw.is_some())
}

fn judge_lanes(run: &Run, plan: &Plan) -> Result<(), String> {
    if let Some(failure) = run.failure.as_ref().filter(|failure| !may_stop(failure, run, plan)) {
        return Err(format!("the engine failed: {failure}"));
    }
    repeats(run)?;
    let edited = run.edited.as_ref().filter(|edited| edited.intent != Intent::MineAgain);
    let delivered = delivered(&run.log[edited.map_or(0, |edited| edited.begins)..]);
    let acknowledged = acknowledged(&run.log[..edited.map_or(0, |edited| edited.stored)]);
    for history in run.simulation.history() {
        let (mut expected, mut cut) = (Vec::new(), HashSet::new());
        for transaction in history.transactions {
            match owed(run, edited, &acknowledged, &transaction) {
                ExpectedOutcome::Whole => expected.extend(transaction.changes),
                ExpectedOutcome::Any => drop(cut.insert(name(&transaction))),
                ExpectedOutcome::Nothing => {}
            }
        }
        let thread = history.thread.0;
        let own = delivered.iter().filter(|came| came["source"]["redo_thread"] == thread);
        let rows: Vec<_> =
            own.filter(|came| is_row(came) && !cut.contains(&transaction_of(came))).collect();
        compare(run, thread, &rows, &expected)?;
    }
    if run.failure.is_some() {
        return Ok(());
    }
    if plan.settings.definitions != Definitions::Restless {
        definitions(run, &delivered, edited.map_or(run.began, |edited| edited.scn.max(run.began)))?;
    }
    journal(run)
}

/// The delivery expected for a transaction.
enum ExpectedOutcome {
    Nothing,
    Whole,
    /// Any subset of the transaction's changes may be delivered, because the offset was moved to a
    /// point inside the transaction.
    Any,
}

/// A transaction's pluggable database, commit SCN and id. Two pluggable databases can commit
/// transactions with the same id at the same SCN.
type Name = (Option<String>, String, String);

fn name(transaction: &CommittedTransaction) -> Name {
    let pdb = transaction.changes.first().and_then(|change| change.table.pdb.clone());
    (pdb, transaction.commit.scn.to_string(), transaction.key.xid.to_string())
}

fn transaction_of(came: &Value) -> Name {
    let text = |field: &str| came["source"][field].as_str().unwrap().to_owned();
    let pdb = came["source"]["pdb"].as_str().map(str::to_owned);
    (pdb, text("commit_scn"), text("txId"))
}

/// Returns the transactions whose last change is among these records.
fn acknowledged(records: &[SourceRecord]) -> HashSet<Name> {
    let is_last =
        |it: &&SourceRecord| it.hw.as_ref().is_some_and(|hw| hw.count == Some(hw.index + 1));
    records.iter().filter(is_last).map(|record| transaction_of(&value(record))).collect()
}

/// Returns how much of a committed transaction the run must deliver, given any offset edit.
///
/// Moving the offset backward must lose no unacknowledged change. After a forward move, no commit
/// before the new offset may be delivered.
fn owed(
    run: &Run,
    edited: Option<&Edited>,
    acknowledged: &HashSet<Name>,
    transaction: &CommittedTransaction,
) -> ExpectedOutcome {
    let commit = transaction.commit.scn;
    let is_new = commit >= run.began && !acknowledged.contains(&name(transaction));
    match edited.map(|edited| (edited.intent, edited.scn.max(run.began))) {
        // The current SCN may still receive redo, so no step mines it.
        _ if commit >= run.simulation.scn() => ExpectedOutcome::Nothing,
        None | Some((Intent::DeliverAgain, _)) if is_new => ExpectedOutcome::Whole,
        None => ExpectedOutcome::Nothing,
        Some((_, scn)) if transaction.start >= scn => ExpectedOutcome::Whole,
        Some((Intent::SkipForward, scn)) if commit < scn => ExpectedOutcome::Nothing,
        Some(_) => ExpectedOutcome::Any,
    }
}

/// Checks that each DDL from `from` on that changed a table or its rows was delivered exactly once.
fn definitions(run: &Run, delivered: &[Value], from: Scn) -> Result<(), String> {
    let owed = run.simulation.definitions().into_iter().filter(|ddl| ddl.at.scn >= from);
    for ddl in owed.filter(|ddl| !ddl.text.starts_with("GRANT")) {
        let op = if ddl.text.starts_with("TRUNCATE") { "t" } else { "ddl" };
        let scn = ddl.at.scn.to_string();
        let is_it = |came: &&Value| came["op"] == op && came["source"]["scn"] == scn;
        let count = delivered.iter().filter(is_it).count();
        if count != 1 {
            return Err(format!("{count} records came of {ddl:?}"));
        }
    }
    Ok(())
}

/// Checks that the journal has no chunks of ended transactions.
fn journal(run: &Run) -> Result<(), String> {
    let mut chunks = BTreeMap::new();
    for JournalRecord { key, value } in runs::journal(&run.log) {
        match value {
            Some(_) => drop(chunks.insert(key, ())),
            None => drop(chunks.remove(&key)),
        }
    }
    let of = |key: &Vec<u8>| -> Value { serde_json::from_slice(key).unwrap() };
    let left: HashSet<String> =
        chunks.keys().map(of).map(|key| format!("{}:{}", key["con_id"], key["xid"])).collect();
    if left.len() != run.journaled {
        return Err(format!(
            "{} transactions are journaled, and chunks left of {left:?}",
            run.journaled
        ));
    }
    Ok(())
}

/// Returns the values of the changes, without duplicates, in order of first delivery.
fn delivered(log: &[SourceRecord]) -> Vec<Value> {
    let mut seen = HashSet::new();
    let is_first = |record: &&SourceRecord| identity(record).is_some_and(|it| seen.insert(it));
    log.iter().filter(is_first).map(value).collect()
}

pub(crate) fn identity(record: &SourceRecord) -> Option<Identity> {
    record.hw.as_ref().map(|hw| (hw.position.clone(), hw.index))
}

fn is_row(came: &Value) -> bool {
    matches!(came["op"].as_str(), Some("c" | "u" | "d"))
}

pub(crate) fn value(record: &SourceRecord) -> Value {
    record.value.as_ref().map_or(Value::Null, |value| serde_json::from_slice(value).unwrap())
}

/// Checks that no restart delivers a change that its position already covers.
pub(crate) fn repeats(run: &Run) -> Result<(), String> {
    for (nth, Restart { covered, begins }) in run.starts.iter().enumerate() {
        let stored = covered.iter().cloned().flatten().filter_map(|at| identity(run.log.get(at)?));
        let stored: HashSet<_> = stored.collect();
        let ends = run.starts.get(nth + 1).map_or(run.log.len(), |next| next.begins);
        for record in run.log.get(*begins..ends).unwrap_or_default() {
            if let Some(again) = identity(record).filter(|identity| stored.contains(identity)) {
                let value = value(record);
                return Err(format!(
                    "start {nth} covers {covered:?}, and brings again {again:?}: {value}"
                ));
            }
        }
    }
    Ok(())
}

fn compare(
    run: &Run,
    thread: u32,
    delivered: &[&Value],
    expected: &[CommittedChange],
) -> Result<(), String> {
    let statements = run.simulation.definitions();
    let mut wanted = expected.iter();
    for (at, record) in delivered.iter().enumerate() {
        let Some(change) = wanted.as_slice().first() else {
            left_over(record, || format!("thread {thread} delivered more than there is"))?;
            continue;
        };
        let Err(wrong) = same(record, change, &statements) else {
            wanted.next();
            continue;
        };
        left_over(record, || {
            format!("change {at} of thread {thread}: {wrong}\n  expected {change:?}")
        })?;
    }
    match wanted.next() {
        Some(next) if run.failure.is_none() => {
            Err(format!("thread {thread} did not deliver all that was committed; next {next:?}"))
        }
        _ => Ok(()),
    }
}

/// Accepts an unexpected update only if all of its changed values are the placeholder for an
/// unavailable LOB.
///
/// The engine delivers such an update when a group of LOB writes is partly rolled back. The redo
/// does not show how many `DBMS_LOB` calls the group contains.
fn left_over(came: &Value, wrong: impl FnOnce() -> String) -> Result<(), String> {
    let (before, after) = (came["before"].as_object(), came["after"].as_object());
    let says_nothing = before.zip(after).is_some_and(|(before, after)| {
        let new = after.iter().filter(|(column, value)| before.get(*column) != Some(value));
        new.map(|(_, value)| is_unknown(value)).reduce(|one, other| one && other) == Some(true)
    });
    if came["op"] == "u" && says_nothing {
        return Ok(());
    }
    Err(format!("{}\n  came {came}", wrong()))
}

fn same(came: &Value, change: &CommittedChange, statements: &[DdlStatement]) -> Result<(), String> {
    let op = match change.verb {
        Verb::Insert => "c",
        Verb::Update => "u",
        Verb::Delete => "d",
    };
    if came["op"] != op || came["source"]["table"] != *change.table.table {
        return Err("another row".to_owned());
    }
    image(&came["before"], change.before.as_ref()).map_err(|wrong| format!("before: {wrong}"))?;
    image(&without_later_columns(came, change, statements), change.after.as_ref())
        .map_err(|wrong| format!("after: {wrong}"))
}

/// Returns the new row of a record. From an insert, it removes each NULL in a column that was added
/// afterwards, because a lagging source may have seen that column in the dictionary.
fn without_later_columns(
    came: &Value,
    change: &CommittedChange,
    statements: &[DdlStatement],
) -> Value {
    let mut row = came["after"].clone();
    let (Verb::Insert, Some(expected), Some(columns)) =
        (change.verb, &change.after, row.as_object_mut())
    else {
        return row;
    };

    let scn = Scn(came["source"]["scn"].as_str().unwrap().parse().unwrap());
    for ddl in statements.iter().filter(|ddl| ddl.table == change.table && ddl.at.scn > scn) {
        columns.retain(|column, value| {
            let is_added = ddl.text.contains(&format!(" ADD ({column} "));
            !is_added || !value.is_null() || expected.contains_key(column)
        });
    }
    row
}

fn image(came: &Value, expected: Option<&RowImage>) -> Result<(), String> {
    let Some(expected) = expected else {
        return if came.is_null() { Ok(()) } else { Err("there is one".to_owned()) };
    };
    for (column, text) in expected {
        let value = came.get(column).ok_or_else(|| format!("column {column} is absent"))?;
        if !is_same(value, text.as_deref()) {
            return Err(format!("column {column} is {value}, not {text:?}"));
        }
    }
    let is_told =
        |(column, value): &(&String, &Value)| expected.contains_key(*column) || !is_unknown(value);
    let told = came.as_object().map_or(0, |came| came.iter().filter(is_told).count());
    if told == expected.len() { Ok(()) } else { Err(format!("it has {told} columns")) }
}

/// Returns true if a delivered value equals the simulation's text for it.
pub(crate) fn is_same(value: &Value, text: Option<&str>) -> bool {
    match (value, text) {
        (Value::Null, None) => true,
        _ if is_unknown(value) => false,
        (Value::String(value), Some(text)) => is_same_text(value, text),
        (Value::Number(value), Some(text)) => is_same_number(&value.to_string(), text),
        _ => false,
    }
}

/// Compares two strings as text, as times, as base64 against hexadecimal, or as numbers.
fn is_same_text(value: &str, text: &str) -> bool {
    let is_bytes = || hex(&STANDARD.decode(value).unwrap_or_default()).eq_ignore_ascii_case(text);
    value == text
        || time(text).is_some_and(|text| time(value) == Some(text))
        || (!value.is_empty() && is_bytes())
        || is_same_number(value, text)
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns true for the placeholder of a LOB whose value is not in the redo.
pub(crate) fn is_unknown(value: &Value) -> bool {
    *value == settings::UNAVAILABLE || *value == settings::UNAVAILABLE_BYTES
}

/// Normalizes a timestamp or interval by removing padding zeros, plus signs and the UTC offset.
fn time(text: &str) -> Option<String> {
    let is_separator = |letter| " :+-".contains(letter);
    let text = text.trim_end_matches("+00:00").replace(" +", "+").replace(" -", "-");
    let text = text.trim_start_matches('+').trim_end();
    let mut plain = String::new();
    for part in text.split_inclusive(is_separator) {
        let number = part.trim_end_matches(is_separator);
        plain += &(digits(number)? + &part[number.len()..]);
    }
    let is_zero = !plain.contains(|letter: char| letter.is_ascii_digit());
    let unsigned = usize::from(is_zero && text.starts_with('-'));
    text.contains([':', '-']).then(|| plain.split_off(unsigned))
}

/// Normalizes a decimal by removing leading zeros and trailing fractional zeros.
fn digits(number: &str) -> Option<String> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let is_number = whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit());
    let plain = format!("{}.{}", whole.trim_start_matches('0'), fraction.trim_end_matches('0'));
    is_number.then(|| plain.trim_end_matches('.').to_owned())
}

/// Compares decimals digit by digit, and binary floating-point numbers, which have an exponent, by
/// value.
fn is_same_number(value: &str, text: &str) -> bool {
    let decimal = |it: &str| Some((it.starts_with('-'), digits(it.trim_start_matches('-'))?));
    match decimal(text) {
        Some(text) => decimal(value) == Some(text),
        None => value.parse::<f64>().is_ok_and(|value| text.parse() == Ok(value)),
    }
}

#[test]
fn similar_looking_values_are_distinguished() {
    assert!(is_same_text("2024-05-06 07:08:09.5+02:00", "2024-05-06 07:08:09.500 +02:00"));
    assert!(is_same_text("-1-11", "-0001-11") && is_same_text("0.5", ".5"));
    for (value, text) in [
        ("2024-10-01", "2024-01-10"),
        ("1-11", "-0001-11"),
        ("07:08:09.5", "07:08:09.05"),
        ("12345678901234567890", "12345678901234567891"),
    ] {
        assert!(!is_same_text(value, text), "{value} {text}");
    }
}
