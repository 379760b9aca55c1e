//! `highwater replicate` with Iceberg tables as the target.

use axum::http::Method;
use highwater_cdc::schema::FOLLOW_IDS_KEY;
use highwater_http_sink::ALLOWED_URLS;
use highwater_verify::{Engine, Listed, TableName};
use rustix::fs::{Access, access};
use serde_json::{Map, Value};

use super::catch_up::POLL_INTERVAL;
use super::copies::described_tables;
use super::first_copy::FirstCopy;
use super::goal::Goal;
use super::iceberg_copies::{
    LakeCopies, refuse_foreign_tables, refuse_other_cluster, warn_of_generated_columns,
};
use super::launch::{self, Launch};
use super::{Connectors, checks, evolution, iceberg_readers, name_taken, progress};
use crate::cli::api::{Api, segment};
use crate::cli::args::Cli;
use crate::cli::args::replicate::{ReplicateArguments, SchemaLevel};
use crate::cli::capture::plan::{Plan, TABLES, TRAIL};
use crate::cli::capture::{self, RETRY, variable};
use crate::cli::connector::configs::patched;
use crate::cli::endpoint::{Endpoint, selected};
use crate::cli::lake::{
    LakeReader, LakeTarget, NAMESPACE, PLACE_KEYS, UNFIT_VALUES, WAREHOUSE, is_history, qualified,
};
use crate::cli::routes::hosted;
use crate::error::CliError;
use crate::output::{self, Output, plain, shell_word};
use crate::server::Plugins;
use crate::settings::{ALLOWED_ENV, ALLOWED_PATHS, AllowedEntry};

const CLASS: &str = "io.highwater.iceberg.IcebergSinkConnector";
const VIA_ROOT: &str = "publish.via.partition.root";

/// The settings with which the server may reach a target that this command cannot.
const SERVER_ACCESS_KEYS: [&str; 2] = ["iceberg.s3.metadata.endpoint", "iceberg.tls.ca"];

const S3_LOGIN_KEYS: [&str; 3] =
    ["iceberg.s3.access.key.id", "iceberg.s3.secret.access.key", "iceberg.s3.session.token"];

/// How often a new connector is asked for its first table, before a placeholder is printed instead.
const EXAMPLE_ATTEMPTS: usize = 10;

/// Rejects the flags that apply only to a target database.
pub(super) fn refuse_sql_flags(arguments: &ReplicateArguments) -> Result<(), CliError> {
    let refused = |flag: &str, reason: &str| {
        Err(CliError::usage(format!("{flag} does not apply to Iceberg tables"))
            .remedy(format!("omit {flag}; {reason}")))
    };
    if arguments.schema.is_some_and(|level| level != SchemaLevel::None) {
        return refused(
            "--schema",
            "the tables get their columns and key, and have no indexes or constraints",
        );
    }
    if arguments.dry_run {
        return refused("--dry-run", "it prints SQL, and this sink runs none");
    }
    if arguments.overwrite {
        return refused(
            "--overwrite",
            "the sink writes only tables that it created, so drop any other table of the same name",
        );
    }
    let given = patched(&arguments.sink_set, &[])?;
    match PLACE_KEYS.iter().find(|key| given.contains_key(**key)) {
        Some(key) => Err(CliError::usage(format!("--sink-set cannot set {key}"))
            .remedy("put it in the target URL")),
        None => Ok(()),
    }
}

/// Returns true if the sink has this configuration already. Only the server can compare secrets.
async fn is_stored(api: &Api, sink: &Value) -> Result<bool, CliError> {
    let class = segment(sink["connector.class"].as_str().unwrap_or(CLASS));
    let path = format!("/connector-plugins/{class}/config/validate?compare=true");
    Ok(api.call(Method::PUT, &path, Some(sink)).await?["highwater"]["unchanged"] == true)
}

pub(super) struct Pipeline<'a> {
    pub(super) arguments: &'a ReplicateArguments,
    pub(super) plan: Plan,
    /// The name of the sink connector.
    pub(super) sink: String,
    /// The source database. `None` for SQL Server and Oracle.
    pub(super) source: Option<Endpoint>,
    pub(super) target: LakeTarget,
}

impl Pipeline<'_> {
    pub(super) async fn run(mut self, cli: &Cli, plugins: Plugins) -> Result<(), CliError> {
        let (url, mut foreground) = (&self.target.url, self.arguments.foreground.clone());
        let mut allow = |key, value: &str| {
            foreground.also_allowed.push(AllowedEntry { key, value: value.to_owned() })
        };
        url.folders.iter().for_each(|folder| allow(ALLOWED_PATHS, &folder.to_string_lossy()));
        url.urls.iter().for_each(|server| allow(ALLOWED_URLS, server));
        url.environment().iter().for_each(|secret| allow(ALLOWED_ENV, secret.variable));
        launch::with_server(
            cli,
            self.arguments,
            &foreground,
            plugins,
            async |api, is_foreground| self.replicate(api, cli.output, is_foreground).await,
        )
        .await
    }

    async fn replicate(
        &mut self,
        api: &Api,
        format: Output,
        is_foreground: bool,
    ) -> Result<(), CliError> {
        let arguments = self.arguments;
        let mut stored = launch::stored_configs(api, &self.plan.name, &self.sink).await?;
        self.adapt_source(&stored)?;
        let database =
            launch::connect_source(self.source.as_mut(), &mut self.plan, arguments).await?;
        let source = capture::checked_config(api, &mut self.plan, stored[0].as_ref()).await?;
        let tables = match database {
            Some(mut database) => {
                let tables = selected(&source, &database.tables().await?)?;
                warn_of_generated_columns(&mut database, &tables).await?;
                Some(tables)
            }
            None => None,
        };
        let sink = self.sink_config(&source, stored[1].as_ref(), is_foreground)?;
        if is_foreground {
            self.create_folders()?;
        }
        launch::check_sink(api, &self.sink, &sink)
            .await
            .map_err(|error| self.with_target_remedy(error))?;
        if hosted::is_active() {
            self.check_folders()?;
        }
        let lake = self.open(&sink, is_foreground)?;
        if let Some(lake) = &lake {
            refuse_other_cluster(api, lake, &sink).await?;
        }
        if let (Some(lake), Some(tables), None) = (&lake, &tables, &stored[1]) {
            refuse_foreign_tables(lake, &self.sink, tables)?;
        }
        if arguments.checks_only {
            return Ok(());
        }
        if stored[1].as_ref().is_some_and(|masked| *masked != sink) && is_stored(api, &sink).await?
        {
            stored[1] = Some(sink.clone());
        }
        let launch = Launch {
            api,
            arguments,
            plan: &self.plan,
            source: self.source.as_ref(),
            sink: &self.sink,
            source_config: &source,
            sink_config: &sink,
            stored: &stored,
        };
        launch.start(launch.create().await?, tables.as_deref()).await?;
        let example = match (&lake, self.example_table(api, &source, tables.as_deref()).await) {
            (Some(lake), Some(table)) => lake.copy_name(&table),
            _ => TableName { schema: "NAMESPACE".to_owned(), table: "TABLE".to_owned() },
        };
        let mut facts = iceberg_readers::lines(&self.target.url, &example);
        facts.extend(self.verify_command(&launch).map(|command| ("Verify", command)));
        launch.print_summary(format, &self.target.text, facts, is_foreground)?;

        let first_copy =
            FirstCopy::new(self.source.as_ref().map(|source| source.address().clone()));
        let mut goal = Goal::new(self.source.as_mut(), LakeCopies::new(lake, &source, &sink));
        let names = Connectors { source: &self.plan.name, sink: &self.sink };
        let reaching = async {
            match arguments.until_caught_up {
                true => goal.reach(api, names).await.map(drop),
                false => std::future::pending().await,
            }
        };
        progress::show(api, format, names, arguments.detach, reaching, first_copy).await
    }

    /// Adds the source settings that this sink needs, because it knows tables only by name.
    fn adapt_source(&mut self, [stored, stored_sink]: &[Option<Value>; 2]) -> Result<(), CliError> {
        let (config, tables_key) =
            (Value::from(self.plan.config(stored.as_ref())?), self.plan.key(TABLES));
        if stored_sink.is_none()
            && stored.as_ref().is_some_and(|stored| stored[tables_key] != config[tables_key])
        {
            return Err(launch::captures_other_tables(&self.plan.name));
        }
        if evolution::is_set(&config, FOLLOW_IDS_KEY, "true")
            && self.plan.given.insert(FOLLOW_IDS_KEY.to_owned(), "false".into()).is_some()
        {
            let what = format!(
                "with {FOLLOW_IDS_KEY}=true, the Iceberg table of a renamed table would lack its rows"
            );
            return Err(CliError::usage(what).remedy(format!("omit --set {FOLLOW_IDS_KEY}=true")));
        }
        if stored.is_none()
            && self.source.as_ref().is_some_and(|source| source.engine == Engine::Postgres)
        {
            self.plan.given.entry(VIA_ROOT).or_insert_with(|| "true".into());
        }
        Ok(())
    }

    /// Returns the sink's configuration. `stored` is that of an existing connector of the same name.
    fn sink_config(
        &self,
        source: &Value,
        stored: Option<&Value>,
        is_foreground: bool,
    ) -> Result<Value, CliError> {
        let (name, trail) = (&self.sink, &source[self.plan.key(TRAIL)]);
        if stored
            .is_some_and(|stored| stored["topics"] != *trail || !self.target.is_target_of(stored))
        {
            let what = format!("connector {name} already exists, with another trail or target");
            return Err(name_taken(
                what,
                &format!("to replace its target: highwater connector delete {name}"),
            ));
        }
        let mut config: Map<_, _> = stored.and_then(Value::as_object).cloned().unwrap_or_default();
        config.insert("name".to_owned(), name.as_str().into());
        config.insert("topics".to_owned(), trail.clone());
        config.entry("connector.class").or_insert_with(|| CLASS.into());
        config.extend(
            self.target.url.settings.clone().into_iter().map(|(key, value)| (key, value.into())),
        );
        config.extend(patched(&self.arguments.sink_set, &[])?);
        self.add_secrets(&mut config, is_foreground)?;
        Ok(config.into())
    }

    /// Passes on the secrets of the environment. A server in this process gets references to them,
    /// so that they are not stored.
    fn add_secrets(
        &self,
        config: &mut Map<String, Value>,
        is_foreground: bool,
    ) -> Result<(), CliError> {
        let given = patched(&self.arguments.sink_set, &[])?;
        let reference = |name: &str| format!("${{env:{name}}}");
        // The parts of one login, such as a key and its session token, must have the same origin.
        for prefix in ["iceberg.s3.", "iceberg.catalog."] {
            let mut login = self.target.url.environment();
            login.retain(|secret| secret.key.starts_with(prefix));
            let is_chosen = login.iter().any(|secret| {
                let value = config.get(secret.key).and_then(Value::as_str).unwrap_or_default();
                given.contains_key(secret.key)
                    || value.contains("${")
                        && !(is_foreground && value == reference(secret.variable))
            });
            if is_chosen || login.iter().all(|secret| variable(secret.variable).is_none()) {
                continue;
            }
            for secret in login {
                config.shift_remove(secret.key);
                let value = variable(secret.variable)
                    .map(|value| if is_foreground { reference(secret.variable) } else { value });
                config.extend(value.map(|value| (secret.key.to_owned(), value.into())));
            }
        }
        Ok(())
    }

    fn create_folders(&self) -> Result<(), CliError> {
        self.target.url.folders.iter().try_for_each(|folder| {
            std::fs::create_dir_all(folder).map_err(|error| {
                let what = format!("the folder {} cannot be created: {error}", folder.display());
                checks::rejected(&what, "choose another folder")
            })
        })
    }

    /// Checks that this process may write to each folder, or else create it.
    fn check_folders(&self) -> Result<(), CliError> {
        self.target.url.folders.iter().try_for_each(|folder| {
            let existing = folder.ancestors().find(|path| path.exists()).unwrap_or(folder);
            access(existing, Access::WRITE_OK).map_err(|error| {
                let what = format!("the server cannot write to {}: {error}", existing.display());
                checks::rejected(&what, "choose a folder that the server's user may write to")
            })
        })
    }

    /// Replaces the general remedy for a folder that is not allowed, and for missing keys.
    fn with_target_remedy(&self, error: CliError) -> CliError {
        // The server also rejects a path that cannot be a folder, and allowing it would not help.
        let may_be_folder = |path: &std::path::Path| {
            !path.ancestors().any(|ancestor| ancestor.metadata().is_ok_and(|it| !it.is_dir()))
        };
        match self.target.url.folders.first().filter(|folder| may_be_folder(folder)) {
            Some(folder) if error.is_about(WAREHOUSE) => error.remedy(format!(
                "create the folder, and add it to {ALLOWED_PATHS} or start the server with --allow-path {}; then {RETRY}",
                shell_word(&folder.to_string_lossy())
            )),
            _ if S3_LOGIN_KEYS.iter().any(|key| error.is_about(key)) => {
                error.remedy(format!("{RETRY}, with the keys in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"))
            }
            _ => error,
        }
    }

    /// Opens the target for this command's own checks. Returns `None` if only the server can log in.
    fn open(&self, sink: &Value, is_foreground: bool) -> Result<Option<LakeReader>, CliError> {
        let opened = self.target.open(sink, &patched(&self.arguments.sink_set, &[])?);
        let opened = opened.and_then(|lake| lake.state().map(|_| lake));
        // Unless the sink has a reference or a masked secret of its own, it would fail in the same way.
        let has_own_login = self.target.url.environment().iter().any(|secret| {
            sink[secret.key].as_str().is_some_and(|value| {
                variable(secret.variable).is_none_or(|own| value != own && !is_foreground)
            })
        });
        let is_server_only = has_own_login
            || SERVER_ACCESS_KEYS.iter().any(|key| !sink[key].is_null())
            || !is_foreground && self.target.url.urls.is_empty();
        match opened {
            Ok(lake) => Ok(Some(lake)),
            Err(error) if is_server_only && !hosted::is_active() => {
                output::note(&format!(
                    "warning  this command cannot read the tables, so it relies on the sink's status: {}",
                    error.what
                ));
                Ok(None)
            }
            Err(error) => Err(CliError::from(error)
                .remedy(format!("check the target's URL and credentials, then {RETRY}"))),
        }
    }

    /// Returns a source table for the printed examples.
    async fn example_table(
        &self,
        api: &Api,
        source: &Value,
        tables: Option<&[Listed]>,
    ) -> Option<String> {
        if let Some(tables) = tables {
            let has_roots = evolution::is_set(source, VIA_ROOT, "true");
            let has_copy = |table: &&Listed| {
                if has_roots { table.ancestors.is_empty() } else { !table.is_partitioned }
            };
            return tables.iter().find(has_copy).map(|table| qualified(&table.name));
        }
        for _ in 0..EXAMPLE_ATTEMPTS {
            if let Some(name) =
                described_tables(api, &self.plan.name).await.unwrap_or_default().first()
            {
                return Some(name.clone());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        None
    }

    fn verify_command(&self, launch: &Launch<'_>) -> Option<String> {
        let sink = launch.sink_config;
        let mut verify = launch.verify_command(&self.target.text).filter(|_| !is_history(sink))?;
        // Without the server, verify cannot ask for these settings.
        for key in [NAMESPACE, UNFIT_VALUES].into_iter().filter(|key| !sink[key].is_null()) {
            verify +=
                &format!(" --sink-set {}", shell_word(&format!("{key}={}", plain(&sink[key]))));
        }
        Some(verify)
    }
}
