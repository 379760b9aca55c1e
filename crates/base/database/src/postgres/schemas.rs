//! The schemas that a PostgreSQL URL names.

use crate::Engine;

/// The URL parameter that names the schemas.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SchemaParameter {
    /// Prisma's `schema`. The SQL sink of release 0.2.0 ignored it.
    Schema,
    /// JDBC's `currentSchema`.
    CurrentSchema,
    /// `search_path`, as a parameter or in `options`. It resolves names, and selects no tables.
    SearchPath,
}

/// The schemas that a URL names.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SchemaChoice {
    /// The URL parameter in which the schemas were given.
    pub parameter: SchemaParameter,
    /// The schemas in the notation of PostgreSQL's `search_path`.
    pub search_path: String,
}

impl SchemaChoice {
    /// Creates a `SchemaChoice` for the single schema `name`, whose case is preserved.
    pub fn one(parameter: SchemaParameter, name: &str) -> Self {
        let is_plain = name.chars().all(|it| matches!(it, 'a'..='z' | '0'..='9' | '_'));
        let search_path = if is_plain { name.to_owned() } else { Engine::Postgres.quoted(name) };
        Self { parameter, search_path }
    }

    /// Returns the names of the schemas, without the placeholder `$user`.
    pub fn names(&self) -> Vec<String> {
        names(&self.search_path).into_iter().filter(|name| name != "$user").collect()
    }

    /// Qualifies the table names in `given` with the URL's first schema, unless they already have a
    /// schema.
    ///
    /// If `given` is empty, returns `"SCHEMA".*` for each schema. Schemas that come from
    /// `search_path` select no tables in that case.
    pub fn tables(&self, given: &[String]) -> Vec<String> {
        let schemas = self.names();
        let qualified = |schema: &String, table: &str| format!("\"{schema}\".{}", table.trim());
        if given.is_empty() && self.parameter != SchemaParameter::SearchPath {
            return schemas.iter().map(|schema| qualified(schema, "*")).collect();
        }
        let name = |table: &String| {
            // Every second piece is outside quotes, and only there does a dot separate names.
            let has_schema = table.split('"').step_by(2).any(|unquoted| unquoted.contains('.'));
            let schema = schemas.first().filter(|_| !has_schema && !table.trim().is_empty());
            schema.map_or_else(|| table.clone(), |schema| qualified(schema, table))
        };
        given.iter().map(name).collect()
    }
}

/// Splits a search path. As in PostgreSQL, a name without quotes is converted to lower case.
fn names(search_path: &str) -> Vec<String> {
    let mut names = Vec::new();
    let mut name = String::new();
    let mut is_quoted = false;
    let mut letters = search_path.chars().peekable();
    while let Some(letter) = letters.next() {
        match letter {
            '"' if is_quoted && letters.next_if_eq(&'"').is_some() => name.push('"'),
            '"' => is_quoted = !is_quoted,
            _ if is_quoted => name.push(letter),
            ',' => names.push(std::mem::take(&mut name)),
            _ if letter.is_ascii_whitespace() => {}
            _ => name.push(letter.to_ascii_lowercase()),
        }
    }

    names.push(name);
    names.retain(|name| !name.is_empty());
    names
}

/// Returns the statement that sets a search path for one transaction, or nothing for an empty path.
pub(crate) fn set_search_path(search_path: &str) -> String {
    let names: Vec<_> = names(search_path).iter().map(|it| Engine::Postgres.literal(it)).collect();
    match names.is_empty() {
        true => String::new(),
        false => format!("SET LOCAL search_path = {}; ", names.join(", ")),
    }
}
