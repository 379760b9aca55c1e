//! Splits the output of `pg_dump --schema-only` into objects, and decides when each is created.

use super::changes::DdlChange;
use super::model::{Omission, Reason};
use crate::shared::record::TableName;
use crate::shared::sql::bookkeeping::WATCH_PREFIX;

const HEADER: &str = "\n--\n-- Name: ";
const TRAILER: &str = "\n--\n-- PostgreSQL database dump complete";

/// The kinds of `pg_dump` object that are never created in the target. They would start
/// replication, fire on the sink's DDL, or contain a password.
const NEVER: [&str; 4] = ["EVENT TRIGGER", "PUBLICATION", "SUBSCRIPTION", "USER MAPPING"];

/// The phase of a replication pipeline in which an object from `pg_dump` is created in the target.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum DumpPhase {
    BeforeCopy,
    AfterCopy,
    /// The object is created after the initial snapshot if the sink's writes bypass triggers and
    /// foreign keys. Otherwise it is created at the cut-over.
    Linking,
    Cutover,
    Never,
}

/// One database object in the output of `pg_dump`, with the SQL that creates it.
#[derive(Clone, Debug)]
pub(super) struct DumpEntry {
    /// The kind in `pg_dump`'s spelling, such as `FK CONSTRAINT`.
    pub(super) kind: String,
    pub(super) schema: String,
    /// The object's name. For a constraint, trigger, rule or policy, `pg_dump` puts the table's
    /// name first.
    pub(super) name: String,
    pub(super) sql: String,
    pub(super) phase: DumpPhase,
}

impl DumpEntry {
    /// Returns `KIND SCHEMA.NAME`, the key under which Highwater records that it created this
    /// object.
    pub(super) fn key(&self) -> String {
        format!("{} {}.{}", self.kind, self.schema, self.name)
    }

    /// Returns the name as a comparison of definitions has it, so that the operator accepts it once.
    fn full_name(&self) -> String {
        let relation =
            |name: &str| TableName { schema: Some(self.schema.clone()), table: name.to_owned() };
        match (self.kind.as_str(), self.name.rsplit_once(' ')) {
            (
                "TRIGGER" | "RULE" | "POLICY" | "FK CONSTRAINT" | "CHECK CONSTRAINT",
                Some((table, name)),
            ) => {
                format!("{name} of {}", relation(table))
            }
            ("ROW SECURITY" | "FORCED ROW SECURITY", _) => format!("of {}", relation(&self.name)),
            ("VIEW" | "MATERIALIZED VIEW" | "FOREIGN TABLE", _) => relation(&self.name).to_string(),
            ("FUNCTION" | "PROCEDURE" | "SEQUENCE" | "TYPE", _) => {
                format!("{}.{}", self.schema, self.name)
            }
            _ => self.name.clone(),
        }
    }

    pub(super) fn change(&self) -> DdlChange {
        DdlChange::new(
            &self.kind.to_lowercase().replace("fk constraint", "foreign key"),
            &self.full_name(),
            self.sql.clone(),
        )
    }

    /// Returns true for an object whose owner `store::ownership` records.
    pub(super) fn has_fingerprint(&self) -> bool {
        self.replaced_key().is_some() || matches!(self.kind.as_str(), "TRIGGER" | "RULE" | "POLICY")
    }

    /// Returns the key of the view or routine that the copier would replace or refresh for this entry.
    pub(super) fn replaced_key(&self) -> Option<String> {
        match self.kind.as_str() {
            "FUNCTION" | "PROCEDURE" | "VIEW" | "MATERIALIZED VIEW" => Some(self.key()),
            // `pg_dump` can split a view's query off, as an entry that replaces the view.
            "RULE" => Some(format!("VIEW {}.{}", self.schema, self.name.strip_suffix(" _RETURN")?)),
            _ => None,
        }
    }

    /// Returns an `Omission` which reports that this object was not created, because the target
    /// already has an object with the same name.
    pub(super) fn kept_in_target(&self) -> Omission {
        Omission {
            reason: Reason::Rejected("the target has its own object of this name".to_owned()),
            kind: self.kind.to_lowercase(),
            name: self.full_name(),
            definition: self.sql.clone(),
        }
    }

    /// Returns the statements that create the object, or update it if it exists.
    pub(super) fn create_or_update(&self) -> Vec<DdlChange> {
        let with = |text: String| DdlChange { text, ..self.change() };
        match self.kind.as_str() {
            "TABLE" if self.sql.starts_with("CREATE UNLOGGED ") => vec![self.change()],
            // Any other table that is missing by now is new, and the sink creates it.
            "TABLE" | "TABLE ATTACH" => Vec::new(),
            "FUNCTION" | "PROCEDURE" | "VIEW" => {
                vec![with(self.sql.replacen("CREATE ", "CREATE OR REPLACE ", 1))]
            }
            // The sink may have built the index, but not applied `CLUSTER ON` or the like.
            "INDEX" | "CONSTRAINT" => {
                let statements = self.sql.split(";\n\nALTER ").enumerate();
                statements
                    .map(|(at, sql)| {
                        with(if at == 0 { sql.to_owned() } else { format!("ALTER {sql}") })
                    })
                    .collect()
            }
            _ => vec![self.change()],
        }
    }
}

fn choose_phase(kind: &str, name: &str, sql: &str) -> DumpPhase {
    let is_about = |kinds: &[&str]| {
        kinds.iter().any(|own| kind.starts_with(own) || kind == "COMMENT" && name.starts_with(own))
    };

    // The sink needs a table's key from the first row on.
    let is_key = sql.contains(" PRIMARY KEY (") || sql.contains(" REPLICA IDENTITY USING INDEX ");
    match kind {
        _ if is_about(&NEVER) => DumpPhase::Never,
        "CONSTRAINT" | "INDEX" if is_key => DumpPhase::BeforeCopy,
        // This is the query of a view, which `pg_dump` has split off.
        "RULE" if sql.starts_with("CREATE OR REPLACE VIEW") => DumpPhase::AfterCopy,
        "TRIGGER" | "RULE"
            if sql.contains(" ENABLE ALWAYS ") || sql.contains(" ENABLE REPLICA ") =>
        {
            DumpPhase::Cutover
        }
        _ if is_about(&["FK CONSTRAINT", "TRIGGER", "RULE"]) => DumpPhase::Linking,
        "CONSTRAINT" | "INDEX" | "INDEX ATTACH" | "CHECK CONSTRAINT" | "STATISTICS" | "POLICY"
        | "ROW SECURITY" | "COMMENT" => DumpPhase::AfterCopy,
        _ => DumpPhase::BeforeCopy,
    }
}

/// Removes the server's own options from a line that sets a column's options. Returns `None` if no
/// option remains.
///
/// A `pg_dump` that is older than its server prints `pg_attver`, which an older target rejects.
fn without_internal_options(line: &str) -> Option<String> {
    let statement = line.strip_suffix(");").filter(|_| line.starts_with("ALTER "));
    let Some((column, options)) = statement.and_then(|sql| sql.rsplit_once(" SET (")) else {
        return Some(line.to_owned());
    };
    let kept: Vec<_> = options.split(", ").filter(|option| !option.starts_with("pg_")).collect();
    (!kept.is_empty()).then(|| format!("{column} SET ({});", kept.join(", ")))
}

/// Splits a dump into its objects, in the dump's order.
pub(super) fn parse(dump: &str) -> Vec<DumpEntry> {
    let dump = dump.rsplit_once(TRAILER).map_or(dump, |(objects, _)| objects);
    let mut entries: Vec<DumpEntry> = Vec::new();
    for part in dump.split(HEADER).skip(1) {
        let Some((header, body)) = part.split_once("\n--\n") else { continue };
        let Some((name, rest)) = header.rsplit_once("; Type: ") else { continue };
        let Some((kind, rest)) = rest.split_once("; Schema: ") else { continue };
        let schema = rest.rsplit_once("; Owner: ").map_or(rest, |(schema, _)| schema);
        let mut sql = body.trim();
        // The source may be the target of another pipeline's rehearsal.
        if name.contains(WATCH_PREFIX) {
            continue;
        }

        // Settings for the next object follow the statement.
        while let Some((before, _)) =
            sql.rsplit_once('\n').filter(|(_, last)| last.starts_with("SET default_table"))
        {
            sql = before.trim_end();
        }

        let entry = |kind: &str, sql: &str, phase| DumpEntry {
            kind: kind.to_owned(),
            schema: schema.to_owned(),
            name: name.to_owned(),
            sql: sql.trim_end_matches(';').to_owned(),
            phase,
        };

        let mut sql = sql.to_owned();
        if matches!(kind, "TABLE" | "FOREIGN TABLE" | "MATERIALIZED VIEW") {
            let lines: Vec<_> = sql.split('\n').filter_map(without_internal_options).collect();
            sql = lines.join("\n").trim_end().to_owned();
        }

        let is_forcing = |line: &&str| {
            line.starts_with("ALTER TABLE ") && line.ends_with(" FORCE ROW LEVEL SECURITY;")
        };

        // Forced policies would also apply to the sink.
        let forcing =
            if kind == "TABLE" { sql.lines().find(is_forcing).map(str::to_owned) } else { None };
        if let Some(line) = &forcing {
            sql = sql.replace(line, "").trim_end().to_owned();
        }

        // A partitioned table's key is usable only once the partitions' keys are attached.
        let is_key_of_partition = |key: &DumpEntry| {
            key.kind == "CONSTRAINT"
                && key.phase == DumpPhase::BeforeCopy
                && key.name.ends_with(&format!(" {name}"))
        };
        let phase = if kind == "INDEX ATTACH" && entries.iter().any(is_key_of_partition) {
            DumpPhase::BeforeCopy
        } else {
            choose_phase(kind, name, &sql)
        };
        entries.push(entry(kind, &sql, phase));
        entries.extend(forcing.map(|line| entry("FORCED ROW SECURITY", &line, DumpPhase::Cutover)));
    }

    // A comment must wait for its object.
    let postponed: Vec<_> = entries
        .iter()
        .filter(|entry| entry.phase != DumpPhase::AfterCopy && entry.phase != DumpPhase::BeforeCopy)
        .cloned()
        .collect();
    for comment in entries.iter_mut().filter(|entry| entry.kind == "COMMENT") {
        // The entry `TABLE NAME` has the comment `KIND NAME ON TABLE`.
        let is_subject = |entry: &&DumpEntry| {
            entry
                .name
                .split_once(' ')
                .is_some_and(|(table, own)| comment.name.ends_with(&format!(" {own} ON {table}")))
        };
        comment.phase =
            postponed.iter().find(is_subject).map_or(comment.phase, |entry| entry.phase);
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sql_of(kind: &str, sql: &str) -> String {
        let dump = format!("{HEADER}t; Type: {kind}; Schema: public; Owner: -\n--\n\n{sql}\n\n");
        parse(&dump).remove(0).sql
    }

    #[test]
    fn internal_options_of_columns_are_not_copied() {
        let create = "CREATE TABLE public.t (\n    a integer,\n    b text\n)";
        let alter = "ALTER TABLE ONLY public.t ALTER COLUMN";
        let only_internal = format!("{create};\n{alter} a SET (pg_attver=7);");
        assert_eq!(sql_of("TABLE", &only_internal), create);

        let mixed = format!("{only_internal}\n{alter} b SET (n_distinct=5, pg_attver=7);");
        assert_eq!(sql_of("TABLE", &mixed), format!("{create};\n{alter} b SET (n_distinct=5)"));
    }

    #[test]
    fn body_of_a_routine_is_unchanged() {
        let routine = "CREATE FUNCTION f() AS $$\nALTER TABLE t ALTER a SET (pg_attver=7);\n$$";
        assert_eq!(sql_of("FUNCTION", routine), routine);
    }
}
