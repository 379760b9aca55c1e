//! Supplies the constants that the definitions of a copy with a mask or a `where` may have.

use super::read_only;
use super::reader::CatalogSession;
use super::shaped::literals::Constants;
use super::shaped::review::{Reviewed, digest};
use crate::error::Result;
use crate::shared::record::TableName;
use crate::shared::settings::Settings;
use crate::shared::types::Engine;

/// Lists the texts of the definitions that users have created in PostgreSQL.
const POSTGRES_DEFINITIONS: &str = "SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef
    UNION SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE contype IN ('c', 'x') AND oid >= 16384
    UNION SELECT pg_get_indexdef(indexrelid) FROM pg_index WHERE indexrelid >= 16384
    UNION SELECT pg_get_ruledef(oid) FROM pg_rewrite WHERE oid >= 16384
    UNION SELECT pg_get_functiondef(oid) FROM pg_proc WHERE prokind IN ('f', 'p') AND oid >= 16384
    UNION SELECT typdefault FROM pg_type WHERE typdefault IS NOT NULL";

const MYSQL_TABLES: &str = "SELECT table_name FROM information_schema.tables
    WHERE table_schema = DATABASE() AND table_type = 'BASE TABLE'";

/// Returns the result of the last review. A sink that no plan has reviewed keeps the constants
/// that its target has.
pub(super) async fn constants(settings: &Settings) -> Result<&Reviewed> {
    static NONE: Reviewed = Reviewed::new();

    let spec = settings.selection.shape().spec();
    if !spec.has_masks() && !spec.has_filters() {
        return Ok(&NONE);
    }
    Box::pin(settings.schema_copy.reviewed.get_or_try_init(|| in_target(settings))).await
}

/// Returns the digests of the constants in the target's definitions, which are no secret from it.
pub(super) async fn in_target(settings: &Settings) -> Result<Reviewed> {
    let mut session = read_only(&settings.current_address().await, "target").await?;
    let mut reader = CatalogSession::Separate(&mut session);
    let engine = reader.engine();
    let definitions = match engine {
        Engine::Postgres => reader.rows(POSTGRES_DEFINITIONS).await?.concat(),
        Engine::MySql => mysql_definitions(&mut reader).await?,
    };
    let constants = definitions.iter().flat_map(|sql| Constants::of(engine, sql).all());
    Ok(constants.map(|it| digest(&it)).collect())
}

async fn mysql_definitions(reader: &mut CatalogSession<'_>) -> Result<Vec<String>> {
    let names = reader.rows(MYSQL_TABLES).await?.concat();
    let names: Vec<_> = names.into_iter().map(|table| TableName { schema: None, table }).collect();
    let mut catalog = reader.empty_catalog().await?;
    reader.fill(&mut catalog, &names).await?;

    let mut all: Vec<_> = reader.others().await?.into_iter().map(|it| it.definition).collect();
    for table in catalog.tables {
        all.extend(table.objects.into_iter().map(|it| it.definition));
        let columns = table.columns.into_iter();
        all.extend(columns.flat_map(|it| [it.default, it.generated, it.other_clauses]));
    }
    Ok(all)
}
