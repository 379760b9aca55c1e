//! A source task's configuration, validated and with its references resolved.

use std::sync::Arc;

use highwater_cdc::skip::{self, SKIP_ROWS, SkipList};
use highwater_connector::{
    Config, ConfigKey, ConnectorError, Problem, RECOVERY_POLICY, RecordForm, RecordPath, Routing,
    SourceConnector, SourcePartition, Topics,
};

use super::conversion_chain::ConversionChain;
use crate::config::{
    DEAD_LETTER_KEYS, DEAD_LETTERS, DeadLetterSettings, Delivery, TaskSettings, WorkerConfig,
    client_overrides, converter_keys, debezium, exactly_once, keys, ownership, record_keys,
    topic_creation, without_overrides, without_parts,
};
use crate::plugins::{Properties, isolated};
use crate::secrets::{Redactor, Resolved};

/// Everything that one run of a source task needs.
pub(crate) struct SourcePipeline {
    pub(crate) name: String,
    /// The task ID.
    pub(crate) task: u32,
    pub(crate) connector: Arc<dyn SourceConnector>,
    /// The configuration as stored, in which secret references such as `${env:NAME}` are not
    /// resolved.
    pub(crate) given: Properties,
    /// Removes resolved secrets from messages.
    pub(crate) redactor: Redactor,
    pub(crate) config: Config,
    pub(crate) settings: TaskSettings,
    pub(crate) topics: Topics,
    pub(crate) partition: SourcePartition,
    pub(crate) fingerprint: String,
    /// The transforms and converters. `None` if the source encodes its own records.
    pub(crate) conversion: Option<Arc<ConversionChain>>,
    /// The settings of the dead-letter topic, which receives skipped rows.
    pub(crate) dead_letters: Option<DeadLetterSettings>,
    /// The rows that an operator has allowed the source to skip.
    pub(crate) skips: SkipList,
    /// One pipeline for each source partition, if the task reads several partitions. The task then
    /// runs these pipelines instead of the enclosing one.
    pub(crate) partition_readers: Vec<Arc<Self>>,
}

impl SourcePipeline {
    /// Validates the properties of task `task` of connector `name`.
    ///
    /// # Errors
    /// Returns all problems found.
    pub(crate) fn plan(
        name: &str,
        task: u32,
        connector: &Arc<dyn SourceConnector>,
        properties: &Properties,
        worker: &WorkerConfig,
    ) -> Result<Self, Vec<Problem>> {
        let Parsed { settings, config, conversion, dead_letters, skips, redactor } =
            parse(connector.as_ref(), properties, worker)?;
        let problems = connector.problems(&config);
        if !problems.is_empty() {
            return Err(redactor.problems(problems, properties));
        }

        // Create and drop a task, only to check that the values are consistent.
        connector
            .task(&config)
            .map_err(|error| vec![Problem::new("configuration:", redactor.text(&error.what))])?;
        let reader = |properties: &Properties| {
            let mut reader = Self::plan(name, task, connector, properties, worker)?;
            // A task has one transactional ID, and readers that shared it would fence each other.
            reader.settings.delivery = Delivery::AtLeastOnce;
            Ok::<_, Vec<Problem>>(Arc::new(reader))
        };
        let partition_readers = connector.readers(properties, &config);
        Ok(Self {
            partition_readers: partition_readers.iter().map(reader).collect::<Result<_, _>>()?,
            name: name.to_owned(),
            task,
            topics: connector.topics(&config),
            partition: connector.partition(&config),
            fingerprint: debezium::marked(connector.fingerprint(&config), &config),
            connector: Arc::clone(connector),
            given: properties.clone(),
            conversion,
            dead_letters,
            skips,
            redactor,
            config,
            settings,
        })
    }

    /// Returns one pipeline for each source partition that the task reads.
    pub(crate) fn readers(self: &Arc<Self>) -> &[Arc<Self>] {
        if self.partition_readers.is_empty() {
            std::slice::from_ref(self)
        } else {
            &self.partition_readers
        }
    }

    /// Awaits a call into the connector, catching panics and removing secrets from its error.
    pub(crate) async fn redacted<T>(
        &self,
        call: impl Future<Output = Result<T, ConnectorError>> + Send,
    ) -> Result<T, ConnectorError> {
        isolated(call).await.map_err(|error| self.redactor.error(error))
    }
}

/// Returns true if `errors.tolerance` and the dead-letter keys apply to a source's encoded rows.
pub(crate) fn can_skip_rows(connector: &dyn SourceConnector) -> bool {
    connector.form() != RecordForm::Values && !connector.has_own_error_handling()
}

/// Returns the dead-letter keys if they have an effect on this source.
pub(crate) fn dead_letter_keys(connector: &dyn SourceConnector) -> &'static [ConfigKey] {
    if can_skip_rows(connector) { DEAD_LETTER_KEYS } else { &[] }
}

fn dead_letters(
    properties: &Properties,
    topics: &Topics,
) -> Result<Option<DeadLetterSettings>, Vec<Problem>> {
    match DeadLetterSettings::of_source(properties)? {
        Some(DeadLetterSettings { topic, .. }) if ownership::is_written(topics, &topic) => {
            let message = format!("names {topic}, which holds the connector's own records");
            Err(vec![Problem::new(DEAD_LETTERS, message)])
        }
        settings => Ok(settings),
    }
}

/// Builds a source's transforms and converters. If the source writes a trail (one topic with all
/// its changes), rejects transforms that could drop or reroute records.
fn conversion(
    properties: &Properties,
    (topics, skips): (&Topics, &SkipList),
    worker: &WorkerConfig,
    redactor: &Redactor,
) -> Result<Arc<ConversionChain>, Vec<Problem>> {
    let mut conversion = ConversionChain::new(properties, &worker.converters, redactor)?;
    match (&topics.routing, conversion.rerouting()) {
        // Rule R2: a trail holds everything that its source has committed.
        (Routing::Trail(trail), Some(transform)) => Err(vec![Problem::new(
            converter_keys::TRANSFORMS,
            format!(
                "includes {transform}, which may drop or reroute records; {trail} is a trail and must contain \
                 every record"
            ),
        )]),
        (Routing::Trail(_), None) => {
            conversion.gaps = skips.clone();
            Ok(Arc::new(conversion))
        }
        _ => Ok(Arc::new(conversion)),
    }
}

/// Parses the connector's own keys in `properties`. Converters and transforms validate their own
/// options.
fn own_config(
    connector: &dyn SourceConnector,
    properties: &Properties,
) -> Result<Config, Vec<Problem>> {
    let mut worker_defined = keys::worker_keys();
    worker_defined.push(skip::KEY);
    if connector.form() == RecordForm::Values {
        worker_defined.extend(record_keys());
        return connector.config().parse(&without_parts(properties), &worker_defined);
    }
    if connector.form() == RecordForm::Either {
        worker_defined.extend(record_keys());
        let config = connector.config().parse(&debezium::of_source(properties), &worker_defined)?;
        return Ok(debezium::path(properties).applied(config));
    }

    let is_own = |key: &str| connector.config().keys().iter().any(|own| own.name == key);
    let unsupported_keys = converter_keys::of_parts(properties, is_own);
    let others = properties.iter().filter(|(key, _)| !unsupported_keys.contains(key));
    let others = others.map(|(key, value)| (key.clone(), value.clone())).collect();
    let parsed = connector.config().parse(&others, &worker_defined);
    if unsupported_keys.is_empty() {
        return parsed;
    }

    let unsupported = |key| {
        Problem {
        key,
        message:
            "is not supported: this connector's records have a fixed format, which converters and transforms \
             cannot change"
                .to_owned(),
    }
    };
    Err(unsupported_keys
        .into_iter()
        .map(unsupported)
        .chain(parsed.err().unwrap_or_default())
        .collect())
}

/// A source's parsed configuration: the worker's settings and the connector's own.
pub(crate) struct Parsed {
    pub(crate) settings: TaskSettings,
    pub(crate) config: Config,
    /// The transforms and converters. `None` if the source encodes its own records.
    pub(crate) conversion: Option<Arc<ConversionChain>>,
    /// The settings of the dead-letter topic, which receives skipped rows.
    pub(crate) dead_letters: Option<DeadLetterSettings>,
    /// The rows that an operator has allowed the source to skip.
    pub(crate) skips: SkipList,
    /// Removes resolved secrets from messages.
    pub(crate) redactor: Redactor,
}

/// Resolves the references in `given` and parses it.
///
/// # Errors
/// Returns all problems of the worker's keys and the connector's.
pub(crate) fn parse(
    connector: &dyn SourceConnector,
    given: &Properties,
    worker: &WorkerConfig,
) -> Result<Parsed, Vec<Problem>> {
    let Resolved { properties, redactor } = worker.secrets.resolve(given)?;
    let properties = debezium::with_defaults(connector, &properties, &worker.converters);
    let parsed = parse_resolved(connector, &properties, worker).and_then(|(settings, config)| {
        let skips = SkipList::parse(properties.get(SKIP_ROWS).map_or("", String::as_str))
            .map_err(|problem| vec![problem])?;
        let conversion = match connector.form() {
            RecordForm::Encoded => None,
            RecordForm::Either => {
                let topics = connector.topics(&config);
                let all = debezium::of_conversion(&properties);
                let conversion = conversion(&all, (&topics, &skips), worker, &redactor)?;
                let is_direct = RecordPath::of(&config) == RecordPath::Direct;
                if !is_direct
                    && settings.tolerance.skips
                    && matches!(topics.routing, Routing::Trail(_))
                {
                    let message =
                        "cannot be all with transforms on a trail, which must contain every record";
                    return Err(vec![Problem::new("errors.tolerance", message)]);
                }
                (!is_direct).then_some(conversion)
            }
            RecordForm::Values => Some(conversion(
                &properties,
                (&connector.topics(&config), &skips),
                worker,
                &redactor,
            )?),
        };
        let may_skip = settings.tolerance.skips || !skips.is_empty();
        let dead_letters = match may_skip && can_skip_rows(connector) {
            true => dead_letters(&properties, &connector.topics(&config))?,
            false => None,
        };
        Ok(Parsed { settings, config, conversion, dead_letters, skips, redactor: redactor.clone() })
    });
    parsed.map_err(|problems| redactor.problems(problems, given))
}

fn parse_resolved(
    connector: &dyn SourceConnector,
    properties: &Properties,
    worker: &WorkerConfig,
) -> Result<(TaskSettings, Config), Vec<Problem>> {
    let settings = TaskSettings::read(properties, worker);
    let mut known = without_overrides(properties, connector.config());
    known.retain(|key, _| {
        !topic_creation::is_group_option(key) && !client_overrides::is_dead_letter_key(key)
    });
    // The source gets these two worker keys too, because it must report the gap to its readers if it
    // starts over unattended.
    let config = own_config(connector, &known).map(|config| {
        [RECOVERY_POLICY, keys::RECOVERY_GAP].into_iter().fold(config, |config, key| {
            match known.get(key) {
                Some(value) => config.with(key, &value.trim().to_ascii_lowercase()),
                None => config,
            }
        })
    });
    let overrides = client_overrides::problems(properties, &keys::worker_keys());
    match (settings, config) {
        (Ok(settings), Ok(config)) if overrides.is_empty() => {
            let problems = exactly_once::problems(
                worker.exactly_once,
                settings.exactly_once,
                &settings.delivery,
                connector,
                &config,
            );
            if problems.is_empty() { Ok((settings, config)) } else { Err(problems) }
        }
        (settings, config) => {
            let mut problems = settings.err().unwrap_or_default();
            problems.extend(config.err().unwrap_or_default());
            problems.extend(overrides);
            Err(problems)
        }
    }
}
