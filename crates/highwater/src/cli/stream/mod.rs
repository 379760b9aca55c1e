//! The `highwater stream` commands.

mod answers;
pub(crate) mod checkpoint;
mod plan;
pub(crate) mod tail;
mod text;

use axum::http::Method;
use highwater_api::streams::{StreamStatus, TrailOffsets};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::server::{decode, stream_path};
use highwater_pipeline_traits::text::or_dash;
use serde_json::{Map, Value, json};

use self::answers::{
    CollectionItem, StreamCollection, StreamDefinition, StreamEnvelope, StreamInput,
};
use super::api::{Api, decode_or_default, segment};
use super::args::{Cli, StreamAttributes, StreamCommand};
use super::connector::configs::read;
use crate::output::{self, Report};

/// The attributes that a patch replaces whole.
const LIST_ATTRIBUTES: [&str; 2] = ["rules", "masks"];

pub(crate) async fn run(cli: &Cli, command: &StreamCommand) -> Result<(), CommandError> {
    let api = Api::of(cli)?;
    let report = match command {
        StreamCommand::List => list(&api).await,
        StreamCommand::Show { name } => show(&api, name).await,
        StreamCommand::Create(attributes) => create(&api, attributes).await,
        StreamCommand::Patch { attributes, unset } => patch(&api, attributes, unset).await,
        StreamCommand::Delete { name } => delete(&api, name).await,
        StreamCommand::Plan { name, objective } => plan::run(&api, name, objective).await,
        StreamCommand::Tail { name, begin, shard, count, checkpoint } => {
            let shard = shard.as_deref();
            let checkpoint = checkpoint.as_deref();
            let part = tail::Part { shard, shows_table: None };
            return tail::run(&api, cli.output, name, begin, part, *count, checkpoint).await;
        }
    };
    Ok(report?.print(cli.output)?)
}

/// Calls a route of `/services/v2/stream`.
async fn call(
    api: &Api,
    method: Method,
    path: &str,
    body: Option<&Value>,
) -> Result<StreamEnvelope, CommandError> {
    decode_or_default(&api.call(method, path, body).await?)
}

async fn list(api: &Api) -> Result<Report, CommandError> {
    let answer = call(api, Method::GET, "/services/v2/stream", None).await?;
    let StreamCollection { items } = decode_or_default(&answer.response)?;

    let rows: Vec<Vec<String>> = items.body.into_iter().map(row).collect();
    let empty = "no data streams; create one with `highwater stream create NAME --trail TRAIL`";
    let headings = ["NAME", "READS", "QUALITY OF SERVICE", "STATUS"];
    Ok(Report::new(items.json, output::table(&headings, &rows, empty)))
}

fn row(item: CollectionItem) -> Vec<String> {
    let details = item.details.unwrap_or_default();
    vec![
        or_dash(&item.name),
        describe_source(&details.source),
        or_dash(&details.quality_of_service),
        or_dash(&item.status),
    ]
}

/// Describes a stream's source: a trail, a topic or a partition.
fn describe_source(source: &StreamInput) -> String {
    match (&source.trail, &source.topic, source.partition) {
        (Some(trail), ..) => format!("trail {trail}"),
        (_, Some(topic), None) => format!("topic {topic}"),
        (_, Some(topic), Some(partition)) => format!("topic {topic} partition {partition}"),
        _ => "-".to_owned(),
    }
}

async fn show(api: &Api, name: &str) -> Result<Report, CommandError> {
    let resource = call(api, Method::GET, &stream_path(name), None).await?.response;
    let status = api.get(&format!("/highwater/v1/streams/{}", segment(name))).await?;
    let document = json!({ "resource": resource, "status": status });

    let definition: StreamDefinition = decode_or_default(&resource)?;
    let status: StreamStatus = decode(&status)?;
    let mut facts = vec![
        ("name", name.to_owned()),
        ("reads", describe_source(&definition.source)),
        ("doing", status.activity),
        ("holds", describe_offsets(&status.trail.unwrap_or_default())),
        ("quality of service", or_dash(&definition.quality_of_service)),
        ("rules", output::plain(&definition.rules)),
        ("masks", output::plain(&definition.masks)),
        ("requires grants", or_dash(&definition.require_grants)),
        ("description", or_dash(&definition.description)),
    ];
    facts.retain(|(_, value)| value != "-");
    facts.extend(status.warnings.into_iter().flatten().map(|warning| ("warning", warning)));

    for session in status.sessions.into_iter().flatten() {
        let text = format!(
            "{} since {}: {} records sent, {} behind",
            session.consumer.unwrap_or(session.id),
            session.since,
            session.records_sent,
            or_dash(&session.lag)
        );
        facts.push(("connection", text));
    }
    Ok(Report::new(document, output::facts(&facts)))
}

fn describe_offsets(offsets: &TrailOffsets) -> String {
    match &offsets.unknown {
        None => {
            format!("offsets {} to {}", or_dash(&offsets.log_start), or_dash(&offsets.last_stable))
        }
        Some(why) => format!("unknown: {why}"),
    }
}

async fn create(api: &Api, stream_arguments: &StreamAttributes) -> Result<Report, CommandError> {
    let name = &stream_arguments.name;
    let body = Value::from(attributes(stream_arguments)?);
    if body.get("source").is_none() {
        return Err(CommandError::usage("the stream has no source")
            .remedy("add --trail TRAIL, or --topic TOPIC --partition N"));
    }

    let answer = call(api, Method::POST, &stream_path(name), Some(&body)).await?;
    let definition: StreamDefinition = decode_or_default(&answer.response)?;
    let source = describe_source(&definition.source);
    let done = format!("created, reads {source}; follow it with `highwater stream tail {name}`");
    Ok(stored_report(name, &done, answer, Vec::new()))
}

async fn patch(
    api: &Api,
    stream_arguments: &StreamAttributes,
    unset: &[String],
) -> Result<Report, CommandError> {
    let mut body = attributes(stream_arguments)?;
    let replaces_list = LIST_ATTRIBUTES.iter().any(|list| body.contains_key(*list));
    let current = if unset.is_empty() && !replaces_list {
        Value::Null
    } else {
        call(api, Method::GET, &stream_path(&stream_arguments.name), None).await?.response
    };

    for path in unset {
        if current.pointer(&format!("/{}", path.replace('.', "/"))).is_none() {
            let set = current.as_object().into_iter().flatten().map(|(name, _)| name.as_str());
            let set = set.collect::<Vec<_>>().join(", ");
            output::note(&format!("warning  {path} is not set; the stream has {set}"));
        }
        set_at(&mut body, &format!("{path}=null"))?;
    }

    if body.is_empty() {
        return Err(CommandError::usage("no attribute to change was specified")
            .remedy("add --set PATH=VALUE or --unset PATH"));
    }

    // A merge patch would keep the members of the previous source.
    if (stream_arguments.trail.is_some() || stream_arguments.topic.is_some())
        && let Some(Value::Object(source)) = body.get_mut("source")
    {
        for member in ["trail", "topic", "partition"] {
            source.entry(member).or_insert(Value::Null);
        }
    }

    let answer =
        call(api, Method::PATCH, &stream_path(&stream_arguments.name), Some(&body.into())).await?;
    let warnings = removal_warnings(&current, &answer.response);
    Ok(stored_report(&stream_arguments.name, "changed", answer, warnings))
}

/// Returns a warning for each list of which a patch has removed items.
fn removal_warnings(before: &Value, after: &Value) -> Vec<String> {
    let warning = |list: &str| {
        let mut removed = output::items(&before[list]).to_vec();
        removed.retain(|item| !output::items(&after[list]).contains(item));
        (!removed.is_empty() && after[list].is_array()).then(|| {
            format!(
                "the patch replaced all {list}, and dropped these: {}; to keep one, repeat it",
                json!(removed)
            )
        })
    };
    LIST_ATTRIBUTES.into_iter().filter_map(warning).collect()
}

/// Reports a stream that was created or changed, with the server's warnings.
fn stored_report(
    name: &str,
    done: &str,
    answer: StreamEnvelope,
    mut warnings: Vec<String>,
) -> Report {
    warnings.extend(answer.messages.into_iter().map(|message| message.title));

    let mut text = format!("stream {name}: {done}");
    text.extend(warnings.iter().map(|warning| format!("\nwarning  {warning}")));

    let mut document = answer.response;
    if !warnings.is_empty() {
        document["warnings"] = json!(warnings);
    }
    Report::new(document, text)
}

/// Builds the stream attributes to send to the server. Reads the attributes file, if one is given,
/// and applies the command-line flags on top.
fn attributes(stream_arguments: &StreamAttributes) -> Result<Map<String, Value>, CommandError> {
    let body = match &stream_arguments.file {
        None => json!({}),
        Some(file) => {
            let body: Value = serde_json::from_str(&read(file)?).map_err(|error| {
                CommandError::usage(format!("{} is not valid JSON: {error}", file.display()))
            })?;
            // Also accept the server's response format, which wraps the attributes.
            body.get("response").cloned().unwrap_or(body)
        }
    };
    let Value::Object(mut attributes) = body else {
        return Err(CommandError::usage("the file does not contain a JSON object"));
    };

    let flags = [
        ("description", stream_arguments.description.clone().map(Value::from)),
        ("qualityOfService", stream_arguments.qos.clone().map(Value::from)),
        ("bufferSize", stream_arguments.buffer_size.map(Value::from)),
    ];
    for (name, value) in flags {
        attributes.extend(value.map(|value| (name.to_owned(), value)));
    }

    match (&stream_arguments.trail, &stream_arguments.topic, stream_arguments.partition) {
        (Some(trail), ..) => drop(attributes.insert("source".to_owned(), json!({"trail": trail}))),
        (None, Some(topic), partition) => {
            let source = json!({"topic": topic, "partition": partition});
            attributes.insert("source".to_owned(), source);
        }
        (None, None, _) => {}
    }

    let included = stream_arguments.include.iter().map(|filter| rule("include", filter));
    let excluded = stream_arguments.exclude.iter().map(|filter| rule("exclude", filter));
    let rules = included.chain(excluded).collect::<Result<Vec<_>, _>>()?;
    if !rules.is_empty() {
        attributes.insert("rules".to_owned(), rules.into());
    }
    if stream_arguments.typed_values {
        set_at(&mut attributes, "encoding.json.typedValues=true")?;
    }

    for set in &stream_arguments.set {
        set_at(&mut attributes, set)?;
    }

    // The output of `stream create` can be used as a file.
    attributes.shift_remove("warnings");
    Ok(attributes)
}

/// Builds the rule of an `--include` or `--exclude` flag.
fn rule(action: &str, filter: &str) -> Result<Value, CommandError> {
    let filter = match filter.trim_start().starts_with(['{', '[']) {
        true => serde_json::from_str(filter).map_err(|error| {
            CommandError::usage(format!("--{action} is not valid JSON: {error}"))
        })?,
        false => json!({"objectNames": [filter]}),
    };
    Ok(json!({"action": action, "filter": filter}))
}

/// Applies `a.b.c=value` to the attributes, creating intermediate objects as needed.
fn set_at(attributes: &mut Map<String, Value>, set: &str) -> Result<(), CommandError> {
    let malformed = || {
        CommandError::usage(format!("--set {set} is not PATH=VALUE"))
            .remedy("use the form --set encoding.json.omitNullColumnValues=true")
    };
    let (path, value) = set.split_once('=').ok_or_else(malformed)?;
    let mut names: Vec<&str> = path.split('.').collect();
    if names.iter().any(|name| name.is_empty()) {
        return Err(malformed());
    }

    let last = names.pop().ok_or_else(malformed)?;
    let mut object = attributes;
    for name in names {
        let inner = object.entry(name).or_insert_with(|| json!({}));
        object = inner.as_object_mut().ok_or_else(malformed)?;
    }

    let flag = value.to_ascii_lowercase().parse::<bool>().map(Value::from);
    let value = flag.or_else(|_| serde_json::from_str(value)).unwrap_or_else(|_| value.into());
    object.insert(last.to_owned(), value);
    Ok(())
}

async fn delete(api: &Api, name: &str) -> Result<Report, CommandError> {
    api.call(Method::DELETE, &stream_path(name), None).await?;
    let done = "deleted; the topic and its records are kept";
    let document = json!({ "stream": name, "done": done });
    Ok(Report::new(document, format!("stream {name}: {done}")))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::cli::args::Command;

    fn body(flags: &[&str]) -> Result<Value, CommandError> {
        let arguments = ["highwater", "stream", "create", "shop"];
        let cli = Cli::try_parse_from(arguments.iter().chain(flags)).unwrap();
        let Command::Stream { command: StreamCommand::Create(stream_arguments) } = cli.command
        else {
            panic!("another command")
        };
        attributes(&stream_arguments).map(Value::from)
    }

    #[test]
    fn flags_become_attributes() {
        let stream_arguments =
            ["--topic", "shop.public.orders", "--partition", "2", "--qos", "atLeastOnce"];
        let set = ["--set", "encoding.json.model=row", "--set", "encoding.json.omit=true"];
        assert_eq!(
            body(&[&stream_arguments[..], &set[..]].concat()).unwrap(),
            json!({
                "source": {"topic": "shop.public.orders", "partition": 2},
                "qualityOfService": "atLeastOnce",
                "encoding": {"json": {"model": "row", "omit": true}},
            })
        );
        assert_eq!(body(&["--trail", "shop"]).unwrap(), json!({"source": {"trail": "shop"}}));
    }

    #[test]
    fn malformed_or_conflicting_flags_are_rejected() {
        for flags in [&["--trail", "shop", "--set", "x"], &["--trail", "a", "--set", ".=1"]] {
            assert_eq!(
                body(flags).unwrap_err().exit,
                highwater_pipeline_traits::error::Exit::Usage,
                "{flags:?}"
            );
        }
        let both = ["highwater", "stream", "create", "x", "--trail", "a", "--topic", "b"];
        assert!(Cli::try_parse_from(both).is_err());
    }
}
