//! The steps of a plan, or of `highwater replicate`, for one store.
//!
//! The planner calls them in this order. The first two write nothing to the store.
//!
//! 1. `examine` lists the source's tables, and checks the setting `documents` against them.
//! 2. `check_sink` gives each table its address, checks the server, and looks for existing data.
//! 3. `before_creation` ends the rights that an earlier connector of the same name has left in the store.
//! 4. `use_consent` adopts the data that the operator has agreed to overwrite, once the sink exists.
//!
//! A *stored* sink is one that the server already has, so that the plan is an edit.
//! `Contents::Nothing` is `mode: invalidate`, which stores no rows, and therefore needs no rights
//! and no consent.

use std::marker::PhantomData;

use async_trait::async_trait;
use highwater_connector::{name_parts, patterns};
use highwater_pipeline_traits::Client;
use highwater_pipeline_traits::endpoint::{Endpoint, TARGET_PASSWORD};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::host::{Host, Permission};
use highwater_pipeline_traits::kind::{
    DOCUMENTS, DocumentOutline, Draft, ReplicateOptions, SettingChanges, Settings, SinkMatch,
    Target, Verifier, VerifyOptions, copied_tables, rejected,
};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::server::Server;
use highwater_pipeline_traits::text::safe;
use serde_json::Value;

use super::catalog::{PlannedTable, planned_tables};
use super::layout::place_tables;
use super::occupancy::{SinkAge, Succession, check_inherited_data, occupied_tables};
use super::settings::{
    PASSWORD, StoreSettings, URL, concealed_key, definition, invalid, settings_of, unusable,
};
use super::url::StoreUrl;
use super::verifier::StoreVerifier;
use super::{CommandResult, Contents, DocumentLayer, StoreKind, require_comparable};
use crate::keyed::{KeyedStore as _, Table};

/// The tables whose existing data the operator has agreed to replace.
struct Adoption<S> {
    store: S,
    tables: Vec<Table>,
}

pub(super) struct StoreTarget<K: StoreKind, L> {
    url: StoreUrl,
    server: Option<Host>,
    /// The tables that the sink receives, if [`Target::examine`] could list them.
    planned: Option<Vec<PlannedTable>>,
    /// The work that `check_sink` has left for `use_consent`.
    adoption: Option<Adoption<K::Store>>,
    /// The work that `check_sink` has left for `before_creation`.
    succession: Option<Succession<K::Store>>,
    layer: PhantomData<L>,
}

impl<K: StoreKind, L: DocumentLayer> StoreTarget<K, L> {
    pub(super) const fn new(url: StoreUrl, server: Option<Host>) -> Self {
        Self { url, server, planned: None, adoption: None, succession: None, layer: PhantomData }
    }

    /// Returns the settings that the URL and its password stand for.
    fn login_settings(&self) -> Settings {
        let mut settings = self.address_settings();
        settings.extend(self.url.password.clone().map(|password| (PASSWORD.to_owned(), password)));
        settings
    }

    fn open(&self, values: &Settings) -> CommandResult<K::Store> {
        let settings = StoreSettings::<K>::of_sink(values, self.server.as_ref())?;
        settings.open().map_err(|problem| invalid(&[problem]))
    }

    /// Rejects a change of a stored sink's mode or starting point, and schedules a rebuild if its
    /// expiry changes.
    async fn review_edit(api: &dyn Server, draft: &mut Draft, after: &Value) -> CommandResult<()> {
        let Some(before) = Client::new(api).config(&draft.sink).await? else { return Ok(()) };
        check_contents::<K>(&settings_of(&before), &settings_of(after))?;

        let operator = api.operator();
        let changes =
            SettingChanges { operator, definition: definition::<K>(), before: &before, after };
        changes.refuse_other_start()?;
        // The stored rows have the earlier expiry, and some may be gone.
        if let Some(key) = setting_of::<K>("expire")
            && changes.of(key).is_some()
        {
            let tables = copied_tables(api, draft).await?;
            changes.rebuild(draft, key, tables);
        }
        Ok(())
    }
}

/// Gives a schema to each table of the documents, without the source's catalog. Fails if the
/// source's list of tables does not decide it, because the sink would find no table of such a name.
fn with_schemas(written: DocumentOutline, source: &Value) -> CommandResult<DocumentOutline> {
    if let Some(schema) = only_schema(source["table.include.list"].as_str().unwrap_or_default()) {
        return Ok(written.in_schema(&schema));
    }

    if let Some(table) = written.tables().into_iter().find(|table| name_parts(table).len() < 2) {
        let what = format!(
            "the source's tables are not known yet, so documents needs the schema of {}",
            safe(table)
        );
        return Err(rejected(&what, "write each table as SCHEMA.TABLE"));
    }
    Ok(written)
}

/// Returns the schema with which every pattern of a list begins, as `public` in `public\.incident`.
fn only_schema(table_list: &str) -> Option<String> {
    let all = patterns(table_list);
    let (schema, _) = all.first()?.split_once(r"\.")?;
    let is_name = !schema.is_empty() && schema.chars().all(|it| it.is_alphanumeric() || it == '_');
    let prefix = format!(r"{schema}\.");
    (is_name && all.iter().all(|pattern| pattern.starts_with(&prefix))).then(|| schema.to_owned())
}

/// Returns the setting that a key of a pipeline file stands for.
fn setting_of<K: StoreKind>(file_key: &str) -> Option<&'static str> {
    K::form().file_keys.iter().find(|(own, _)| *own == file_key).map(|(_, key)| *key)
}

/// Rejects a change between keeping rows and only deleting keys.
pub(super) fn check_contents<K: StoreKind>(
    before: &Settings,
    after: &Settings,
) -> CommandResult<()> {
    let reason = match [before, after].map(K::contents) {
        [Contents::Nothing, Contents::Nothing] => return Ok(()),
        [Contents::Nothing, _] => "the keys that exist are the application's",
        [_, Contents::Nothing] => "the rows that it has stored would stay without being updated",
        _ => return Ok(()),
    };

    let what = format!("the mode of an existing destination cannot be changed, because {reason}");
    Err(CommandError::unchanged(Exit::Refused, "CONFIG_INVALID", what)
        .about_keys(setting_of::<K>("mode"))
        .remedy("restore the earlier mode, or give the destination another name"))
}

#[async_trait(?Send)]
impl<K: StoreKind, L: DocumentLayer> Target for StoreTarget<K, L> {
    fn url(&self) -> String {
        self.url.shown()
    }

    fn password_key(&self) -> Option<&'static str> {
        Some(PASSWORD)
    }

    fn permissions(&self) -> Vec<Permission> {
        vec![Permission::Url(self.url.contacted())]
    }

    fn sink_match(&self, sink: &Value) -> SinkMatch {
        let stored = StoreUrl::parse(K::PROFILE.schemes, sink[URL].as_str().unwrap_or_default());
        stored.is_ok_and(|stored| stored.is_same_store(&self.url, K::DEFAULT_PATH)).into()
    }

    fn address_settings(&self) -> Settings {
        Settings::from([(URL.to_owned(), self.url.shown())])
    }

    async fn has_checkpoint(
        &mut self,
        _: &dyn Operator,
        sink: &str,
    ) -> CommandResult<Option<bool>> {
        let mut values = self.login_settings();
        values.insert("name".to_owned(), sink.to_owned());
        let state = self.open(&values)?.state().await.map_err(unusable)?;
        Ok(Some(state.is_some()))
    }

    fn verifier(&self, _: &Endpoint, options: &VerifyOptions) -> CommandResult<Box<dyn Verifier>> {
        self.row_verifier(options)
    }

    fn row_verifier(&self, options: &VerifyOptions) -> CommandResult<Box<dyn Verifier>> {
        require_comparable::<K>()?;
        if options.copy.base.table_format.is_some() {
            let what = format!("--table-format does not apply to {}", K::PROFILE.product);
            return Err(CommandError::usage(what).remedy("omit it"));
        }

        let mut given = self.login_settings();
        given.extend(settings_of(&options.sink_settings.clone().into()));
        Ok(Box::new(StoreVerifier::<K, L>::new(self.server.clone(), given)))
    }

    fn accept(&self, options: &ReplicateOptions) -> CommandResult<()> {
        match options.sink_settings.get(URL) {
            Some(given) if *given != self.url.shown() => {
                Err(CommandError::usage(format!("{URL} cannot be set")).remedy("put it in the URL"))
            }
            _ => Ok(()),
        }
    }

    async fn examine(&mut self, api: &dyn Server, draft: &mut Draft) -> CommandResult<()> {
        let sink = self.sink_config(api.operator(), draft)?;
        if draft.stored_sink.is_some() {
            Self::review_edit(api, draft, &sink).await?;
        }
        self.planned = planned_tables(api, draft, &sink).await?;

        // The user may leave out schemas and join columns in `documents`. The sink gets the
        // completed form.
        let written = DocumentOutline::of_sink(&sink);
        if written.roots.is_empty() {
            return Ok(());
        }
        let completed = match &mut self.planned {
            Some(tables) => L::plan(api.operator(), &written, tables)?,
            None => {
                // The join columns, which `by` names, cannot be derived without the foreign keys.
                let outline = with_schemas(written, &draft.source_config)?;
                api.operator().warn(
                    "the source's tables are not known yet, so documents is not checked; it needs \
                     by in each field",
                );
                outline.to_json()
            }
        };
        draft.options.sink_settings.insert(DOCUMENTS.to_owned(), completed.into());
        Ok(())
    }

    fn sink_config(&self, _operator: &dyn Operator, draft: &Draft) -> CommandResult<Value> {
        let class = K::PROFILE.classes.first().copied().unwrap_or_default();
        draft.sink_config_for(self, class, self.login_settings()).map(Value::from)
    }

    async fn check_sink(&mut self, api: &dyn Server, draft: &Draft) -> CommandResult<()> {
        // An earlier check's step must not run if this one returns early.
        self.succession = None;
        draft.validate_sink(api).await?;

        let operator = api.operator();
        let mut values = settings_of(&draft.sink_config);
        values.extend(self.login_settings());
        let contents = K::contents(&values);
        if let Some(key) = concealed_key(&values) {
            // A masked or referenced secret keeps this process from logging in. That is acceptable
            // for an edit without tables to place, because the server's validation has already
            // logged in.
            if draft.stored_sink.is_some() && self.planned.is_none() {
                return Ok(());
            }
            let what = format!("the target cannot be checked, because only the server knows {key}");
            let remedy = format!(
                "use a pipeline file, or give the value itself; {TARGET_PASSWORD} can have the password"
            );
            return Err(rejected(&what, remedy));
        }

        let mut store = self.open(&values)?;
        let tables = self.planned.as_deref().map(|it| place_tables::<K>(&store, it, contents));
        let tables = tables.transpose()?;
        for warning in K::check_server(&mut store).await.map_err(unusable)? {
            operator.warn(&warning);
        }

        // This precedes the early return below, because an earlier connector's rights must end even
        // if the tables are unknown.
        let age = if draft.stored_sink.is_none() { SinkAge::New } else { SinkAge::Stored };
        let is_new_copy = age == SinkAge::New && contents != Contents::Nothing;
        if is_new_copy {
            self.succession =
                Succession::plan(&mut store, tables.as_deref(), &draft.options).await?;
        }

        let Some(tables) = tables else {
            if is_new_copy {
                operator.warn(
                    "the source's tables are not known yet, so their keys and the target's existing \
                     data are not checked",
                );
            }
            return Ok(());
        };
        for Table { name, .. } in &tables {
            let location = K::location(&store, name).unwrap_or_default();
            operator.detail(&safe(format!("{} has {name} in {location}", K::PROFILE.product)));
        }

        if contents != Contents::Nothing {
            let occupied = occupied_tables::<K>(&mut store, &tables, age, &draft.options).await?;
            if is_new_copy {
                check_inherited_data::<K>(&mut store, &tables, &draft.options).await?;
            }
            self.adoption = Some(Adoption { store, tables: occupied });
        }
        Ok(())
    }

    async fn before_creation(&mut self, _: &dyn Server, _: &mut Draft) -> CommandResult<()> {
        match self.succession.take() {
            Some(succession) => succession.run().await,
            None => Ok(()),
        }
    }

    async fn use_consent(&mut self) -> CommandResult<()> {
        let Some(Adoption { mut store, tables }) = self.adoption.take() else { return Ok(()) };
        for table in &tables {
            K::adopt(&mut store, table).await.map_err(unusable)?;
        }
        Ok(())
    }

    /// Returns `None` if the copy cannot be verified. Otherwise `highwater verify` needs no flags.
    fn verify_flags(&self, sink: &Value) -> Option<String> {
        let keeps_rows = K::contents(&settings_of(sink)) != Contents::Nothing;
        (keeps_rows && K::COMPARISON_OBSTACLE.is_none()).then(String::new)
    }
}
