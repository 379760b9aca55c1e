//! The snapshots that commands request by themselves, and their error if a sink then keeps rows.

use highwater_api::snapshots::SnapshotCause;
use highwater_connector::advice;
use highwater_connector::remedy::Action;
use serde_json::json;

use crate::connector::Connectors;
use crate::error::CommandError;
use crate::kind::incomplete;
use crate::server::tables::request_at;
use crate::server::{Server, own_path};
use crate::text::{plain, shell_word};

/// Requests snapshots of `tables` for a command that needs them by itself. Such a request
/// is nobody's consent to remove rows (rule R13).
pub async fn request_automatic_snapshots(
    api: &dyn Server,
    name: &str,
    tables: &[String],
    cause: SnapshotCause,
) -> Result<(), CommandError> {
    let route = format!("/snapshots?automatic={}", plain(&json!(cause)));
    request_at(api, &own_path(name, &route), tables).await
}

/// Returns the error for a copy whose sink has kept rows that the source did not deliver.
pub fn kept_rows_error(names: Connectors<'_>, table: &str) -> CommandError {
    let what = format!(
        "the copy of {table} keeps rows that the source did not deliver, because they may exist \
         nowhere else"
    );
    let remedy = advice!(
        "while the pipeline runs, <command>highwater pipeline repair {}</command> shows them, and asks before it \
         removes any; {} has the cause",
        shell_word(names.source),
        Action::Show.of(names.sink)
    );
    incomplete(&what, remedy)
}
