//! Runs the stages of a stored recovery, on the leader.

use highwater_api::moves::{MoveApproval, MovePlan, MoveRequest, MoveResult};
use highwater_api::topics::SourceTables;
use highwater_connector::remedy::Advice;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::server::tables::request_snapshots;
use highwater_pipeline_traits::server::{Server, configs, fetch, own_path, post, watch};
use highwater_pipeline_traits::{Client, if_found};
use http::Method;
use serde_json::{Map, Value, json};

use super::incident::Incident;
use super::plan::SNAPSHOT_MODE;
use super::takeover::REPLACE;
use super::{Recovery, Result, Stage, find, store};
use crate::model::Context;
use crate::model::record::digest_of;
use crate::observe::removal::TRAIL_END;
use crate::source::ADOPT;
use crate::verify::pipeline::verify;
use crate::waiting::catch_up::{Reached, barrier, sink_offset, through_outage};
use crate::waiting::{POLL_INTERVAL, halted};

const FROM_SNAPSHOT: &str = "snapshot";

/// Runs the remaining stages. `recovery` is kept equal to the stored recovery.
pub(super) async fn run(context: Context<'_>, name: &str, recovery: &mut Recovery) -> Result<()> {
    loop {
        let next = Box::pin(advance(context, name, recovery)).await?;
        store(context, name, Some(recovery), next.as_ref()).await?;
        let Some(next) = next else { return Ok(()) };
        *recovery = next;
    }
}

/// Runs one stage, and returns the remaining work.
async fn advance(
    context: Context<'_>,
    name: &str,
    recovery: &Recovery,
) -> Result<Option<Recovery>> {
    let api = context.api;
    let mut next = Recovery { failure: None, ..recovery.clone() };
    match recovery.stage {
        Stage::Reset if !recovery.doubted_tables.is_empty() => {
            request_snapshots(api, name, &recovery.doubted_tables).await?;
            next.stage = Stage::Start;
        }
        Stage::Start if !recovery.doubted_tables.is_empty() => {
            // The tables are in doubt until their snapshots end. An error of the source is reported
            // by its status.
            drop(source_reached(api, name).await);
            return Ok(None);
        }
        Stage::Reset if recovery.restarts_source => {
            restart_source(api, name, &mut next).await?;
            next.stage = Stage::Start;
        }
        Stage::Reset => {
            for sink in &recovery.sinks {
                move_sink(api, sink, FROM_SNAPSHOT, recovery).await?;
            }
            next.stage = Stage::Start;
        }
        Stage::Start if !recovery.restarts_source => {
            // Until a sink has chosen its start, an empty trail would count as confirmed.
            for sink in &recovery.sinks {
                tokio::select! {
                    started = wait_for_first_offset(api, sink) => started?,
                    _ = halted(api, sink) => {}
                    _ = halted(api, name) => {}
                }
            }
            return Ok(None);
        }
        Stage::Start => {
            if !recovery.settings.is_empty() {
                // If the source has not started, its own settings make it read every table or stop.
                drop(source_reached(api, name).await);
                patch(api, name, json!(recovery.settings)).await?;
            }
            if !recovery.compares_first {
                return Ok(None);
            }
            next.stage = Stage::Compare;
        }
        Stage::Compare => {
            if let Err(error) = source_reached(api, name).await {
                // A position that is lost again needs new consent. Any other error may pass.
                let incident = Incident::read(context, &find(context, name).await?).await?;
                return incident.and_then(|it| it.source).map_or(Err(error), |_| Ok(None));
            }
            let Some(cause) = snapshot_reason(api, name, recovery).await? else { return Ok(None) };
            api.operator().warn(&format!("pipeline {name} reads every table again: {cause}"));
            (next.stage, next.compares_first) = (Stage::Reset, false);
            next.settings.remove(SNAPSHOT_MODE);
        }
    }
    Ok(Some(next))
}

/// Returns the reason why the copies need a snapshot after all. Fails if that is not known yet.
async fn snapshot_reason(
    api: &dyn Server,
    name: &str,
    recovery: &Recovery,
) -> Result<Option<String>> {
    // A sink trusts the rows of a table with a new id only after a snapshot.
    if digest_table_versions(api, name).await? != recovery.tables {
        return Ok(Some("the tables have new ids or definitions".to_owned()));
    }
    let verified = verify(api, name, None, None).await?;
    match verified.outcome() {
        Err(error) if verified.was_interrupted() => Err(error),
        outcome => Ok(outcome.err().map(|error| error.what)),
    }
}

/// Returns a digest of the version of each table that a source has described.
pub(super) async fn digest_table_versions(api: &dyn Server, name: &str) -> Result<String> {
    let path = own_path(name, "/tables");
    let described: SourceTables = through_outage(async || fetch(api, &path).await).await?;
    let tables = described.tables.into_iter().flatten();
    Ok(digest_of(&tables.map(|it| json!([it.table, it.version])).collect()))
}

async fn restart_source(api: &dyn Server, name: &str, recovery: &mut Recovery) -> Result<()> {
    Client::new(api).stop(name).await?;
    // These sinks wait at the trail's end for the new snapshot, so no old row returns to them.
    for sink in &recovery.sinks {
        move_sink(api, sink, TRAIL_END, recovery).await?;
    }

    let mut settings = Map::new();
    settings.extend(recovery.compares_first.then(|| (SNAPSHOT_MODE.into(), "no_data".into())));
    settings.extend(recovery.replaces_slot.then(|| (ADOPT.into(), REPLACE.into())));
    if !settings.is_empty() {
        match patch(api, name, settings.into()).await {
            // Only its file may change such a connector, so it starts over with its own settings.
            Err(error) if error.code == "CONNECTOR_DECLARED" => {
                (recovery.compares_first, recovery.replaces_slot) = (false, false);
                recovery.settings.clear();
            }
            patched => patched?,
        }
    }
    move_to(api, name, FROM_SNAPSHOT, recovery).await?;
    resume(api, name).await
}

/// Moves a sink's position and resumes the sink. Skips a sink that was deleted since the plan.
async fn move_sink(api: &dyn Server, sink: &str, to: &str, recovery: &Recovery) -> Result<()> {
    if if_found(Client::new(api).stop(sink).await)?.is_none() {
        return Ok(());
    }
    move_to(api, sink, to, recovery).await?;
    resume(api, sink).await
}

/// Moves a connector's position, and leaves the connector stopped.
async fn move_to(api: &dyn Server, name: &str, to: &str, recovery: &Recovery) -> Result<()> {
    let request = MoveRequest { to: to.to_owned(), ..Default::default() };
    let plan: MovePlan = post(api, &own_path(name, "/offsets/plan"), &request).await?;
    if let Some(refusal) = plan.refused {
        let remedy = Advice::in_object(refusal.members());
        let refusal = refusal.details();
        return Err(
            CommandError::unchanged(Exit::Refused, &refusal.code, refusal.what).remedy(remedy)
        );
    }

    let cause =
        if recovery.is_automatic { "automatic recovery" } else { "highwater pipeline recover" };
    let approval = MoveApproval {
        to: request.to,
        hash: plan.hash.unwrap_or_default(),
        reason: format!("{cause}: {}", recovery.code),
        allow_skip: plan.needs.allow_skip,
        automatic: recovery.is_automatic,
        ..Default::default()
    };
    post::<MoveResult>(api, &own_path(name, "/offsets/apply"), &approval).await.map(drop)
}

/// Resumes a connector, and waits for a while until it runs or fails.
pub(crate) async fn resume(api: &dyn Server, name: &str) -> Result<()> {
    watch::resume(api, name, true).await?.settled().await.map(drop)
}

/// Changes some settings of a connector, and waits for a while until it runs or fails.
pub(crate) async fn patch(api: &dyn Server, name: &str, settings: Value) -> Result<()> {
    let (_, watch) = configs::reconfigure(api, Method::PATCH, name, &settings, true).await?;
    watch.settled().await.map(drop)
}

/// Waits until a sink has stored an offset, or has been deleted.
async fn wait_for_first_offset(api: &dyn Server, sink: &str) -> Result<()> {
    loop {
        match sink_offset(api, sink).await {
            Ok(None) => tokio::time::sleep(POLL_INTERVAL).await,
            Err(error) if error.exit != Exit::NotFound => return Err(error),
            _ => return Ok(()),
        }
    }
}

/// Waits until the source has written everything so far, including its snapshots. Fails with the
/// source's own error if it has one.
pub(crate) async fn source_reached(api: &dyn Server, name: &str) -> Result<Reached> {
    let reaching = async {
        loop {
            let error = match barrier(api, name).await {
                Ok(reached) => return Ok(reached),
                Err(error) => error,
            };
            match Client::new(api).failure(name).await? {
                None if error.code == "CONNECTOR_NOT_RUNNING" => {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                cause => return Err(cause.unwrap_or(error)),
            }
        }
    };
    tokio::select! {
        reached = Box::pin(reaching) => reached,
        error = halted(api, name) => Err(error),
    }
}
