//! Reads and writes a webhook's `batch`, whose members stand for two settings.

use highwater_pipeline_traits::kind::Settings;

use super::fields::{UnreadMembers, text};
use super::tree::{YamlContent, YamlNode};
use super::{Mistake, Text};

type Result<T> = std::result::Result<T, Mistake>;

const SIZE_SETTING: &str = "http.batch.max.records";
const WAIT_SETTING: &str = "http.batch.wait.ms";
pub(super) const MAX_SIZE: u32 = 10_000;
const MAX_WAIT_MS: u32 = 60_000;
const EXAMPLE: &str = "write batch: {size: 100, wait: 200ms}";

/// The limits of a webhook's batches.
#[derive(Clone)]
pub(crate) struct WrittenBatch {
    /// The line of `batch` in the file, or 0 in an export.
    pub(crate) line: usize,
    size: u32,
    wait_ms: Option<u32>,
}

impl WrittenBatch {
    pub(super) fn read(node: YamlNode) -> Result<Self> {
        let line = node.line;
        if !matches!(node.content, YamlContent::Map(_)) {
            return Err(Mistake::new(line, "batch must have the key size", EXAMPLE));
        }

        let mut members = UnreadMembers::of(node, "batch", &["size", "wait"])?;
        let Some(size) = members.take("size") else {
            return Err(Mistake::new(line, "batch has no size", EXAMPLE));
        };
        let size = read_size(size)?;
        let wait_ms = members.take("wait").map(read_wait).transpose()?;
        Ok(Self { line, size, wait_ms })
    }

    /// Builds `batch` for the export of a stored webhook, and removes its settings from `rest`.
    /// Returns `None`, and leaves `rest` alone, unless `batch` expresses them exactly.
    pub(crate) fn take(rest: &mut Settings) -> Option<Self> {
        let size =
            exact_number(rest.get(SIZE_SETTING)?).filter(|it| (1..=MAX_SIZE).contains(it))?;
        let wait_ms = match rest.get(WAIT_SETTING) {
            Some(wait) => Some(exact_number(wait).filter(|it| *it <= MAX_WAIT_MS)?),
            None => None,
        };

        rest.remove(SIZE_SETTING);
        rest.remove(WAIT_SETTING);
        Some(Self { line: 0, size, wait_ms })
    }

    /// Returns the webhook's settings with their values.
    pub(crate) fn settings(&self) -> Vec<(&'static str, String)> {
        let mut settings = vec![(SIZE_SETTING, self.size.to_string())];
        settings.extend(self.wait_ms.map(|wait| (WAIT_SETTING, wait.to_string())));
        settings
    }

    pub(super) fn to_line(&self) -> String {
        let size = self.size;
        match self.wait_ms {
            Some(wait) => format!("batch: {{size: {size}, wait: {wait}ms}}"),
            None => format!("batch: {{size: {size}}}"),
        }
    }
}

/// Parses a number that is written back as the same text.
fn exact_number(text: &str) -> Option<u32> {
    text.parse::<u32>().ok().filter(|number| number.to_string() == text)
}

fn read_size(node: YamlNode) -> Result<u32> {
    let Text { value, line } = text(node, "the size of batch")?;
    let size = value.trim().parse::<u32>().ok().filter(|size| (1..=MAX_SIZE).contains(size));
    size.ok_or_else(|| {
        let cause = format!("the size of batch must be a number from 1 to {MAX_SIZE}");
        Mistake::new(line, cause, EXAMPLE)
    })
}

fn read_wait(node: YamlNode) -> Result<u32> {
    let Text { value, line } = text(node, "the wait of batch")?;
    milliseconds(value.trim()).filter(|wait| *wait <= MAX_WAIT_MS).ok_or_else(|| {
        let cause = "the wait of batch must be a whole number with ms or s, and at most 60s";
        Mistake::new(line, cause, EXAMPLE)
    })
}

fn milliseconds(duration: &str) -> Option<u32> {
    if duration == "0" {
        return Some(0);
    }
    match duration.strip_suffix("ms") {
        Some(number) => number.trim().parse().ok(),
        None => duration.strip_suffix('s')?.trim().parse::<u32>().ok()?.checked_mul(1000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file::PipelineSpec;

    fn file(batch: &str) -> String {
        format!(
            "name: shop\nsource: {{url: x}}\ndestinations:\n  hook:\n    url: y\n    batch: {batch}"
        )
    }

    #[test]
    fn a_batch_survives_its_settings_and_its_export() {
        for (batch, expected) in [
            ("{size: 100, wait: 200ms}", "batch: {size: 100, wait: 200ms}"),
            ("{wait: 2 s, size: 5}", "batch: {size: 5, wait: 2000ms}"),
            ("{size: 5}", "batch: {size: 5}"),
        ] {
            let spec = PipelineSpec::read(&file(batch), "").unwrap();
            assert!(spec.to_yaml().contains(expected), "{batch}");

            let settings = spec.destinations[0].batch.as_ref().unwrap().settings();
            let mut stored: Settings =
                settings.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
            assert_eq!(WrittenBatch::take(&mut stored).unwrap().to_line(), expected);
            assert!(stored.is_empty());
        }
    }

    #[test]
    fn a_mistake_has_its_line_and_cause() {
        for (batch, cause) in [
            ("100", "must have the key size"),
            ("{wait: 1s}", "has no size"),
            ("{size: 0}", "from 1 to 10000"),
            ("{size: 5, wait: 200}", "with ms or s"),
            ("{size: 5, wait: 61s}", "at most 60s"),
            ("{size: 5, wait: 4294968s}", "at most 60s"),
            ("{sise: 5}", "has no key sise"),
        ] {
            let what = PipelineSpec::read(&file(batch), "").err().unwrap().what;
            assert!(what.starts_with("line 6: ") && what.contains(cause), "{what}");
        }
    }
}
