//! The objects that a test declares in the dictionary, such as defaults, indexes and sequences.
//! They have no effect on rows or on the redo.

use super::session::InstanceSession;
use crate::Value;
use crate::sql::Relation;

/// The views that only a copy of the schema reads, with their columns. An `ALL_` view also has the
/// columns and rows of its `DBA_` view, if the simulation has one.
const VIEWS: [(&str, &str); 11] = [
    ("ALL_TAB_COLS", "DEFAULT_LENGTH DATA_DEFAULT"),
    (
        "ALL_CONSTRAINTS",
        "DEFERRABLE DEFERRED VALIDATED R_OWNER R_CONSTRAINT_NAME DELETE_RULE SEARCH_CONDITION_VC",
    ),
    ("ALL_CONS_COLUMNS", ""),
    ("ALL_INDEXES", ""),
    ("ALL_IND_COLUMNS", ""),
    ("ALL_IND_EXPRESSIONS", "TABLE_OWNER TABLE_NAME INDEX_NAME COLUMN_POSITION COLUMN_EXPRESSION"),
    ("ALL_VIEWS", "OWNER VIEW_NAME TEXT_VC"),
    ("ALL_MVIEWS", "OWNER MVIEW_NAME QUERY"),
    ("ALL_SYNONYMS", "OWNER SYNONYM_NAME TABLE_NAME"),
    (
        "DBA_SEQUENCES",
        "SEQUENCE_OWNER SEQUENCE_NAME MIN_VALUE MAX_VALUE INCREMENT_BY CYCLE_FLAG LAST_NUMBER",
    ),
    ("DBA_SOURCE", "OWNER NAME TYPE LINE TEXT"),
];

fn value(text: &str) -> Value {
    text.parse::<u64>().map_or_else(|_| text.into(), Value::from)
}

impl InstanceSession {
    /// Returns the named view of [`VIEWS`], or `None` for a denied view and any other name.
    pub(super) fn definition_view(&self, name: &str) -> Option<Relation> {
        let (_, columns) = VIEWS.iter().find(|(view, _)| *view == name)?;
        let denied = std::fs::read_to_string(&self.instance.shape().denied_views);
        if denied.is_ok_and(|views| views.split_whitespace().any(|view| view == name)) {
            return None;
        }
        let simulated = self.dictionary_view(&name.replace("ALL_", "DBA_"));
        let mut view = simulated.unwrap_or_else(|| Relation::of("", []));
        for column in columns.split_whitespace() {
            if view.columns.iter().all(|(known, _)| known != column) {
                view.columns.push((column.to_owned(), None));
                view.rows.iter_mut().for_each(|row| row.push(Value::Null));
            }
        }
        Some(view)
    }

    /// Adds the rows of [`InstanceState::declared`](super::InstanceState::declared) to a view. They
    /// belong to the first container.
    pub(super) fn with_declared(&self, name: &str, mut view: Relation) -> Relation {
        let (container, _) = self.instance.containers().into_iter().next().unwrap_or_default();
        let Some((scope, name)) = name.split_once('_') else { return view };
        if scope != "CDB" && self.container.0 != container {
            return view;
        }
        let declared = self.instance.shape().declared.clone();
        let rows = declared.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix('\t'));
        // A column's row without a type only gives a default to a column of the simulation.
        let is_shown =
            |cells: &&str| name != "TAB_COLS" || scope == "ALL" || cells.contains("DATA_TYPE=");
        for cells in rows.filter(is_shown) {
            let cell = |(column, _): &(String, _)| {
                let mut own = cells.split('\t').filter_map(|cell| cell.split_once('='));
                match own.find(|(name, _)| name == column) {
                    Some((_, text)) => value(text),
                    None if column == "CON_ID" => container.into(),
                    None => Value::Null,
                }
            };
            view.rows.push(view.columns.iter().map(cell).collect());
        }
        view
    }
}
