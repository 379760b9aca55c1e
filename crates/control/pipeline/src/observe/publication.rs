//! Compares a PostgreSQL source's changed settings with its publication. The connector applies them
//! only to a publication that it creates.

use std::collections::BTreeSet;

use highwater_api::lifecycle::{Effect, Phase};
use highwater_cdc::filter::NameFilter;
use highwater_connector::wildcard_pattern;
use highwater_pipeline_traits::endpoint::{Endpoint, STATEMENT_TIMEOUT};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Settings, setting};
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::text::safe;
use highwater_verify::{Database, Engine};

use super::checks::Checks;
use crate::model::intent::PublicationChange;
use crate::model::selection::{Lists, STREAM_KEYS, WEBHOOK_KEYS, is_opaque};
use crate::model::{listed, refused};
use crate::plan::changes::Changes;
use crate::plan::effects::step;

type Result<T> = std::result::Result<T, CommandError>;

const VIA_ROOT: &str = "publish.via.partition.root";
const GENERATED: &str = "publish.generated.columns";

/// Selects a publication's two options, and whether the connector may alter it. The publication's
/// comment proves that the connector has created it (rule R14).
const OPTIONS_SQL: &str = "
    SELECT pubviaroot, to_jsonb(p) ->> 'pubgencols' = 's',
        obj_description(oid, 'pg_publication') = 'Created by Highwater for replication slot ' || {slot}
            AND pg_has_role(pubowner, 'USAGE') AND NOT pg_is_in_recovery()
    FROM pg_publication p WHERE pubname = {name}";

/// Selects each published partitioned table with each of its partitions, whether it has a key or a full
/// replica identity, and its columns.
const PARTITIONS_SQL: &str = "
    SELECT rn.nspname || '.' || r.relname, n.nspname || '.' || c.relname,
        r.relreplident = 'f' OR EXISTS (SELECT FROM pg_index WHERE indrelid = r.oid AND (indisprimary OR indisreplident)),
        (SELECT json_agg(attname) FROM pg_attribute WHERE attrelid = r.oid AND attnum > 0 AND NOT attisdropped)
    FROM pg_publication p, pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace,
        pg_partition_ancestors(c.oid) a JOIN pg_class r ON r.oid = a.relid JOIN pg_namespace rn ON rn.oid = r.relnamespace
    WHERE pubname = {name} AND c.relispartition AND r.relkind = 'p' AND r.oid <> c.oid
        AND (puballtables AND NOT r.relispartition OR (p.oid, r.oid) IN (SELECT prpubid, prrelid FROM pg_publication_rel))
    ORDER BY 1, 2";

/// A partition whose records change their name with the option.
struct PublishedPartition {
    name: String,
    root: String,
    has_root_key: bool,
    columns: Vec<String>,
}

fn is_on(config: &Settings, key: &str) -> bool {
    setting(config, key).eq_ignore_ascii_case("true")
}

impl Checks<'_> {
    /// Returns the change that the publication needs, or fails if it cannot be made.
    pub(super) async fn publication(
        &self,
        changes: &Changes<'_>,
    ) -> Result<Option<PublicationChange>> {
        let Some(before) = &changes.source.before else { return Ok(None) };
        let after = &changes.source.after;
        let is_changed = |key| is_on(before, key) != is_on(after, key);
        // An interrupted change may have stored the setting, but not altered the publication.
        let is_interrupted = self.pipeline.record.phase != Phase::Applied
            && self.pipeline.record.is_source_changed
            && after.contains_key(VIA_ROOT);
        let checks_root = is_changed(VIA_ROOT) || is_interrupted;
        if !checks_root && !is_changed(GENERATED) {
            return Ok(None);
        }

        let Some(mut source) = self.endpoint(after)? else { return Ok(None) };
        let operator = self.context.api.operator();
        let mut session = source.connect(operator, STATEMENT_TIMEOUT).await?;
        let resolved = self.resolve(after)?;
        let name = resolved.get("publication.name").map_or("dbz_publication", String::as_str);
        let slot = resolved.get("slot.name").map_or("debezium", String::as_str);
        let sql = OPTIONS_SQL
            .replace("{slot}", &Engine::Postgres.literal(slot))
            .replace("{name}", &Engine::Postgres.literal(name));
        let row = session.rows(&sql).await?.concat();
        let [via_root, generated, is_own] = &row[..] else { return Ok(None) };

        let alter = format!("ALTER PUBLICATION {} SET", Engine::Postgres.quoted(name));
        // An option is empty if the server's version lacks it.
        let differs =
            |key, option: &str| !option.is_empty() && is_on(after, key) != (option == "t");
        if is_changed(GENERATED) && differs(GENERATED, generated) {
            return Err(other_generated_columns(&alter, is_on(after, GENERATED)));
        }
        if !checks_root || !differs(VIA_ROOT, via_root) {
            return Ok(None);
        }

        let partitions = read_partitions(&mut session, name).await?;
        if is_own == "t" {
            return self.plan_switch(changes, source, &alter, &partitions).map(Some);
        }
        if !partitions.is_empty() {
            operator.warn(&safe(format!(
                "{VIA_ROOT} has no effect, because Highwater did not create publication {name} or \
                 may not alter it; its own option decides whether each partition is a table in a lake"
            )));
        }
        Ok(None)
    }

    fn plan_switch(
        &self,
        changes: &Changes<'_>,
        source: Endpoint,
        alter: &str,
        partitions: &[PublishedPartition],
    ) -> Result<PublicationChange> {
        let via_root = is_on(&changes.source.after, VIA_ROOT);
        if let Some(obstacle) = obstacle(changes, partitions, via_root) {
            let what =
                format!("the source cannot change to {VIA_ROOT}={via_root}, because {obstacle}");
            let remedy = format!(
                "to keep the present names, add {VIA_ROOT}: {} to the source's settings; or use another pipeline",
                !via_root
            );
            return Err(refused(what, remedy));
        }

        let roots =
            Vec::from_iter(partitions.iter().map(|it| it.root.clone()).collect::<BTreeSet<_>>());
        let mut consequences = Vec::new();
        if !roots.is_empty() {
            let sentence = format!(
                "Read {} again. Every reader then gets changes under the partitioned table's name, and none \
                 under the names of its partitions.",
                listed(&roots)
            );
            consequences.push(step(Effect::Stop, &self.pipeline.name, roots, sentence));
        }

        let statement = format!("{alter} (publish_via_partition_root = {via_root})");
        Ok(PublicationChange { source, statement, consequences })
    }
}

fn other_generated_columns(alter: &str, is_wanted: bool) -> CommandError {
    let value = if is_wanted { "stored" } else { "none" };
    refused(
        format!(
            "the pipeline needs {GENERATED}={is_wanted}, but its publication was created otherwise"
        ),
        safe(format!(
            "add {GENERATED}: {} to the source's settings; or run {alter} (publish_generated_columns = {value}), \
             after which every table is read again; then {RETRY}",
            !is_wanted
        )),
    )
}

async fn read_partitions(
    session: &mut Database,
    publication: &str,
) -> Result<Vec<PublishedPartition>> {
    let rows = session
        .rows(&PARTITIONS_SQL.replace("{name}", &Engine::Postgres.literal(publication)))
        .await?;
    let partition = |[root, name, has_key, columns]: [String; 4]| PublishedPartition {
        name,
        root,
        has_root_key: has_key == "t",
        columns: serde_json::from_str(&columns).unwrap_or_default(),
    };
    Ok(rows.into_iter().flat_map(<[String; 4]>::try_from).map(partition).collect())
}

/// Returns the reason why the records of `partitions` must keep their names.
fn obstacle(
    changes: &Changes<'_>,
    partitions: &[PublishedPartition],
    via_root: bool,
) -> Option<String> {
    if !via_root {
        return Some(format!("its readers have {} as one table", partitions.first()?.root));
    }
    if let Some(keyless) = partitions.iter().find(|it| !it.has_root_key) {
        return Some(format!("{} has no primary key or replica identity", keyless.root));
    }

    let destinations = changes.destinations.iter().map(|it| &it.change.after);
    let mut configs = [&changes.source.after].into_iter().chain(destinations);
    let partition = configs.find_map(|config| singled_out(config, partitions))?;
    Some(format!("a list or a rule names the partition {}", partition.name))
}

/// Finds a partition that a part treats unlike its partitioned table. The part would then get rows or
/// values that it excludes (rule R10).
fn singled_out<'a>(
    config: &Settings,
    partitions: &'a [PublishedPartition],
) -> Option<&'a PublishedPartition> {
    let lists = Lists::of(config, None);
    let [tables, excluded, columns] = [&lists.tables, &lists.exclude_tables, &lists.columns]
        .map(|list| NameFilter::new(list, &[], false).unwrap_or_default().include);

    // Any quoted text in the other rules and masks may be a table's name.
    let rules = WEBHOOK_KEYS.into_iter().chain(STREAM_KEYS).filter(|key| is_opaque(config, key));
    let words = rules.flat_map(|key| setting(config, key).split('"').skip(1).step_by(2));
    let words: Vec<_> = words
        .flat_map(|it| [it.to_owned(), format!("*.{it}")])
        .map(|it| wildcard_pattern(&it))
        .collect();
    let named = words.chunks(1).filter_map(|word| NameFilter::new(word, &[], false).ok());
    let table_lists: Vec<_> = named.map(|it| it.include).chain([tables, excluded]).collect();

    partitions.iter().find(|partition| {
        let PublishedPartition { name, root, .. } = partition;
        let is_hidden_only_in_partition = |column: &String| {
            columns.matches(&format!("{name}.{column}"))
                && !columns.matches(&format!("{root}.{column}"))
        };
        table_lists.iter().any(|list| list.matches(name) && !list.matches(root))
            || partition.columns.iter().any(is_hidden_only_in_partition)
    })
}
