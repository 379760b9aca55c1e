//! Compares a source's tables with their compacted topics.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use async_trait::async_trait;
use highwater_pipeline_traits::connector::Connector;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::{
    Comparison, INCOMPLETE, Settings, SourceRows, SourceTables, Verifier, setting,
};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::selection::qualified;
use highwater_sink_task::copy::LOG_WHOLE_ROWS;
use highwater_verify::{
    Cause, CopyOptions, Error, Listed, RowTarget, StreamedColumn, StreamedTarget, TableName,
};

use super::replay::{ReplayFindings, compared_text, replay};
use super::{CommandResult, command_error, read_settings, settings_of};
use crate::cluster::{RemoteTopic, TargetCluster};
use crate::error::Result;
use crate::settings::KafkaSinkSettings;
use crate::settings::access::Caller;
use crate::settings::route::target_of;
use crate::state::{SinkState, StateOwner, TopicContent};
use crate::value_text::ValueEncoding;

const QUEUED_ROWS: usize = 64;

pub(super) struct TopicVerifier {
    pub(super) caller: Caller,
    /// The operator's settings, which replace the sink's.
    pub(super) given: Settings,
}

impl TopicVerifier {
    async fn open(&self, sink: Option<&Connector>) -> CommandResult<ComparedTopics> {
        let sink = sink.ok_or_else(|| {
            CommandError::unchanged(
                Exit::NotFound,
                INCOMPLETE,
                "no running server has a sink for these topics",
            )
            .remedy("start the pipeline, and run highwater pipeline verify with its name")
        })?;

        let mut values = settings_of(&sink.config);
        values.extend(self.given.clone());
        values.insert("name".to_owned(), sink.name.clone());
        let trail = setting(&values, "topics").to_owned();
        let settings = read_settings(values, self.caller.clone())?;
        if settings.is_events {
            let what = "the topics have events, and no copy of the rows that could be compared";
            return Err(CommandError::unchanged(Exit::Refused, INCOMPLETE, what)
                .remedy("verify the other destinations"));
        }
        ComparedTopics::load(settings, trail).await.map_err(command_error)
    }
}

#[async_trait(?Send)]
impl Verifier for TopicVerifier {
    async fn compare(
        &mut self,
        operator: &dyn Operator,
        source: SourceTables<'_>,
        sink: Option<&Connector>,
    ) -> CommandResult<Comparison> {
        let topics = self.open(sink).await?;
        let mut options = source.options;
        let (tables, unchecked) = topics.select(source.tables, &mut options)?;

        let mut side = SourceTables::new(source.database, source.address, &tables, options);
        side.has_default_recheck = source.has_default_recheck;
        let mut comparison = side.compare_streamed(operator, &topics, Duration::ZERO).await?;
        comparison.commit_interval = None;
        comparison.unchecked.extend(unchecked);
        comparison.unchecked.extend(topics.unchecked_contents());
        Ok(comparison)
    }

    async fn compare_rows(
        &mut self,
        operator: &dyn Operator,
        source: SourceRows<'_>,
        sink: Option<&Connector>,
    ) -> CommandResult<Comparison> {
        let topics = self.open(sink).await?;
        let mut options = source.options;
        let (tables, unchecked) = topics.select(source.tables, &mut options)?;

        let side = SourceRows::new(source.source, &tables, options);
        let mut comparison = side.compare(operator, RowTarget::Streamed(&topics), None).await?;
        comparison.unchecked.extend(unchecked);
        comparison.unchecked.extend(topics.unchecked_contents());
        Ok(comparison)
    }
}

struct ComparedTopic {
    remote: RemoteTopic,
    content: TopicContent,
    findings: ReplayFindings,
}

struct ComparedTopics {
    settings: KafkaSinkSettings,
    trail: String,
    /// The existing topics, by the qualified names of their tables.
    topics: BTreeMap<String, ComparedTopic>,
}

impl ComparedTopics {
    async fn load(settings: KafkaSinkSettings, trail: String) -> Result<Self> {
        let cluster = TargetCluster::new(&settings);
        let mut topics = BTreeMap::new();
        let Some(state_topic) = cluster.describe(&settings.state_topic(&trail).name).await? else {
            return Ok(Self { settings, trail, topics });
        };

        let owner = StateOwner::of(&settings).await?;
        let state = SinkState::read(&cluster, &state_topic, &owner).await?;
        for (name, stored) in state.catch_up(&cluster, &state_topic, &owner).await?.topics {
            if let Some(remote) = cluster.describe(target_of(&name)).await? {
                let content = stored.content;
                let findings = ReplayFindings::default();
                topics.insert(content.table.clone(), ComparedTopic { remote, content, findings });
            }
        }
        Ok(Self { settings, trail, topics })
    }

    /// Returns a line for the rows and values that the scans could not compare.
    fn unchecked_contents(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (table, ComparedTopic { remote, findings, .. }) in &self.topics {
            let topic = &remote.name;
            if findings.is_shared.load(Ordering::Relaxed) {
                lines.push(format!("{table}: the rows of another destination in topic {topic}"));
            }
            if findings.has_partial_rows.load(Ordering::Relaxed) {
                lines.push(format!(
                    "{table}: the unchanged long values that updates in topic {topic} lack; \
                     {LOG_WHOLE_ROWS}request a snapshot"
                ));
            }
        }
        lines
    }

    /// Returns the tables that can be compared, and a line for each table or column that cannot.
    fn select(
        &self,
        all: &[Listed],
        options: &mut CopyOptions,
    ) -> CommandResult<(Vec<Listed>, Vec<String>)> {
        let mut left_out = Vec::new();
        let mut unchecked = Vec::new();
        for Listed { name, .. } in all {
            let Some(ComparedTopic { remote, content, .. }) = self.topics.get(&qualified(name))
            else {
                continue;
            };
            if remote.expires || content.key.is_empty() {
                unchecked.push(format!(
                    "{name}: the whole table, because topic {} is not only compacted",
                    remote.name
                ));
                left_out.push(name);
                continue;
            }

            for column in
                content.columns.iter().filter(|it| it.encoding == ValueEncoding::Irreversible)
            {
                let column = format!("{name}.{}", column.source_name);
                let form = if content.is_simple { "the simple" } else { "Debezium's" };
                unchecked.push(format!("{column}: {form} form of its type cannot be compared"));
                options.base.ignored_columns.push(column);
            }
        }

        let mut tables = all.to_vec();
        tables.retain(|it| {
            !it.ancestors.iter().chain([&it.name]).any(|name| left_out.contains(&name))
        });
        if tables.is_empty() && !left_out.is_empty() {
            let what = "no topic has cleanup.policy=compact, so none needs to have all rows";
            return Err(CommandError::unchanged(Exit::Refused, INCOMPLETE, what)
                .remedy("verify the other destinations"));
        }
        Ok((tables, unchecked))
    }
}

fn unreadable(what: impl ToString) -> Error {
    Error { cause: Cause::Statement, code: INCOMPLETE, what: what.to_string() }
}

impl StreamedTarget for ComparedTopics {
    fn name_of(&self, source: &TableName) -> TableName {
        let found = self.topics.get(&qualified(source));
        found.map_or_else(|| source.clone(), |topic| TableName::described(&topic.remote.name))
    }

    fn columns(&self, source: &TableName) -> Result<Option<Vec<StreamedColumn>>, Error> {
        let Some(ComparedTopic { content, .. }) = self.topics.get(&qualified(source)) else {
            return Ok(None);
        };
        let columns = content
            .columns
            .iter()
            .map(|it| StreamedColumn { name: it.name.clone(), type_name: it.encoding.type_name() });
        Ok(Some(columns.collect()))
    }

    fn scan(
        &self,
        source: &TableName,
        names: &[&str],
        take: &mut dyn FnMut(Vec<Option<String>>),
    ) -> Result<(), Error> {
        let ComparedTopic { remote, content, findings } = self
            .topics
            .get(&qualified(source))
            .ok_or_else(|| unreadable("the topic is missing"))?;
        let columns = names.iter().map(|name| content.columns.iter().find(|it| it.name == *name));
        let columns: Vec<_> =
            columns.collect::<Option<_>>().ok_or_else(|| unreadable("a column is missing"))?;

        // This call blocks its own runtime, so the Kafka client needs another.
        let (sender, rows) = sync_channel(QUEUED_ROWS);
        let read = move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let send = |row| drop(sender.send(row));
            let reading = replay(&self.settings, &self.trail, remote, content, findings, send);
            runtime.map_err(unreadable)?.block_on(reading).map_err(|error| unreadable(error.what))
        };

        std::thread::scope(|scope| {
            let reader = scope.spawn(read);
            for row in rows {
                take(columns.iter().map(|column| compared_text(&row, column)).collect());
            }
            reader.join().unwrap_or_else(|_| Err(unreadable("the reader of the topic failed")))
        })
    }
}
