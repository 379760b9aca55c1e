//! Saves, drops and restores the links of the old PostgreSQL database of a cut-over. A *link* is a foreign
//! key, a trigger or a rule.
//!
//! The *way back* is the reverse pipeline that keeps the old database current. Links must not act on its
//! writes. Its sink normally suspends them with `session_replication_role`, but some services forbid that.
//! The links are then saved in the old database's bookkeeping and dropped.
//!
//! The old database is the cut-over's source when links are saved and dropped. It is the target when a
//! cut-over of the way back restores them.

use std::collections::{BTreeMap, BTreeSet};

use highwater_pipeline_traits::endpoint::STATEMENT_TIMEOUT;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Rejected, Reversal};
use highwater_pipeline_traits::text::indented;
use highwater_verify::{Cause, Database, TableName};
use serde::{Deserialize, Serialize};

use super::SqlCutover;
use crate::checks::plan::schema::failed;
use crate::checks::stored::config::{SINK_PASSWORD, SINK_URL};
use crate::checks::stored::document::StoredDocument;
use crate::shared::settings::{Settings, keys};
use crate::shared::sql::bookkeeping::Document;
use crate::shared::target::Target;

/// Lists the links, each as the JSON of a [`Link`]. The copies in partitions follow their originals.
///
/// `state` is `O` for an ordinary link, `D` for a disabled one, and `A` or `R` for one that was enabled
/// with `ALWAYS` or `REPLICA`. A rule with `ev_type` 1 is a view, and lower OIDs than 16384 are built in.
const LINKS: &str = "SET LOCAL search_path = '';
    SELECT json_build_object('name', format('%s %s of %s.%s', kind, name, n.nspname, c.relname),
        'tables', ARRAY(SELECT ARRAY[nspname, relname] FROM pg_class t JOIN pg_namespace s ON s.oid = t.relnamespace
            WHERE t.oid IN (relation, referenced) ORDER BY 1),
        'creation', creation || CASE WHEN state IN ('A', 'R') THEN format('; ALTER TABLE %s ENABLE %s %s %I',
            relation, CASE state WHEN 'A' THEN 'ALWAYS' ELSE 'REPLICA' END, upper(kind), name) ELSE '' END,
        'removal', removal)
    FROM (
        SELECT 'foreign key', conname, conrelid::regclass, confrelid, 'O',
            format('ALTER TABLE %s ADD CONSTRAINT %I %s', conrelid::regclass, conname, pg_get_constraintdef(oid)),
            format('ALTER TABLE %s DROP CONSTRAINT %I', conrelid::regclass, conname)
        FROM pg_constraint WHERE contype = 'f' AND conparentid = 0
        UNION ALL SELECT 'trigger', tgname, tgrelid, 0, tgenabled::text, pg_get_triggerdef(oid),
            format('DROP TRIGGER %I ON %s', tgname, tgrelid::regclass)
        FROM pg_trigger WHERE NOT tgisinternal AND tgparentid = 0 AND tgname NOT LIKE 'highwater_watch_%'
        UNION ALL SELECT 'rule', rulename, ev_class, 0, ev_enabled::text, rtrim(pg_get_ruledef(oid), ';'),
            format('DROP RULE %I ON %s', rulename, ev_class::regclass)
        FROM pg_rewrite WHERE ev_type <> '1' AND oid >= 16384
    ) links(kind, name, relation, referenced, state, creation, removal)
    JOIN pg_class c ON c.oid = relation JOIN pg_namespace n ON n.oid = c.relnamespace
    WHERE state <> 'D' ORDER BY kind, name";

/// A foreign key, trigger or rule. It is a stored format.
#[derive(Serialize, Deserialize)]
struct Link {
    /// The kind and the full name.
    name: String,
    /// The schema and name of its table, and of the table that it references.
    tables: Vec<[String; 2]>,
    /// The SQL that creates it, with its `ALWAYS` or `REPLICA` state.
    creation: String,
    /// The SQL that drops it.
    removal: String,
}

async fn existing_links(database: &mut Database) -> Result<Vec<Link>, CommandError> {
    let rows = database.rows(LINKS).await?.concat();
    let links: Result<_, _> = rows.iter().map(|json| serde_json::from_str(json)).collect();
    Ok(links.map_err(std::io::Error::from)?)
}

async fn existing_names(database: &mut Database) -> Result<BTreeSet<String>, CommandError> {
    Ok(existing_links(database).await?.into_iter().map(|link| link.name).collect())
}

/// Names the links that would act on writes to `tables`.
pub(super) async fn names(
    old: &mut Database,
    tables: &BTreeSet<&TableName>,
) -> Result<Vec<String>, CommandError> {
    let written: BTreeSet<_> =
        tables.iter().map(|name| [name.schema.clone(), name.table.clone()]).collect();
    let mut links = existing_links(old).await?;
    links.retain(|link| link.tables.iter().any(|table| written.contains(table)));
    Ok(links.into_iter().map(|link| link.name).collect())
}

/// Returns the document with the saved links. It is stored under the name of the pipeline
/// `way_back` instead of its sink's, so that it outlives the sink.
const fn document(way_back: &str) -> StoredDocument<'_> {
    StoredDocument { document: Document::Triggers, sink: way_back }
}

impl SqlCutover<'_> {
    /// Saves the links that `plan` drops. `plan.triggers` names links of all three kinds, and
    /// `plan.name` is the name of the way back.
    pub(super) async fn save_links(&mut self, plan: &Reversal) -> Result<(), CommandError> {
        if plan.triggers.is_empty() {
            return Ok(());
        }

        let mut old = self.connect_source().await?;
        let mut links = existing_links(&mut old).await?;
        // An interrupted run may have dropped some of those that it saved.
        let present: BTreeSet<_> = links.iter().map(|link| link.name.clone()).collect();
        let earlier: Vec<Link> = document(&plan.name).read(&mut old).await?.unwrap_or_default();
        links.extend(earlier.into_iter().filter(|link| !present.contains(&link.name)));
        links.retain(|link| plan.triggers.contains(&link.name));

        // The old database may be frozen, and its sessions are then read-only by default.
        let mut login = self.source.clone();
        login.override_read_only();

        // The links are stored in the bookkeeping tables, which a sink creates when it logs in. No sink
        // has written the old database yet, so this logs in as one.
        let config = BTreeMap::from([
            (SINK_URL.to_owned(), login.url(false)),
            ("connection.username".to_owned(), login.part("user").to_owned()),
            (SINK_PASSWORD.to_owned(), login.part("password").to_owned()),
        ]);
        let trusts_group = false;
        let parsed = keys::highwater().parse_known(&config).ok();
        let settings = parsed.and_then(|parsed| Settings::new(&parsed, trusts_group).ok());
        let settings =
            settings.ok_or_else(|| CommandError::usage("a sink cannot use the source's URL"))?;
        Box::pin(Target::connect(&settings)).await.map_err(|error| failed(error.into()))?;

        document(&plan.name).store(&login, &links).await
    }

    /// Drops the links of `plan` in one transaction. One that the new database lacks would be lost, so
    /// it stays, and the sink's checks name it.
    pub(super) async fn drop_links(&mut self, plan: &Reversal) -> Result<(), CommandError> {
        let in_new_database = existing_names(&mut self.connect_target().await?).await?;
        let mut links = existing_links(&mut self.connect_source().await?).await?;
        links.retain(|link| {
            plan.triggers.contains(&link.name) && in_new_database.contains(&link.name)
        });

        let removals: Vec<_> = links.iter().map(|link| link.removal.as_str()).collect();
        self.source.connect_writable(STATEMENT_TIMEOUT).await?.rows(&removals.join("; ")).await?;
        for link in &links {
            self.log.say("dropped", &format!("{} in the old database", link.name));
        }
        Ok(())
    }

    /// Creates the saved links in the old database, which is the target of the pipeline `way_back`.
    pub(super) async fn restore_links(
        &self,
        old: &mut Database,
        way_back: &str,
    ) -> Result<Vec<Rejected>, CommandError> {
        let saved: Vec<Link> = document(way_back).read(old).await?.unwrap_or_default();
        let present = existing_names(old).await?;
        let mut writer = self.target.connect_writable(self.timeout).await?;

        let mut rejected = Vec::new();
        for Link { name, creation, .. } in saved.iter().filter(|it| !present.contains(&it.name)) {
            match writer.rows(creation).await {
                Ok(_) => self.log.say("restored", name),
                Err(error) if error.cause == Cause::Connection => return Err(error.into()),
                Err(error) => {
                    self.log.warn(&format!("{name} was not restored: {}", error.what));
                    self.log.operator.note(&indented(&[format!("{creation};")]));
                    let is_essential = true;
                    rejected.push(Rejected::new(name.clone(), is_essential));
                }
            }
        }
        Ok(rejected)
    }
}
