//! Renders rows for responses: projected, without hidden columns, and as raw or display values.

use serde::ser::{Serialize, SerializeMap as _, Serializer};
use serde_json::{Map, Value};

use crate::clock::shifted;
use crate::instance::Instance;
use crate::query::Query;
use crate::table::{Kind, Row, Table, cell};
use crate::wire::ParsedRequest;

impl Instance {
    /// Returns the kind of a column, which may be reached through references (`caller_id.name`).
    pub(crate) fn kind(&self, table: &Table, path: &str) -> Option<Kind> {
        match path.split_once('.') {
            None => table.columns.get(path).copied(),
            Some((column, rest)) => self.kind(self.target(table, column)?, rest),
        }
    }

    /// Returns the raw value of a column, which may be reached through references.
    pub(crate) fn value<'a>(&'a self, table: &Table, row: &'a Row, path: &str) -> &'a str {
        let Some((column, rest)) = path.split_once('.') else { return cell(row, path) };
        let Some(target) = self.target(table, column) else { return "" };
        target.rows.get(cell(row, column)).map_or("", |row| self.value(target, row, rest))
    }

    fn target(&self, table: &Table, column: &str) -> Option<&Table> {
        let Kind::Reference(target) = table.columns.get(column)? else { return None };
        self.tables.get(*target)
    }
}

/// Placeholder for half of a surrogate pair, which a Rust string cannot hold.
pub(crate) const HALF_PAIR: char = '\u{f8ff}';

/// The row format that a request asks for: columns, display values and links.
pub(crate) struct Layout<'a> {
    instance: &'a Instance,
    table: &'a Table,
    asked: &'a ParsedRequest,
    columns: Vec<(&'a str, Kind)>,
    display: String,
    has_links: bool,
}

impl<'a> Layout<'a> {
    pub(crate) fn new(instance: &'a Instance, table: &'a Table, asked: &'a ParsedRequest) -> Self {
        let mut names: Vec<&str> = match asked.parameter("sysparm_fields") {
            "" => table.columns.keys().map(String::as_str).collect(),
            fields => fields.split(',').collect(),
        };
        let hidden = &instance.switches.hidden_columns;
        names.retain(|name| !hidden.contains(&format!("{}.{name}", table.name)));
        let columns = names.into_iter().filter_map(|it| Some((it, instance.kind(table, it)?)));
        let display = asked.parameter("sysparm_display_value").to_lowercase().replace("false", "");
        let has_links = !asked.flag("sysparm_exclude_reference_link");
        Self { instance, table, asked, columns: columns.collect(), display, has_links }
    }

    pub(crate) const fn width(&self) -> usize {
        self.columns.len()
    }

    /// Renders a row as JSON.
    pub(crate) fn text(&self, row: &Row) -> String {
        serde_json::to_string(&Shown(self, row)).unwrap_or_default().replace(HALF_PAIR, r"\ud83d")
    }

    fn is_hidden(&self, column: &str, row: &Row) -> bool {
        let rules = &self.instance.switches.hidden_cells;
        !rules.is_empty()
            && rules
                .get(&format!("{}.{column}", self.table.name))
                .is_some_and(|rule| Query::parse(self.instance, self.table, rule).matches(row))
    }

    fn rich(&self, kind: Kind, raw: &str) -> Value {
        let mut cell = Map::new();
        if !self.display.is_empty() {
            cell.insert("display_value".into(), self.display_value(kind, raw).into());
        }
        if let Kind::Reference(target) = kind
            && self.has_links
            && !raw.is_empty()
        {
            cell.insert("link".into(), self.asked.link(target, raw).into());
        }
        if self.display != "true" {
            cell.insert("value".into(), raw.into());
        }
        if cell.len() == 1 { cell.into_values().next().unwrap_or_default() } else { cell.into() }
    }

    fn display_value(&self, kind: Kind, raw: &str) -> String {
        match kind {
            Kind::Moment => shifted(raw, self.instance.switches.zone_minutes),
            Kind::Reference(target) => {
                let row = self.instance.tables.get(target).and_then(|table| table.rows.get(raw));
                row.map(|row| [cell(row, "name"), cell(row, "number")].concat()).unwrap_or_default()
            }
            _ => raw.to_owned(),
        }
    }
}

struct Shown<'a>(&'a Layout<'a>, &'a Row);

impl Serialize for Shown<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (Self(layout, row), mut map) = (self, serializer.serialize_map(None)?);
        for (name, kind) in layout.columns.iter().filter(|(name, _)| !layout.is_hidden(name, row)) {
            let raw = layout.instance.value(layout.table, row, name);
            if *kind == Kind::Currency {
                let rate = layout.instance.switches.currency_rate.unwrap_or(1.0);
                let amount = raw.parse().unwrap_or(0.0) * rate;
                map.serialize_entry(name, &layout.rich(*kind, &amount.to_string()))?;
            } else if layout.display.is_empty() && !layout.has_links {
                map.serialize_entry(name, raw)?;
            } else {
                map.serialize_entry(name, &layout.rich(*kind, raw))?;
            }
        }
        map.end()
    }
}
