//! `highwater replicate` with Iceberg tables as the target.

use std::collections::BTreeSet;
use std::time::Duration;

use async_trait::async_trait;
use highwater_cdc::schema::FOLLOW_IDS_KEY;
use highwater_connector::Config;
use highwater_pipeline_traits::connector::{is_history, is_set};
use highwater_pipeline_traits::endpoint::{Endpoint, STATEMENT_TIMEOUT};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::host::{ALLOWED_PATHS, Permission};
use highwater_pipeline_traits::kind::{
    Draft, Inventory, ReceivedTables, Refill, ReplicateOptions, SettingChanges, Settings,
    SinkMatch, Target, TargetCheck, Verifier, VerifyOptions, copied_tables, refuse_or_warn,
    rejected,
};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::remedy::{RENAME, RETRY, Remedy};
use highwater_pipeline_traits::selection::qualified;
use highwater_pipeline_traits::server::Server;
use highwater_pipeline_traits::server::tables::described_tables;
use highwater_pipeline_traits::text::{items, plain, safe, segment, shell_word};
use highwater_pipeline_traits::{Client, remedy};
use highwater_verify::{Database, Engine, Listed, TableName};
use rustix::fs::{Access, access};
use serde_json::{Map, Value};

use super::checks::{
    PUBLISH_GENERATED, needs_generated, refuse_collisions, refuse_foreign_tables,
    refuse_other_owner, warn_of_columns,
};
use super::lake::{LakeReader, LakeTarget, NAMESPACE, PLACE_KEYS, UNFIT_VALUES, WAREHOUSE};
use super::published::PublicationCheck;
use super::table_settings::TableSettings;
use super::verifier::LakeVerifier;
use super::{CLASS, changed_settings, readers};
use crate::catalog::{HEADERS, ROLE_KEYS, SECRET_HEADERS, SIGV4_SERVICE};
use crate::settings::{Choices, ERASURE_AGE, FAILURE_SCOPE, KeySubject, NAME_MAPPING, definition};

const VIA_ROOT: &str = "publish.via.partition.root";

/// The settings, besides a role, with which the server may reach a target that this command cannot.
const SERVER_ACCESS_KEYS: [&str; 3] = [HEADERS, SECRET_HEADERS, "iceberg.tls.ca"];

/// The defaults that only a new pipeline gets, because they would change the behaviour of a stored sink.
const NEW_DEFAULTS: [(&str, &str); 2] = [(ERASURE_AGE, "604800000"), (FAILURE_SCOPE, "table")];

const S3_LOGIN_KEYS: [&str; 3] =
    ["iceberg.s3.access.key.id", "iceberg.s3.secret.access.key", "iceberg.s3.session.token"];

/// How often a new connector is asked for its first table, before a placeholder is printed instead.
const EXAMPLE_ATTEMPTS: usize = 10;
const EXAMPLE_INTERVAL: Duration = Duration::from_millis(300);

/// Decides whether the source reads a renamed table again, which only a history table needs.
async fn rename_settings(
    api: &dyn Server,
    draft: &Draft,
) -> Result<Map<String, Value>, CommandError> {
    let stored = draft.stored_sink.as_ref().and_then(Value::as_object).cloned();
    if is_history(
        &stored.into_iter().flatten().chain(draft.options.sink_settings.clone()).collect(),
    ) {
        return draft.settings_for_names();
    }

    // The sink cannot request a read from a source that skips deletes.
    let skipped = plain(&draft.source_config["skipped.operations"]);
    let is_archive = skipped.split(',').any(|operation| operation.trim() == "d");
    // An existing source may have other consumers.
    if is_archive
        || draft.stored_source.is_some()
        || draft.source_given.contains_key(FOLLOW_IDS_KEY)
    {
        return Ok(Map::new());
    }

    let class = segment(&plain(&draft.source_config["connector.class"]));
    let keys = api.get(&format!("/connector-plugins/{class}/config")).await?;
    let is_known = items(&keys).iter().any(|key| key["name"] == FOLLOW_IDS_KEY);
    Ok(Map::from_iter(is_known.then(|| (FOLLOW_IDS_KEY.to_owned(), "true".into()))))
}

/// Resets a setting that was removed from a pipeline file to the default of a new pipeline. The connector's
/// own default would turn erasure off.
fn restore_defaults(stored: &Value, draft: &mut Draft) {
    let Some(remaining) = &draft.stored_sink else { return };
    for (key, value) in new_defaults(remaining.get(SIGV4_SERVICE)) {
        if remaining[key].is_null() && !stored[key].is_null() {
            draft.options.sink_settings.entry(key).or_insert_with(|| value.into());
        }
    }
}

/// Keeps the tables under whose names the rows arrive: partitioned tables, or else their partitions.
fn keep_published(received: &mut ReceivedTables, has_roots: bool) {
    let all: BTreeSet<_> = received.tables.keys().cloned().collect();
    received.tables.retain(|_, table| match has_roots {
        true => !table.parents.iter().any(|parent| all.contains(parent)),
        false => !table.is_partitioned,
    });
}

/// Warns if a new sink gets a table for each partition, although nobody has chosen that.
fn warn_of_split_tables(operator: &dyn Operator, draft: &Draft) {
    if draft.stored_sink.is_none()
        && draft.source_config[VIA_ROOT].is_null()
        && let Some(table) = draft.tables.iter().flatten().find(|table| table.is_partitioned)
    {
        let advice = remedy![RENAME, ", or add this destination in a pipeline file"]
            .in_file("add this destination to a new pipeline");
        operator.warn(&format!(
            "each partition of {} becomes a table of its own, because the existing source publishes \
             them so; for one table, {}",
            safe(&table.name),
            operator.wording(advice)
        ));
    }
}

/// Returns the defaults of a new pipeline. Amazon's catalogs also need names in lower case.
fn new_defaults(service: Option<&Value>) -> Vec<(&'static str, &'static str)> {
    let is_amazon = service.is_some_and(|it| it == "glue" || it == "s3tables");
    NEW_DEFAULTS.into_iter().chain(is_amazon.then_some((NAME_MAPPING, "lower"))).collect()
}

pub(super) struct IcebergTarget {
    pub(super) target: LakeTarget,
    /// `None` before the checks, and if only the server can read the tables.
    pub(super) lake: Option<LakeReader>,
    /// The stored sink's configuration, including the settings that a file has removed.
    pub(super) previous: Option<Value>,
}

#[async_trait(?Send)]
impl Target for IcebergTarget {
    fn url(&self) -> String {
        self.target.text.clone()
    }

    fn permissions(&self) -> Vec<Permission> {
        let url = &self.target.url;
        let folders = url.all_folders().map(Permission::Folder);
        let secrets =
            url.environment().into_iter().map(|secret| Permission::Variable(secret.variable));
        folders.chain(url.urls.iter().cloned().map(Permission::Url)).chain(secrets).collect()
    }

    fn address_settings(&self) -> Settings {
        let settings = &self.target.url.settings;
        let values = PLACE_KEYS.map(|key| settings.get(key).cloned().unwrap_or_default());
        PLACE_KEYS.map(str::to_owned).into_iter().zip(values).collect()
    }

    fn sink_match(&self, sink: &Value) -> SinkMatch {
        self.target.is_target_of(sink).into()
    }

    fn verifier(
        &self,
        _source: &Endpoint,
        options: &VerifyOptions,
    ) -> Result<Box<dyn Verifier>, CommandError> {
        Ok(Box::new(LakeVerifier::new(self.target.clone(), options)?))
    }

    fn row_verifier(&self, options: &VerifyOptions) -> Result<Box<dyn Verifier>, CommandError> {
        Ok(Box::new(LakeVerifier::new(self.target.clone(), options)?))
    }

    fn accept(&self, options: &ReplicateOptions) -> Result<(), CommandError> {
        match PLACE_KEYS.iter().find(|key| options.sink_settings.contains_key(**key)) {
            Some(key) => Err(CommandError::usage(format!("{key} cannot be given as a setting"))
                .remedy("put it in the target URL")),
            None => Ok(()),
        }
    }

    async fn source_settings(
        &mut self,
        api: &dyn Server,
        draft: &Draft,
    ) -> Result<Map<String, Value>, CommandError> {
        let mut settings = rename_settings(api, draft).await?;
        // A command changes only its own destination, so it keeps an existing publication (rule U8).
        let joins_pipeline = draft.stored_sink.is_none() && !api.operator().is_local();
        if let Some(source) = draft.source.as_ref().filter(|it| it.engine == Engine::Postgres)
            && (draft.stored_source.is_none() || joins_pipeline)
        {
            let mut wanted = vec![VIA_ROOT];
            // A later step reports a failed login, or asks for the password.
            if let Ok(mut session) =
                Database::connect(source.address(), "source", STATEMENT_TIMEOUT).await
                && needs_generated(&mut session, draft).await?
            {
                wanted.push(PUBLISH_GENERATED);
            }
            wanted.retain(|key| draft.source_config[key].is_null());
            settings.extend(wanted.into_iter().map(|key| (key.to_owned(), "true".into())));
        }
        Ok(settings)
    }

    async fn examine(&mut self, api: &dyn Server, draft: &mut Draft) -> Result<(), CommandError> {
        if draft.stored_sink.is_some() {
            self.previous = Client::new(api).config(&draft.sink).await?;
        }
        if let Some(stored) = &self.previous {
            restore_defaults(stored, draft);
        }

        let mut source = draft.select_tables(api).await?;
        if let Some(source) = &mut source {
            warn_of_columns(api.operator(), source, draft).await?;
        }
        warn_of_split_tables(api.operator(), draft);

        let mut received = ReceivedTables::read(api, draft, source.as_mut()).await?;
        if let Some(received) = &mut received {
            keep_published(received, is_set(&draft.source_config, VIA_ROOT, "true"));
        }
        self.check_settings(api, draft, received.as_ref()).await
    }

    fn sink_config(&self, operator: &dyn Operator, draft: &Draft) -> Result<Value, CommandError> {
        let mut config = draft.sink_config_for(self, CLASS, self.target.url.settings.clone())?;
        self.add_secrets(operator, draft, &mut config);
        if draft.stored_sink.is_none() {
            for (key, value) in new_defaults(config.get(SIGV4_SERVICE)) {
                config.entry(key).or_insert_with(|| value.into());
            }
        }
        Ok(config.into())
    }

    async fn check_sink(&mut self, api: &dyn Server, draft: &Draft) -> Result<(), CommandError> {
        if draft.is_foreground {
            self.create_folders()?;
        }
        draft.validate_sink(api).await.map_err(|error| self.with_target_remedy(error))?;
        if !api.operator().is_local() {
            self.check_folders()?;
        }
        self.lake = self.open(api.operator(), draft)?;
        let Some(lake) = &self.lake else { return Ok(()) };
        refuse_other_owner(api, lake, draft).await?;
        refuse_collisions(lake, draft.tables.as_deref().unwrap_or_default())?;
        self.refuse_other_names(api.operator(), draft)?;

        let mut new_tables = draft.tables.clone().unwrap_or_default();
        if draft.stored_sink.is_none() {
            return refuse_foreign_tables(lake, draft, &new_tables);
        }
        let copied = copied_tables(api, draft).await?;
        new_tables.retain(|it| it.ancestors.is_empty() && !copied.contains(&qualified(&it.name)));
        refuse_foreign_tables(lake, draft, &new_tables)
            .or_else(|it| refuse_or_warn(api.operator(), it))
    }

    async fn summary(&self, api: &dyn Server, draft: &Draft) -> Vec<(&'static str, String)> {
        let example = match (&self.lake, example_table(api, draft).await) {
            (Some(lake), Some(table)) => lake.copy_name(&table),
            _ => TableName { schema: "NAMESPACE".to_owned(), table: "TABLE".to_owned() },
        };
        readers::lines(&self.target.url, &example)
    }

    fn verify_flags(&self, sink: &Value) -> Option<String> {
        let keys = sink.as_object()?.keys().map(String::as_str).filter(|key| {
            [NAMESPACE, NAME_MAPPING, UNFIT_VALUES].contains(key)
                || key.starts_with("iceberg.table.") && key.ends_with(".name")
        });
        let flag =
            |key| format!(" --sink-set {}", shell_word(&format!("{key}={}", plain(&sink[key]))));
        (!is_history(sink)).then(|| keys.map(flag).collect())
    }

    fn copies<'a>(&'a mut self, draft: &'a Draft) -> Box<dyn TargetCheck + 'a> {
        let inventory = self.lake.as_ref().map(|lake| lake as &dyn Inventory);
        Box::new(PublicationCheck {
            refill: Refill::new(inventory, &draft.source_config, &draft.sink_config),
            lake: self.lake.as_ref(),
            sink_config: &draft.sink_config,
            waited: Duration::ZERO,
        })
    }
}

impl IcebergTarget {
    fn changes<'a>(
        &'a self,
        operator: &'a dyn Operator,
        after: &'a Value,
    ) -> Option<SettingChanges<'a>> {
        let before = self.previous.as_ref()?;
        Some(SettingChanges { operator, definition: definition(), before, after })
    }

    /// Checks the settings against the source's catalog, and against the existing copy.
    async fn check_settings(
        &self,
        api: &dyn Server,
        draft: &mut Draft,
        received: Option<&ReceivedTables>,
    ) -> Result<(), CommandError> {
        let sink = &self.sink_config(api.operator(), draft)?;
        let settings = sink.as_object().into_iter().flatten();
        let config = settings.fold(Config::default(), |all, (key, it)| all.with(key, &plain(it)));
        // The server reports a malformed setting.
        let Ok(choices) = &Choices::read(&config) else { return Ok(()) };

        let catalog = received.map(|received| TableSettings { sink, choices, received });
        let copied = copied_tables(api, draft).await?;
        if let Some(changes) = self.changes(api.operator(), sink) {
            changed_settings::check(&changes, &copied, catalog.as_ref(), draft)?;
        }

        let Some(catalog) = catalog else { return Ok(()) };
        catalog.warn_of_unmatched(api.operator());
        // An existing table follows a renamed column, although its setting has the old name.
        let will_be_created =
            |it: &&String| !copied.contains(*it) || draft.tables_to_rebuild.contains(it);
        choices
            .tables
            .keys()
            .filter(will_be_created)
            .try_for_each(|table| catalog.check_design(table))
    }

    /// Rejects a new name for a table that already has a copy. A table whose name was taken by another has no copy,
    /// and may be renamed.
    fn refuse_other_names(
        &self,
        operator: &dyn Operator,
        draft: &Draft,
    ) -> Result<(), CommandError> {
        let Some(changes) = self.changes(operator, &draft.sink_config) else { return Ok(()) };
        for key in changes.keys() {
            let Some(KeySubject::Name(table)) = KeySubject::of(key) else { continue };
            let mut given = draft.options.sink_settings.clone();
            given.insert(key.to_owned(), changes.before[key].as_str().unwrap_or_default().into());

            let earlier = self.target.open(operator, &draft.sink_config, &given)?;
            let is_moved = self
                .lake
                .as_ref()
                .is_some_and(|it| it.copy_name(table) != earlier.copy_name(table));
            if is_moved && earlier.has_copy(table)? {
                changes.refuse(key, changed_settings::OLD_NAMES)?;
            }
        }
        Ok(())
    }

    /// Passes on the secrets of the environment. A server in this process gets references to them,
    /// so that they are not stored.
    fn add_secrets(&self, operator: &dyn Operator, draft: &Draft, config: &mut Map<String, Value>) {
        let given = &draft.options.sink_settings;
        let reference = |name: &str| format!("${{env:{name}}}");
        // The parts of one login, such as a key and its session token, must have the same origin.
        for prefix in ["iceberg.s3.", "iceberg.catalog."] {
            let mut login = self.target.url.environment();
            login.retain(|secret| secret.key.starts_with(prefix));
            // Keep a login that the operator has set, or that refers to a secret, unless it is this command's
            // own reference to the environment.
            let is_chosen = login.iter().any(|secret| {
                let value = config.get(secret.key).and_then(Value::as_str).unwrap_or_default();
                given.contains_key(secret.key)
                    || value.contains("${")
                        && !(draft.is_foreground && value == reference(secret.variable))
            });
            if is_chosen || login.iter().all(|secret| operator.variable(secret.variable).is_none())
            {
                continue;
            }

            for secret in login {
                config.shift_remove(secret.key);
                let value = operator.variable(secret.variable).map(|value| {
                    if draft.is_foreground { reference(secret.variable) } else { value }
                });
                config.extend(value.map(|value| (secret.key.to_owned(), value.into())));
            }
        }
    }

    fn create_folders(&self) -> Result<(), CommandError> {
        self.target.url.folders.iter().try_for_each(|folder| {
            std::fs::create_dir_all(folder).map_err(|error| {
                let what = format!("the folder {} cannot be created: {error}", folder.display());
                rejected(&what, "choose another folder")
            })
        })
    }

    /// Checks that this process may write to each folder, or to its nearest existing ancestor.
    fn check_folders(&self) -> Result<(), CommandError> {
        self.target.url.folders.iter().try_for_each(|folder| {
            let existing = folder.ancestors().find(|path| path.exists()).unwrap_or(folder);
            access(existing, Access::WRITE_OK).map_err(|error| {
                let what = format!("the server cannot write to {}: {error}", existing.display());
                rejected(&what, "choose a folder that the server's user may write to")
            })
        })
    }

    /// Replaces the general remedy for a folder that is not allowed, and for missing keys.
    fn with_target_remedy(&self, error: CommandError) -> CommandError {
        // The server also rejects a path that cannot be a folder, and allowing it would not help.
        let may_be_folder = |path: &std::path::Path| {
            !path.ancestors().any(|ancestor| ancestor.metadata().is_ok_and(|it| !it.is_dir()))
        };
        match self.target.url.folders.first().filter(|folder| may_be_folder(folder)) {
            Some(folder) if error.is_about(WAREHOUSE) => {
                let flag = format!("--allow-path {}", shell_word(&folder.to_string_lossy()));
                let allow = format!("add it to {ALLOWED_PATHS} or start the server with {flag}");
                error.remedy(remedy!["create the folder, and ", allow, "; then ", RETRY])
            }
            _ if S3_LOGIN_KEYS.iter().any(|key| error.is_about(key)) => {
                let command = format!(
                    "{RETRY}, with the keys in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
                );
                let form = "enter the access key ID and the secret access key, and check again";
                error.remedy(Remedy::either(command, form))
            }
            _ => error,
        }
    }

    /// Opens the target for this command's own checks. Returns `None` if only the server can log in.
    fn open(
        &self,
        operator: &dyn Operator,
        draft: &Draft,
    ) -> Result<Option<LakeReader>, CommandError> {
        let sink = &draft.sink_config;
        let opened = self.target.open(operator, sink, &draft.options.sink_settings);
        let opened = opened.and_then(|lake| lake.state().map(|_| lake));
        // Unless the sink has a reference or a masked secret of its own, it would fail in the same way.
        let has_own_login = self.target.url.environment().iter().any(|secret| {
            sink[secret.key].as_str().is_some_and(|value| {
                operator
                    .variable(secret.variable)
                    .is_none_or(|own| value != own && !draft.is_foreground)
            })
        });
        // The server may also succeed where this command fails if it has a role, headers or a certificate
        // authority, or if the target is a folder of another process.
        let is_server_only = has_own_login
            || SERVER_ACCESS_KEYS.iter().chain(&ROLE_KEYS).any(|key| !sink[key].is_null())
            || !draft.is_foreground && self.target.url.urls.is_empty();
        match opened {
            Ok(lake) => Ok(Some(lake)),
            Err(error) if is_server_only && operator.is_local() => {
                operator.warn(&format!(
                    "this command cannot read the tables, so it relies on the sink's status: {}",
                    error.what
                ));
                Ok(None)
            }
            Err(error) => Err(CommandError::from(error)
                .remedy(remedy!["check the target's URL and credentials, then ", RETRY])),
        }
    }
}

/// Returns a source table for the printed examples.
async fn example_table(api: &dyn Server, draft: &Draft) -> Option<String> {
    if let Some(tables) = &draft.tables {
        let has_roots = is_set(&draft.source_config, VIA_ROOT, "true");
        let has_copy = |table: &&Listed| {
            if has_roots { table.ancestors.is_empty() } else { !table.is_partitioned }
        };
        return tables.iter().find(has_copy).map(|table| qualified(&table.name));
    }
    for _ in 0..EXAMPLE_ATTEMPTS {
        if let Some(name) = described_tables(api, &draft.name).await.unwrap_or_default().first() {
            return Some(name.clone());
        }
        tokio::time::sleep(EXAMPLE_INTERVAL).await;
    }
    None
}
