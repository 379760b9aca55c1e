//! Reads what exists of a sink: its stored configuration, and its bookkeeping in the target.
//!
//! This file describes a sink by its URL, and removes its bookkeeping. `config` reads its settings, and
//! `description` reports them. The others read or write rows of `highwater_tables`: `stored_copies` the
//! tables' states, `marker` a cut-over's progress, `rules` what a pipeline hides, and `document` any JSON.
//! `watch` records others' writes to the copies.

pub(crate) mod config;
pub(crate) mod description;
pub(crate) mod document;
pub(crate) mod marker;
pub(crate) mod rules;
pub(crate) mod stored_copies;
pub(crate) mod watch;

use highwater_database::{Address, ConnectionSettings, DatabaseUrl, WritableSession};
use highwater_pipeline_traits::endpoint::{Endpoint, STATEMENT_TIMEOUT, unusable_login};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{SchemaLevel, Settings, SinkUrl, literal_setting, setting};
use highwater_pipeline_traits::text::segment;
use highwater_verify::{Cause, Database, Engine};

use self::config::{LEVEL, SINK_URL, SOURCE, SOURCE_PASSWORD, SOURCE_URL, target_settings};
use crate::shared::protection::statements;
use crate::shared::settings::REVIEW_RESULT;
use crate::shared::sql::bookkeeping::{OFFSETS, SingleRow, TABLES};
use crate::shared::sql::{SNAPSHOT_KEYS, SnapshotKeys};

const USER: &str = "connection.username";

/// Returns the URL of a sink that has the settings which `highwater replicate` writes.
pub(crate) fn url_of(shown: &Settings) -> Option<SinkUrl> {
    let address = literal_setting(shown, SINK_URL)?;
    let (scheme, rest) = address.split_once("://")?;
    let url = format!("{scheme}://{}@{rest}", segment(&literal_setting(shown, USER)?));
    let endpoint = Endpoint::new("target", &url, &|_| None).ok()?;
    if setting(shown, "connector.class") != "SqlSink" || endpoint.url(false) != address {
        return None;
    }

    let mut described = SinkUrl::new(url, [SINK_URL, USER, LEVEL, REVIEW_RESULT]);
    described.schema = Some(SchemaLevel::named(setting(shown, LEVEL)).unwrap_or(SchemaLevel::None));
    described.source_login_keys = vec![SOURCE, SOURCE_URL, SOURCE_PASSWORD];
    Some(described)
}

/// Returns a sink's target, with its login.
pub(crate) fn target_of(resolved: &Settings) -> Result<Endpoint, CommandError> {
    Endpoint::of_settings("target", target_settings(resolved).map_err(unusable_login)?)
}

/// Returns the database whose definitions a sink copies, with the sink's login.
pub(crate) fn source_of(resolved: &Settings) -> Result<Endpoint, CommandError> {
    let mut url = DatabaseUrl::parse(setting(resolved, SOURCE_URL)).map_err(unusable_login)?;
    if let Some(password) = resolved.get(SOURCE_PASSWORD).filter(|it| !it.is_empty()) {
        url.parameters.push(("password".to_owned(), password.clone()));
    }
    Endpoint::of_settings("source", ConnectionSettings::for_server(&url).map_err(unusable_login)?)
}

/// Returns the address at which a sink finds its bookkeeping tables.
pub(crate) fn address_of(resolved: &Settings) -> Result<Address, CommandError> {
    let settings = target_settings(resolved).map_err(unusable_login)?;
    let mut address = Address::of(&settings).map_err(unusable_login)?;
    if let (Address::Postgres(login), Some(schemas)) = (&mut address, &settings.schemas) {
        login.search_path.clone_from(&schemas.search_path);
    }
    Ok(address)
}

pub(crate) async fn is_cut_over(sink: &str, resolved: &Settings) -> Result<bool, CommandError> {
    let mut target = Database::connect(&address_of(resolved)?, "target", STATEMENT_TIMEOUT).await?;
    marker::has_stopped(&mut target, sink).await
}

/// Deletes a sink's rows from the bookkeeping tables, apart from those that protect the target
/// from an overwrite. Drops the tables if that leaves all of them empty.
pub(crate) async fn forget(sink: &str, resolved: &Settings) -> Result<(), CommandError> {
    forget_at(sink, &address_of(resolved)?).await
}

/// Like [`forget`], in the database at `address`.
pub(crate) async fn forget_at(sink: &str, address: &Address) -> Result<(), CommandError> {
    let mut reader = Database::connect(address, "target", STATEMENT_TIMEOUT).await?;
    if !has_table(&mut reader, OFFSETS).await? {
        return Ok(());
    }

    watch::Watch::of(sink).remove(address, STATEMENT_TIMEOUT).await?;
    let mut writer = WritableSession::connect(address, "target", STATEMENT_TIMEOUT).await?;
    let name = reader.engine.literal(sink);
    // An interrupted direct copy leaves its table without the primary key.
    if reader.engine == Engine::Postgres && has_table(&mut reader, TABLES).await? {
        let sql = format!(
            "SELECT source_name::json ->> 'statement' FROM {TABLES} WHERE connector = {name} AND target_table = {}",
            SingleRow::DroppedKey.literal()
        );
        let statement = reader.value(&sql).await?;
        if !statement.is_empty() && writer.rows(&statement).await.is_err() {
            tracing::warn!(sink, "unless its table has a primary key or is gone, run {statement}");
        }
    }

    let deletions = [
        (OFFSETS, vec![format!("DELETE FROM {OFFSETS} WHERE connector = {name}")]),
        (SNAPSHOT_KEYS, vec![SnapshotKeys::discard_all(sink)]),
        (TABLES, statements::removal(reader.engine, &name).to_vec()),
    ];
    let mut existing = Vec::new();
    let mut is_used = false;
    for (table, removal) in deletions {
        if has_table(&mut reader, table).await? {
            for statement in removal {
                writer.rows(&statement).await?;
            }
            // The keys of partitions' value lists name no sink, and mean nothing without one.
            is_used |= table != SNAPSHOT_KEYS
                && !writer.rows(&format!("SELECT 1 FROM {table} LIMIT 1")).await?.is_empty();
            existing.push(table);
        }
    }

    drop(reader);
    if !is_used {
        writer.rows(&format!("DROP TABLE {}", existing.join(", "))).await?;
    }
    Ok(())
}

pub(crate) async fn has_table(target: &mut Database, table: &str) -> Result<bool, CommandError> {
    if target.engine == Engine::Postgres {
        return Ok(!target.value(&format!("SELECT to_regclass('{table}')")).await?.is_empty());
    }
    match target.rows(&format!("SELECT 1 FROM {table} LIMIT 0")).await {
        Err(error) if error.cause == Cause::NotFound => Ok(false),
        rows => Ok(rows.map(|_| true)?),
    }
}
