//! Generates the configuration reference's key tables from the key definitions.
//!
//! `HIGHWATER_WRITE_DOCS=1 cargo test -p highwater reference` writes them into
//! `docs/reference/configuration.md`. Without the variable, the tests compare the page with the
//! code.

use std::path::{Path, PathBuf};

use highwater_cdc::debezium::keys::{IGNORED, Ignored, RESTRICTED, Restricted, unimplemented};
use highwater_connector::{ConfigKey, SinkConnector as _, SourceConnector as _};
use highwater_storage::{TOPIC_SETTINGS, TopicSetting};
use highwater_worker::{CLIENT_SETTINGS, ClientSettings, OverrideHandling};

use super::key_tables::{IGNORED_PREFIX, defaults_table, group_names, is_listed, table, without};

fn page() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/configuration.md")
}

/// Replaces the text between the begin and end markers of `name` with `table`.
pub(crate) fn with_section(page: &str, name: &str, table: &str) -> String {
    let begin = format!("<!-- begin {name} -->\n");
    let end = format!("<!-- end {name} -->");
    let (before, rest) = page.split_once(&begin).expect("the page has the mark");
    let (_, after) = rest.split_once(&end).expect("the page has the end mark");
    format!("{before}{begin}\n{table}\n{end}{after}")
}

/// Asserts that a generated file is up to date, or rewrites it if `HIGHWATER_WRITE_DOCS` is set.
pub(crate) fn holds(path: &Path, fresh: &str) {
    if std::env::var_os("HIGHWATER_WRITE_DOCS").is_some() {
        std::fs::write(path, fresh).expect("the reference can be written");
        return;
    }
    let written = std::fs::read_to_string(path).unwrap_or_default();
    let path = path.display();
    assert!(
        written == fresh,
        "{path}: run HIGHWATER_WRITE_DOCS=1 cargo test -p highwater reference"
    );
}

/// Returns the table of topic settings.
fn topic_table() -> String {
    let row = |setting: &TopicSetting| {
        let default = match setting.default {
            "" => "empty".to_owned(),
            "9223372036854775807" => "no bound".to_owned(),
            default => format!("`{default}`"),
        };
        format!("| `{}` | {default} | {} |\n", setting.name, setting.about)
    };
    let rows: String = TOPIC_SETTINGS.iter().map(row).collect();
    format!("| key | default | what it does |\n|---|---|---|\n{rows}")
}

/// Returns the Markdown table of the Kafka client settings that a connector may override.
fn honoured_table() -> String {
    let keys = [highwater_worker::worker_keys(), highwater_worker::sink_keys()].concat();
    let is_honoured = |key: &&ConfigKey| {
        let parted = key.name.split_once(".override.");
        parted.is_some_and(|(client, setting)| !is_sorted(client, setting))
    };
    defaults_table(&keys.iter().filter(is_honoured).cloned().collect::<Vec<_>>())
}

/// Returns true if a client setting is listed as having no effect or as rejected.
fn is_sorted(client: &str, setting: &str) -> bool {
    let of = |group: &&ClientSettings| group.clients.iter().any(|each| each.name() == client);
    CLIENT_SETTINGS.iter().filter(of).any(|group| group.names.contains(&setting))
}

/// Returns the table of Kafka client settings that have no effect, or of those that are rejected.
fn client_table(fate: OverrideHandling) -> String {
    let coded = |texts: &[&str]| {
        let code =
            |text: &&str| if text.is_empty() { "empty".to_owned() } else { format!("`{text}`") };
        texts.iter().map(code).collect::<Vec<_>>().join(", ")
    };
    let mut previous_reason = "";
    let row = |group: &ClientSettings| {
        let reason = if group.reason == previous_reason { "as above" } else { group.reason };
        previous_reason = group.reason;
        let clients: Vec<_> = group.clients.iter().map(|client| client.name()).collect();
        let names = coded(group.names);
        let met = coded(group.met);
        format!("| {names} | {} | {met} | {reason} |\n", clients.join(", "))
    };
    let rows: String = CLIENT_SETTINGS.iter().filter(|group| group.fate == fate).map(row).collect();
    let head = match fate {
        OverrideHandling::WithoutEffect => {
            "| setting | clients | values that match the actual behavior | why it has no effect |"
        }
        OverrideHandling::Refused => {
            "| setting | clients | accepted values | why other values are rejected |"
        }
    };
    format!("{head}\n|---|---|---|---|\n{rows}")
}

#[test]
fn client_overrides_reference_matches_the_code() {
    let page = page().with_file_name("client-overrides.md");
    let text = std::fs::read_to_string(&page).expect("the reference is there");
    let fresh = with_section(&text, "honoured", &honoured_table());
    let fresh =
        with_section(&fresh, "without effect", &client_table(OverrideHandling::WithoutEffect));
    let fresh = with_section(&fresh, "refused", &client_table(OverrideHandling::Refused));
    holds(&page, &fresh);
}

/// Returns two lists of Debezium PostgreSQL configuration keys: those for which Highwater accepts
/// only some values, and those that it ignores.
fn debezium_classes() -> (Vec<Restricted>, Vec<Ignored>) {
    let (restricted, ignored) = highwater_postgres::UNIMPLEMENTED_KEYS;
    ([restricted, RESTRICTED].concat(), [ignored, IGNORED].concat())
}

fn implemented(
    keys: &[ConfigKey],
    (restricted, ignored): (&[Restricted], &[Ignored]),
) -> Vec<ConfigKey> {
    let others = unimplemented(&[restricted, RESTRICTED].concat(), &[ignored, IGNORED].concat());
    let is_same = |key: &ConfigKey, other: &ConfigKey| {
        (key.name, key.documentation) == (other.name, other.documentation)
    };
    keys.iter().filter(|key| !others.iter().any(|other| is_same(key, other))).cloned().collect()
}

#[test]
fn debezium_keys_reference_matches_the_code() {
    let (restricted, ignored) = debezium_classes();
    holds_unimplemented("debezium-keys.md", (&restricted, &ignored));
}

#[test]
fn the_mysql_and_sql_server_pages_list_their_unimplemented_keys() {
    holds_unimplemented("debezium-keys-mysql.md", highwater_mysql::UNIMPLEMENTED_KEYS);
    holds_unimplemented("debezium-keys-sqlserver.md", highwater_sqlserver::UNIMPLEMENTED_KEYS);
}

fn holds_unimplemented(name: &str, (restricted, ignored): (&[Restricted], &[Ignored])) {
    let quoted =
        |names: &[&str]| names.iter().map(|it| format!("`{it}`")).collect::<Vec<_>>().join(", ");
    let rejected = restricted.iter().map(|(key, values, why)| {
        let values = if values.is_empty() { "none".to_owned() } else { quoted(values) };
        (*key, format!("{values} | {why}"))
    });
    let rejected = group_names(rejected)
        .into_iter()
        .map(|group| format!("| {} | {} |\n", group.names, group.text));
    let rejected = format!(
        "| key | accepted values | reason and alternative |\n|---|---|---|\n{}",
        rejected.collect::<String>()
    );
    let ignored: String = ignored
        .iter()
        .map(|(keys, why)| {
            format!("| {} | {} |\n", quoted(keys), why.trim_start_matches(IGNORED_PREFIX))
        })
        .collect();
    let path = page().with_file_name(name);
    let fresh = with_section(
        &std::fs::read_to_string(&path).expect("the page is there"),
        "rejected",
        &rejected,
    );
    holds(
        &path,
        &with_section(&fresh, "ignored", &format!("| keys | reason |\n|---|---|\n{ignored}")),
    );
}

/// Writes the database sources' key tables into the reference page. A key that the sources define
/// identically is listed once.
fn with_database_sources(page: &str) -> String {
    let postgres = implemented(
        highwater_postgres::PostgresConnector::new().config().keys(),
        highwater_postgres::UNIMPLEMENTED_KEYS,
    );
    let mysql = implemented(
        highwater_mysql::MySqlConnector::default().config().keys(),
        highwater_mysql::UNIMPLEMENTED_KEYS,
    );
    let sqlserver = implemented(
        highwater_sqlserver::SqlServerConnector::default().config().keys(),
        highwater_sqlserver::UNIMPLEMENTED_KEYS,
    );
    let oracle = highwater_oracle::settings::definition();

    let common = highwater_cdc::debezium::keys::common();
    let mut except_oracle = without(&postgres, &common);
    except_oracle.retain(|key| is_listed(key, &mysql) && is_listed(key, &sqlserver));
    let own = |keys: &[ConfigKey]| table(&without(&without(keys, &common), &except_oracle));

    let page = with_section(page, "database keys", &table(&common));
    let page = with_section(&page, "database keys except oracle", &table(&except_oracle));
    let page = with_section(&page, "postgres keys", &own(&postgres));
    let page = with_section(&page, "mysql keys", &own(&mysql));
    let page = with_section(&page, "sqlserver keys", &own(&sqlserver));
    with_section(&page, "oracle keys", &table(&without(oracle.keys(), &common)))
}

#[test]
fn configuration_reference_matches_the_code() {
    let page_text = std::fs::read_to_string(page()).expect("the reference is there");
    let server = crate::settings::definition();
    let fresh = with_section(&page_text, "server keys", &table(server.keys()));
    let fresh = with_section(&fresh, "worker keys", &table(&highwater_worker::worker_keys()));
    let fresh = with_section(&fresh, "record keys", &table(&highwater_worker::record_keys()));
    let fresh = with_section(&fresh, "sink keys", &table(&highwater_worker::sink_keys()));
    let fresh = with_database_sources(&fresh);
    let sql_sink = highwater_sql_sink::SqlSinkConnector::new();
    let fresh = with_section(&fresh, "sql sink keys", &table(sql_sink.config().keys()));
    let allowed =
        highwater_connector::AllowedPaths::new(highwater_pipeline_traits::host::ALLOWED_PATHS, []);
    let source = highwater_file::FileSourceConnector::new(allowed.clone());
    let instances = highwater_servicenow::Instances::new(allowed.clone());
    let reading = highwater_servicenow::ServiceNowSource::new(instances.clone());
    let trail = highwater_servicenow::trail_source(instances.clone());
    let writing = highwater_servicenow::ServiceNowSink::new(instances);
    let reading = reading.config().keys();
    let writing = writing.config().keys();
    let shared =
        reading.iter().zip(writing).take_while(|(one, other)| one.name == other.name).count();
    let fresh = with_section(&fresh, "servicenow keys", &table(&reading[..shared]));
    let mut own = trail.config().keys().to_vec();
    own.retain(|key| reading[..shared].iter().all(|other| other.name != key.name));
    let fresh = with_section(&fresh, "servicenow trail keys", &table(&own));
    let fresh = with_section(&fresh, "servicenow source keys", &table(&reading[shared..]));
    let fresh = with_section(&fresh, "servicenow sink keys", &table(&writing[shared..]));
    let no_urls = highwater_iceberg::Allowed::new(allowed.clone(), |_| Err(String::new()));
    let iceberg = highwater_iceberg::IcebergSink::new(no_urls);
    let fresh = with_section(&fresh, "iceberg sink keys", &table(iceberg.config().keys()));
    let kafka = highwater_kafka_sink::definition();
    let fresh = with_section(&fresh, "kafka sink keys", &table(kafka.keys()));
    let fresh = with_store_keys(&fresh);
    let sink = highwater_file::FileSinkConnector::new(allowed);
    let fresh = with_section(&fresh, "file source keys", &table(source.config().keys()));
    let fresh = with_section(&fresh, "file sink keys", &table(sink.config().keys()));
    let http = highwater_http_sink::HttpSink::new(Default::default());
    let fresh = with_section(&fresh, "http sink keys", &table(http.config().keys()));
    let documents = table(highwater_http_sink::DOCUMENT_KEYS);
    let fresh = with_section(&fresh, "document webhook keys", &documents);
    let fresh = with_section(&fresh, "topic keys", &topic_table());
    holds(&page(), &fresh);
}

/// Lists the own keys of each cache and search store, and then those that they share.
fn with_store_keys(page: &str) -> String {
    use highwater_keyed_sink::kind::{StoreKind as _, definition};
    use highwater_redis_sink::RedisKind;

    let own = [
        RedisKind::PROFILE.keys,
        highwater_opensearch::OpenSearchKind::PROFILE.keys,
        highwater_meilisearch::MeilisearchKind::PROFILE.keys,
    ];
    let mut keys = own.concat();
    let all = definition::<RedisKind>();
    let shared = all.keys().iter().filter(|key| own[0].iter().all(|it| it.name != key.name));
    keys.extend(shared.cloned());
    keys.push(highwater_documents::KEY);
    with_section(page, "store keys", &table(&keys))
}
