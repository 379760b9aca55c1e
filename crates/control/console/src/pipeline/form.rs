//! Turns the fields of a pipeline's forms into a request. No I/O.
//!
//! Only a box that differs from what the page showed enters the request.

use highwater_api::pipeline_edits::{
    EditRequest, NewDestination, SelectableTables, SelectionEdit, ShapeEdit,
};
use highwater_pipeline::parse_rules;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::Form;
use serde_json::{Map, Value};

use super::rule_fields::RuleFields;
use crate::visit::{future_columns, text};

pub(super) type Fields = Map<String, Value>;

/// Returns the error for a form that cannot become a request.
pub(super) fn invalid(what: &str) -> CommandError {
    CommandError::unchanged(Exit::Usage, "REQUEST_INVALID", what).remedy("correct the form")
}

/// Returns the tables as the visitor has ticked them. The columns of an unticked table, and those of
/// a key, stay as they were.
pub(super) fn ticked(listed: &SelectableTables, fields: &Fields) -> SelectableTables {
    let mut ticked = listed.clone();
    // Checkboxes are named by position, and a browser submits only the ticked ones.
    for (row, table) in ticked.tables.iter_mut().enumerate() {
        table.is_selected = fields.contains_key(&format!("t{row}"));
        for (at, column) in table.columns.iter_mut().enumerate() {
            if table.is_selected && !column.is_key {
                column.is_selected = fields.contains_key(&format!("c{row}-{at}"));
            }
        }
    }
    ticked
}

/// Returns the change of the selection, or `None` if no box has changed and no column is typed.
fn difference(
    listed: &SelectableTables,
    fields: &Fields,
    destination: &str,
) -> Result<Option<SelectionEdit>, CommandError> {
    let ticked = ticked(listed, fields);
    let mut edit = SelectionEdit::default();
    for entry in future_columns(fields) {
        let (table, column) = entry.rsplit_once('.').unwrap_or(("", &entry));
        edit.remove_columns.push([table, column].map(str::to_owned));
    }

    if ticked == *listed && edit.remove_columns.is_empty() {
        return Ok(None);
    } else if !ticked.tables.iter().any(|table| table.is_selected) {
        return Err(invalid("no table is ticked"));
    }

    for (old, new) in listed.tables.iter().zip(ticked.tables) {
        let columns = old.columns.iter().zip(new.columns);
        for (_, column) in columns.filter(|(old, new)| old.is_selected != new.is_selected) {
            let list =
                if column.is_selected { &mut edit.add_columns } else { &mut edit.remove_columns };
            list.push([old.name.clone(), column.name]);
        }
        match (old.is_selected, new.is_selected) {
            (false, true) => edit.add_tables.push(new.name),
            (true, false) => edit.remove_tables.push(new.name),
            _ => {}
        }
    }
    edit.destination = Some(destination.to_owned()).filter(|name| !name.is_empty());
    Ok(Some(edit))
}

pub(super) fn selection(
    fields: &Fields,
    listed: &SelectableTables,
) -> Result<EditRequest, CommandError> {
    let name = text(fields, "destination");
    Ok(EditRequest {
        select: difference(listed, fields, name)?,
        shape: changed_rules(listed, fields, name)?,
        ..Default::default()
    })
}

/// Returns true if the visitor has asked for rows instead of the plan.
pub(super) fn wants_preview(fields: &Fields) -> bool {
    fields.contains_key("preview")
}

/// Returns the new rules, or `None` if they are those that the page showed and no key is typed. A preview
/// always has them, because only a request with rules gets rows.
fn changed_rules(
    listed: &SelectableTables,
    fields: &Fields,
    name: &str,
) -> Result<Option<ShapeEdit>, CommandError> {
    let Some(typed) = RuleFields::of_form(fields) else { return Ok(None) };
    let rules = typed.to_rules()?;
    let mask_key = Some(text(fields, "mask_secret").to_owned()).filter(|key| !key.is_empty());

    let is_unchanged = parse_rules(&listed.rules).ok() == Some(parse_rules(&rules)?);
    if is_unchanged && mask_key.is_none() && !wants_preview(fields) {
        return Ok(None);
    }

    let destination = Some(name.to_owned()).filter(|name| !name.is_empty());
    Ok(Some(ShapeEdit { destination, rules, mask_key }))
}

pub(super) fn removal(fields: &Fields) -> EditRequest {
    EditRequest { remove: Some(text(fields, "destination").to_owned()), ..Default::default() }
}

pub(super) fn addition(
    fields: &Fields,
    listed: &SelectableTables,
    forms: &[Form],
) -> Result<EditRequest, CommandError> {
    let form = forms.iter().find(|form| form.name == text(fields, "kind"));
    let form = form.ok_or_else(|| invalid("no kind of destination is chosen"))?;
    let form_field = |part: &str| text(fields, &format!("{}_{part}", form.name)).to_owned();
    let name = text(fields, "destination").trim();
    let url = form_field("url").trim().to_owned();
    if name.is_empty() {
        return Err(invalid("the destination has no name"));
    } else if form.url.is_some() && url.is_empty() {
        return Err(invalid("the destination has no URL"));
    }

    let secret = Some(form_field("secret")).filter(|secret| !secret.is_empty());
    let is_webhook = !form.modes.is_empty();
    let new = NewDestination {
        name: name.to_owned(),
        url: form.url.is_some().then_some(url),
        password: secret.clone().filter(|_| !is_webhook),
        secret: secret.filter(|_| is_webhook),
        mode: Some(text(fields, "mode").to_owned()).filter(|mode| is_webhook && !mode.is_empty()),
        overwrite: form.accepts_overwrite() && fields.contains_key(&form.overwrite_input()),
        events: text(fields, "events").replace("\r\n", "\n"),
    };
    Ok(EditRequest {
        add: Some(new),
        select: difference(listed, fields, name)?,
        shape: changed_rules(listed, fields, name)?,
        ..Default::default()
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_changed_boxes_enter_the_request() {
        let column = |name, is_key, is_selected| json!({ "name": name, "type": "", "is_key": is_key, "is_selected": is_selected });
        let columns =
            [column("id", true, true), column("card", false, false), column("note", false, true)];
        let table = |name| json!({ "name": name, "is_selected": true, "columns": columns });
        let listed = serde_json::from_value(json!({ "tables": [table("a"), table("b")] })).unwrap();
        let edit = |boxes: &[&str]| {
            let fields = boxes.iter().map(|name| ((*name).to_owned(), json!("on"))).collect();
            selection(&fields, &listed).ok().map(|request| request.select)
        };
        assert_eq!(edit(&["t0", "c0-2", "t1", "c1-2"]), Some(None));
        assert_eq!(edit(&[]), None);
        let expected = SelectionEdit {
            remove_tables: vec!["b".to_owned()],
            remove_columns: vec![["a".to_owned(), "note".to_owned()]],
            ..Default::default()
        };
        assert_eq!(edit(&["t0", "c1-1"]), Some(Some(expected)));
    }
}
