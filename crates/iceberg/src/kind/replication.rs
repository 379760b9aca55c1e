//! `highwater replicate` with Iceberg tables as the target.

use std::time::Duration;

use async_trait::async_trait;
use highwater_cdc::schema::FOLLOW_IDS_KEY;
use highwater_control::connector::{is_history, is_set};
use highwater_control::endpoint::{Endpoint, STATEMENT_TIMEOUT};
use highwater_control::error::CommandError;
use highwater_control::host::{ALLOWED_PATHS, Permission};
use highwater_control::kind::{
    Draft, Inventory, Refill, ReplicateOptions, SinkMatch, Target, TargetCheck, Verifier,
    VerifyOptions, rejected,
};
use highwater_control::operator::Operator;
use highwater_control::remedy;
use highwater_control::remedy::{RETRY, Remedy};
use highwater_control::selection::qualified;
use highwater_control::server::tables::described_tables;
use highwater_control::server::{Server, existing, path};
use highwater_control::text::{items, plain, segment, shell_word};
use highwater_verify::{Database, Engine, Listed, TableName};
use http::Method;
use rustix::fs::{Access, access};
use serde_json::{Map, Value};

use super::checks::{
    PUBLISH_GENERATED, PUBLISHABLE, columns_where, refuse_collisions, refuse_foreign_tables,
    refuse_other_cluster, warn_of_columns,
};
use super::lake::{LakeReader, LakeTarget, NAMESPACE, PLACE_KEYS, UNFIT_VALUES, WAREHOUSE};
use super::published::Published;
use super::verifier::LakeVerifier;
use super::{CLASS, readers};
use crate::catalog::{HEADERS, ROLE_KEYS, SECRET_HEADERS, SIGV4_SERVICE};
use crate::settings::{ERASURE_AGE, FAILURE_SCOPE, NAME_MAPPING};

const VIA_ROOT: &str = "publish.via.partition.root";

/// The settings, besides a role, with which the server may reach a target that this command cannot.
const SERVER_ACCESS_KEYS: [&str; 3] = [HEADERS, SECRET_HEADERS, "iceberg.tls.ca"];

/// The settings of a new pipeline that would change the behaviour of a stored sink.
const NEW_DEFAULTS: [(&str, &str); 2] = [(ERASURE_AGE, "604800000"), (FAILURE_SCOPE, "table")];

const S3_LOGIN_KEYS: [&str; 3] =
    ["iceberg.s3.access.key.id", "iceberg.s3.secret.access.key", "iceberg.s3.session.token"];

/// How often a new connector is asked for its first table, before a placeholder is printed instead.
const EXAMPLE_ATTEMPTS: usize = 10;
const EXAMPLE_INTERVAL: Duration = Duration::from_millis(300);

/// Returns true if the sink has this configuration already. Only the server can compare secrets.
async fn is_stored(api: &dyn Server, sink: &Value) -> Result<bool, CommandError> {
    let class = segment(sink["connector.class"].as_str().unwrap_or(CLASS));
    let path = format!("/connector-plugins/{class}/config/validate?compare=true");
    Ok(api.call(Method::PUT, &path, Some(sink)).await?["highwater"]["unchanged"] == true)
}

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

/// Gives a setting that was removed from a pipeline file its value in a new pipeline. The connector's
/// own default would turn erasure off.
async fn restore_defaults(api: &dyn Server, draft: &mut Draft) -> Result<(), CommandError> {
    let Some(kept) = &draft.stored_sink else { return Ok(()) };
    let stored = existing(api.get(&path(&draft.sink, "/config")).await)?.unwrap_or_default();
    for (key, value) in new_defaults(kept.get(SIGV4_SERVICE)) {
        if kept[key].is_null() && !stored[key].is_null() {
            draft.options.sink_settings.entry(key).or_insert_with(|| value.into());
        }
    }
    Ok(())
}

fn new_defaults(service: Option<&Value>) -> Vec<(&'static str, &'static str)> {
    let is_amazon = service.is_some_and(|it| it == "glue" || it == "s3tables");
    NEW_DEFAULTS.into_iter().chain(is_amazon.then_some((NAME_MAPPING, "lower"))).collect()
}

pub(super) struct IcebergTarget {
    pub(super) target: LakeTarget,
    /// `None` before the checks, and if only the server can read the tables.
    pub(super) lake: Option<LakeReader>,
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
            Some(key) => Err(CommandError::usage(format!("--sink-set cannot set {key}"))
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
        let new_source = draft.source.as_ref().filter(|_| draft.stored_source.is_none());
        if let Some(source) = new_source.filter(|source| source.engine == Engine::Postgres) {
            let mut wanted = vec![VIA_ROOT];
            // A later step reports a failed login, or asks for the password.
            if let Ok(mut session) =
                Database::connect(source.address(), "source", STATEMENT_TIMEOUT).await
                && !columns_where(&mut session, PUBLISHABLE).await?.is_empty()
            {
                wanted.push(PUBLISH_GENERATED);
            }
            wanted.retain(|key| !draft.source_given.contains_key(*key));
            settings.extend(wanted.into_iter().map(|key| (key.to_owned(), "true".into())));
        }
        Ok(settings)
    }

    async fn examine(&mut self, api: &dyn Server, draft: &mut Draft) -> Result<(), CommandError> {
        restore_defaults(api, draft).await?;
        match draft.select_tables(api).await? {
            Some(mut source) => warn_of_columns(api.operator(), &mut source, draft).await,
            None => Ok(()),
        }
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
        refuse_other_cluster(api, lake, &draft.sink_config).await?;
        refuse_collisions(lake, draft.tables.as_deref().unwrap_or_default())?;
        match (&draft.tables, &draft.stored_sink) {
            (Some(tables), None) => refuse_foreign_tables(lake, &draft.sink, tables),
            _ => Ok(()),
        }
    }

    async fn before_creation(
        &mut self,
        api: &dyn Server,
        draft: &mut Draft,
    ) -> Result<(), CommandError> {
        // A masked secret looks like a change, which would restart the sink.
        if let Some(masked) = &mut draft.stored_sink
            && *masked != draft.sink_config
            && is_stored(api, &draft.sink_config).await?
        {
            masked.clone_from(&draft.sink_config);
        }
        Ok(())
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
        Box::new(Published {
            refill: Refill::new(inventory, &draft.source_config, &draft.sink_config),
            lake: self.lake.as_ref(),
            sink_config: &draft.sink_config,
            waited: Duration::ZERO,
        })
    }
}

impl IcebergTarget {
    /// Passes on the secrets of the environment. A server in this process gets references to them,
    /// so that they are not stored.
    fn add_secrets(&self, operator: &dyn Operator, draft: &Draft, config: &mut Map<String, Value>) {
        let given = &draft.options.sink_settings;
        let reference = |name: &str| format!("${{env:{name}}}");
        // The parts of one login, such as a key and its session token, must have the same origin.
        for prefix in ["iceberg.s3.", "iceberg.catalog."] {
            let mut login = self.target.url.environment();
            login.retain(|secret| secret.key.starts_with(prefix));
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

    /// Checks that this process may write to each folder, or else create it.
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
