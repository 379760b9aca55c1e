//! Derives the source connector's configuration from the arguments of `highwater capture` or
//! `highwater replicate`. No I/O.

use std::collections::BTreeMap;

use highwater_cdc::filter::{as_required, is_optional_column};
use highwater_connector::remedy::Action;
use highwater_connector::{UrlForm, UrlSettings, advice, patterns};
use highwater_database::{unwrapped_url, url_scheme};
use highwater_pipeline_traits::endpoint::invalid_url;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::Kinds;
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::remedy;
use highwater_pipeline_traits::remedy::{Choice, RENAME, Remedy};
use highwater_pipeline_traits::text::safe;
use serde_json::{Map, Value};

use super::lists::{self, Revealed};
use super::spelling::{Spelling, column_pattern};

pub(crate) const EXCLUDED_COLUMNS: &str = "column.exclude.list";
pub(crate) const TABLES: &str = "table.include.list";
pub(crate) const EXCLUDED_TABLES: &str = "table.exclude.list";
pub(crate) const TRAIL: &str = "topic.prefix";
const RETENTION_POLICY: &str = "trail.retention.policy";

/// A stream's name has at most this many characters.
pub(crate) const MAX_NAME: usize = 32;

/// The operator's description of a source. It has no `Debug`, because the URL can hold a password.
#[derive(Clone, Default)]
pub struct SourceRequest {
    /// The database's URL.
    pub url: String,
    /// The tables. Empty means all, or those of an earlier run.
    pub tables: Vec<String>,
    /// The tables to leave out, besides those of an earlier run.
    pub exclude_tables: Vec<String>,
    /// The columns that never leave the source connector.
    pub exclude_columns: Vec<String>,
    /// The columns that an earlier run excluded, and that are captured from now on.
    pub reveal_columns: Vec<String>,
    /// The pipeline's name. The default is the database's.
    pub name: Option<String>,
    /// Further settings of the connector.
    pub settings: Map<String, Value>,
    /// Whether the connector may write one topic per table instead of a trail.
    pub allows_table_topics: bool,
}

/// The name and settings of the source connector to create or update, derived from the command-line
/// arguments.
pub(crate) struct SourceConfigBuilder {
    pub(crate) name: String,
    pub(crate) database: String,
    pub(crate) form: &'static dyn UrlForm,
    /// The connector settings that the user gave. They override the settings of an existing
    /// connector.
    pub(crate) given: Map<String, Value>,
    /// Whether `--exclude-columns` is given.
    pub(crate) excludes_columns: bool,
    /// Whether `--exclude-tables` is given.
    pub(crate) excludes_tables: bool,
    pub(super) revealed: Vec<Revealed>,
    /// The last check's sentences about selected tables and columns that are not delivered.
    pub(crate) left_out: Vec<String>,
    /// Default connector settings, used only when the connector is new.
    defaults: BTreeMap<String, String>,
    /// Whether the arguments select tables or databases. If so, that selection replaces the
    /// selection of an existing connector.
    has_selection: bool,
    /// The table include list for `--tables` as release 0.2.0 built it, which ignored the schema in
    /// the URL. An existing connector with exactly this list keeps it.
    plain_tables: Option<Value>,
}

impl SourceConfigBuilder {
    pub(crate) fn new(
        request: &SourceRequest,
        kinds: &Kinds,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, CommandError> {
        let form = kinds.source(&request.url)?;
        let UrlSettings { database, connection: mut keys, has_several_databases } =
            form.settings(unwrapped_url(&request.url), environment).map_err(|cause| {
                invalid_url("database", &cause).remedy(format!("write it as {}", form.syntax()))
            })?;
        let tables_key = form.key(TABLES);
        let name = request.name.clone().unwrap_or_else(|| name_for(&database));
        if name != name_for(&name) {
            let what = format!(
                "the name must be 2 to {MAX_NAME} letters, digits, - or _, and start with a letter"
            );
            let advice = Remedy::either("use --name ", "use the name ")
                .in_file("use the name ")
                .then(name_for(&name));
            return Err(CommandError::usage(what).remedy(advice));
        }

        if has_several_databases {
            if !request.allows_table_topics {
                let what = "the URL lists several databases, but a trail holds one";
                return Err(CommandError::usage(what).remedy(
                    "run this command once for each database; or, for one connector with per-table \
                     topics, add --print and pass the output to highwater connector create --file",
                ));
            }
            keys.insert("topic.routing".to_owned(), "table".to_owned());
        }

        let spelling = Spelling::new(form, &database, &request.url, environment);
        let tables = spelling.qualified(&request.tables);
        let mut lists = BTreeMap::from_iter(table_lists(form, &database, &tables)?);
        // The tables of the URL's schema are only a default.
        let schema_tables = request.tables.is_empty().then(|| lists.remove(tables_key)).flatten();
        keys.extend(lists);

        let mut unqualified_lists = table_lists(form, &database, &request.tables)?.into_iter();
        let plain_tables =
            unqualified_lists.find(|(key, _)| key == tables_key).map(|(_, list)| list.into());
        let mut given: Map<_, _> =
            keys.into_iter().map(|(key, value)| (key, value.into())).collect();
        let extra_settings = request.settings.clone();
        let has_selection = !request.tables.is_empty()
            || [tables_key, form.database_key()]
                .iter()
                .any(|key| extra_settings.contains_key(*key));
        let plain_tables = plain_tables.filter(|_| !extra_settings.contains_key(tables_key));

        let table_pattern = |table: &str| spelling.table(table);
        let excludes_tables = !request.exclude_tables.is_empty();
        if excludes_tables {
            let list = excluded_tables(request, form, table_pattern)?;
            given.insert(form.key(EXCLUDED_TABLES).to_owned(), list.into());
        }

        let excludes_columns = !request.exclude_columns.is_empty();
        if excludes_columns {
            given.insert(
                EXCLUDED_COLUMNS.to_owned(),
                excluded_columns(request, form, table_pattern)?.into(),
            );
        }

        given.extend(extra_settings);
        let revealed = revealed_columns(request, &given, table_pattern)?;
        if !writes_trail(&given) && !request.allows_table_topics {
            return Err(CommandError::usage(
                "this command reads a trail, so topic.routing must be trail",
            )
            .remedy(
                "pass the output of highwater capture --print to highwater connector create --file",
            ));
        }

        let mut defaults =
            BTreeMap::from([("connector.class".to_owned(), url_scheme(&request.url))]);
        defaults.extend(form.defaults(&name));
        if writes_trail(&given) {
            defaults.insert(RETENTION_POLICY.to_owned(), "readers".to_owned());
        }

        defaults.extend(["name", form.key(TRAIL)].map(|key| (key.to_owned(), name.clone())));
        // A table include list cannot be combined with an exclude list.
        defaults.extend(schema_tables.map(|list| match given.contains_key(EXCLUDED_TABLES) {
            true => ("schema.include.list".to_owned(), list.replace(r"\..*", "")),
            false => (tables_key.to_owned(), list),
        }));
        Ok(Self {
            name,
            database,
            form,
            given,
            excludes_columns,
            excludes_tables,
            revealed,
            left_out: Vec::new(),
            defaults,
            has_selection,
            plain_tables,
        })
    }

    /// Describes a connector whose complete configuration the caller has, for its checks and its
    /// start. The columns that `config` excludes count as named by the operator.
    pub(crate) fn of_connector(name: &str, form: &'static dyn UrlForm, config: &Value) -> Self {
        let excluded = config.get(EXCLUDED_COLUMNS).cloned();
        Self {
            name: name.to_owned(),
            database: String::new(),
            form,
            given: Map::from_iter(excluded.map(|list| (EXCLUDED_COLUMNS.to_owned(), list))),
            excludes_columns: true,
            excludes_tables: false,
            revealed: Vec::new(),
            left_out: Vec::new(),
            defaults: BTreeMap::new(),
            has_selection: true,
            plain_tables: None,
        }
    }

    /// Adds settings that only a new connector gets.
    pub(crate) fn add_defaults(&mut self, defaults: BTreeMap<String, String>) {
        self.defaults.extend(defaults);
    }

    /// Translates a common configuration key, such as [`PASSWORD`], into the name that this type of
    /// source connector uses.
    pub(crate) fn key(&self, common: &'static str) -> &'static str {
        self.form.key(common)
    }

    /// Returns the setting for a common key if the operator gave its value, and not a reference
    /// that only a server can resolve.
    pub(crate) fn given_secret(&self, common: &'static str) -> BTreeMap<String, String> {
        let key = self.key(common);
        let value = self.given.get(key).and_then(Value::as_str).filter(|it| !it.starts_with("${"));
        BTreeMap::from_iter(value.map(|value| (key.to_owned(), value.to_owned())))
    }

    /// Returns the patterns of `--exclude-columns` that the `stored` configuration lacks.
    pub(super) fn new_exclusions(&self, stored: Option<&Value>) -> Vec<String> {
        let requested = if self.excludes_columns { exclusions(&self.given) } else { "" };
        let stored_patterns = patterns(stored.and_then(Value::as_object).map_or("", exclusions));
        let is_stored = |pattern: &String| {
            stored_patterns.contains(pattern) || stored_patterns.contains(&as_required(pattern))
        };
        patterns(requested).into_iter().filter(|pattern| !is_stored(pattern)).collect()
    }

    /// Returns the connector's complete configuration. `stored` is the configuration of an existing
    /// connector with the same name.
    ///
    /// # Errors
    /// Fails if the existing connector captures another database, because its stored offset would
    /// be meaningless in the requested database.
    pub(crate) fn config(
        &self,
        stored: Option<&Value>,
    ) -> Result<Map<String, Value>, CommandError> {
        let defaults =
            self.defaults.iter().map(|(key, value)| (key.clone(), value.as_str().into()));
        let mut config =
            stored.and_then(Value::as_object).cloned().unwrap_or_else(|| defaults.collect());

        // An existing connector must have the same address and identity. Only the first entry of a list counts
        // for the address.
        let database_key = self.form.database_key();
        let first_entry = |it: &Value| {
            it.as_str().and_then(|it| it.split(',').next()).map_or_else(|| it.clone(), Value::from)
        };
        let differs = |key: &&str| {
            config
                .get(*key)
                .is_some_and(|it| Some(first_entry(it)) != self.given.get(*key).map(first_entry))
        };
        let is_changed = |key: &&str| {
            let [old, new] = [&config, &self.given]
                .map(|settings| settings.get(*key).and_then(Value::as_str).unwrap_or_default());
            stored.is_some() && old != new
        };
        let address = [self.key("database.hostname"), self.key("database.port"), database_key];
        let key = address.into_iter().find(differs);
        let key = key.or_else(|| self.form.identity_keys().iter().copied().find(is_changed));
        // A connector without this source's key for the database is of another class.
        if let Some(key) =
            key.or((stored.is_some() && !config.contains_key(database_key)).then_some("class"))
        {
            let name = &self.name;
            let what = format!("connector {name} already exists, with another {key}");
            return Err(CommandError::unchanged(Exit::Refused, "CONNECTOR_EXISTS", what).remedy(advice!( "add --name NAME to capture this database too; if the database has moved, change the \
                 connector with {}", Action::set("KEY", "VALUE").of(name))));
        }

        if stored.is_some() && !writes_trail(&config) {
            let what = format!("connector {} already exists, and writes no trail", self.name);
            return Err(
                CommandError::unchanged(Exit::Refused, "CONNECTOR_EXISTS", what).remedy(RENAME)
            );
        }

        // Without --tables, the earlier run's tables stay, and with them their databases.
        let tables_key = self.key(TABLES);
        let has_plain_tables =
            stored.is_some() && config.get(tables_key) == self.plain_tables.as_ref();
        let is_kept = |key: &str| {
            key == database_key && stored.is_some() && !self.has_selection
                || key == tables_key && has_plain_tables && self.plain_tables.is_some()
        };

        // Unlike --exclude-columns, --set states the whole list.
        let is_replaced = !self.excludes_columns && self.given.contains_key(EXCLUDED_COLUMNS);
        let mut hidden = match is_replaced {
            true => exclusions(&self.given).to_owned(),
            false => lists::union(exclusions(&config), exclusions(&self.given)),
        };
        if !self.revealed.is_empty() {
            hidden = lists::without(&hidden, &self.revealed);
        }

        let excluded_tables_key = self.key(EXCLUDED_TABLES);
        let lists =
            [&config, &self.given].map(|it| it.get(excluded_tables_key).and_then(Value::as_str));
        let [earlier, requested] = lists.map(Option::unwrap_or_default);
        let tables = self.excludes_tables.then(|| lists::union(earlier, requested));
        config.extend(self.given.clone().into_iter().filter(|(key, _)| !is_kept(key)));
        config.extend(tables.map(|list| (excluded_tables_key.to_owned(), list.into())));
        // Replacing the list would send out the columns that an earlier run has hidden.
        config.entry(EXCLUDED_COLUMNS).and_modify(|list| *list = hidden.into());
        Ok(config)
    }
}

/// Returns the settings that select the tables of `--tables`, or all tables of the database.
pub(crate) fn table_lists(
    form: &dyn UrlForm,
    database: &str,
    tables: &[String],
) -> Result<Vec<(String, String)>, CommandError> {
    if tables.iter().any(|table| table.trim().is_empty()) {
        return Err(empty_name(Choice::Tables, "orders,customers"));
    }
    let lists = form.table_settings(database, tables).into_iter();
    Ok(lists.filter(|(_, list)| !list.is_empty()).collect())
}

/// Returns the error for the list of an `option`, with an `example` of a valid one.
fn empty_name(option: impl Into<Remedy>, example: &str) -> CommandError {
    let example = Remedy::from(format!(" {example}")).in_file(format!(" as [{example}]"));
    CommandError::usage("a list has an empty name").remedy(remedy!["write ", option, example])
}

/// Returns the list for `--exclude-tables`.
fn excluded_tables(
    request: &SourceRequest,
    form: &dyn UrlForm,
    table_pattern: impl Fn(&str) -> String,
) -> Result<String, CommandError> {
    let key = form.key(EXCLUDED_TABLES);
    if request.settings.contains_key(key) {
        let what = format!("--exclude-tables cannot be combined with {key}");
        return Err(CommandError::usage(what).remedy("omit one of them"));
    } else if request.exclude_tables.iter().any(|table| table.trim().is_empty()) {
        return Err(empty_name(Choice::ExcludedTables, "audit_log,sessions"));
    }
    let patterns: Vec<_> = request.exclude_tables.iter().map(|it| table_pattern(it)).collect();
    Ok(patterns.join(","))
}

/// Returns the list for `--exclude-columns`.
fn excluded_columns(
    request: &SourceRequest,
    form: &dyn UrlForm,
    table_pattern: impl Fn(&str) -> String,
) -> Result<String, CommandError> {
    if let Some(catalog) = form.kind().unconfirmed_columns() {
        return Err(unconfirmable_columns(form.kind().product(), catalog));
    }
    if request.settings.contains_key(EXCLUDED_COLUMNS) {
        let what = format!("--exclude-columns cannot be combined with {EXCLUDED_COLUMNS}");
        return Err(CommandError::usage(what).remedy("omit one of them"));
    }
    column_list(&Choice::ExcludedColumns.into(), &request.exclude_columns, table_pattern)
}

/// Returns the error for a source that reports a mistyped column only after its start, when the values are captured.
fn unconfirmable_columns(product: &str, catalog: &str) -> CommandError {
    CommandError::usage(format!(
        "the names of {product} columns cannot be confirmed before the start, so a mistyped one would be captured"
    ))
    .remedy(format!(
        "leave out the whole table; or copy the names from {catalog} into the connector's setting \
         {EXCLUDED_COLUMNS}, as OWNER.TABLE.COLUMN"
    ))
}

/// Parses `--reveal-columns`. Fails if the `given` settings exclude one of them.
fn revealed_columns(
    request: &SourceRequest,
    given: &Map<String, Value>,
    table_pattern: impl Fn(&str) -> String,
) -> Result<Vec<Revealed>, CommandError> {
    let excluded = patterns(exclusions(given));
    let parse = |name: &String| {
        let pattern =
            column_list(&"--reveal-columns".into(), std::slice::from_ref(name), &table_pattern)?;
        let column = Revealed { name: name.trim().to_owned(), pattern };
        if excluded.iter().any(|entry| column.is_entry(entry)) {
            let what = format!("{} cannot be both excluded and revealed", safe(name));
            return Err(CommandError::usage(what).remedy("omit one of them"));
        }
        Ok(column)
    };
    request.reveal_columns.iter().map(parse).collect()
}

/// Returns the list of excluded columns in a configuration.
pub(super) fn exclusions(config: &Map<String, Value>) -> &str {
    config.get(EXCLUDED_COLUMNS).and_then(Value::as_str).unwrap_or_default()
}

/// Converts a flag's columns to a list of regular expressions. `table_pattern` converts a table's
/// name as `--tables` does.
fn column_list(
    option: &Remedy,
    columns: &[String],
    table_pattern: impl Fn(&str) -> String,
) -> Result<String, CommandError> {
    let pattern = |text: &String| {
        column_pattern(text, &table_pattern)
            .ok_or_else(|| empty_name(option.clone(), "customers.email,password_hash"))
    };
    Ok(columns.iter().map(pattern).collect::<Result<Vec<_>, _>>()?.join(","))
}

/// Converts the regular expressions of a connector's table include list back into the value of
/// `--tables`.
pub(crate) fn tables_of(list: &str) -> String {
    if is_optional_column(list) {
        return tables_of(&as_required(list)) + "?";
    }

    // A source without a default schema lets any qualifiers precede a name.
    let list = list.replace(r"([^.]*\.)?", "").replace(r"[^.]*\.", "");
    let mut letters = list.chars().peekable();
    let mut tables = String::new();
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => tables.extend(letters.next()),
            '.' if letters.peek() == Some(&'*') => {}
            _ => tables.push(letter),
        }
    }
    tables
}

/// Tells the operator if the sinks of a new source connector will drive its trail's retention.
pub(crate) fn note_retention(operator: &dyn Operator, config: &Value) {
    if config[RETENTION_POLICY] == "readers" {
        operator.detail(&format!(
            "when the embedded log is nearly full, it deletes the changes that all destinations have \
             confirmed, unless a stream, a hold or a Kafka group reads them; to keep them, set \
             {RETENTION_POLICY}=time"
        ));
    }
}

/// Returns true if `topic.routing` is `trail`, which is the default unless `debezium.defaults` is true.
pub(crate) fn writes_trail(config: &Map<String, Value>) -> bool {
    let has_value = |key: &str, value: &str| {
        config.get(key).and_then(Value::as_str).map(|it| it.trim().eq_ignore_ascii_case(value))
    };
    has_value("topic.routing", "trail")
        .unwrap_or(has_value("debezium.defaults", "true") != Some(true))
}

/// Returns a name that is valid for a connector, a topic and a stream.
pub(crate) fn name_for(text: &str) -> String {
    let prefix = if text.starts_with(|it: char| it.is_ascii_alphabetic()) { "" } else { "db_" };
    let valid = |char: char| if char.is_ascii_alphanumeric() || char == '-' { char } else { '_' };
    // Topics whose names begin with "highwater." are reserved for the server. A trail's name needs
    // at least two characters.
    let suffix = if text == "highwater" || prefix.len() + text.len() < 2 { "_db" } else { "" };
    prefix.chars().chain(text.chars().map(valid)).chain(suffix.chars()).take(MAX_NAME).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::source::tests::plan;

    #[test]
    fn a_second_run_keeps_the_tables_and_the_password_of_the_first() {
        let first = plan(&["postgres://u:p@h/2026 Shop", "--tables", "a,s.b"]).unwrap();
        let stored = json!(first.config(None).unwrap());
        assert_eq!(stored["table.include.list"], r"public\.a,s\.b");
        assert_eq!(stored["slot.name"], "highwater_db_2026_shop");
        let second = plan(&["postgres://u@h/2026 Shop"]).unwrap();
        assert_eq!(json!(second.config(Some(&stored)).unwrap()), stored);
    }

    #[test]
    fn the_schema_of_a_url_selects_the_tables_of_new_connectors_only() {
        for (flags, new, old) in [
            (&[][..], r"app\..*", Value::Null),
            (&["--tables", "a"], r"app\.a", r"public\.a".into()),
        ] {
            let config = |url, stored| {
                json!(plan(&[&[url], flags].concat()).unwrap().config(stored).unwrap())
            };
            let stored = config("postgres://u@h/shop", None);
            assert_eq!(config("postgres://u@h/shop?schema=app", None)[TABLES], new);
            let again = plan(&[&["postgres://u@h/shop?schema=app"], flags].concat()).unwrap();
            assert_eq!(json!(again.config(Some(&stored)).unwrap())[TABLES], old);
        }
    }

    #[test]
    fn excluded_columns_name_their_tables_as_tables_does() {
        for (url, columns, expected) in [
            ("postgres://u@h/d", "t.a,s.t.b,c", r"public\.t\.a,s\.t\.b,.*\.c"),
            ("postgres://u@h/d?schema=app", r#"t."a.b""#, r"app\.t\.a\.b"),
            ("mysql://u@h/d", "t.`a b`,t.x*", r"d\.t\.a b,d\.t\.x.*"),
            ("mysql://u@h/d", "t.a?,`b`?,t.`c?`", r"d\.t\.(?:a\??)?,.*\.(?:b\??)?,d\.t\.c\?"),
            ("sqlserver://u@h/d", "t.[a]", r"dbo\.t\.a"),
        ] {
            let plan = plan(&[url, "--exclude-columns", columns]).unwrap();
            assert_eq!(plan.config(None).unwrap()[EXCLUDED_COLUMNS], expected);
        }
        for flags in [&["t."][..], &["t.?"], &[".a"], &["t.a", "--set", "column.exclude.list=x"]] {
            assert!(plan(&[&["postgres://u@h/d", "--exclude-columns"], flags].concat()).is_err());
        }
    }

    #[test]
    fn excluded_tables_are_spelled_as_tables_are_and_stay_excluded() {
        let config = |url, tables, stored| {
            json!(plan(&[url, "--exclude-tables", tables]).unwrap().config(stored).unwrap())
        };
        let first = config("postgres://u@h/d", "log_*,s.a", None);
        assert_eq!(first[EXCLUDED_TABLES], r"public\.log_.*,s\.a");
        let second = config("postgres://u@h/d", "b", Some(&first));
        assert_eq!(second[EXCLUDED_TABLES], r"public\.log_.*,s\.a,public\.b");
        assert_eq!(config("mysql://u@h/d", "a", None)[EXCLUDED_TABLES], r"d\.a");
        assert!(config("oracle://u@h/d", "hr.a", None)["cdc.tables.exclude"].is_string());
    }

    #[test]
    fn an_oracle_column_is_excluded_in_any_container() {
        let plan = plan(&["oracle://u@h/d", "--exclude-columns", "hr.t.a"]).unwrap();
        assert_eq!(plan.given[EXCLUDED_COLUMNS], r"([^.]*\.)?hr\.t\.a");
    }

    #[test]
    fn a_name_of_one_letter_is_lengthened() {
        assert_eq!(plan(&["postgres://u@h/c"]).unwrap().name, "c_db");
        assert!(plan(&["postgres://u@h/shop", "--name", "c"]).is_err());
    }

    #[test]
    fn a_connector_of_another_database_is_left_alone() {
        let stored = json!(plan(&["postgres://u@a/shop"]).unwrap().config(None).unwrap());
        let tables = plan(&["postgres://u@b/shop", "--print", "--set", "topic.routing=table"]);
        let tables = json!(tables.unwrap().config(None).unwrap());
        for stored in [stored, tables, json!({ "connector.class": "file" })] {
            let error = plan(&["postgres://u@b/shop"]).unwrap().config(Some(&stored)).unwrap_err();
            assert_eq!(error.code, "CONNECTOR_EXISTS");
        }
    }
}
