//! The file source connector: its configuration and its offsets.

use std::cmp::Ordering;
use std::path::{Path, PathBuf};

use async_trait::async_trait;
use highwater_connector::{
    AllowedPaths, Config, ConfigDef, ConfigKey, ConnectorError, ErrorKind, ExactlyOnce, Importance,
    KeyType, MovePlan, MoveTarget, OffsetChange, OffsetDecision, Problem, RecordForm,
    RedeliveryCount, Routing, SourceConnector, SourceOffset, SourcePartition, SourceTask, Topics,
};

use crate::reader::{FileReadSettings, begins_line};
use crate::source_task::FileSourceTask;
use crate::{error, move_plan};

pub(crate) const FILE: &str = "file";
const TOPIC: &str = "topic";
const NO_INPUT: &str = "the server cannot read standard input";
const BATCH: &str = "batch.size";
const MAX_LINE_BYTES: &str = "line.max.bytes";

/// Name of the source partition's field that holds the file name. This name and the offset's
/// `position` match Kafka Connect's file source.
const FILENAME: &str = "filename";
const POSITION: &str = "position";

/// The file source: each line of a file becomes a record of a topic, as it is appended.
pub struct FileSourceConnector {
    allowed: AllowedPaths,
    def: ConfigDef,
}

impl FileSourceConnector {
    /// Creates a file source that reads only inside the `allowed` folders.
    pub fn new(allowed: AllowedPaths) -> Self {
        Self { allowed, def: ConfigDef::new(keys()) }
    }
}

fn keys() -> Vec<ConfigKey> {
    use Importance::{High, Low};
    vec![
        ConfigKey::new(
            FILE,
            KeyType::Path,
            None,
            High,
            "File to read line by line; it does not have to exist yet. It must be under the server's \
             worker.allowed_paths. Unlike Kafka Connect, the server does not fall back to standard input when \
             this key is not set.",
        ),
        ConfigKey::new(
            TOPIC,
            KeyType::String,
            None,
            High,
            "Topic to write the lines to; created if it does not exist.",
        ),
        ConfigKey::new(
            BATCH,
            KeyType::Int { min: 1, max: 1_000_000 },
            Some("2000"),
            Low,
            "Maximum number of lines read in one batch.",
        ),
        ConfigKey::new(
            MAX_LINE_BYTES,
            KeyType::Int { min: 1, max: 1 << 30 },
            Some("10485760"),
            Low,
            "Maximum line length in bytes. A longer line stops the task.",
        ),
    ]
}

/// Returns the byte position in an offset.
///
/// # Errors
/// `FILE_OFFSET_INVALID` if the offset has no valid position.
pub(crate) fn position_of(offset: &SourceOffset) -> Result<u64, ConnectorError> {
    let position = offset.number(POSITION).and_then(|position| u64::try_from(position).ok());
    position.ok_or_else(|| error::offset_invalid(&offset.to_string()))
}

/// Returns the offset for a byte position.
pub(crate) fn offset_of(position: u64) -> SourceOffset {
    let mut offset = SourceOffset::default();
    offset.set(POSITION, position);
    offset
}

/// Returns the problem with a `file` setting that is empty or not allowed. `why_required` explains why the
/// setting must not be empty.
pub(crate) fn file_problem(
    allowed: &AllowedPaths,
    file: &str,
    why_required: &str,
) -> Option<Problem> {
    let problem = |message: String| Some(Problem::new(FILE, message));
    if file.trim().is_empty() {
        return problem(format!("is empty; {why_required}"));
    }
    match allowed.resolve(Path::new(file)) {
        Ok(_) => None,
        Err(error) => problem(format!("cannot be used: {error}")),
    }
}

fn required<'a>(config: &'a Config, key: &str, why: &str) -> Result<&'a str, ConnectorError> {
    let value = config.text(key);
    if !value.trim().is_empty() {
        return Ok(value);
    }
    let what = format!("{key} is empty; {why}");
    Err(ConnectorError::stop(
        "CONFIG_INVALID",
        ErrorKind::Configuration,
        what,
        format!("set {key}"),
    ))
}

#[async_trait]
impl SourceConnector for FileSourceConnector {
    fn classes(&self) -> &'static [&'static str] {
        &[
            "org.apache.kafka.connect.file.FileStreamSourceConnector",
            "FileStreamSourceConnector",
            "FileStreamSource",
            "file-source",
        ]
    }

    fn version(&self) -> &'static str {
        env!("CARGO_PKG_VERSION")
    }

    fn config(&self) -> &ConfigDef {
        &self.def
    }

    fn problems(&self, config: &Config) -> Vec<Problem> {
        let problem = file_problem(&self.allowed, config.text(FILE), NO_INPUT);
        problem.into_iter().collect()
    }

    fn partition(&self, config: &Config) -> SourcePartition {
        SourcePartition::of(FILENAME, config.text(FILE))
    }

    /// Supports exactly-once, because a stored offset is the position just after the last delivered
    /// line.
    fn exactly_once(&self, _config: &Config) -> ExactlyOnce {
        ExactlyOnce::Supported
    }

    fn topics(&self, config: &Config) -> Topics {
        Topics {
            routing: Routing::Shared(vec![config.text(TOPIC).to_owned()]),
            schema: None,
            side: Vec::new(),
        }
    }

    fn form(&self) -> RecordForm {
        RecordForm::Values
    }

    fn fingerprint(&self, config: &Config) -> String {
        config.text(FILE).to_owned()
    }

    /// Returns `None`, because a file has no transactions.
    fn before_open_transaction(&self, _: &SourceOffset) -> Option<SourceOffset> {
        None
    }

    async fn check_offset_change(
        &self,
        config: &Config,
        change: &OffsetChange,
    ) -> Result<OffsetDecision, ConnectorError> {
        let Some(wanted) = &change.wanted else { return Ok(OffsetDecision::Accepted(None)) };
        let refused = |what: String, remedy: &str| {
            Ok(OffsetDecision::Refused { what, remedy: remedy.into() })
        };
        let format_remedy = "specify {\"position\": BYTES}";
        if let Some(stray) = wanted.stray_field(&[POSITION], change.current.as_ref()) {
            return refused(stray, format_remedy);
        }

        let position = match position_of(wanted) {
            Ok(position) => position,
            Err(error) => return refused(error.what, format_remedy),
        };
        let path = PathBuf::from(config.text(FILE));
        let length = tokio::fs::metadata(&path).await.map_or(u64::MAX, |found| found.len());
        if position > length {
            let what = format!(
                "{} has only {length} bytes, so position {position} is past its end",
                path.display()
            );
            return refused(what, "specify a position within the file");
        }

        let at = path.clone();
        let allowed = self.allowed.clone();
        let begins =
            tokio::task::spawn_blocking(move || begins_line(&at, &allowed, position)).await;
        // Accept the position if the file cannot be read now, because it may exist by the time the
        // connector runs.
        if let Ok(Ok(false)) = begins {
            let what = format!("byte {position} of {} is inside a line", path.display());
            return refused(what, "specify the position just after the end of a line, or 0");
        }

        let current = change.current.as_ref().and_then(|current| position_of(current).ok());
        match current {
            Some(current) if position > current && !change.allow_skip => refused(
                format!(
                    "position {position} is after the current position {current}, so the lines in between \
                     would be skipped"
                ),
                "to skip these lines, pass --allow-skip (REST: ?allowSkip=true)",
            ),
            _ => Ok(OffsetDecision::Accepted(Some(wanted.clone()))),
        }
    }

    fn position_text(&self, offset: &SourceOffset) -> Option<String> {
        position_of(offset).ok().map(|position| position.to_string())
    }

    fn compare_offsets(&self, left: &SourceOffset, right: &SourceOffset) -> Option<Ordering> {
        Some(position_of(left).ok()?.cmp(&position_of(right).ok()?))
    }

    async fn plan_move(
        &self,
        config: &Config,
        current: Option<&SourceOffset>,
        target: &MoveTarget,
    ) -> Result<MovePlan, ConnectorError> {
        let wanted = match target {
            MoveTarget::Delete | MoveTarget::Snapshot => None,
            MoveTarget::Offset(offset) | MoveTarget::Previous { offset, .. } => {
                Some(offset.clone())
            }
            MoveTarget::Position(text) => Some(offset_of(
                text.parse().map_err(|_| MoveTarget::invalid(text, "a byte position"))?,
            )),
            MoveTarget::Time(_) => {
                return Err(MoveTarget::refused(
                    "the lines of a file have no time",
                    "specify a byte position",
                ));
            }
        };
        let change = OffsetChange { current: current.cloned(), wanted, allow_skip: true };
        let mut plan = MovePlan::new(self.check_offset_change(config, &change).await?.accepted()?);

        // A move backward repeats lines, and a move forward skips lines. The other range is empty.
        if let [Ok(from), Ok(to)] =
            [current, plan.offset.as_ref()].map(|it| it.map_or(Ok(0), position_of))
        {
            let lines =
                |bytes| move_plan::lines(config.text(FILE).into(), self.allowed.clone(), bytes);
            (plan.again, plan.skipped) =
                (RedeliveryCount::Counted(lines(to..from).await), lines(from..to).await);
        }
        "while the file is not truncated or replaced".clone_into(&mut plan.undo);
        Ok(plan)
    }

    fn task(&self, config: &Config) -> Result<Box<dyn SourceTask>, ConnectorError> {
        let file = required(config, FILE, NO_INPUT)?;
        let topic = required(config, TOPIC, "a destination topic is required")?;
        let path = PathBuf::from(file);
        self.allowed.resolve(&path).map_err(|error| error::failed(&path, "read", &error))?;
        let size = |key| usize::try_from(config.int(key)).unwrap_or(1);
        let settings = FileReadSettings {
            path,
            allowed: self.allowed.clone(),
            batch: size(BATCH),
            max_line_bytes: size(MAX_LINE_BYTES),
            max_line_key: MAX_LINE_BYTES,
        };
        Ok(Box::new(FileSourceTask::new(settings, topic)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(dir: &tempfile::TempDir, more: &[(&str, &str)]) -> Config {
        let file = dir.path().join("lines").display().to_string();
        let own = [(FILE, file.as_str()), (TOPIC, "t")];
        let pairs = own.iter().chain(more).map(|(key, value)| ((*key).into(), (*value).into()));
        ConfigDef::new(keys()).parse(&pairs.collect(), &[]).unwrap()
    }

    fn connector(dir: &tempfile::TempDir) -> FileSourceConnector {
        FileSourceConnector::new(AllowedPaths::new("the.setting", [dir.path().to_owned()]))
    }

    #[test]
    fn offsets_match_kafka_connects_file_source() {
        let dir = tempfile::tempdir().unwrap();
        let config = config(&dir, &[]);
        let partition = serde_json::to_string(&connector(&dir).partition(&config)).unwrap();
        assert_eq!(partition, format!("{{\"filename\":\"{}\"}}", config.text(FILE)));
        assert_eq!(offset_of(7).to_string(), r#"{"position":7}"#);
        assert_eq!(position_of(&offset_of(u64::from(u32::MAX))).unwrap(), u64::from(u32::MAX));
        for wrong in [r#"{"position":-1}"#, r#"{"position":"x"}"#, "{}"] {
            let offset: SourceOffset = serde_json::from_str(wrong).unwrap();
            assert_eq!(position_of(&offset).unwrap_err().code, "FILE_OFFSET_INVALID");
        }
    }

    #[test]
    fn empty_settings_and_disallowed_paths_are_rejected_before_the_start() {
        let dir = tempfile::tempdir().unwrap();
        let refused = |more: &[(&str, &str)]| match connector(&dir).task(&config(&dir, more)) {
            Err(error) => error.what,
            Ok(_) => String::new(),
        };
        assert_eq!(refused(&[]), "");
        assert!(refused(&[(FILE, "")]).contains("cannot read standard input"));
        assert!(refused(&[(TOPIC, " ")]).contains("topic is empty"));
        assert!(refused(&[(FILE, "/etc/passwd")]).contains("the.setting"));
    }

    #[tokio::test]
    async fn offset_moves_forward_only_with_allow_skip_and_never_past_the_end() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("lines"), "123\n\n67\n").unwrap();
        let config = config(&dir, &[]);
        let connector = connector(&dir);
        let asked = async |wanted: u64, allow_skip| {
            let current = Some(offset_of(4));
            let wanted = Some(offset_of(wanted));
            let change = OffsetChange { current, wanted, allow_skip };
            connector.check_offset_change(&config, &change).await.unwrap()
        };
        let accepted = async |wanted, allow_skip| {
            matches!(asked(wanted, allow_skip).await, OffsetDecision::Accepted(_))
        };
        assert!(accepted(0, false).await && accepted(4, false).await);
        assert!(!accepted(5, false).await && accepted(5, true).await);
        assert!(accepted(8, true).await && !accepted(9, true).await);
        let OffsetDecision::Refused { remedy, .. } = asked(5, false).await else {
            panic!("it skips")
        };
        assert!(remedy.contains("--allow-skip") && remedy.contains("?allowSkip=true"), "{remedy}");
    }

    #[tokio::test]
    async fn offset_inside_a_line_is_rejected_if_the_file_is_readable() {
        let dir = tempfile::tempdir().unwrap();
        let config = config(&dir, &[]);
        let connector = connector(&dir);
        let asked = async |wanted: u64| {
            let change =
                OffsetChange { current: None, wanted: Some(offset_of(wanted)), allow_skip: false };
            connector.check_offset_change(&config, &change).await.unwrap()
        };
        let accepted = async |wanted| matches!(asked(wanted).await, OffsetDecision::Accepted(_));
        assert!(accepted(2).await, "there is no file yet");
        std::fs::write(dir.path().join("lines"), "ab\r\nc\rd\nrest").unwrap();
        for (position, begins) in
            [(0, true), (1, false), (3, false), (4, true), (6, true), (8, true), (12, false)]
        {
            assert_eq!(accepted(position).await, begins, "{position}");
        }
        let OffsetDecision::Refused { what, .. } = asked(3).await else { panic!("it tears") };
        assert!(what.starts_with("byte 3 of "), "{what}");
    }

    #[tokio::test]
    async fn unknown_offset_field_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let wanted = serde_json::from_str(r#"{"position":0,"pos":3}"#).unwrap();
        let change =
            OffsetChange { current: Some(offset_of(4)), wanted: Some(wanted), allow_skip: true };
        let connector = connector(&dir);
        let config = config(&dir, &[]);
        let verdict = connector.check_offset_change(&config, &change).await;
        let OffsetDecision::Refused { what, .. } = verdict.unwrap() else { panic!("it is taken") };
        assert!(what.starts_with("pos is not known"), "{what}");
    }
}
