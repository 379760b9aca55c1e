//! The choices of an unfinished guided start. No I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_api::pipelines::{OfferedColumn, OfferedTable};
use highwater_connector::mask_connection_string;
use highwater_pipeline::guided::{Outcome, PipelineRequest};
use highwater_pipeline_traits::kind::Form;
use serde_json::{Map, Value, json};

use crate::visit::{future_columns, text};

const MASK: &str = "********";

/// The name of the source's form. A form's fields are NAME_url and NAME_secret.
const SOURCE: &str = "source";

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Step {
    #[default]
    Source,
    Tables,
    Destination,
}

impl Step {
    pub(super) fn named(name: &str) -> Self {
        match name {
            "tables" => Self::Tables,
            "destination" => Self::Destination,
            _ => Self::Source,
        }
    }
}

/// Everything that was entered so far. It has no `Debug`, because it holds passwords.
#[derive(Clone, Default)]
pub(super) struct Draft {
    pub(super) step: Step,
    /// Counts the changes of the source and the selection. Checkboxes are named by position, so a
    /// page of an earlier revision could tick the wrong column.
    revision: u64,
    urls: BTreeMap<String, String>,
    secrets: BTreeMap<String, String>,
    name: String,
    /// The source's URL as the server has understood it, without its password.
    source: String,
    /// The tables that can be ticked instead of typed, if there is no catalog.
    table_names: Arc<Vec<String>>,
    /// The source's tables. `None` if they cannot be listed, and their names are typed instead.
    catalog: Option<Arc<[OfferedTable]>>,
    /// The chosen tables. `None` means all, including those that are created later.
    tables: Option<Vec<String>>,
    excluded_columns: Vec<String>,
    /// The type of the destination.
    kind: String,
    overwrite: bool,
    /// The purpose of a webhook.
    mode: String,
}

impl Draft {
    /// Returns true if a page with this revision shows the draft's current source and selection.
    pub(super) fn has_revision(&self, revision: &str) -> bool {
        self.revision.to_string() == revision
    }

    pub(super) fn has_no_table(&self) -> bool {
        self.tables.as_ref().is_some_and(Vec::is_empty)
    }

    fn url(&self, form: &str) -> &str {
        self.urls.get(&format!("{form}_url")).map_or("", String::as_str)
    }

    fn secret(&self, form: &str) -> &str {
        self.secrets.get(&format!("{form}_secret")).map_or("", String::as_str)
    }

    /// Takes over the submitted form of `step`.
    pub(super) fn read(&mut self, step: Step, fields: &Map<String, Value>, forms: &[Form]) {
        let earlier_source = masked(self.url(SOURCE));
        self.read_login(SOURCE, true, fields);
        for form in forms {
            self.read_login(form.name, form.is_database, fields);
            form.variables.iter().for_each(|(name, _)| self.read_secret(name, fields));
        }

        self.step = step;
        self.revision += u64::from(step != Step::Destination);
        match step {
            Step::Source if masked(self.url(SOURCE)) != earlier_source => {
                self.name.clear();
                self.excluded_columns.clear();
                self.tables = None;
                self.catalog = None;
                self.table_names = Arc::default();
            }
            Step::Source => {}
            Step::Tables => self.read_selection(fields),
            Step::Destination => {
                text(fields, "kind").clone_into(&mut self.kind);
                let chosen = forms.iter().find(|form| form.name == self.kind);
                self.overwrite =
                    chosen.is_some_and(|it| fields.contains_key(&it.overwrite_input()));
                text(fields, "mode").clone_into(&mut self.mode);
            }
        }
    }

    /// Takes over a form's URL and secret. `is_password` tells whether the secret replaces the URL's.
    fn read_login(&mut self, form: &str, is_password: bool, fields: &Map<String, Value>) {
        let field = format!("{form}_url");
        let secret = format!("{form}_secret");
        if fields.contains_key(&field) {
            let has_new_password = is_password && !text(fields, &secret).is_empty();
            let url = unmasked(text(fields, &field).trim(), self.url(form), has_new_password);
            self.urls.insert(field, url);
        }
        self.read_secret(&secret, fields);
    }

    /// A page never shows a secret, so an empty field keeps its earlier value.
    fn read_secret(&mut self, field: &str, fields: &Map<String, Value>) {
        if fields.contains_key(&format!("forget_{field}")) {
            self.secrets.remove(field);
        }
        let typed = Some(text(fields, field)).filter(|typed| !typed.is_empty());
        self.secrets.extend(typed.map(|typed| (field.to_owned(), typed.to_owned())));
    }

    fn read_selection(&mut self, fields: &Map<String, Value>) {
        text(fields, "name").trim().clone_into(&mut self.name);

        let Some(catalog) = &self.catalog else {
            let names = |field| -> Vec<String> {
                let names = text(fields, field).split([',', '\n']).map(str::trim);
                names.filter(|name| !name.is_empty()).map(str::to_owned).collect()
            };
            let mut tables = names("tables");
            let ticked = fields.keys().filter_map(|field| field.strip_prefix("table:"));
            let ticked: Vec<_> =
                ticked.filter(|it| tables.iter().all(|typed| typed != it)).collect();
            tables.extend(ticked.into_iter().map(str::to_owned));
            self.tables = Some(tables).filter(|tables| !tables.is_empty());
            self.excluded_columns = names("excluded_columns");
            return;
        };

        // Checkboxes are named by position, and a browser submits only the ticked ones.
        let mut tables = Vec::new();
        let mut excluded = future_columns(fields);
        for (row, table) in catalog.iter().enumerate() {
            if fields.contains_key(&format!("t{row}")) {
                tables.push(table.argument.clone());
            }
            for (at, column) in table.columns.iter().enumerate() {
                if !column.is_key && !fields.contains_key(&format!("c{row}-{at}")) {
                    excluded.push(column.argument.clone());
                }
            }
        }

        self.tables = (tables.len() < catalog.len()).then_some(tables);
        self.excluded_columns = excluded;
    }

    /// Takes the name and the tables from an inspection of the source. Returns true if the source
    /// was reached.
    pub(super) fn record_inspection(&mut self, inspection: &Outcome) -> bool {
        let answer = &inspection.answer;
        if let Some(name) = &answer.name {
            self.name.clone_from(name);
        }
        if let Some(source) = &answer.source {
            self.source.clone_from(source);
        }
        if !inspection.table_names.is_empty() {
            self.table_names = Arc::new(inspection.table_names.clone());
        }

        let Some(catalog) = &answer.tables else { return false };
        self.catalog = catalog.as_deref().map(Arc::from);
        true
    }

    fn is_chosen(&self, table: &OfferedTable) -> bool {
        self.tables.as_ref().is_none_or(|chosen| chosen.contains(&table.argument))
    }

    /// Returns the excluded columns, without those of tables that are not captured. A column that the
    /// list no longer has stays, so that the route reports it.
    fn effective_exclusions(&self) -> Vec<&str> {
        let catalog = self.catalog.as_deref().unwrap_or_default();
        let others = catalog.iter().filter(|table| !self.is_chosen(table));
        let irrelevant: BTreeSet<_> = others
            .flat_map(|table| &table.columns)
            .map(|column| column.argument.as_str())
            .collect();

        let excluded = self.excluded_columns.iter().map(String::as_str);
        excluded.filter(|column| !irrelevant.contains(column)).collect()
    }

    /// Returns the body for the route that checks the source. The first step checks the whole
    /// database under a free name, because it has no field that could correct a choice.
    pub(super) fn source_request(&self) -> PipelineRequest {
        let mut request = PipelineRequest {
            source: self.url(SOURCE).to_owned(),
            password: self.secret(SOURCE).to_owned(),
            ..Default::default()
        };
        if self.step != Step::Source {
            request.name = self.name.clone();
            request.tables = self.tables.clone().unwrap_or_default();
            request.exclude_columns =
                self.effective_exclusions().into_iter().map(str::to_owned).collect();
            request.exact = self.catalog.is_some();
        }
        request
    }

    /// Returns the body for the routes that check and create the pipeline.
    pub(super) fn request(&self) -> PipelineRequest {
        let mut request = self.source_request();
        let destination = &mut request.destination;
        destination.kind = Some(self.kind.clone());
        destination.url = self.url(&self.kind).to_owned();
        destination.secret = self.secret(&self.kind).to_owned();
        destination.overwrite = self.overwrite;
        destination.mode = self.mode.clone();
        destination.variables = self.secrets.clone();
        destination.variables.retain(|field, _| !field.ends_with("_secret"));
        request
    }

    /// Returns the data for the page of the current step. It has no secret.
    pub(super) fn view(&self) -> Value {
        let urls: BTreeMap<_, _> =
            self.urls.iter().map(|(field, url)| (field, masked(url))).collect();
        json!({
            "revision": self.revision.to_string(),
            "urls": urls,
            "secrets": self.secrets.keys().collect::<Vec<_>>(),
            "name": self.name,
            "source": self.source,
            "table_names": if self.step == Step::Tables { &self.table_names[..] } else { &[] },
            "catalog": if self.step == Step::Tables { self.ticked_catalog() } else { Value::Null },
            "tables": self.tables,
            "excluded_columns": self.effective_exclusions(),
            "future_columns": Vec::from_iter(self.excluded_columns.iter().filter(|it| it.ends_with('?'))),
            "kind": self.kind,
            "overwrite": self.overwrite,
            "mode": self.mode,
        })
    }

    /// Returns the catalog with `is_ticked` on each table and column, or null if there is none.
    fn ticked_catalog(&self) -> Value {
        let Some(catalog) = &self.catalog else { return Value::Null };

        let excluded: BTreeSet<_> = self.excluded_columns.iter().collect();
        let ticked_column = |column: &OfferedColumn| {
            json!({
                "name": column.name,
                "type": column.type_name,
                "is_key": column.is_key,
                "is_ticked": !excluded.contains(&column.argument),
            })
        };
        let ticked_table = |table: &OfferedTable| {
            json!({
                "name": table.name,
                "rows": table.rows,
                "columns": table.columns.iter().map(ticked_column).collect::<Value>(),
                "is_ticked": self.is_chosen(table),
            })
        };
        catalog.iter().map(ticked_table).collect()
    }
}

/// Masks a URL's password, also if a mistyped scheme hides the URL's form.
fn masked(url: &str) -> String {
    let shown = mask_connection_string(url);
    let is_recognized = shown != url || url.contains("://") || url.contains("jdbc:");
    match url.rsplit_once('@').and_then(|(login, host)| Some((login.split_once(':')?.0, host))) {
        Some((user, host)) if !is_recognized => format!("{user}:{MASK}@{host}"),
        _ => shown,
    }
}

/// Puts the password of the `earlier` URL back in place of its mask in the `typed` one. If the user
/// has also typed a new password, removes the mask instead, because a URL's password would win.
fn unmasked(typed: &str, earlier: &str, has_new_password: bool) -> String {
    let shown = masked(earlier);
    let login = format!(":{MASK}@");
    if has_new_password && typed.contains(&login) {
        return typed.replacen(&login, "@", 1);
    } else if typed == shown {
        return earlier.to_owned();
    }

    // The password is the part of the earlier URL that the mask has replaced.
    let password = shown
        .split_once(MASK)
        .and_then(|(before, after)| earlier.strip_prefix(before)?.strip_suffix(after));
    // The restored password must be masked again when the URL is shown.
    let restored = password.map(|password| typed.replacen(MASK, password, 1));
    restored.filter(|url| masked(url) == typed).unwrap_or_else(|| typed.to_owned())
}

#[cfg(test)]
mod tests {

    use super::*;

    fn submit(draft: &mut Draft, step: Step, fields: &Value) {
        draft.read(step, fields.as_object().unwrap(), &[]);
    }

    #[test]
    fn a_masked_password_survives_an_edit_of_the_url_and_is_never_shown() {
        let earlier = "postgres://u:s3cret@h/shpo";
        let edited = "postgres://u:********@h/shop";
        assert_eq!(unmasked(edited, earlier, false), "postgres://u:s3cret@h/shop");
        assert_eq!(unmasked(edited, earlier, true), "postgres://u@h/shop");
        assert_eq!(unmasked("postgres://u@h/********", earlier, false), "postgres://u@h/********");

        let mut draft = Draft::default();
        submit(
            &mut draft,
            Step::Source,
            &json!({ "source_url": earlier, "source_secret": "s3cret" }),
        );
        submit(&mut draft, Step::Source, &json!({ "source_url": edited, "source_secret": "" }));
        assert_eq!(json!(draft.source_request())["password"], "s3cret");
        assert!(!draft.view().to_string().contains("s3cret"));
    }

    #[test]
    fn only_the_unticked_columns_of_ticked_tables_are_excluded() {
        let table = |name: &str| {
            let column = |own: &str| OfferedColumn {
                argument: format!("{name}.{own}"),
                is_key: own == "id",
                ..Default::default()
            };
            let columns = vec![column("id"), column("a"), column("b")];
            OfferedTable { argument: name.to_owned(), columns, ..Default::default() }
        };
        let mut inspection = Outcome::default();
        inspection.answer.tables = Some(Some(vec![table("s"), table("t")]));
        let mut draft = Draft::default();
        assert!(draft.record_inspection(&inspection));
        submit(&mut draft, Step::Tables, &json!({ "t0": "on", "c0-1": "on" }));
        assert_eq!(json!(draft.source_request())["tables"], json!(["s"]));
        assert_eq!(json!(draft.source_request())["exclude_columns"], json!(["s.b"]));
        submit(&mut draft, Step::Tables, &json!({ "t0": "on", "t1": "on" }));
        assert_eq!(json!(draft.source_request())["tables"], json!([]));
        submit(&mut draft, Step::Tables, &json!({}));
        assert!(draft.has_no_table());
    }
}
