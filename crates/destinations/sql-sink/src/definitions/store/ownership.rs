//! Tells Highwater's views, routines, triggers, rules and policies from the operator's (rule R14).
//!
//! The ledger has a *fingerprint* of each such definition as Highwater left it. A definition without one is
//! the operator's, even if it has the name or the OID of a copied one. It is never replaced or dropped.
//!
//! A run of the copier takes these steps:
//!
//! 1. [`CreationStore::review`] finds the owners, and removes the operator's definitions from the ledger.
//! 2. [`CreationStore::announce`] stores the keys that the run may write. After a crash, those definitions
//!    would otherwise look like the operator's.
//! 3. [`CreationStore::settle`] replaces the keys with fingerprints.

use std::collections::BTreeSet;

use highwater_database::ReadOnlySession;

use super::CreationStore;
use crate::definitions::differences::DefinitionLedger;
use crate::definitions::dump::DumpEntry;
use crate::definitions::reader::CatalogSession;
use crate::definitions::shaped::comments;
use crate::error::Result;
use crate::shared::sql::bookkeeping::{RowGroup, TABLES};
use crate::shared::sql::literal;
use crate::shared::types::Engine;

/// The start of the ids under which releases up to 0.6.0 list the objects of a shaped MySQL copy.
const SHAPED_ID_PREFIX: &str = "shaped ";

/// Each query lists the kind, the name and the text of MySQL's definitions. `SHOW CREATE VIEW` would not
/// do, because it prints a view differently once the sink has dropped one of its columns.
const MYSQL_DEFINITIONS: [&str; 3] = [
    "SELECT 'view' AS kind, table_name AS name, CONCAT_WS(' ', check_option, security_type, view_definition) AS text
     FROM information_schema.views WHERE table_schema = DATABASE()",
    "SELECT LOWER(routine_type) AS kind, routine_name AS name,
         CONCAT_WS(' ', security_type, is_deterministic, routine_definition) AS text
     FROM information_schema.routines WHERE routine_schema = DATABASE()",
    "SELECT 'trigger' AS kind, trigger_name AS name,
         CONCAT_WS(' ', action_timing, event_manipulation, action_statement) AS text
     FROM information_schema.triggers WHERE trigger_schema = DATABASE()",
];

/// A view, routine, trigger, rule or policy.
#[derive(Clone, Default)]
struct NamedDefinition {
    /// The name that is the same in both databases: a [`DumpEntry::key`] or a [`mysql_key`].
    key: String,
    /// The kind and the name, as they follow `COMMENT ON` in PostgreSQL.
    label: String,
    /// `CATALOG:OID` in PostgreSQL, and the id in MySQL.
    address: String,
    /// The id in the ledger.
    id: String,
    /// The key under which the ledger claims a PostgreSQL function that a table needs.
    claim: String,
    fingerprint: String,
    /// Whether PostgreSQL has not written the definition since it last wrote the ledger.
    precedes_ledger: bool,
    /// The definition as the server prints it.
    text: String,
}

/// Returns the key of a MySQL object. A target may store its name in lower case.
pub(in crate::definitions) fn mysql_key(kind: &str, name: &str) -> String {
    format!("{kind} {name}").to_lowercase()
}

/// The optional parts of a [`NamedDefinition`].
#[derive(Default)]
struct DefinitionQuery {
    /// Whether to read the texts, which in PostgreSQL waits for locks on the views' tables.
    is_printed: bool,
    /// The PostgreSQL transaction that last wrote the ledger.
    ledger_writer: Option<String>,
}

impl DefinitionQuery {
    async fn run(&self, mut reader: CatalogSession<'_>) -> Result<Vec<NamedDefinition>> {
        let queries = match reader.engine() {
            Engine::Postgres => vec![self.postgres_sql()],
            Engine::MySql => MYSQL_DEFINITIONS.map(mysql_sql).into(),
        };

        let mut definitions = Vec::new();
        for sql in queries {
            for row in reader.rows(&sql).await?.into_iter().flat_map(<[String; 8]>::try_from) {
                let [key, label, address, id, claim, fingerprint, precedes_ledger, text] = row;
                definitions.push(NamedDefinition {
                    key: if reader.engine() == Engine::MySql { key.to_lowercase() } else { key },
                    label,
                    address,
                    id,
                    claim,
                    fingerprint,
                    precedes_ledger: precedes_ledger == "1",
                    text,
                });
            }
        }
        Ok(definitions)
    }

    fn postgres_sql(&self) -> String {
        let writer = self.ledger_writer.as_deref().map_or("NULL".to_owned(), literal);
        include_str!("ownership.sql")
            .replace(":'is_printed'", &self.is_printed.to_string())
            .replace(":'ledger_writer'", &writer)
    }
}

/// Completes one of the [`MYSQL_DEFINITIONS`]. The text loses its database's name.
fn mysql_sql(listing: &str) -> String {
    let id = "CONCAT(kind, ' ', name)";
    format!(
        "SELECT {id}, '', {id}, {id}, '', LEFT(SHA2(CONCAT(kind, HEX(name), SHA2(text, 256)), 256), 16), 0,
             REPLACE(CAST(text AS BINARY), CAST(CONCAT('`', DATABASE(), '`.') AS BINARY), '')
         FROM ({listing}) listed"
    )
}

impl NamedDefinition {
    /// Returns true if Highwater has written the definition, and nobody has changed it since.
    fn is_own(&self, ledger: &DefinitionLedger) -> bool {
        let is_recorded = match &ledger.fingerprints {
            Some(fingerprints) => fingerprints.contains(&self.fingerprint),
            // Releases up to 0.6.0 store no fingerprints, but write the ledger after the definitions.
            None => self.precedes_ledger && ledger.has_id(&self.id),
        };
        is_recorded || ledger.announced.contains(&self.key) || ledger.claims.contains(&self.claim)
    }

    /// Returns true for the `original` itself, and for a shaped copy of it, which has no comments.
    fn equals(&self, original: &Self, engine: Engine) -> bool {
        self.text == original.text || self.text == comments::without(engine, &original.text)
    }
}

/// The owners of the target's definitions, at one moment.
///
/// A definition that Highwater has not written but that equals the source's has no owner in PostgreSQL.
/// It becomes Highwater's when a run announces its key.
#[derive(Default)]
pub(in crate::definitions) struct DefinitionOwners {
    own: Vec<NamedDefinition>,
    /// The operator's definitions.
    kept: Vec<NamedDefinition>,
}

impl DefinitionOwners {
    /// Decides the owners of the `present` definitions. `originals` are the source's, and `dumped` has the
    /// keys that an earlier release has recorded.
    fn new(
        engine: Engine,
        [present, originals]: [&[NamedDefinition]; 2],
        ledger: &DefinitionLedger,
        dumped: &BTreeSet<String>,
    ) -> Self {
        let mut owners = Self::default();
        for definition in present {
            let NamedDefinition { key, id, .. } = definition;
            let is_equal =
                || originals.iter().any(|it| it.key == *key && definition.equals(it, engine));
            let was_named = ledger.fingerprints.is_none()
                && (dumped.contains(key) || ledger.has_id(&format!("{SHAPED_ID_PREFIX}{id}")));

            if definition.is_own(ledger) || (ledger.has_id(id) || was_named) && is_equal() {
                owners.own.push(definition.clone());
            } else if engine == Engine::MySql || !is_equal() {
                owners.kept.push(definition.clone());
            }
        }
        owners
    }

    pub(in crate::definitions) fn owns(&self, key: &str) -> bool {
        self.own.iter().any(|it| it.key == key)
    }

    pub(in crate::definitions) fn own_keys(&self) -> impl Iterator<Item = String> {
        self.own.iter().map(|it| it.key.clone())
    }

    fn keeps(&self, key: &str) -> bool {
        self.kept.iter().any(|it| it.key == key)
    }

    /// Returns true if the operator has a view or a routine that `entry` would replace or refresh.
    pub(in crate::definitions) fn keeps_namesake(&self, entry: &DumpEntry) -> bool {
        entry.replaced_key().is_some_and(|key| self.keeps(&key))
    }

    /// Returns true if `entry` would set the comment of one of the operator's definitions.
    pub(in crate::definitions) fn keeps_comment(&self, entry: &DumpEntry) -> bool {
        let Some(subject) = entry.sql.strip_prefix("COMMENT ON ") else { return false };
        self.kept.iter().any(|it| subject.starts_with(&format!("{} IS ", it.label)))
    }

    /// Makes the ledger list these owners.
    fn record(&self, ledger: &mut DefinitionLedger) {
        // The ids of an object's comment and state have its address too.
        let is_kept = |id: &str| {
            self.kept.iter().any(|it| it.id == id || id.contains(&format!(" {} ", it.address)))
        };
        ledger.retain_ids(|id| !id.starts_with(SHAPED_ID_PREFIX) && !is_kept(id));

        for definition in &self.own {
            if ledger.claims.remove(&definition.claim) {
                ledger.add_id(definition.id.clone());
            }
        }
        ledger.fingerprints = Some(self.own.iter().map(|it| it.fingerprint.clone()).collect());
        ledger.announced.clear();
    }
}

impl CreationStore<'_> {
    async fn ledger_writer(
        &mut self,
        engine: Engine,
        ledger: &DefinitionLedger,
    ) -> Result<Option<String>> {
        if engine != Engine::Postgres || ledger.fingerprints.is_some() {
            return Ok(None);
        }
        let sql = format!(
            "SELECT xmin FROM {TABLES} WHERE connector = {} AND {} LIMIT 1",
            literal(self.connector),
            RowGroup::Ledger.condition()
        );
        Ok(self.target.query(&sql).await?.concat().pop())
    }

    /// Finds and records the owners of the target's definitions. The databases have one engine.
    pub(in crate::definitions) async fn review(
        &mut self,
        source: &mut ReadOnlySession,
        target: &mut ReadOnlySession,
    ) -> Result<DefinitionOwners> {
        let engine = target.engine();
        let stored = self.ledger().await?;
        let ledger_writer = self.ledger_writer(engine, &stored).await?;
        let query = DefinitionQuery { is_printed: true, ledger_writer };
        let present = query.run(CatalogSession::Separate(target)).await?;

        let mut originals = Vec::new();
        let mut dumped = BTreeSet::new();
        if !present.iter().all(|definition| definition.is_own(&stored)) {
            let query = DefinitionQuery { is_printed: true, ledger_writer: None };
            originals = query.run(CatalogSession::Separate(source)).await?;
            dumped = self.pipeline().await?.dumped;
        }

        let owners = DefinitionOwners::new(engine, [&present, &originals], &stored, &dumped);
        let mut ledger = stored.clone();
        owners.record(&mut ledger);
        if ledger != stored {
            self.set_ledger(&ledger).await?;
        }
        Ok(owners)
    }

    /// Returns true if an earlier release has recorded definitions, and none has been reviewed since.
    pub(in crate::definitions) async fn needs_first_review(&mut self) -> Result<bool> {
        let ledger = self.ledger().await?;
        Ok(ledger.fingerprints.is_none()
            && (ledger.has_ids() || !self.pipeline().await?.dumped.is_empty()))
    }

    /// Lists the keys of a MySQL database's definitions.
    pub(in crate::definitions) async fn mysql_keys(
        source: &mut ReadOnlySession,
    ) -> Result<Vec<String>> {
        let definitions = DefinitionQuery::default().run(CatalogSession::Separate(source)).await?;
        Ok(definitions.into_iter().map(|it| it.key).collect())
    }

    /// Records that the definitions with these keys are about to be written, apart from the operator's.
    pub(in crate::definitions) async fn announce(
        &mut self,
        owners: &DefinitionOwners,
        mut keys: Vec<String>,
    ) -> Result<()> {
        keys.retain(|key| !owners.keeps(key));
        if keys.is_empty() {
            return Ok(());
        }
        let mut ledger = self.ledger().await?;
        ledger.announced.extend(keys);
        self.set_ledger(&ledger).await
    }

    /// Records the fingerprints of the announced and claimed definitions that exist.
    pub(in crate::definitions) async fn settle(
        &mut self,
        target: &mut ReadOnlySession,
    ) -> Result<()> {
        let stored = self.ledger().await?;
        let is_settled = stored.announced.is_empty() && stored.claims.is_empty();
        if is_settled || stored.fingerprints.is_none() {
            return Ok(());
        }

        let mut own = DefinitionQuery::default().run(CatalogSession::Separate(target)).await?;
        own.retain(|definition| definition.is_own(&stored));
        let mut ledger = stored.clone();
        DefinitionOwners { own, kept: Vec::new() }.record(&mut ledger);
        if ledger == stored { Ok(()) } else { self.set_ledger(&ledger).await }
    }

    /// Takes over the definitions whose ids the ledger has adopted.
    pub(in crate::definitions) async fn record_adopted(
        &mut self,
        target: &mut ReadOnlySession,
    ) -> Result<()> {
        let mut ledger = self.ledger().await?;
        let mut own = DefinitionQuery::default().run(CatalogSession::Separate(target)).await?;
        own.retain(|definition| ledger.has_id(&definition.id));
        DefinitionOwners { own, kept: Vec::new() }.record(&mut ledger);
        self.set_ledger(&ledger).await
    }

    /// Lists the addresses of Highwater's definitions in a PostgreSQL target. A transaction may be open.
    pub(in crate::definitions) async fn own_addresses(&mut self) -> Result<BTreeSet<String>> {
        let ledger = self.ledger().await?;
        let ledger_writer = self.ledger_writer(Engine::Postgres, &ledger).await?;
        let query = DefinitionQuery { is_printed: false, ledger_writer };
        let present = query.run(CatalogSession::Own(self.target, Engine::Postgres)).await?;
        Ok(present.into_iter().filter(|it| it.is_own(&ledger)).map(|it| it.address).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(name: &str, text: &str) -> NamedDefinition {
        NamedDefinition {
            key: format!("VIEW public.{name}"),
            address: format!("1259:{name}"),
            id: format!("view 1259:{name} "),
            fingerprint: format!("{name} {text}"),
            text: text.to_owned(),
            ..NamedDefinition::default()
        }
    }

    fn keys(definitions: &[NamedDefinition]) -> Vec<&str> {
        definitions.iter().map(|it| it.key.trim_start_matches("VIEW public.")).collect()
    }

    #[test]
    fn only_a_recorded_and_unchanged_definition_is_own() {
        let names = ["copied", "replaced", "announced", "foreign", "equal"];
        let originals = names.map(|name| view(name, "new"));
        let present = [
            view("copied", "old"),
            view("replaced", "mine"),
            view("announced", "old"),
            view("foreign", "mine"),
            view("equal", "new"),
        ];
        let mut ledger = DefinitionLedger::default();
        ledger.fingerprints = Some(["copied old", "replaced old"].map(str::to_owned).into());
        ledger.announced.insert(present[2].key.clone());
        ledger.add_id(present[0].id.clone());
        ledger.add_id(present[1].id.clone());

        let dumped = originals.iter().map(|it| it.key.clone()).collect();
        let owners =
            DefinitionOwners::new(Engine::Postgres, [&present, &originals], &ledger, &dumped);
        assert_eq!(keys(&owners.own), ["copied", "announced"]);
        assert_eq!(keys(&owners.kept), ["replaced", "foreign"]);

        owners.record(&mut ledger);
        assert!(ledger.has_id(&present[0].id) && !ledger.has_id(&present[1].id));
        assert!(present[2].is_own(&ledger) && ledger.announced.is_empty());
    }

    #[test]
    fn a_name_that_an_earlier_release_recorded_is_no_proof() {
        let names = ["untouched", "rewritten", "equal", "named"];
        let originals = names.map(|name| view(name, "new"));
        let present = [
            NamedDefinition { precedes_ledger: true, ..view("untouched", "old") },
            view("rewritten", "mine"),
            view("equal", "new"),
            NamedDefinition { precedes_ledger: true, ..view("named", "mine") },
        ];
        let mut ledger = DefinitionLedger::default();
        ledger.add_id(present[0].id.clone());
        ledger.add_id(present[1].id.clone());

        let dumped = originals.iter().map(|it| it.key.clone()).collect();
        let owners =
            DefinitionOwners::new(Engine::Postgres, [&present, &originals], &ledger, &dumped);
        assert_eq!(keys(&owners.own), ["untouched", "equal"]);
        assert_eq!(keys(&owners.kept), ["rewritten", "named"]);
    }
}
