//! The plan's decisions, with a store that has fixed keys and no server.

use std::sync::Arc;

use async_trait::async_trait;
use highwater_connector::{AllowedPaths, Config, ConfigKey, Importance, KeyType, Problem};
use highwater_pipeline_traits::host::Host;
use highwater_pipeline_traits::kind::{Field as Input, Form, ReplicateOptions, Settings, setting};
use highwater_sink_task::ErrorCodes;

use super::catalog::PlannedTable;
use super::layout::place_tables;
use super::occupancy::{SinkAge, occupied_tables};
use super::settings::{PASSWORD, StoreSettings, URL, USER_WITHOUT_PASSWORD};
use super::target::check_contents;
use super::{Access, Contents, Profile, Scheme, StoreKind, TableMap};
use crate::Result;
use crate::keyed::{
    Address, Field, FieldType, IdPage, KeyedStore, Rejection, Space, Table, Template, Write,
};

const KEYS: &str = "test.keys";
const MODE: &str = "test.mode";

#[derive(Clone)]
struct FixedKeys {
    templates: TableMap,
    existing: &'static [&'static str],
}

#[async_trait]
impl KeyedStore for FixedKeys {
    const ERRORS: ErrorCodes = ErrorCodes::new("TEST", "TEST", "");
    const REJECTED: &'static str = "TEST";

    fn locate(&self, name: &str, fields: &[Field]) -> Result<Address, String> {
        let template = Template::parse(self.templates.get(name).unwrap_or("{table}:{key}"))?;
        Ok(Address::new(String::new(), template.ids(name, fields)?))
    }

    async fn state(&mut self) -> Result<Option<String>> {
        Ok(None)
    }

    async fn claim(&mut self) -> Result<()> {
        panic!("a plan must not claim the store")
    }

    async fn commit(&mut self, _: &str) -> Result<()> {
        panic!("a plan must not commit")
    }

    async fn get(&mut self, _: &Table, ids: &[String]) -> Result<Vec<Option<String>>> {
        Ok(vec![None; ids.len()])
    }

    async fn write(&mut self, _: &Table, _: Space, _: &[Write]) -> Result<Vec<Rejection>> {
        panic!("a plan must not write")
    }

    /// Each page has one key.
    async fn list(&mut self, _: &Table, _: Space, cursor: Option<&str>) -> Result<IdPage> {
        let at = cursor.map_or(0, |text| text.parse().unwrap());
        let key = self.existing.get(at).map(|key| (*key).to_owned());
        let next = key.is_some().then(|| (at + 1).to_string());
        Ok(IdPage::new(Vec::from_iter(key), next))
    }
}

struct TestKind;

#[async_trait]
impl StoreKind for TestKind {
    type Store = FixedKeys;

    const PROFILE: Profile = Profile {
        name: "test",
        product: "Test",
        classes: &["TestSink"],
        schemes: &[Scheme::plain("test://", 1)],
        keys: &[ConfigKey::new(KEYS, KeyType::String, Some(""), Importance::Low, "")],
    };

    fn form() -> Form {
        let mut form = Form::new("test", Input::new("Test", ""));
        form.file_keys = &[("keys", KEYS), ("mode", MODE)];
        form
    }

    fn open(config: &Config, _: Access) -> Result<FixedKeys, Problem> {
        Ok(FixedKeys { templates: TableMap::read(config, KEYS)?, existing: &[] })
    }

    fn contents(settings: &Settings) -> Contents {
        if setting(settings, MODE) == "invalidate" { Contents::Nothing } else { Contents::Rows }
    }

    fn location(store: &FixedKeys, table: &str) -> Option<String> {
        store.templates.get(table).map(str::to_owned)
    }

    fn check_tables(store: &FixedKeys, tables: &[Table]) -> Result<(), Problem> {
        store.templates.check(tables)
    }

    async fn check_server(_: &mut FixedKeys) -> Result<Vec<String>> {
        Ok(Vec::new())
    }
}

fn store(templates: &str, existing: &'static [&'static str]) -> FixedKeys {
    let templates = TableMap::read(&Config::default().with(KEYS, templates), KEYS).unwrap();
    FixedKeys { templates, existing }
}

fn table(name: &str) -> PlannedTable {
    let key = Field { is_key: true, ..Field::new("id", FieldType::Integer) };
    let fields = vec![key, Field::new("note", FieldType::Text)];
    PlannedTable {
        source: name.to_owned(),
        name: name.to_owned(),
        fields,
        ..PlannedTable::default()
    }
}

fn refusal(templates: &str, tables: &[PlannedTable], contents: Contents) -> Option<String> {
    place_tables::<TestKind>(&store(templates, &[]), tables, contents).err().map(|error| error.what)
}

#[test]
fn every_table_needs_a_key_and_a_place_of_its_own() {
    let tables = [table("s.a"), table("s.b")];
    assert_eq!(refusal(r#"{"a": "x:{id}"}"#, &tables, Contents::Rows), None);

    for (templates, expected) in [
        (r#"{"a": "x:{note}"}"#, "table s.a has no valid place"),
        (r#"{"a": "x:{id}", "s.b": "x:{id}"}"#, "s.a and s.b could replace each other"),
        (r#"{"c": "x:{id}"}"#, "an entry for c, which is not a table"),
    ] {
        let what = refusal(templates, &tables, Contents::Rows).unwrap();
        assert!(what.contains(expected), "{what}");
    }

    let keyless = PlannedTable { fields: Vec::new(), ..table("s.log") };
    assert!(refusal("", &[keyless], Contents::Rows).unwrap().ends_with("none in s.log"));
}

#[test]
fn an_invalidation_can_share_a_template_but_not_mask_a_key() {
    let shared = r#"{"a": "x:{id}", "b": "x:{id}"}"#;
    assert_eq!(refusal(shared, &[table("s.a"), table("s.b")], Contents::Nothing), None);

    let masked = [PlannedTable { masked_key: Some("id".to_owned()), ..table("s.a") }];
    assert_eq!(refusal("", &masked, Contents::Rows), None);
    assert!(refusal("", &masked, Contents::Nothing).is_some());
}

#[test]
fn the_most_exact_entry_names_a_table() {
    let templates = store(r#"{"a": "any", "s.a": "exact"}"#, &[]).templates;
    let found = ["s.a", "t.a", "s.ba"].map(|table| templates.get(table));
    assert_eq!(found, [Some("exact"), Some("any"), None]);
}

#[test]
fn an_entry_names_a_table_in_any_case_unless_another_has_its_spelling() {
    let templates = store(r#"{"ab": "lower", "Ab": "mixed", "c": "only"}"#, &[]).templates;
    let found = ["s.ab", "s.Ab", "S.C"].map(|table| templates.get(table));
    assert_eq!(found, [Some("lower"), Some("mixed"), Some("only")]);
}

async fn occupied(existing: &'static [&'static str], options: &ReplicateOptions) -> Option<usize> {
    let mut store = store("", existing);
    let tables = place_tables::<TestKind>(&store, &[table("s.a")], Contents::Rows).unwrap();
    let occupied = occupied_tables::<TestKind>(&mut store, &tables, SinkAge::New, options).await;
    occupied.ok().map(|tables| tables.len())
}

#[tokio::test]
async fn existing_keys_need_a_consent_that_a_restart_cannot_repeat() {
    const MATCHING: &[&str] = &["a:17:lock", "a:17"];
    let mut options = ReplicateOptions::default();
    assert_eq!(occupied(&["a:17:lock", "a:x"], &options).await, Some(0));
    assert_eq!(occupied(MATCHING, &options).await, None);

    options.overwrite = true;
    options.is_from_file = true;
    assert_eq!(occupied(MATCHING, &options).await, Some(1));

    options.was_applied = true;
    assert_eq!(occupied(MATCHING, &options).await, None);
}

#[tokio::test]
async fn a_takeover_adopts_no_keys_of_others() {
    let options = ReplicateOptions { overwrite: true, is_takeover: true, ..Default::default() };
    assert_eq!(occupied(&["a:x"], &options).await, Some(0));
    assert_eq!(occupied(&["a:17"], &options).await, None);
}

#[test]
fn the_mode_of_a_stored_sink_is_fixed() {
    let [copy, invalidate] =
        ["copy", "invalidate"].map(|mode| Settings::from([(MODE.to_owned(), mode.to_owned())]));

    assert!(check_contents::<TestKind>(&Settings::new(), &copy).is_ok());
    assert!(check_contents::<TestKind>(&invalidate, &invalidate).is_ok());
    assert!(check_contents::<TestKind>(&copy, &invalidate).unwrap_err().is_about(MODE));
    assert!(check_contents::<TestKind>(&invalidate, &copy).is_err());
}

#[test]
fn a_server_opens_only_an_allowed_url_without_a_password() {
    let check_url = |url: &str| match url {
        "test://allowed:1" => Ok(()),
        _ => Err("is not allowed".to_owned()),
    };
    let server = Host::new(AllowedPaths::new("", []), Arc::new(check_url), "".into());

    for (url, expected) in [
        ("test://allowed", None),
        ("test://hush@allowed", Some(USER_WITHOUT_PASSWORD.to_owned())),
        ("test://other", Some("is not allowed".to_owned())),
        ("test://:hush@allowed", Some(format!("must have no password; set {PASSWORD}"))),
    ] {
        let read = StoreSettings::<TestKind>::read(Config::default().with(URL, url), Some(&server));
        assert_eq!(read.err().map(|problem| problem.message), expected);
    }
}
