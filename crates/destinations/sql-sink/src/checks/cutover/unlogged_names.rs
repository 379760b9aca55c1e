//! Proves that no rename has taken an unlogged table or column out of an exclusion or a mask (rule R10).
//!
//! The source connector follows only the renames in captured tables. So a new pipeline records the
//! names of the unlogged ones, as hashes.

use std::collections::{BTreeMap, BTreeSet};

use highwater_pipeline_traits::endpoint::{Endpoint, STATEMENT_TIMEOUT};
use highwater_pipeline_traits::error::CommandError;
use highwater_verify::{Database, Engine, TableName};

use crate::checks::stored::document::StoredDocument;
use crate::shared::sql::bookkeeping::Document;

/// Lists each column with a hash of its ids and of all the names by which a rule can match it. The
/// row of the table itself has an empty column.
const NAMES: &str = "
    SELECT nspname, relname, attname, left(encode(sha256(convert_to(ROW(c.oid, attnum, attname, ARRAY(
        WITH RECURSIVE up(id) AS (SELECT c.oid UNION SELECT inhparent FROM up JOIN pg_inherits ON inhrelid = id)
        SELECT identity FROM up, pg_identify_object(c.tableoid, id, 0) ORDER BY id))::text, 'UTF8')), 'hex'), 24)
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace, LATERAL (
        SELECT attnum, attname FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped
        UNION ALL SELECT 0, '') columns
    WHERE relkind = 'r' AND relpersistence = 'u'";

const fn names_of(sink: &str) -> StoredDocument<'_> {
    StoredDocument { document: Document::Names, sink }
}

pub(crate) async fn record(
    [source, target]: [&Endpoint; 2],
    sink: &str,
) -> Result<(), CommandError> {
    if source.engine != Engine::Postgres {
        return Ok(());
    }
    let mut source = Database::connect(source.address(), "source", STATEMENT_TIMEOUT).await?;
    let rows = source.rows(NAMES).await?;
    let hashes: Vec<_> = rows.iter().filter_map(|row| row.last()).collect();
    if hashes.is_empty() { Ok(()) } else { names_of(sink).store(target, &hashes).await }
}

/// Returns the tables that still have their recorded names, each with the columns that do.
pub(super) async fn unchanged(
    source: &mut Database,
    target: &mut Database,
    sink: &str,
) -> Result<BTreeMap<TableName, BTreeSet<String>>, CommandError> {
    let recorded: BTreeSet<String> = names_of(sink).read(target).await?.unwrap_or_default();
    let mut tables = BTreeMap::<_, BTreeSet<_>>::new();
    let rows = source.rows(NAMES).await?.into_iter().flat_map(<[String; 4]>::try_from);
    for [schema, table, column, _] in rows.filter(|[.., hash]| recorded.contains(hash)) {
        tables.entry(TableName { schema, table }).or_default().insert(column);
    }
    Ok(tables)
}
