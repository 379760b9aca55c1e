//! A database in memory, with a catalog that has ids, a log of transactions, and queries in key order.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

static DATABASES: Mutex<Vec<Client>> = Mutex::new(Vec::new());

/// A connection.
pub(crate) type Client = Arc<Mutex<Database>>;

/// The values of a row in the order of its table's columns. The first is an integer, and the others are text.
pub(crate) type Values = Vec<Option<String>>;

/// One version of a table.
#[derive(Clone, Debug)]
pub(crate) struct Definition {
    pub(crate) id: u64,
    pub(crate) name: String,
    /// The transaction that created this version.
    pub(crate) since: u64,
    /// The names of the columns. None is ever dropped, so a column's index is its id.
    pub(crate) columns: Vec<String>,
    /// Whether the first column is a primary key.
    pub(crate) has_key: bool,
}

impl Definition {
    /// Returns the table's name in the database's only schema.
    pub(crate) fn qualified_name(&self) -> highwater_cdc::source::QualifiedName {
        highwater_cdc::source::QualifiedName::new("main", &self.name)
    }
}

#[derive(Clone, Debug)]
pub(crate) enum Action {
    Insert,
    Update,
    Delete,
    Truncate,
    /// The table was created, or altered from this definition.
    Define(Option<Arc<Definition>>),
}

/// One change in the log.
#[derive(Clone, Debug)]
pub(crate) struct Event {
    pub(crate) table: Arc<Definition>,
    pub(crate) action: Action,
    /// The old row of an update or a delete.
    pub(crate) before: Values,
    /// The new row of an insert or an update.
    pub(crate) after: Values,
}

/// The result of a query, which contains exactly the first `commits` transactions.
pub(crate) struct Page {
    pub(crate) table: Arc<Definition>,
    pub(crate) rows: Vec<Values>,
    pub(crate) is_last: bool,
    pub(crate) commits: u64,
}

struct Table {
    definition: Arc<Definition>,
    rows: Vec<Values>,
}

#[derive(Default)]
pub(crate) struct Database {
    tables: BTreeMap<String, Table>,
    log: Vec<Vec<Event>>,
}

/// Creates a database, and returns its name.
pub(crate) fn create() -> String {
    let mut databases = DATABASES.lock();
    databases.push(Client::default());
    (databases.len() - 1).to_string()
}

pub(crate) fn connect(name: &str) -> Option<Client> {
    DATABASES.lock().get(name.parse::<usize>().ok()?).cloned()
}

/// Returns the number in a row's first column.
pub(crate) fn key(row: &Values) -> Option<u32> {
    row.first()?.as_ref()?.parse().ok()
}

impl Database {
    pub(crate) fn tables(&self) -> Vec<Arc<Definition>> {
        self.tables.values().map(|table| Arc::clone(&table.definition)).collect()
    }

    /// Returns the number of committed transactions, which is also the number of the next.
    pub(crate) fn commits(&self) -> u64 {
        self.log.len() as u64
    }

    pub(crate) fn transaction(&self, number: u64) -> Option<Vec<Event>> {
        self.log.get(usize::try_from(number).ok()?).cloned()
    }

    /// Returns up to `limit` rows whose key follows `after`, or all rows of a table without a key.
    pub(crate) fn select(
        &self,
        table: &str,
        condition: Option<&str>,
        after: Option<u32>,
        limit: usize,
    ) -> Result<Page, String> {
        let Table { definition, rows } = self.tables.get(table).ok_or("no such table")?;
        let terms = condition.into_iter().flat_map(|condition| condition.split(" OR "));
        let terms = terms.map(|term| Term::parse(term, definition));
        let terms: Vec<Term> = terms.collect::<Option<_>>().ok_or("invalid condition")?;
        let matches = |row: &&Values| terms.is_empty() || terms.iter().any(|term| term.holds(row));
        let mut rows: Vec<Values> =
            rows.iter().filter(|row| key(row) > after).filter(matches).cloned().collect();
        rows.sort_by_key(key);
        let is_last = rows.len() <= limit || !definition.has_key;
        rows.truncate(if is_last { usize::MAX } else { limit });
        Ok(Page { table: Arc::clone(definition), rows, is_last, commits: self.commits() })
    }

    /// Applies one change of the transaction that [`Self::commit`] ends.
    pub(crate) fn apply(&mut self, Event { table: definition, action, before, after }: &Event) {
        let empty = || Table { definition: Arc::clone(definition), rows: Vec::new() };
        let table = self.tables.entry(definition.name.clone()).or_insert_with(empty);
        match action {
            Action::Insert => table.rows.push(after.clone()),
            Action::Update => {
                table.rows.retain(|row| row != before);
                table.rows.push(after.clone());
            }
            Action::Delete => table.rows.retain(|row| row != before),
            Action::Truncate => table.rows.clear(),
            Action::Define(_) => {
                table.rows.iter_mut().for_each(|row| row.resize(definition.columns.len(), None));
                table.definition = Arc::clone(definition);
            }
        }
    }

    pub(crate) fn commit(&mut self, events: Vec<Event>) {
        self.log.push(events);
    }
}

/// `COLUMN = LITERAL` or `COLUMN > NUMBER`. A condition joins these with `OR`.
enum Term {
    Equals { column: usize, value: String },
    Exceeds { column: usize, value: u32 },
}

impl Term {
    fn parse(text: &str, table: &Definition) -> Option<Self> {
        let column = |name| table.columns.iter().position(|column| column == name);
        if let Some((name, literal)) = text.split_once(" = ") {
            let quoted = literal.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\''));
            let value = quoted.unwrap_or(literal).replace("''", "'");
            return Some(Self::Equals { column: column(name)?, value });
        }
        let (name, number) = text.split_once(" > ")?;
        Some(Self::Exceeds { column: column(name)?, value: number.parse().ok()? })
    }

    fn holds(&self, row: &Values) -> bool {
        match self {
            Self::Equals { column, value } => row[*column].as_ref() == Some(value),
            Self::Exceeds { column, value } => {
                row[*column].as_ref().and_then(|text| text.parse().ok()) > Some(*value)
            }
        }
    }
}
