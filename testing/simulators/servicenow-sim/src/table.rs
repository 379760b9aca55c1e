//! The table model, and the tables of a new instance.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::classes::CLASS;

/// A row's cells by column. A missing cell is empty.
pub type Row = BTreeMap<Arc<str>, Arc<str>>;

/// Builds a row from pairs of column and value.
pub fn row<'a>(cells: impl IntoIterator<Item = (&'a str, &'a str)>) -> Row {
    cells.into_iter().map(|(column, value)| (column.into(), value.into())).collect()
}

pub(crate) fn cell<'a>(row: &'a Row, column: &str) -> &'a str {
    row.get(column).map_or("", |value| value)
}

/// The type of a column.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Text,
    Boolean,
    Integer,
    Moment,
    Password,
    /// An amount. It is read in the user's currency, without a code, and as 0 if it is empty.
    Currency,
    /// A journal column. Writing appends to `sys_journal_field`, and reading returns an empty
    /// value.
    Journal,
    /// A reference to a row of the named table.
    Reference(&'static str),
}

impl Kind {
    pub(crate) const fn internal_type(self) -> &'static str {
        match self {
            Self::Text => "string",
            Self::Boolean => "boolean",
            Self::Integer => "integer",
            Self::Moment => "glide_date_time",
            Self::Password => "password",
            Self::Currency => "currency",
            Self::Journal => "journal_input",
            Self::Reference(_) => "reference",
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Table {
    pub(crate) name: String,
    pub(crate) parent: Option<&'static str>,
    /// The table's columns, including inherited ones.
    pub(crate) columns: BTreeMap<String, Kind>,
    pub(crate) rows: BTreeMap<Arc<str>, Arc<Row>>,
    /// The case-insensitive index on `sys_updated_on` and `sys_id`.
    pub(crate) by_time: BTreeMap<(String, String), Arc<Row>>,
}

impl Table {
    fn named(&self, name: &str) -> Self {
        Self { name: name.to_owned(), ..self.clone() }
    }

    /// Returns a table that extends this one, whose name is `parent`, with further text columns.
    fn extension(&self, parent: &'static str, name: &str, columns: &str) -> Self {
        Self { parent: Some(parent), ..self.named(name) }.with(Kind::Text, columns)
    }

    fn with(mut self, kind: Kind, columns: &str) -> Self {
        self.columns.extend(columns.split(' ').map(|column| (column.to_owned(), kind)));
        self
    }

    pub(crate) fn put(&mut self, row: Arc<Row>) {
        self.remove(cell(&row, "sys_id"));
        self.by_time.insert(index_key(&row), Arc::clone(&row));
        self.rows.insert(cell(&row, "sys_id").into(), row);
    }

    pub(crate) fn remove(&mut self, id: &str) {
        if let Some(row) = self.rows.remove(id) {
            self.by_time.remove(&index_key(&row));
        }
    }
}

fn index_key(row: &Row) -> (String, String) {
    (cell(row, "sys_updated_on").to_owned(), cell(row, "sys_id").to_lowercase())
}

/// The database view that joins `incident` (prefix `inc`) and `task_sla` (prefix `sla`).
pub(crate) const VIEW: &str = "incident_sla";

/// Builds [`VIEW`], in which an incident appears once for each of its SLAs.
pub(crate) fn view(incidents: &Table, agreements: &Table) -> Table {
    let mut view = Table::default().named(VIEW);
    for (prefix, table) in [("inc", incidents), ("sla", agreements)] {
        let columns = table.columns.iter();
        view.columns.extend(columns.map(|(name, kind)| (format!("{prefix}_{name}"), *kind)));
    }
    for (id, agreement) in &agreements.rows {
        let Some(incident) = incidents.rows.get(cell(agreement, "task")) else { continue };
        let cells =
            [("inc", incident), ("sla", agreement)].into_iter().flat_map(|(prefix, row)| {
                row.iter()
                    .map(move |(name, value)| (format!("{prefix}_{name}").into(), value.clone()))
            });
        view.rows.insert(id.clone(), Arc::new(cells.collect()));
    }
    view
}

/// The fields that a new instance lists in its dictionary with `active=false`. Rows lack them.
pub(crate) const INACTIVE: [(&str, &str); 7] = [
    ("task", "variables"),
    ("task", "wf_activity"),
    ("task", "rejection_goto"),
    ("change_request", "cab_date"),
    ("sys_user", "edu_status"),
    ("sys_user", "last_login_device"),
    ("sys_user", "last_password"),
];

/// Returns a table with the system fields of a log, whose rows are never updated.
fn log_table() -> Table {
    Table::default().with(Kind::Text, "sys_id sys_created_by").with(Kind::Moment, "sys_created_on")
}

/// Returns a table that has only the system fields.
pub(crate) fn plain_table(name: &str) -> Table {
    log_table()
        .named(name)
        .with(Kind::Moment, "sys_updated_on")
        .with(Kind::Text, "sys_updated_by")
        .with(Kind::Integer, "sys_mod_count")
}

/// Returns the tables of a new instance.
pub(crate) fn shipped() -> Vec<Table> {
    use Kind::{Boolean, Integer, Journal, Moment, Password, Reference, Text};
    let log = log_table();
    let plain = plain_table("");
    let task = plain
        .named("task")
        .with(Text, "number short_description description correlation_id")
        .with(Boolean, "active")
        .with(Integer, "priority state")
        .with(Moment, "due_date")
        .with(Journal, "comments work_notes")
        .with(Reference("sys_user"), "assigned_to");
    let extension = Table { parent: Some("task"), ..task.clone() };
    let extension = extension.with(Text, "category").with(Reference("sys_user"), "caller_id");
    let names =
        "incident problem change_request change_task sc_request sc_req_item sc_task u_mirror";
    let mut tables: Vec<_> = names.split(' ').map(|name| extension.named(name)).collect();
    tables.extend([
        task,
        plain.named("task_sla").with(Reference("incident"), "task").with(Text, "stage"),
        plain
            .named("sys_user")
            .with(Text, "name user_name time_zone")
            .with(Password, "user_password"),
        plain.named("sys_choice").with(Text, "name element value"),
        plain.named("sys_properties").with(Text, "name value"),
        plain
            .named("sys_db_object")
            .with(Text, "name")
            .with(Reference("sys_db_object"), "super_class"),
        plain
            .named("sys_dictionary")
            .with(Text, "name element internal_type attributes")
            .with(Boolean, "active audit"),
        log.named("sys_audit_delete").with(Text, "tablename documentkey"),
        log.named("sys_journal_field").with(Text, "name element element_id value"),
        plain.named("u_incident_import").with(Text, "u_correlation_id u_short_description u_state"),
        log.named("syslog").with(Text, "message"),
        log.named("sys_audit").with(Text, "tablename documentkey fieldname oldvalue newvalue"),
    ]);
    tables.extend(cmdb(&plain));
    tables
}

/// Returns a part of the hierarchy of configuration items.
fn cmdb(plain: &Table) -> [Table; 6] {
    let base = plain.named("cmdb").with(Kind::Text, CLASS);
    let item = base.extension("cmdb", "cmdb_ci", "name category");
    let computer = item.extension("cmdb_ci", "cmdb_ci_computer", "os");
    let server = computer.extension("cmdb_ci_computer", "cmdb_ci_server", "host_name");
    let linux = server.extension("cmdb_ci_server", "cmdb_ci_linux_server", "kernel_release");
    let windows = server.extension("cmdb_ci_server", "cmdb_ci_win_server", "os_domain");
    [base, item, computer, server, linux, windows]
}
