//! The `highwater offsets` commands.

use axum::http::Method;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::text::or_dash;
use serde_json::{Map, Value, json};

use super::api::{Api, decode_or_default, segment};
use super::args::{Cli, OffsetsCommand};
use super::connector;
use super::connector::answers::{OffsetChangeAnswer, OffsetEntry, OffsetList};
use super::offset_moves::{self, Move};
use super::oracle::actions;
use crate::output::{self, Output, Report};

pub(crate) async fn run(cli: &Cli, command: &OffsetsCommand) -> Result<(), CommandError> {
    let api = Api::of(cli)?;
    let report = match command {
        OffsetsCommand::Show { name } => return show(&api, cli.output, name).await,
        OffsetsCommand::History { name } => offset_moves::history(&api, name).await,
        OffsetsCommand::Set(arguments) => {
            let name = &arguments.name;
            let reason = &arguments.reason;
            let resume = arguments.resume;
            let partition = parse_pairs(&arguments.partition, |text| Value::from(text))?;
            let (fields, count) = arguments.fields_and_count()?;
            let allow_skip = arguments.allow_skip.is_some();

            // There are three forms: a move that the server plans, an Oracle move to an SCN, and a direct
            // edit of the offset's fields.
            if arguments.to.is_some()
                || arguments.dry_run
                || arguments.plan.is_some()
                || count.is_some()
            {
                let to = arguments.target(&fields)?;
                let hash = arguments.plan.as_deref();
                let planned = Move { name, to, partition, hash, reason, allow_skip: count, resume };
                if arguments.dry_run {
                    planned.dry_run(&api).await
                } else {
                    planned.apply(&api).await
                }
            } else if arguments.to_scn.scn.is_some() {
                actions::set_scn(&api, name, &arguments.to_scn, (allow_skip, resume), reason).await
            } else {
                let stored = select_offset(name, stored(&api, name).await?, &partition)?;
                let body = json!({ "offsets": [edit_offset(stored, &fields, &arguments.remove)?] });
                change(&api, Method::PATCH, name, &query(allow_skip, reason), Some(&body)).await
            }
        }
        OffsetsCommand::Delete { name, reason, dry_run: true } => {
            Move { name, reason, to: "none".to_owned(), ..Move::default() }.dry_run(&api).await
        }
        OffsetsCommand::Delete { name, reason, .. } => {
            change(&api, Method::DELETE, name, &query(false, reason), None).await
        }
    };
    Ok(report?.print(cli.output)?)
}

async fn show(api: &Api, output: Output, name: &str) -> Result<(), CommandError> {
    let answer = api.get(&format!("/connectors/{}/offsets", segment(name))).await?;
    if output == Output::Json {
        output::json(&answer)?;
        return Ok(());
    }

    let OffsetList { offsets } = decode_or_default(&answer)?;
    if offsets.body.is_empty() {
        output::line(&format!(
            "connector {name} has no stored offset, so it starts like a new connector"
        ))?;
    }

    for entry in &offsets.body {
        output::line(&entry_text(entry))?;
    }
    Ok(())
}

fn entry_text(OffsetEntry { partition, offset, notes }: &OffsetEntry) -> String {
    let mut facts = vec![("partition", output::plain(partition))];
    for (key, value) in offset.as_object().into_iter().flatten() {
        facts.push((key, output::plain(value)));
    }

    for (nth, sentence) in notes.means.iter().enumerate() {
        facts.push((if nth == 0 { "means" } else { "" }, sentence.clone()));
    }

    if let Some(time) = &notes.last_change {
        facts.push(("last change", time.clone()));
        let reason = or_dash(&notes.reason);
        if !reason.is_empty() {
            facts.push(("reason", reason));
        }
    }
    output::facts(&facts)
}

async fn change(
    api: &Api,
    method: Method,
    name: &str,
    query: &str,
    body: Option<&Value>,
) -> Result<Report, CommandError> {
    let path = format!("/connectors/{}/offsets{query}", segment(name));
    // Once the offset is deleted, nothing reads what the source still retains, so report it.
    let removed = method == Method::DELETE;
    let answer = api.call(method, &path, body).await?;

    let OffsetChangeAnswer { message } = decode_or_default(&answer)?;
    let mut text = or_dash(&message);
    if removed {
        text.push_str(&connector::describe_hold(&connector::hold(api, name).await?.body));
    }
    Ok(Report::new(answer, text))
}

pub(super) fn query(allow_skip: bool, reason: &str) -> String {
    format!("?allowSkip={allow_skip}&reason={}", segment(reason))
}

/// Returns a connector's stored offsets, each as `{partition, offset}`.
pub(super) async fn stored(api: &Api, name: &str) -> Result<Vec<Value>, CommandError> {
    let answer = api.get(&format!("/connectors/{}/offsets", segment(name))).await?;
    let OffsetList { offsets } = decode_or_default(&answer)?;
    Ok(output::items(&offsets.json).to_vec())
}

/// Returns the one stored offset whose source partition has all the fields in `partition`. If none
/// matches, returns an empty offset for `partition`.
fn select_offset(
    name: &str,
    entries: Vec<Value>,
    partition: &Map<String, Value>,
) -> Result<Value, CommandError> {
    let has_partition = |entry: &Value| {
        let stored = |key: &str| output::plain(&entry["partition"][key]);
        partition.iter().all(|(key, value)| stored(key) == output::plain(value))
    };
    let mut matching: Vec<Value> = entries.into_iter().filter(has_partition).collect();
    match (matching.len(), partition.is_empty()) {
        (1, _) => Ok(matching.remove(0)),
        (0, false) => Ok(json!({ "partition": partition, "offset": {} })),
        (0, true) => Err(CommandError::unchanged(
            Exit::Refused,
            "NO_OFFSET",
            format!("connector {name} has no stored offset to change"),
        )
        .remedy(
            "start the connector once so that it stores its first offset; for a sink, you can instead specify \
             the partition with --partition",
        )),
        (several, _) => Err(CommandError::unchanged(
            Exit::Refused,
            "SEVERAL_OFFSETS",
            format!("connector {name} has {several} matching stored offsets, but this command changes only one"),
        )
        .remedy(format!(
            "specify the partition as highwater offsets show {} prints it, such as --partition \
             kafka_topic=lines --partition kafka_partition=0", output::shell_word(name)
        ))),
    }
}

/// Parses FIELD=VALUE arguments, converting each value with `read`.
fn parse_pairs(
    given: &[String],
    read: fn(&str) -> Value,
) -> Result<Map<String, Value>, CommandError> {
    let pair = |text: &String| {
        let (key, value) = text
            .split_once('=')
            .ok_or_else(|| CommandError::usage(format!("{text} is not FIELD=VALUE")))?;
        Ok((key.to_owned(), read(value)))
    };
    given.iter().map(pair).collect()
}

/// Edits a stored offset: removes the fields named in `remove`, and sets the `FIELD=VALUE` pairs in
/// `fields`.
fn edit_offset(
    mut entry: Value,
    fields: &[String],
    remove: &[String],
) -> Result<Value, CommandError> {
    let offset = entry["offset"]
        .as_object_mut()
        .ok_or_else(|| CommandError::usage("the stored offset is not a map of fields"))?;
    for key in remove {
        if offset.remove(key).is_none() {
            return Err(CommandError::usage(format!(
                "the stored offset has no field {key} to remove"
            )));
        }
    }
    offset.extend(parse_pairs(fields, parse_primitive)?);
    Ok(entry)
}

/// Parses a value as a number or boolean if possible, otherwise as a string.
fn parse_primitive(text: &str) -> Value {
    match serde_json::from_str(text) {
        Ok(value @ (Value::Number(_) | Value::Bool(_))) => value,
        _ => Value::from(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_set_and_removed() {
        let entry = json!({ "partition": {}, "offset": { "lsn": "0/1", "event_index": 3 } });
        let fields = ["lsn=0/2".to_owned(), "v=1".to_owned()];
        let entry = edit_offset(entry, &fields, &["event_index".to_owned()]).unwrap();
        assert_eq!(entry["offset"], json!({ "lsn": "0/2", "v": 1 }));
    }

    #[test]
    fn partition_selects_an_offset_or_creates_one() {
        let at = |topic: &str, partition: i32| json!({ "kafka_partition": partition, "kafka_topic": topic });
        let entry = |topic, partition| json!({ "partition": at(topic, partition), "offset": { "kafka_offset": 7 } });
        let entries = || vec![entry("a", 0), entry("a", 1), entry("b", 0)];
        let named = |entries, given: &[&str]| {
            let given: Vec<_> = given.iter().map(|text| (*text).to_owned()).collect();
            select_offset("out", entries, &parse_pairs(&given, |text| Value::from(text))?)
        };
        assert_eq!(named(entries(), &["kafka_topic=b"]).unwrap(), entry("b", 0));
        let one = ["kafka_topic=a", "kafka_partition=1"];
        assert_eq!(named(entries(), &one).unwrap(), entry("a", 1));
        let made = named(Vec::new(), &one).unwrap();
        let partition = json!({ "kafka_partition": "1", "kafka_topic": "a" });
        assert_eq!(made, json!({ "partition": partition, "offset": {} }));
        assert_eq!(named(vec![entry("a", 0)], &[]).unwrap(), entry("a", 0));
        for (entries, given, code) in [
            (entries(), &["kafka_topic=a"][..], "SEVERAL_OFFSETS"),
            (entries(), &[], "SEVERAL_OFFSETS"),
            (Vec::new(), &[], "NO_OFFSET"),
            (entries(), &["kafka_topic"], "USAGE"),
        ] {
            assert_eq!(named(entries, given).unwrap_err().code, code, "{given:?}");
        }
    }

    #[test]
    fn removing_a_missing_field_is_a_usage_error() {
        let entry = json!({ "partition": {}, "offset": {} });
        assert_eq!(edit_offset(entry, &[], &["lsn".to_owned()]).unwrap_err().exit, Exit::Usage);
    }
}
