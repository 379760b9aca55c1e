//! `highwater explain CODE`: prints the page of an error code.

use serde_json::json;

use crate::error::CliError;
use crate::error_pages;
use crate::output::{self, Output};

pub(crate) fn run(output: Output, code: &str) -> Result<(), CliError> {
    let (code, page) = error_pages::find(code)?;
    Ok(output::result(output, &json!({ "code": code, "page": page }), page.trim_end())?)
}
