//! Compares a source with Iceberg tables.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use highwater_pipeline_traits::connector::{Connector, is_history, is_set};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::{
    Comparison, INCOMPLETE, SourceRows, SourceTables, Verifier, VerifyOptions,
};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::text::safe;
use highwater_verify::{CopyOptions, RowTarget};
use serde_json::{Map, Value};

use super::lake::{LakeReader, LakeTarget, NAMESPACE, UNFIT_VALUES};
use super::published::POLL_INTERVAL;
use crate::Inspector;

/// The longest time for which a comparison waits for the sink to publish its held tables.
const PUBLICATION_WAIT: Duration = Duration::from_secs(5);

pub(super) struct LakeVerifier {
    target: LakeTarget,
    /// The operator's settings, which replace the sink's.
    given: Map<String, Value>,
}

impl LakeVerifier {
    /// Rejects the options that apply only to a database.
    pub(super) fn new(target: LakeTarget, options: &VerifyOptions) -> Result<Self, CommandError> {
        if options.copy.base.table_format.is_some() {
            return Err(CommandError::usage("--table-format does not apply to Iceberg tables")
                .remedy(format!(
                    "omit it; for another namespace, add --sink-set {NAMESPACE}=NAME"
                )));
        }
        if let Some(key) = options.sink_settings.keys().find(|key| !Inspector::is_setting(key)) {
            let what = format!("--sink-set {} is not a setting of the Iceberg sink", safe(key));
            return Err(CommandError::usage(what).remedy(format!(
                "pass a setting such as {NAMESPACE}=NAME or {UNFIT_VALUES}=null"
            )));
        }
        Ok(Self { target, given: options.sink_settings.clone() })
    }

    /// Opens the tables, and adds the sink's conversions to `options`.
    async fn open(
        &self,
        operator: &dyn Operator,
        sink: Option<&Connector>,
        options: &mut CopyOptions,
    ) -> Result<LakeReader, CommandError> {
        let stored = sink.and_then(|sink| sink.config.as_object());
        let settings: Value =
            stored.cloned().into_iter().flatten().chain(self.given.clone()).collect();
        if is_history(&settings) {
            let what = "the sink writes a history of changes, which cannot be verified";
            return Err(CommandError::usage(what)
                .remedy("verify a target whose sink has write.mode=mirror"));
        }

        let lake = self.target.open(operator, &settings, &self.given)?;
        wait_for_publication(&lake).await;
        options.has_null_for_unfit = is_set(&settings, UNFIT_VALUES, "null");
        Ok(lake)
    }
}

/// Waits until no table is *held*. The sink has applied a held table's changes, but readers see
/// them only when its snapshot or migration ends, usually just after its last record.
///
/// After a timeout or a failed read, the comparison proceeds with the tables as readers see them.
async fn wait_for_publication(lake: &LakeReader) {
    let began = Instant::now();
    while began.elapsed() < PUBLICATION_WAIT && lake.pending_tables().is_ok_and(|it| !it.is_empty())
    {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[async_trait(?Send)]
impl Verifier for LakeVerifier {
    /// Checks that the target's local folders exist. Never returns false, which would mean that no
    /// sink has written the target.
    async fn connect(
        &mut self,
        _operator: &dyn Operator,
        _timeout: Duration,
    ) -> Result<bool, CommandError> {
        let Some(folder) = self.target.url.folders.iter().find(|folder| !folder.is_dir()) else {
            return Ok(true);
        };
        let what = format!("the target folder {} does not exist", safe(folder.display()));
        Err(CommandError::unchanged(Exit::NotFound, INCOMPLETE, what).remedy(
            "correct the target URL, and run this command on the machine that has the folder",
        ))
    }

    fn may_be_writer(&self, sink: &Connector) -> bool {
        self.given.get(NAMESPACE).is_none_or(|name| sink.config[NAMESPACE] == *name)
    }

    async fn compare(
        &mut self,
        operator: &dyn Operator,
        mut source: SourceTables<'_>,
        sink: Option<&Connector>,
    ) -> Result<Comparison, CommandError> {
        let lake = self.open(operator, sink, &mut source.options).await?;
        source.compare_streamed(operator, &lake, lake.commit_interval()).await
    }

    async fn compare_rows(
        &mut self,
        operator: &dyn Operator,
        mut source: SourceRows<'_>,
        sink: Option<&Connector>,
    ) -> Result<Comparison, CommandError> {
        let lake = self.open(operator, sink, &mut source.options).await?;
        source.compare(operator, RowTarget::Streamed(&lake), Some(lake.commit_interval())).await
    }
}
