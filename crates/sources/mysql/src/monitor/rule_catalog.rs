//! Reads the facts with which new rules of streams and webhooks are checked.

use highwater_cdc::encode::json_type;
use highwater_cdc::rules::{OldValues, SourceCatalog, SourceColumn};
use highwater_cdc::schema::LogicalType;
use highwater_cdc::source::Name as _;
use highwater_connector::Dialect;
use highwater_database::mysql::Flavor;
use highwater_database::{Engine, TakesEffect};

use crate::catalog::{self, DictionaryLookup, Variables};
use crate::error::Result;
use crate::preflight::server_settings::service;
use crate::settings::Settings;

pub(crate) async fn read(settings: &Settings) -> Result<SourceCatalog> {
    let mut session = settings.login.connect().await?;
    let variables = Variables::read(&mut session).await?;
    let mut tables = catalog::tables(&mut session, variables.folds_case()).await?;
    tables.retain(|(name, is_table)| *is_table && settings.filter.matches(name));
    let names: Vec<_> = tables.iter().map(|(name, _)| name).collect();
    let mut definitions = catalog::definitions(&mut session, &names, false).await?;
    let mut found = SourceCatalog::default();
    let rules = &settings.shared.options.columns;
    let row_image = variables.get("binlog_row_image");
    let full_image = match service(&mut session, &variables, &settings.login.host).await? {
        Some(service) => {
            format!(
                "-- {}",
                service.set(Engine::MySql, "binlog_row_image", "FULL", TakesEffect::AtOnce)
            )
        }
        None => "SET GLOBAL binlog_row_image = 'FULL'".to_owned(),
    };
    for name in names {
        let lookup = match definitions.remove(name) {
            Some(lookup) => lookup,
            None => catalog::listed_definition(&mut session, name).await?,
        };
        let DictionaryLookup::Table(table) = lookup else { continue };
        let columns = table.visible().map(|own| {
            let mut schema = own.schema(settings.is_bigint_precise);
            let is_date =
                matches!(schema.logical_type, LogicalType::Date | LogicalType::Timestamp { .. });
            rules.types.apply(&[name.plain()], &mut schema, || own.declared_type());
            let mut column =
                SourceColumn::new(&own.name, &own.sql_type, table.key.contains(&own.name));
            match session.flavor {
                Flavor::MySql => column.set_database(Dialect::MySql),
                Flavor::MariaDb => column.set_mariadb(),
            }
            column.described.json_type =
                json_type(&schema.logical_type, settings.shared.modes.as_ref()).into();
            column.has_null_like_values = is_date && !own.is_nullable;
            column.may_be_omitted = row_image != "NOBLOB" || is_stored_as_blob(&own.sql_type);
            column.apply(rules, &[name.plain()]);
            column
        });
        found.tables.insert(name.to_string(), columns.collect());
        if matches!(row_image, "MINIMAL" | "NOBLOB") {
            let sql = Some(full_image.clone());
            found.old_values.push(OldValues { table: name.to_string(), sql });
        }
    }
    Ok(found)
}

/// Returns true for the types whose unchanged values `binlog_row_image=NOBLOB` omits.
fn is_stored_as_blob(sql_type: &str) -> bool {
    const ENDINGS: [&str; 9] = [
        "blob",
        "text",
        "json",
        "vector",
        "geometry",
        "point",
        "linestring",
        "polygon",
        "collection",
    ];

    let name = sql_type.split(['(', ' ']).next().unwrap_or_default();
    ENDINGS.iter().any(|ending| name.ends_with(ending))
}
