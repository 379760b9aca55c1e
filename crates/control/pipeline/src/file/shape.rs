//! Reads and writes the members that shape a part's rows: `where`, `columns`, `mask`, `rename`, `new`,
//! `reviewed` and `other_keys`.

use std::collections::BTreeMap;

use highwater_cdc::rules::shape::{MaskSpec, OtherKeys, RowCondition, ShapeSpec, TableShapeSpec};
use highwater_cdc::rules::{EVERY_TABLE, NewNames};
use highwater_connector::{name_part, name_parts};
use highwater_pipeline_traits::error::CommandError;

use super::fields::{UnreadMembers, mapping, shown, text};
use super::mask::{self, mask_of, mask_text};
use super::tree::{self, YamlContent, YamlNode};
use super::write::{quoted, scalar};
use super::{Mistake, Text, place};

pub(crate) const WHERE: &str = "where";
pub(crate) const COLUMNS: &str = "columns";
pub(crate) const MASK: &str = "mask";
pub(crate) const RENAME: &str = "rename";
pub(crate) const NEW: &str = "new";
const REVIEWED: &str = "reviewed";
const OTHER_KEYS: &str = "other_keys";
const MEMBERS: [&str; 7] = [NEW, REVIEWED, OTHER_KEYS, WHERE, COLUMNS, MASK, RENAME];

type Result<T> = std::result::Result<T, Mistake>;

/// The place of one rule in a file.
#[derive(Clone)]
struct RuleLine {
    member: &'static str,
    table: String,
    column: Option<String>,
    line: usize,
}

/// A part's rules, with the names that the file has.
#[derive(Clone, Default)]
pub(crate) struct WrittenShape {
    pub(crate) spec: ShapeSpec,
    lines: Vec<RuleLine>,
    /// The unquoted constants that look like the name of a mask.
    pub(crate) doubtful_constants: Vec<Text>,
}

impl WrittenShape {
    /// Reads the members from a text that has nothing else.
    pub(crate) fn parse(text: &str) -> std::result::Result<Self, CommandError> {
        Self::of_text(text).map_err(|mistake| {
            let place = place("", mistake.line);
            mistake.into_error(&place)
        })
    }

    fn of_text(text: &str) -> Result<Self> {
        if text.trim().is_empty() {
            return Ok(Self::default());
        }
        Self::read(&mut UnreadMembers::of(tree::parse(text)?, "the text", &MEMBERS)?)
    }

    /// Returns `None` if a file's members cannot express these rules exactly.
    pub(crate) fn of_stored(spec: ShapeSpec) -> Option<Self> {
        let shape = Self { spec, ..Self::default() };
        Self::parse(&shape.to_lines().join("\n")).ok().filter(|read| read.spec == shape.spec)
    }

    pub(super) fn read(members: &mut UnreadMembers) -> Result<Self> {
        let mut shape = Self::default();

        for member in MEMBERS {
            let Some(node) = members.take(member) else { continue };
            if member == NEW {
                shape.set_new(node)?;
                continue;
            }
            if member == OTHER_KEYS {
                shape.set_other_keys(node)?;
                continue;
            }
            if member == REVIEWED {
                for item in list_items(node) {
                    shape.add_reviewed(literal(item, "an entry of reviewed")?)?;
                }
                continue;
            }

            for (key, node) in entries(member, node)? {
                let is_general = member == WHERE && key == EVERY_TABLE;
                let parts = if is_general { vec![key] } else { parts_of(&key, node.line)? };
                match member {
                    WHERE => shape.add_condition(&parts, node)?,
                    COLUMNS => shape.add_columns(&parts, node)?,
                    MASK => shape.add_mask(parts, node)?,
                    _ => shape.add_rename(parts, node)?,
                }
            }
        }
        Ok(shape)
    }

    /// Adds a stored mask that the file lacks. Messages about it name `line`.
    pub(crate) fn keep_mask(&mut self, table: String, column: String, mask: MaskSpec, line: usize) {
        self.spec.0.entry(table.clone()).or_default().mask.insert(column.clone(), mask);
        self.lines.push(RuleLine { member: MASK, table, column: Some(column), line });
    }

    /// Adds items to `reviewed`.
    pub(crate) fn release(&mut self, items: &[String]) -> std::result::Result<(), CommandError> {
        let added = items.iter().try_for_each(|item| self.add_reviewed(Text::from(item)));
        added.map_err(|mistake| mistake.into_error(""))
    }

    /// Returns the member and the line of each rule.
    pub(crate) fn members(&self) -> impl Iterator<Item = (&'static str, Option<usize>)> {
        self.lines.iter().map(|it| (it.member, Some(it.line)))
    }

    pub(crate) fn first_line(&self) -> Option<usize> {
        self.lines.iter().map(|it| it.line).min()
    }

    /// Returns the line of the rule that best fits a finding.
    pub(crate) fn line_of(&self, member: &str, table: &str, column: Option<&str>) -> Option<usize> {
        let column = column.map(str::to_lowercase);
        // The tuple ranks the table before the member, and the member before the column.
        let best = self.lines.iter().min_by_key(|it| {
            (!may_be_same_table(&it.table, table), it.member != member, it.column != column)
        });
        best.map(|it| it.line)
    }

    /// Notes a rule's place, and returns the rules of its table.
    fn table(
        &mut self,
        member: &'static str,
        parts: &[String],
        column: Option<&str>,
        line: usize,
    ) -> Result<&mut TableShapeSpec> {
        let table = joined(parts);
        let column = column.map(str::to_lowercase);

        if !self.spec.0.contains_key(&table)
            && let Some(other) = self.spec.0.keys().find(|it| may_be_same_table(it, &table))
        {
            let cause = format!("{table} and {other} can be the same table");
            return Err(Mistake::new(line, cause, "spell a table the same way in all rules"));
        }

        let is_same =
            |it: &RuleLine| it.member == member && it.table == table && it.column == column;
        if self.lines.iter().any(is_same) {
            let cause = format!("{member} repeats a rule for {table}");
            return Err(Mistake::new(line, cause, "keep only one"));
        }

        self.lines.push(RuleLine { member, table: table.clone(), column, line });
        Ok(self.spec.0.entry(table).or_default())
    }

    fn set_new(&mut self, node: YamlNode) -> Result<()> {
        let Text { value, line } = literal(node, NEW)?;
        let new = match value.trim() {
            "hold" => NewNames::Hold,
            "send" => NewNames::Send,
            _ => {
                let suggestion =
                    "write new: hold, so that later tables and columns wait for a review";
                return Err(Mistake::new(line, "new must be hold or send", suggestion));
            }
        };
        self.table(NEW, &[EVERY_TABLE.to_owned()], None, line)?.new = Some(new);
        Ok(())
    }

    fn set_other_keys(&mut self, node: YamlNode) -> Result<()> {
        let Text { value, line } = literal(node, OTHER_KEYS)?;
        if value.trim() != "send" {
            let suggestion = "remove it, so that no key of a row that fails where is sent";
            return Err(Mistake::new(line, "other_keys can only be send", suggestion));
        }
        let general = self.table(OTHER_KEYS, &[EVERY_TABLE.to_owned()], None, line)?;
        general.other_keys = Some(OtherKeys::Send);
        Ok(())
    }

    fn add_reviewed(&mut self, Text { value, line }: Text) -> Result<()> {
        let item = joined(&parts_of(&value, line)?);
        let table = EVERY_TABLE.to_owned();
        self.spec.0.entry(table.clone()).or_default().released.insert(item);
        self.lines.push(RuleLine { member: REVIEWED, table, column: None, line });
        Ok(())
    }

    fn add_condition(&mut self, table: &[String], node: YamlNode) -> Result<()> {
        let subject = format!("the condition of {}", joined(table));
        let Text { value, line } = literal(node, &subject)?;

        let rules = self.table(WHERE, table, None, line)?;
        rules.condition = Some(value.trim().to_owned());

        rules.filter().map(RowCondition::parse).transpose().map_err(|cause| {
            let suggestion = "compare columns with constants, as in region = 'eu' and total >= 10; \
                              in, like, between, is null, or and not work too";
            Mistake::new(line, format!("{subject} is invalid: {cause}"), suggestion)
        })?;
        Ok(())
    }

    fn add_columns(&mut self, table: &[String], node: YamlNode) -> Result<()> {
        let line = node.line;
        let mut columns = Vec::new();
        for item in list_items(node) {
            let Text { value, line } = literal(item, "an entry of columns")?;
            for name in value.split(',').filter(|name| !name.trim().is_empty()) {
                columns.push(parts_of(name, line)?.join("."));
            }
        }

        if columns.is_empty() {
            let cause = format!("columns lists nothing for {}", joined(table));
            return Err(Mistake::new(line, cause, "list its key and the columns to send"));
        }
        self.table(COLUMNS, table, None, line)?.columns = Some(columns);
        Ok(())
    }

    fn add_mask(&mut self, mut parts: Vec<String>, node: YamlNode) -> Result<()> {
        let line = node.line;
        let column = parts.pop().unwrap_or_default();
        if parts.is_empty() {
            let cause = format!("the mask of {} must name a table and a column", shown(&column));
            return Err(Mistake::new(line, cause, example(MASK)));
        }

        let mask = mask_of(node, &mut self.doubtful_constants)?;
        self.table(MASK, &parts, Some(&column), line)?.mask.insert(column, mask);
        Ok(())
    }

    fn add_rename(&mut self, mut parts: Vec<String>, node: YamlNode) -> Result<()> {
        let Text { value, line } = literal(node, "the new name")?;
        let new = parts_of(&value, line)?;
        if new.len() > 2 {
            let suggestion = "write NAME or SCHEMA.NAME";
            return Err(Mistake::new(line, "the new name has too many dots", suggestion));
        }

        // `a.b` is a column, unless its new name has a schema.
        if parts.len() == 1 || new.len() == 2 {
            self.table(RENAME, &parts, None, line)?.name = Some(joined(&new));
        } else if let Some(column) = parts.pop() {
            self.table(RENAME, &parts, Some(&column), line)?.rename.insert(column, new.concat());
        }
        Ok(())
    }

    /// Returns the members as lines of YAML.
    pub(crate) fn to_lines(&self) -> Vec<String> {
        let mut entries = BTreeMap::new();
        for (table, rules) in &self.spec.0 {
            if let Some(condition) = &rules.condition {
                add_entry(&mut entries, WHERE, table, condition_text(condition));
            }
            if let Some(columns) = &rules.columns {
                let names: Vec<_> = columns.iter().map(|it| scalar(&name_part(it))).collect();
                add_entry(&mut entries, COLUMNS, table, format!("[{}]", names.join(", ")));
            }
            for (column, mask) in &rules.mask {
                add_entry(&mut entries, MASK, &column_key(table, column), mask_text(mask));
            }
            if let Some(name) = &rules.name {
                add_entry(&mut entries, RENAME, table, scalar(name));
            }
            for (column, name) in &rules.rename {
                add_entry(
                    &mut entries,
                    RENAME,
                    &column_key(table, column),
                    scalar(&name_part(name)),
                );
            }
        }

        let mut lines = Vec::new();
        match self.spec.new_names() {
            Some(NewNames::Hold) => lines.push(format!("{NEW}: hold")),
            Some(NewNames::Send) => lines.push(format!("{NEW}: send")),
            None => {}
        }

        if self.spec.sends_other_keys() {
            lines.push(format!("{OTHER_KEYS}: send"));
        }

        let released: Vec<_> = self.spec.released().map(|item| scalar(item)).collect();
        if !released.is_empty() {
            lines.push(format!("{REVIEWED}: [{}]", released.join(", ")));
        }

        for member in MEMBERS {
            if let Some(member_lines) = entries.remove(member) {
                lines.push(format!("{member}:"));
                lines.extend(member_lines);
            }
        }
        lines
    }
}

/// Reads rules from the lines of a pipeline file.
pub fn parse_rules(text: &str) -> std::result::Result<ShapeSpec, CommandError> {
    WrittenShape::parse(text).map(|shape| shape.spec)
}

/// Writes rules as the lines of a pipeline file. Fails if a file could not have them.
pub fn print_rules(spec: ShapeSpec) -> std::result::Result<String, CommandError> {
    let text = WrittenShape { spec, ..WrittenShape::default() }.to_lines().join("\n");
    // Nobody has seen these lines, so the error names none.
    WrittenShape::of_text(&text).map_err(|mistake| mistake.into_error(""))?;
    Ok(text)
}

/// Returns true if two names differ only in case, or in the qualifiers that one of them omits.
pub fn may_be_same_table(first: &str, second: &str) -> bool {
    let [first, second] = [first, second].map(|name| name_parts(&name.to_lowercase()));
    first.ends_with(&second) || second.ends_with(&first)
}

fn example(member: &str) -> &'static str {
    match member {
        WHERE => "write where: {TABLE: \"CONDITION\"}",
        COLUMNS => "write columns: {TABLE: [COLUMN, COLUMN]}",
        MASK => mask::EXAMPLE,
        _ => "write rename: {TABLE: NAME, TABLE.COLUMN: NAME}",
    }
}

/// The most entries of one member, such as `mask`.
pub(super) const MAX_RULES: usize = 2_000;

fn entries(member: &str, node: YamlNode) -> Result<Vec<(String, YamlNode)>> {
    let line = node.line;
    // Entries that are commented out, or not indented, must not send everything.
    if !matches!(node.content, YamlContent::Map(_)) {
        return Err(Mistake::new(line, format!("{member} names no table"), example(member)));
    }

    let entries = mapping(node, member)?;
    if entries.len() > MAX_RULES {
        let cause = format!("{member} has more than {MAX_RULES} entries");
        return Err(Mistake::new(line, cause, "split the destination"));
    }
    Ok(entries)
}

/// Returns the items of a list, for which a single value can stand.
fn list_items(YamlNode { line, content }: YamlNode) -> Vec<YamlNode> {
    match content {
        YamlContent::Null => Vec::new(),
        YamlContent::List(items) => items,
        content => vec![YamlNode { line, content }],
    }
}

/// Reads a value without references. Those could change a rule without a plan.
pub(super) fn literal(node: YamlNode, subject: &str) -> Result<Text> {
    let text = text(node, subject)?;
    if text.value.contains("${") {
        let cause = format!("{subject} cannot have a reference");
        return Err(Mistake::new(text.line, cause, "write the value itself"));
    }
    Ok(text)
}

fn parts_of(name: &str, line: usize) -> Result<Vec<String>> {
    let parts = name_parts(&name.trim().replace('`', "\""));
    let parts: Vec<_> = parts.iter().map(|part| part.trim().to_owned()).collect();

    if name.contains('*') || name.contains("${") {
        let cause = "a rule cannot have a wildcard or a reference";
        Err(Mistake::new(line, cause, "name each table and column; only where can have \"*\""))
    } else if name.contains(char::is_control) || parts.iter().any(String::is_empty) {
        Err(Mistake::new(line, "a name is empty, or has a control character", "correct the name"))
    } else {
        Ok(parts)
    }
}

fn joined(parts: &[String]) -> String {
    parts.iter().map(|part| name_part(part)).collect::<Vec<_>>().join(".")
}

/// Prefers double quotes, in which SQL's own quotes stay as they are.
fn condition_text(condition: &str) -> String {
    let is_plain =
        condition.chars().all(|it| it.is_alphanumeric() || it == ' ' || it.is_ascii_graphic());
    if is_plain && !condition.contains(['"', '\\']) {
        format!("\"{condition}\"")
    } else {
        quoted(condition)
    }
}

/// Adds a line to those of one member, such as `mask`.
fn add_entry(
    entries: &mut BTreeMap<&str, Vec<String>>,
    member: &'static str,
    key: &str,
    value: String,
) {
    entries.entry(member).or_default().push(format!("  {}: {value}", scalar(key)));
}

fn column_key(table: &str, column: &str) -> String {
    format!("{table}.{}", name_part(column))
}
