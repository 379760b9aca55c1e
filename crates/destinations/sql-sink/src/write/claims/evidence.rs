//! Decides whether a sink may write an existing target table. A name is no proof that it may.

use highwater_connector::advice;
use highwater_connector::remedy::Action;
use sha2::{Digest as _, Sha256};

use crate::error::{Cause, Result, SinkError, code, stop};
use crate::shared::evolve::{TableMapping, placeholder_name};
use crate::shared::record::TableName;
use crate::shared::settings::{InsertMode, OVERWRITE_CONSENT, Settings, WriteMode};
use crate::shared::sql::{SinkDialect as _, Table};
use crate::shared::target::{CopyName, Offer, Offers};
use crate::shared::types::Engine;
use crate::write::session::WriteSession;
use crate::write::tables::MappingStore;

/// A source table, and the target table that it needs.
pub(crate) struct Candidate<'a> {
    /// The source table's id, or the target table's name if the source has no ids.
    pub(crate) id: &'a str,
    pub(crate) table: &'a TableName,
    /// The source table's full name.
    pub(crate) source: Option<&'a str>,
}

/// The origin of an existing table, according to the stored mappings.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Lineage {
    Own,
    /// The sink was about to create the table, or has left it after its source table was dropped.
    Vacant,
    /// Somebody has dropped the sink's copy, and created this table in its place.
    Replacement,
    /// The table only has a name that the sink has used, or a similar one.
    Unrelated,
    Unknown,
}

impl Lineage {
    fn of(mappings: &MappingStore, id: &str, table: &Table) -> Self {
        let is_live = |mapping: &TableMapping| !mapping.is_dropped || mapping.is_held;
        let is_it =
            |mapping: &&TableMapping| is_live(mapping) && mapping.recognizes(table) == Some(true);

        if let Some(mapping) =
            mappings.get(id).filter(is_it).or_else(|| mappings.iter().find(is_it))
        {
            // MySQL may ignore the case of names, so two source tables can lead to one table.
            let [own, other] = [&table.name, &mapping.table].map(ToString::to_string);
            let is_twin = own != other && own.to_lowercase() == other.to_lowercase();
            return if is_twin && mapping.id != id { Self::Unrelated } else { Self::Own };
        }

        let Some(mapping) = mappings.occupant(&table.name, "") else {
            // A table that was attached to a partitioned one may have left its emptied copy.
            let was_attached =
                mappings.get(id).is_some_and(|own| own.member.is_some() && own.table == table.name);
            return if was_attached { Self::Vacant } else { Self::Unknown };
        };
        let was_written = !mapping.columns.is_empty();
        match (mapping.recognizes(table), is_live(mapping)) {
            (Some(false), true) => Self::Replacement,
            (Some(false), false) => Self::Unrelated,
            (_, true) if was_written => Self::Own,
            _ if was_written || mapping.is_created => Self::Vacant,
            _ => Self::Unknown,
        }
    }
}

/// A sink's means of claiming tables. It caches the offers.
#[derive(Default)]
pub(crate) struct TableClaims {
    offers: Option<Offers>,
}

impl TableClaims {
    pub(super) async fn offers(&mut self, session: &mut WriteSession) -> Result<&mut Offers> {
        let offers = match self.offers.take() {
            Some(offers) => offers,
            None => session.target.offers().await?,
        };
        Ok(self.offers.insert(offers))
    }

    /// Lets the sink claim a table without a mapping that it is about to create, also after a crash.
    pub(crate) async fn announce(
        &mut self,
        session: &mut WriteSession,
        table: &TableName,
    ) -> Result<()> {
        if self.offers(session).await?.is_planned {
            self.offers = None;
            session.target.store_offer(table.to_string(), Offer::Empty).await?;
        }
        Ok(())
    }

    /// Uses up the offer of a table that the sink has begun to write, and returns it.
    pub(crate) async fn use_offer(
        &mut self,
        session: &mut WriteSession,
        table: &TableName,
    ) -> Result<Option<Offer>> {
        let offers = self.offers(session).await?;
        let offer = offers.get(table);
        session.target.use_offer(offers, table).await?;
        Ok(offer)
    }

    /// Returns true if an operator has agreed that the source replaces a table's rows.
    pub(crate) async fn has_consent(
        &mut self,
        session: &mut WriteSession,
        table: &TableName,
    ) -> Result<bool> {
        Ok(self.offers(session).await?.get(table) == Some(Offer::Rows))
    }

    /// Returns the reason that the sink must not write a candidate's table, with its remedy. Returns
    /// `None` if the table is missing, is the sink's own, or may be claimed.
    pub(crate) async fn obstacle(
        &mut self,
        session: &mut WriteSession,
        mappings: &MappingStore,
        candidate: &Candidate<'_>,
    ) -> Result<Option<SinkError>> {
        let name = candidate.table;
        let table = match session.target.describe(name).await {
            Ok(Some(table)) => table,
            Ok(None) => return Ok(None),
            Err(error) if error.cause == Cause::WrongObjectType => {
                let renaming = renaming(session.engine(), name);
                let remedy = advice!("{}; or rename it: <sql>{renaming}</sql>", error.remedy);
                return Ok(Some(error.with_remedy(remedy)));
            }
            Err(error) => return Err(error),
        };

        let lineage = Lineage::of(mappings, candidate.id, &table);
        if lineage == Lineage::Own
            || self.may_claim(session, mappings, candidate, &table, lineage).await?
        {
            return Ok(None);
        }

        // An apply may have stored an offer since, or another task may have written the table.
        self.offers = None;
        session.target.end_prefetch().await?;
        if self.may_claim(session, mappings, candidate, &table, lineage).await? {
            return Ok(None);
        }

        let incarnation = session.target.incarnation(&table).await?;
        let code = consent_code(candidate, &incarnation);
        if !session.settings.consented_tables.contains(&code) {
            return Ok(Some(unclaimed(&session.settings, name, &code)));
        }

        // The consent must outlast the setting, which the next consent or apply can replace.
        session.target.store_offer(name.to_string(), Offer::Rows).await?;
        self.offers = None;
        Ok(None)
    }

    async fn may_claim(
        &mut self,
        session: &mut WriteSession,
        mappings: &MappingStore,
        candidate: &Candidate<'_>,
        table: &Table,
        lineage: Lineage,
    ) -> Result<bool> {
        let name = candidate.table;
        let is_name_evidence = matches!(lineage, Lineage::Unknown | Lineage::Vacant);
        if is_name_evidence
            && (session.target.remembers(name).await?
                || session.target.copy_state(name).await?.is_written
                || lineage == Lineage::Unknown && session.schema_store().manages(name).await?)
        {
            return Ok(true);
        }

        let offers = self.offers(session).await?;
        let offer = offers.get(name);
        let is_plain = !offers.is_planned;
        // A stored way back was given the old database's tables, also those that it has not written yet.
        let is_adopted = !offers.has_offers && offers.is_exempt && session.settings.adopts_tables;
        if matches!(offer, Some(Offer::Rows | Offer::Own))
            || is_name_evidence && is_adopted
            || is_plain && (offers.is_exempt || writes_existing_tables(&session.settings))
        {
            return Ok(true);
        }

        let copy = CopyName { table: name.clone(), source: candidate.source.map(str::to_owned) };
        let writers = session.target.writers_of(name, &copy).await?;
        // `MergeGuard` protects the rows of the table's other writers.
        if is_name_evidence && !session.settings.deletes_rows() && !writers.is_empty() {
            return Ok(true);
        }

        // A plain connector has no apply, and a sink that creates no table needs the operator's.
        let may_be_empty = offer == Some(Offer::Empty)
            || matches!(lineage, Lineage::Vacant | Lineage::Replacement)
            || is_plain
            || !session.settings.creates_tables;
        let is_free = writers.iter().all(|writer| writer.may_be_predecessor);
        if may_be_empty && is_free && !session.has_rows(table).await? {
            return Ok(true);
        }

        // The rows of a partition are those of its partitioned table.
        let ancestors = session.target.ancestors(name).await?;
        let mut markers =
            mappings.iter().filter(|it| !it.is_dropped).filter_map(|it| it.marker.as_ref());
        Ok(markers.any(|it| it.scope == table.marker.scope && ancestors.contains(&it.table)))
    }
}

/// Returns true if a plain connector's purpose is to write tables that have rows. That holds for one
/// that only appends, and for one that continues the work of Debezium's or Confluent's sink.
fn writes_existing_tables(settings: &Settings) -> bool {
    let inserts = settings.insert_mode == InsertMode::Insert && !settings.deletes;
    let appends = settings.write_mode == WriteMode::History || inserts && !settings.truncates;
    appends || settings.trusts_group && !settings.sweeps
}

/// Returns the value of [`OVERWRITE_CONSENT`] that covers this table for this source table, and no
/// later one of either name (rule R15).
fn consent_code(candidate: &Candidate<'_>, incarnation: &str) -> String {
    let Candidate { id, table, .. } = candidate;
    let digest = Sha256::digest(format!("{id}\0{table}\0{incarnation}"));
    // A comma would divide the item of the list, and spaces at its ends would be removed.
    let label = table.table.replace(|it: char| it == ',' || it.is_whitespace(), "_");
    format!("{label}:{}", base16ct::lower::encode_string(&digest[..4]))
}

/// Returns the statement that frees the name of a table or a view.
fn renaming(engine: Engine, name: &TableName) -> String {
    let aside = TableName { table: placeholder_name(&name.table, ""), ..name.clone() };
    match engine {
        Engine::Postgres => engine.renaming(name, &aside).join("; "),
        Engine::MySql => {
            format!("RENAME TABLE {} TO {}", engine.qualified(name), engine.qualified(&aside))
        }
    }
}

/// Returns true if an item of [`OVERWRITE_CONSENT`] is meant for the table whose code is `code`.
fn is_meant_for(item: &str, name: &TableName, code: &str) -> bool {
    let [given, wanted] = [item, code].map(|it| it.rsplit_once(':').map_or(it, |(label, _)| label));
    given == wanted || given == name.to_string()
}

fn unclaimed(settings: &Settings, name: &TableName, code: &str) -> SinkError {
    let mut what =
        format!("the target has another table named {name}, which this sink has not claimed");
    if settings.consented_tables.iter().any(|item| is_meant_for(item, name, code)) {
        what = format!("{what}, and {OVERWRITE_CONSENT} names it without its current code");
    }

    let remedy = advice!(
        "to keep that table, exclude the source's, or run <sql>{}</sql> in the target; to let the source \
         replace its rows, run {}",
        renaming(settings.engine(), name),
        Action::set(OVERWRITE_CONSENT, code)
    );
    stop(code::TABLE, what, remedy)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::sql::Marker;
    use crate::write::test_support::{mapping, settings, table, table_name};

    fn recreated(name: &str) -> Table {
        Table { marker: Marker { scope: String::new(), table: "new".to_owned() }, ..table(name) }
    }

    #[test]
    fn only_a_marker_or_a_live_mapping_proves_that_a_table_is_the_sinks() {
        let lineage = |own, table: Table| Lineage::of(&MappingStore::of([own]), "2", &table);
        let live = mapping("1", "notes");
        let dropped = TableMapping { is_dropped: true, ..live.clone() };
        let unmarked = TableMapping { marker: None, ..live.clone() };
        let announced = TableMapping { columns: Vec::new(), is_created: true, ..unmarked.clone() };

        assert_eq!(lineage(live.clone(), table("notes")), Lineage::Own);
        assert_eq!(lineage(unmarked, recreated("notes")), Lineage::Own);
        assert_eq!(lineage(live.clone(), table("users")), Lineage::Unknown);
        assert_eq!(lineage(live, recreated("notes")), Lineage::Replacement);
        assert_eq!(lineage(announced, table("notes")), Lineage::Vacant);
        assert_eq!(lineage(dropped.clone(), table("notes")), Lineage::Vacant);
        assert_eq!(lineage(dropped, recreated("notes")), Lineage::Unrelated);
    }

    #[test]
    fn a_name_in_another_case_is_not_the_copy_of_a_second_source_table() {
        let mappings = MappingStore::of([mapping("1", "notes")]);
        let twin = Table { name: table_name("Notes"), ..table("notes") };

        assert_eq!(Lineage::of(&mappings, "1", &twin), Lineage::Own);
        assert_eq!(Lineage::of(&mappings, "2", &twin), Lineage::Unrelated);
    }

    #[test]
    fn a_consent_covers_neither_a_later_table_nor_a_later_source_table() {
        let table = table_name("my, notes");
        let code = |id, incarnation| {
            consent_code(&Candidate { id, table: &table, source: None }, incarnation)
        };

        assert!(code("1", "a").starts_with("my__notes:"));
        assert_ne!(code("1", "a"), code("1", "b"));
        assert_ne!(code("1", "a"), code("2", "a"));
    }

    #[test]
    fn a_consent_without_the_current_code_is_reported() {
        let is_reported = |given| {
            let settings = settings(&[(OVERWRITE_CONSENT, given)]);
            let error = unclaimed(&settings, &table_name("notes"), "notes:5f0c1e7a");
            error.what.contains(OVERWRITE_CONSENT)
        };

        assert!(is_reported("notes") && is_reported("users,notes:00000000"));
        assert!(!is_reported("") && !is_reported("users:5f0c1e7a"));
    }

    #[test]
    fn a_marker_may_follow_the_owners_comment() {
        for (comment, expected) in [
            ("highwater:1f", ("", "highwater:1f")),
            ("my notes highwater:1f", ("my notes", "highwater:1f")),
            ("filled by highwater:", ("filled by highwater:", "")),
            ("", ("", "")),
        ] {
            assert_eq!(Marker::split_comment(comment), expected);
        }
    }

    #[test]
    fn a_plain_connector_that_can_change_rows_needs_a_claim() {
        assert!(writes_existing_tables(&settings(&[("write.mode", "history")])));
        assert!(!writes_existing_tables(&settings(&[])));
        assert!(!writes_existing_tables(&settings(&[("insert.mode", "insert")])));
        assert!(!writes_existing_tables(&settings(&[("delete.enabled", "false")])));
    }
}
