//! Reads a stored sink's configuration. No I/O.

use highwater_database::conversion::Rules;
use highwater_database::postgres::SchemaParameter;
use highwater_database::{ConnectionSettings, DatabaseUrl};
use highwater_pipeline_traits::connector::{Connector, is_set};
use highwater_pipeline_traits::kind::{Settings, setting};
use highwater_pipeline_traits::text::plain;
use highwater_verify::{CopyOptions, Engine};
use serde_json::Value;

pub(crate) const SINK_URL: &str = "connection.url";

pub(crate) const SINK_PASSWORD: &str = "connection.password";

/// The settings that choose which definitions are copied, and from where.
pub(crate) const LEVEL: &str = "schema.copy";
pub(crate) const SOURCE: &str = "schema.source";
pub(crate) const SOURCE_URL: &str = "schema.source.url";
pub(crate) const SOURCE_PASSWORD: &str = "schema.source.password";

/// The sink settings that give the format of target table names, in order of precedence.
pub(crate) const TABLE_FORMATS: [&str; 2] = ["table.name.format", "collection.name.format"];

/// Converts a configuration to text values.
pub(crate) fn as_settings(config: &Value) -> Settings {
    config.as_object().into_iter().flatten().map(|(key, it)| (key.clone(), plain(it))).collect()
}

/// Returns a sink's `table.name.format`, with `${topic}` and `${source.name}` replaced by the name
/// of the trail topic. Returns `None` if no format is set.
pub(crate) fn table_format(sink: &Value) -> Option<String> {
    let format =
        TABLE_FORMATS.iter().find_map(|key| sink[key].as_str().filter(|it| !it.is_empty()))?;
    let trail = sink["topics"].as_str()?;
    Some(format.replace("${topic}", &trail.replace('.', "_")).replace("${source.name}", trail))
}

/// Extracts the target database's connection settings from a SQL sink's configuration, in the same
/// way as the server does.
pub(crate) fn sink_settings(config: &Value) -> Option<ConnectionSettings> {
    let mut url = DatabaseUrl::parse(config["connection.url"].as_str()?).ok()?;
    let user = config["connection.username"].as_str().filter(|user| !user.is_empty());
    url.parameters.extend(user.map(|user| ("user".to_owned(), user.to_owned())));
    if url.user.is_empty() {
        // The mask of a password can cover the user.
        url.user = "unknown".to_owned();
    }
    ConnectionSettings::for_server(&url).ok()
}

/// Returns the host, port and database to which a SQL sink writes.
pub(crate) fn sink_address(config: &Value) -> Option<[String; 3]> {
    let settings = sink_settings(config)?;
    Some([settings.part("hostname"), settings.part("port"), &settings.database].map(str::to_owned))
}

/// Returns the connection settings of a SQL sink's target. Like the sink, it ignores the server's
/// environment.
pub(crate) fn target_settings(sink: &Settings) -> Result<ConnectionSettings, String> {
    let mut url = DatabaseUrl::parse(setting(sink, "connection.url"))?;
    let login = [
        ("connection.user", "user"),
        ("connection.username", "user"),
        ("connection.password", "password"),
    ];
    for (key, parameter) in login {
        let value = sink.get(key).filter(|value| !value.is_empty());
        url.parameters.extend(value.map(|value| (parameter.to_owned(), value.clone())));
    }
    ConnectionSettings::for_server(&url)
}

/// Returns true if a SQL sink without a name format writes all tables to the schema in its URL.
pub(crate) fn uses_url_schema(target: &ConnectionSettings) -> bool {
    target.schemas.as_ref().is_some_and(|schemas| {
        schemas.parameter != SchemaParameter::CurrentSchema
            && schemas.names().first().is_some_and(|schema| schema != "public")
    })
}

/// Makes a comparison use the sink's table names and conversion rules, and ignore the fields that
/// the sink leaves out.
pub(crate) fn configure_comparison(sink: &Connector, options: &mut CopyOptions) {
    options.base.table_format = options.base.table_format.take().or(table_format(&sink.config));
    options.rules = Rules::read(|key| sink.config[key].as_str());
    let is_mysql = sink_settings(&sink.config).is_some_and(|it| it.engine == Engine::MySql);

    // MySQL keeps the case of a table's name even without quotes.
    options.folds_names = if is_mysql {
        is_set(&sink.config, "table.name.lowercase", "true")
    } else {
        is_set(&sink.config, "quote.identifiers", "false")
    };
    options.truncates_times = is_set(&sink.config, "time.truncate.enabled", "true");

    // An item is FIELD or TOPIC:FIELD. Those for other topics are ignored.
    let prefix = format!("{}:", plain(&sink.config["topics"]));
    let fields = |key| {
        let items = sink.list(key).map(|item| item.strip_prefix(&prefix).unwrap_or(item));
        items.filter(|field| !field.contains(':')).map(str::to_owned).collect::<Vec<_>>()
    };
    options.base.ignored_columns.extend(fields("field.exclude.list"));
    options.only_columns = fields("field.include.list");
}
