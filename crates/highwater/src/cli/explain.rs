//! `highwater explain CODE`: prints the page of an error code.

use highwater_console::error_pages;
use highwater_pipeline_traits::error::CommandError;
use serde_json::json;

use crate::output::{self, Output};

pub(crate) fn run(output: Output, code: &str) -> Result<(), CommandError> {
    let (code, page) = error_pages::find(code)?;
    Ok(output::result(output, &json!({ "code": code, "page": page }), page.trim_end())?)
}
