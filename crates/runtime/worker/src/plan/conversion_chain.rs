//! The converters and transforms between a connector and the log. The caller decides how to handle
//! their failures.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use highwater_cdc::skip::SkipList;
use highwater_connect_data::{Converter, DataError, Role, unknown_options};
use highwater_connector::remedy::RESTART_CONNECTOR;
use highwater_connector::text::row_data;
use highwater_connector::{
    ConnectorError, ErrorKind, Header, LogRecord, Problem, SchemaAndValue, advice,
};
use highwater_kafka_client::OutgoingRecord;
use highwater_transforms::{Chain, Record, Shape, TransformError};

use crate::config::{
    ConverterSetting, DefaultConverters, Stage, converter_key, converter_options, plugin_versions,
};
use crate::plugins::{Properties, kinds};
use crate::secrets::Redactor;

/// A converter's or transform's failure on one record.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) stage: Stage,
    /// The full class name of the converter or transform.
    pub(crate) class: String,
    pub(crate) error: ConnectorError,
}

/// A converter for a record's key, value or headers.
struct RoleConverter {
    role: Role,
    class: String,
    converter: Converter,
    shape: Shape,
}

/// A connector's converters and transforms. The type does not implement `Debug`, because their
/// options can contain secrets.
pub(crate) struct ConversionChain {
    key: RoleConverter,
    value: RoleConverter,
    header: RoleConverter,
    pub(crate) chain: Arc<Chain>,
    /// Removes resolved secrets from error messages.
    redactor: Redactor,
    /// The rows that an operator has allowed to be skipped. If one of them fails to transform or
    /// convert, a gap record marks the missing row in the source's change topic.
    pub(crate) gaps: SkipList,
}

impl ConversionChain {
    /// Builds the chain that a connector's properties configure. Where they name no converter, the
    /// worker's converter is used with the worker's options, as in Kafka Connect.
    ///
    /// # Errors
    /// Returns all problems found.
    pub(crate) fn new(
        properties: &Properties,
        defaults: &DefaultConverters,
        redactor: &Redactor,
    ) -> Result<Self, Vec<Problem>> {
        let mut problems = plugin_versions::of_parts(properties);
        problems.extend(misspelt(properties));
        let has_problems = !problems.is_empty();
        let mut collect = |found: Vec<Problem>| problems.extend(found);
        let key =
            RoleConverter::new(Role::Key, properties, &defaults.key).map_err(&mut collect).ok();
        let value =
            RoleConverter::new(Role::Value, properties, &defaults.value).map_err(&mut collect).ok();
        let header = RoleConverter::new(Role::Header, properties, &defaults.header)
            .map_err(&mut collect)
            .ok();
        let chain = Chain::new(properties).map_err(&mut collect).ok();
        match (key, value, header, chain) {
            (Some(key), Some(value), Some(header), Some(chain)) if !has_problems => Ok(Self {
                key,
                value,
                header,
                chain: Arc::new(chain),
                redactor: redactor.clone(),
                gaps: SkipList::default(),
            }),
            _ => Err(problems),
        }
    }

    /// Tells the transforms which kinds of keys and values the converters produce, so that
    /// mismatches can be reported. In a sink, the converters run before the transforms.
    pub(crate) fn for_sink(mut self) -> Self {
        if let Some(chain) = Arc::get_mut(&mut self.chain) {
            chain.expect_shapes(self.key.shape, self.value.shape);
        }
        self
    }

    /// Returns the first transform that may drop or reroute records.
    pub(crate) fn rerouting(&self) -> Option<&str> {
        self.chain.rerouting()
    }

    pub(crate) fn has_transforms(&self) -> bool {
        !self.chain.is_empty()
    }

    /// Applies the transforms. Returns `None` if they drop the record.
    pub(crate) fn transform(&self, record: Record) -> Result<Option<Record>, Box<Failure>> {
        if self.chain.is_empty() {
            return Ok(Some(record));
        }
        self.chain.apply(record).map_err(|failed| self.redacted(not_transformed(failed)))
    }

    fn redacted(&self, mut failure: Box<Failure>) -> Box<Failure> {
        failure.error = self.redactor.error(failure.error);
        failure
    }

    /// Deserializes a log record into Connect values.
    pub(crate) async fn read(&self, record: &LogRecord) -> Result<Record, Box<Failure>> {
        self.deserialize(record).await.map_err(|failure| self.redacted(failure))
    }

    /// Serializes a record for the log.
    pub(crate) async fn write(&self, record: &Record) -> Result<OutgoingRecord, Box<Failure>> {
        self.serialize(record).await.map_err(|failure| self.redacted(failure))
    }

    async fn deserialize(&self, record: &LogRecord) -> Result<Record, Box<Failure>> {
        let key = self.key.read(record.key.as_ref(), record).await?;
        let value = self.value.read(record.value.as_ref(), record).await?;
        let mut headers = Vec::with_capacity(record.headers.len());
        for (name, bytes) in &record.headers {
            if self.key.converter.owns_header(name) || self.value.converter.owns_header(name) {
                continue;
            }
            let value = self.header.read(Some(bytes), record).await?;
            headers.push(Header { name: name.as_str().into(), value });
        }

        Ok(Record {
            topic: record.from.topic.clone(),
            partition: Some(record.from.partition),
            key,
            value,
            timestamp: Some(record.timestamp),
            headers,
            offset: Some(record.offset),
        })
    }

    async fn serialize(&self, record: &Record) -> Result<OutgoingRecord, Box<Failure>> {
        let topic = &record.topic;
        let mut headers = Vec::with_capacity(record.headers.len());
        for Header { name, value } in &record.headers {
            // The writer has no null headers, so such a header is left out.
            let bytes = self.header.write(topic, &[], value, &mut headers).await?;
            headers.extend(bytes.map(|bytes| (Cow::Owned(name.as_ref().to_owned()), bytes)));
        }

        let key = self.key.write(topic, &[], &record.key, &mut headers).await?;
        let value = self.value.write(topic, &record.headers, &record.value, &mut headers).await?;
        Ok(OutgoingRecord {
            topic: topic.clone(),
            partition: record.partition,
            key,
            value,
            headers,
        })
    }
}

impl RoleConverter {
    fn new(
        role: Role,
        properties: &Properties,
        default: &ConverterSetting,
    ) -> Result<Self, Vec<Problem>> {
        let key = converter_key(role);
        let given = properties.get(key).map(|class| class.trim()).filter(|class| !class.is_empty());
        let (class, options) = match given {
            Some(class) => (class, converter_options(role, properties)),
            None => (default.class.as_str(), default.options.clone()),
        };
        let converter =
            Converter::new(class, &options, role).map_err(|problems| prefixed(key, problems))?;
        let kind = if role == Role::Header { "header_converter" } else { "converter" };
        let class = full_name(kind, class);
        Ok(Self { role, shape: shape(&class, &options), class, converter })
    }

    async fn read(
        &self,
        bytes: Option<&Bytes>,
        record: &LogRecord,
    ) -> Result<SchemaAndValue, Box<Failure>> {
        self.converter.read_record(bytes, &record.headers).await.map_err(|error| {
            let LogRecord { from, offset, .. } = record;
            self.failed(
                format!("the {} of record {from}@{offset} cannot be read", self.name()),
                &error,
            )
        })
    }

    async fn write(
        &self,
        topic: &str,
        headers: &[Header],
        value: &SchemaAndValue,
        added: &mut Vec<(Cow<'static, str>, Bytes)>,
    ) -> Result<Option<Bytes>, Box<Failure>> {
        let written = self.converter.write_record(topic, headers, value, added).await;
        written.map_err(|error| self.not_written(topic, &error))
    }

    fn not_written(&self, topic: &str, error: &DataError) -> Box<Failure> {
        let what = format!("the {} of a record for topic {topic} cannot be written", self.name());
        self.failed(what, error)
    }

    fn failed(&self, what: String, error: &DataError) -> Box<Failure> {
        let key = converter_key(self.role);
        let what = match error {
            DataError::RegistryUnreachable(_) | DataError::RegistryRefused(_) => {
                format!("{what}: {error}")
            }
            DataError::Unfit(_) => format!("{what}: {}", row_data(error)),
        };

        let code = error.code();
        let url = self.converter.registry_option();
        let error = match error {
            DataError::RegistryUnreachable(_) => ConnectorError::again(code, ErrorKind::Data, what),
            DataError::RegistryRefused(_) if self.converter.has_misconfigured_registry() => {
                let remedy = advice!(
                    "correct {key}.{url} and the converter's credentials, or grant access in the \
                     registry and {RESTART_CONNECTOR}"
                );
                ConnectorError::stop(code, ErrorKind::Configuration, what, remedy)
            }
            DataError::RegistryRefused(_) => {
                let remedy = advice!(
                    "fix the subject in the registry and {RESTART_CONNECTOR}, or correct {key}.{url}"
                );
                ConnectorError::stop(code, ErrorKind::Data, what, remedy)
            }
            DataError::Unfit(_) => {
                let remedy = advice!(
                    "set {key} and its options to match the data, then {RESTART_CONNECTOR}"
                );
                ConnectorError::stop(code, ErrorKind::Data, what, remedy)
            }
        };
        Box::new(Failure { stage: self.stage(), class: self.class.clone(), error })
    }

    const fn stage(&self) -> Stage {
        match self.role {
            Role::Key => Stage::KeyConverter,
            Role::Value => Stage::ValueConverter,
            Role::Header => Stage::HeaderConverter,
        }
    }

    const fn name(&self) -> &'static str {
        match self.role {
            Role::Key => "key",
            Role::Value => "value",
            Role::Header => "header",
        }
    }
}

/// Returns the kind of value that the converter `class` produces when it deserializes a record.
fn shape(class: &str, options: &Properties) -> Shape {
    const SCALARS: [&str; 7] =
        ["String", "ByteArray", "Short", "Integer", "Long", "Float", "Double"];
    let name = class.rsplit('.').next().unwrap_or(class).trim_end_matches("Converter");
    let is_plain =
        options.get("schemas.enable").is_some_and(|it| it.trim().eq_ignore_ascii_case("false"));
    match name {
        "Json" if is_plain => Shape::Schemaless,
        _ if SCALARS.contains(&name) => Shape::Scalar,
        _ => Shape::Any,
    }
}

/// Returns a problem for each option that no converter has.
fn misspelt(properties: &Properties) -> Vec<Problem> {
    let of_role = |role| {
        let key = converter_key(role);
        prefixed(key, unknown_options(&converter_options(role, properties), &format!("{key}.")))
    };
    [Role::Key, Role::Value, Role::Header].into_iter().flat_map(of_role).collect()
}

/// Prefixes the problems' keys with the converter's key. An empty key refers to the class itself.
fn prefixed(key: &str, problems: Vec<Problem>) -> Vec<Problem> {
    let full = |option: String| {
        if option.is_empty() { key.to_owned() } else { format!("{key}.{option}") }
    };
    problems.into_iter().map(|problem| Problem { key: full(problem.key), ..problem }).collect()
}

/// Returns the full name of a configured class of the given kind.
fn full_name(kind: &str, named: &str) -> String {
    let classes = kinds::classes(kind);
    kinds::resolved(&classes, named).unwrap_or(named).to_owned()
}

fn not_transformed(failed: TransformError) -> Box<Failure> {
    let code = failed.code();
    let remedy = advice!(
        "change transforms.{} or add a predicate that excludes such records, then {RESTART_CONNECTOR}",
        failed.transform
    );
    let what = format!("transform {} failed: {}", failed.transform, row_data(&failed.error));
    let error = ConnectorError::stop(code, ErrorKind::Data, what, remedy);
    let class = full_name("transformation", &failed.class);
    Box::new(Failure { stage: Stage::Transformation, class, error })
}

#[cfg(test)]
mod tests {
    use highwater_connector::{TopicPartition, Value};

    use super::*;
    use crate::test_support::properties;

    fn conversion(pairs: &[(&str, &str)]) -> Result<ConversionChain, Vec<Problem>> {
        ConversionChain::new(
            &properties(pairs),
            &DefaultConverters::default(),
            &Redactor::default(),
        )
    }

    fn record(value: &'static [u8]) -> LogRecord {
        LogRecord {
            from: TopicPartition::new("orders", 2),
            offset: 17,
            timestamp: 5,
            key: None,
            value: Some(Bytes::from_static(value)),
            headers: vec![("n".to_owned(), Bytes::from_static(b"7"))],
        }
    }

    #[tokio::test]
    async fn workers_converters_apply_by_default_with_their_own_options() {
        // As in Kafka Connect, converter options are ignored unless the connector names the
        // converter class.
        let conversion = conversion(&[("value.converter.schemas.enable", "false")]).unwrap();
        let enveloped = record(br#"{"schema":{"type":"string"},"payload":"a"}"#);
        let read = conversion.read(&enveloped).await.unwrap();
        assert_eq!((&read.value.value, read.offset), (&Value::text("a"), Some(17)));
        assert_eq!(read.headers[0].value.value, Value::Int8(7));
        let failure = conversion.read(&record(b"\"a\"")).await.unwrap_err();
        assert_eq!(failure.stage, Stage::ValueConverter);
        assert!(failure.error.what.contains("value of record orders-2@17"), "{}", failure.error);
    }

    #[tokio::test]
    async fn a_record_is_written_with_its_headers() {
        let conversion =
            conversion(&[("value.converter", "String"), ("key.converter", "Long")]).unwrap();
        let value = SchemaAndValue::schemaless(Value::text("v"));
        let header = |value| Header { name: "h".into(), value: SchemaAndValue::schemaless(value) };
        let whole = Record {
            key: SchemaAndValue::schemaless(Value::Int64(1)),
            value,
            headers: vec![header(Value::text("x"))],
            ..Record::new("t")
        };
        let written = conversion.write(&whole).await.unwrap();
        assert_eq!(written.value.as_deref(), Some(&b"v"[..]));
        assert_eq!(written.key.as_deref(), Some(&1_i64.to_be_bytes()[..]));
        assert_eq!(written.headers, [("h".into(), Bytes::from("x"))]);
        let null = Record { headers: vec![header(Value::Null)], ..whole };
        assert_eq!(conversion.write(&null).await.unwrap().headers, []);
    }

    #[test]
    fn each_problem_is_reported_under_its_key() {
        for (pairs, key) in [
            (&[("key.converter", "no.Such")][..], "key.converter"),
            (
                &[("value.converter", "Json"), ("value.converter.schemas.enable", "perhaps")],
                "value.converter.schemas.enable",
            ),
            (&[("header.converter", "Avro")], "header.converter"),
            (&[("value.converter", "Avro")], "value.converter.schema.registry.url"),
            (&[("transforms", "a")], "transforms.a.type"),
            (
                &[("value.converter", "Json"), ("value.converter.schemas.enabl", "false")],
                "value.converter.schemas.enabl",
            ),
            (&[("key.converter.foo", "1")], "key.converter.foo"),
            (&[("header.converter.x", "1")], "header.converter.x"),
            (&[("transforms.x.type", "Filter")], "transforms.x.type"),
            (&[("predicates.p.type", "RecordIsTombstone")], "predicates.p.type"),
        ] {
            let problems = conversion(pairs).err().unwrap();
            assert_eq!(problems[0].key, key, "{problems:?}");
        }
    }
}
