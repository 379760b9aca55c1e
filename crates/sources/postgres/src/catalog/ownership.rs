//! Records which connector created a publication, and drops the publication with its pipeline.
//!
//! The record is the publication's comment, so it cannot outlive the publication or be lost with a
//! data folder.

use highwater_connector::{ConnectorError, SourceObject};
use highwater_database::standard_literal;

use super::Catalog;
use crate::error::drop_statement;
use crate::name::quoted;
use crate::settings::{Adopt, Settings};

/// SQL query for the comment of the publication `$1`, and whether any slot is streaming it.
///
/// A walsender's query text lists its publications. The deleted connector's own slot no longer exists.
const COMMENT_AND_USE: &str = "
    SELECT obj_description(oid, 'pg_publication'), EXISTS (
        SELECT FROM pg_stat_activity a JOIN pg_replication_slots s ON s.active_pid = a.pid
        WHERE s.database = current_database() AND a.query LIKE '%publication_names%'
          AND pubname = ANY (regexp_split_to_array(a.query, '[''\", ]+')))
    FROM pg_publication WHERE pubname = $1";

pub(super) fn comment(settings: &Settings) -> String {
    format!("Created by Highwater for replication slot {}", settings.slot)
}

/// Returns the statement that records a new publication as this connector's.
pub(crate) fn claim_statement(settings: &Settings) -> String {
    let name = quoted(&settings.publication);
    let comment = standard_literal(&comment(settings));
    format!("COMMENT ON PUBLICATION {name} IS {comment}")
}

fn publication(settings: &Settings) -> SourceObject {
    let name = &settings.publication;
    SourceObject::new(format!("publication {name}"), format!("DROP PUBLICATION {}", quoted(name)))
}

/// Returns the connector's slot and publication.
pub(crate) fn objects(settings: &Settings) -> Vec<SourceObject> {
    let name = &settings.slot;
    let mut slot = SourceObject::new(format!("replication slot {name}"), drop_statement(name));
    slot.is_position = true;
    slot.is_adopted = matches!(settings.adopt, Adopt::Stream);
    vec![slot, publication(settings)]
}

impl Catalog {
    /// Drops the publication if this connector created it and nobody streams it. Returns the
    /// publication if it remains.
    pub(crate) async fn drop_own_publication(
        &self,
        settings: &Settings,
    ) -> Result<Option<SourceObject>, ConnectorError> {
        let doing = "dropping the publication";
        let Some(row) = self.rows(doing, COMMENT_AND_USE, &[&settings.publication]).await?.pop()
        else {
            return Ok(None);
        };
        let is_own = row.try_get::<_, String>(0).is_ok_and(|text| text == comment(settings));
        let publication = publication(settings);
        if !is_own || row.get::<_, bool>(1) {
            return Ok(Some(publication));
        }
        self.statement(doing, &publication.sql).await.map(|()| None)
    }
}
