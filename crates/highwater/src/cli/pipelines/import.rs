//! The pipeline file of `highwater connector import`: writes it, checks it and applies it.
//!
//! `--write-pipeline` calls [`write()`]. After the user's review, `--pipeline` plans the file, stores Debezium's
//! offset in a holder, and applies the file. The holder is a connector with the pipeline's name that never runs.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;

use highwater_api::lifecycle::{FileRequest, PipelinePlan};
use highwater_connector::advice;
use highwater_connector::files::expand_home;
use highwater_pipeline::file::PipelineSpec;
use highwater_pipeline::lifecycle::PIPELINES;
use highwater_pipeline::{
    ImportChoices, ImportedPipeline, offset_holder, translate_connector, without_taken_slot,
};
use highwater_pipeline_traits::Client;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::Settings;
use highwater_pipeline_traits::server::{post, url_flag};
use highwater_pipeline_traits::text::{plain, safe, shell_word};
use highwater_worker::is_secret_of_unknown_class;
use serde_json::{Map, Value, json};

use super::plans;
use crate::cli::api::Api;
use crate::cli::args::Import;
use crate::output::{self, Report};

fn settings_of(config: &Map<String, Value>) -> Settings {
    config.iter().map(|(key, value)| (key.clone(), plain(value))).collect()
}

/// Writes the file for a Debezium configuration, or prints it in a dry run.
pub(crate) fn write(
    file: &Path,
    config: &Map<String, Value>,
    arguments: &Import,
) -> Result<Report, CommandError> {
    let choices = ImportChoices {
        name: &arguments.name,
        brokers: arguments.brokers.as_deref().unwrap_or_default(),
        takes_offset: !arguments.no_offset,
        is_secret: is_secret_of_unknown_class,
    };
    let ImportedPipeline { text, untranslated, notes } =
        translate_connector(settings_of(config), &choices)?;

    notes.iter().for_each(|note| output::note(note));
    let document = json!({ "text": text, "untranslated": untranslated, "notes": notes });
    if arguments.dry_run {
        return Ok(Report::new(document, text.trim_end()));
    }

    let path = shell_word(&file.display().to_string());
    let written =
        File::create_new(expand_home(file)).and_then(|mut it| it.write_all(text.as_bytes()));
    written.map_err(|error| {
        CommandError::usage(safe(format!("{path} cannot be written: {error}")))
            .remedy("name a new file in an existing folder")
    })?;

    let mut lines = vec![safe(format!("Wrote {path}. The connector still runs in Kafka Connect."))];
    lines.extend(untranslated.iter().map(|entry| format!("  not translated: {entry}")));
    lines.push(safe(format!(
        "Review the file, and add the brokers' login if they need one. Then run this command with \
         --pipeline {path} instead of --write-pipeline and --brokers."
    )));
    Ok(Report::new(document, lines.join("\n")))
}

/// A file whose pipeline replaces a Debezium connector.
pub(crate) struct ImportedFile {
    request: FileRequest,
    spec: PipelineSpec,
}

impl ImportedFile {
    pub(crate) fn read(file: &Path) -> Result<Self, CommandError> {
        plans::read_file(file).map(|(request, spec)| Self { request, spec })
    }

    pub(crate) fn name(&self) -> &str {
        self.spec.name()
    }

    /// Returns the configuration of the stopped connector that receives Debezium's offset.
    pub(crate) fn offset_holder(
        &self,
        debezium_config: &Map<String, Value>,
        takes_offset: bool,
    ) -> Result<Map<String, Value>, CommandError> {
        let config = settings_of(debezium_config);
        let holder = offset_holder(&self.spec, &self.request.text, &config, takes_offset)?;
        Ok(holder.into_iter().map(|(key, value)| (key, Value::from(value))).collect())
    }

    /// Checks the source and the destinations while Debezium still runs, and returns the plan's notes.
    pub(crate) async fn plan(&self, api: &Api) -> Result<Vec<String>, CommandError> {
        let mut request = self.request.clone();
        request.text = without_taken_slot(&self.spec, &request.text);
        let plan: PipelinePlan = post(api, &format!("{PIPELINES}/plan"), &request).await?;
        Ok(plan.notes)
    }

    /// Replaces the offset's holder with the pipeline. The `printed` notes are not repeated.
    pub(crate) async fn apply(
        &self,
        api: &Api,
        printed: &[String],
    ) -> Result<Report, CommandError> {
        let plan = self.replace_holder(api).await.map_err(|error| {
            let remedy = advice!("{}. Debezium is stopped, and the server has its offset, so continue with: highwater \
                 pipeline apply {}{}",
                error.remedy,
                shell_word(&self.request.path),
                url_flag(api)
            );
            error.remedy(remedy)
        })?;
        plans::print_notes(&plan, printed);

        let name = self.name();
        let text = format!("pipeline {name}: imported; the connector is stopped in Kafka Connect");
        Ok(Report::new(json!({ "pipeline": name, "done": "imported" }), safe(text)))
    }

    async fn replace_holder(&self, api: &Api) -> Result<PipelinePlan, CommandError> {
        // A new source resumes from the offset of a deleted connector of its name.
        Client::new(api).delete(self.name()).await?;
        let plan: PipelinePlan = post(api, &format!("{PIPELINES}/apply"), &self.request).await?;
        plans::require_done(&plan)?;
        Ok(plan)
    }
}
