use super::schema_with;
use crate::schema::{LayoutVersion, sample};
use crate::{ColumnLayout, SupplementalLogging};

fn typed(name: &str, type_name: &str) -> ColumnLayout {
    ColumnLayout { type_name: type_name.to_owned(), ..sample::column(name) }
}

/// Returns the remedy for a table that has only this column, if it cannot be captured.
fn remedy(pairs: &[(&str, &str)], column: ColumnLayout) -> Option<String> {
    let defect = schema_with(pairs).defect(&sample::table(), &[column], SupplementalLogging::All);
    defect.map(|defect| defect.remedy)
}

#[test]
fn a_table_is_found_in_any_case_unless_the_filter_omits_it() {
    assert_eq!(schema_with(&[]).captured_as("hr.t"), Ok(sample::table()));
    assert!(schema_with(&[("cdc.tables.include", r"SHOP\..*")]).captured_as("HR.T").is_err());
}

#[test]
fn a_boolean_column_needs_reselection() {
    let column = typed("IS_SET", "BOOLEAN");

    assert_eq!(remedy(&[], column.clone()).as_deref(), Some("set cdc.lob.mode=reselect"));
    assert_eq!(remedy(&[("cdc.lob.mode", "reselect")], column), None);
}

#[test]
fn a_name_above_thirty_characters_is_a_defect() {
    assert_eq!(remedy(&[], sample::column(&"C".repeat(30))), None);
    assert_eq!(remedy(&[], sample::column(&"C".repeat(31))).as_deref(), Some("shorten the name"));
}

#[test]
fn excluded_columns_and_skipped_large_objects_are_not_read() {
    let id = sample::column("ID");
    let body = typed("BODY", "CLOB");
    let columns = vec![id.clone(), sample::column("SECRET"), body.clone()];
    let version = LayoutVersion { columns, ..sample::version(1, 1) };

    assert_eq!(schema_with(&[]).read_columns(&version), std::slice::from_ref(&id));
    assert_eq!(schema_with(&[("cdc.lob.mode", "inline")]).read_columns(&version), [id, body]);
}
