//! Finds the references, such as `${env:NAME}`, that stand for a pipeline's passwords. The connectors
//! that a cut-over creates or moves get these instead of the passwords. No I/O.

use highwater_pipeline_traits::connector::{Connector, PASSWORD};
use highwater_pipeline_traits::endpoint::Endpoint;

use crate::plan::url_references::USER;

pub(super) const SINK_PASSWORD: &str = "connection.password";
const SINK_USER: &str = "connection.username";

/// Returns the reference to a source's password, if the source logs in as the user of `login`.
pub(super) fn source_reference(source: &Connector, login: &Endpoint) -> Option<String> {
    if source.config[USER] != login.part("user") {
        return None;
    }
    reference_in(source, PASSWORD)
}

/// Returns the reference to a SQL sink's password, if the sink logs in as the user of `login`.
pub(super) fn sink_reference(sink: &Connector, login: &Endpoint) -> Option<String> {
    if sink.config[SINK_USER] != login.part("user") {
        return None;
    }
    reference_in(sink, SINK_PASSWORD)
}

/// Returns a setting if it is a reference. The server masks every other password.
fn reference_in(connector: &Connector, key: &str) -> Option<String> {
    connector.config[key].as_str().filter(|shown| shown.contains("${")).map(str::to_owned)
}
