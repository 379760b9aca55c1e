//! Finds the tables that a pipeline file's documents name, and rejects what cannot be built. No I/O.
//!
//! A *root* is a table with one document for each row. A *member* is a field that adds the rows of an *inner*
//! table to an *outer* row. A *path* is the key of a root or member in the pipeline file, to which an error
//! points.

use std::collections::BTreeMap;

use highwater_connector::{name_parts, nearest};
use highwater_keyed_sink::keyed::{Field, FieldType};
use highwater_keyed_sink::kind::PlannedTable;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::{
    DocumentOutline, OutlineMember, member_key, names_table, root_key,
};
use highwater_pipeline_traits::text::safe;

use super::Mistake;
use super::joins::Join;
use crate::setting::{MAX_DEPTH, MAX_MEMBERS, member_tables};

/// Documents with the full name of each table, and the columns of each join.
#[derive(Default)]
pub(super) struct Resolved {
    pub(super) outline: DocumentOutline,
    /// The fields that the members add to each root.
    pub(super) fields: BTreeMap<String, Vec<Field>>,
    /// A sentence about each join.
    pub(super) joins: Vec<String>,
    pub(super) warnings: Vec<String>,
}

/// Completes `written` with the `tables` of its destination.
pub(super) fn resolve(
    written: &DocumentOutline,
    tables: &[PlannedTable],
) -> Result<Resolved, CommandError> {
    let mut resolver = Resolver { tables, resolved: Resolved::default() };
    for (name, members) in &written.roots {
        resolver.add_root(name, members)?;
    }
    Ok(resolver.resolved)
}

struct Resolver<'a> {
    tables: &'a [PlannedTable],
    resolved: Resolved,
}

impl<'a> Resolver<'a> {
    fn add_root(&mut self, name: &str, written: &[OutlineMember]) -> Result<(), CommandError> {
        let path = root_key(name);
        let root = self.table(name).map_err(|mistake| mistake.at(&path))?;
        let (members, fields) = self.members(root, written, &path, 1)?;

        let source = &root.source;
        if member_tables(&members).len() > MAX_MEMBERS {
            let what = format!("{source} has more than {MAX_MEMBERS} nested fields");
            return Err(Mistake::new(what, "remove some of them").at(&path));
        }
        if self.resolved.outline.roots.insert(source.clone(), members).is_some() {
            let what = format!("{source} is named twice");
            return Err(Mistake::new(what, "put all its fields below one name").at(&path));
        }
        self.resolved.fields.insert(source.clone(), fields);
        Ok(())
    }

    /// Resolves the members of an `outer` row, and returns them with their fields.
    fn members(
        &mut self,
        outer: &PlannedTable,
        written: &[OutlineMember],
        outer_path: &str,
        depth: usize,
    ) -> Result<(Vec<OutlineMember>, Vec<Field>), CommandError> {
        let mut members = Vec::new();
        let mut fields = Vec::new();
        for member in written {
            let path = member_key(outer_path, &member.name);
            let (inner, by) =
                self.join(outer, member, depth).map_err(|mistake| mistake.at(&path))?;
            let (nested, nested_fields) = self.members(inner, &member.members, &path, depth + 1)?;

            let mut field = Field::new(&member.name, FieldType::Json);
            field.is_array = member.is_many;
            field.members = [inner.fields.clone(), nested_fields].concat();
            fields.push(field);
            members.push(OutlineMember {
                name: member.name.clone(),
                is_many: member.is_many,
                table: inner.source.clone(),
                by,
                to: Vec::new(),
                members: nested,
            });
        }
        Ok((members, fields))
    }

    /// Returns a member's table, and the referring columns.
    fn join(
        &mut self,
        outer: &PlannedTable,
        member: &OutlineMember,
        depth: usize,
    ) -> Result<(&'a PlannedTable, Vec<String>), Mistake> {
        let name = &member.name;
        if depth > MAX_DEPTH {
            let what = format!("the field is more than {MAX_DEPTH} levels below its document");
            return Err(Mistake::new(what, "remove it, or give its table documents of its own"));
        }
        if outer.fields.iter().any(|field| field.name == *name) {
            let what = format!("{} already has a column {name}", outer.source);
            return Err(Mistake::new(what, "give the field another name, or rename the column"));
        }

        let inner = self.table(&member.table)?;
        let join = match member.is_many {
            true => Join { referring: inner, referred: outer },
            false => Join { referring: outer, referred: inner },
        };
        let by = join.referring_fields(&member.by)?;
        let to = join.referenced_fields(&by)?;
        self.resolved.joins.push(format!("{name} has the rows where {}", join.condition(&by, &to)));
        self.resolved.warnings.extend(join.case_warning(&by, &to));
        Ok((inner, by))
    }

    fn table(&self, written: &str) -> Result<&'a PlannedTable, Mistake> {
        let found: Vec<_> =
            self.tables.iter().filter(|it| names_table(written, &it.source)).collect();
        match found.as_slice() {
            [table] if table.fields.iter().any(|field| field.is_key) => Ok(*table),
            [table] => Err(Mistake::new(
                format!("{} has no key", table.source),
                "add a primary key, or leave the table out of the documents",
            )),
            [first, second, ..] => Err(Mistake::new(
                format!("{written} can be {} or {}", first.source, second.source),
                "write the table with its schema",
            )),
            [] => Err(self.unknown_table(written)),
        }
    }

    fn unknown_table(&self, written: &str) -> Mistake {
        let what = format!("{written:.100} is not a table that this destination receives");
        if let Some(renamed) = self.tables.iter().find(|table| names_table(written, &table.name)) {
            return Mistake::new(what, format!("write its name in the source, {}", renamed.source));
        }

        let names: Vec<_> =
            self.tables.iter().filter_map(|it| name_parts(&it.source).pop()).collect();
        let advice = "add it to the tables of the source and of the destination; a partitioned \
                      table needs the source's setting publish.via.partition.root";
        match nearest(written, names.iter().map(String::as_str)) {
            Some(name) => Mistake::new(what, format!("did you mean {name}? Otherwise {advice}")),
            None => Mistake::new(what, advice),
        }
    }
}

impl Mistake {
    /// Returns the error that points to the root or member with this path.
    fn at(self, path: &str) -> CommandError {
        let what = safe(format!("{path}: {}", self.what));
        CommandError::unchanged(Exit::Refused, "CONFIG_INVALID", what)
            .about_keys([path])
            .remedy(safe(self.remedy))
    }
}
