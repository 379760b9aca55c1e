//! Questions about a session that span all resources.

use crate::{Operation, Resource, Session};

/// Returns whether a user may see row keys and values that error messages quote. A grant on one
/// topic or table is not enough, because a message can quote any table.
pub fn sees_row_data(pass: &Session) -> bool {
    pass.sight().is_none()
}

/// Returns true if the user may describe every connector and stream.
pub fn sees_all_parts(pass: &Session) -> bool {
    [Resource::Connector("*"), Resource::Stream("*")]
        .into_iter()
        .all(|it| pass.allows(Operation::Describe, it))
}

/// Returns true if the user may describe everything that a pipeline can contain.
pub fn sees_whole_pipelines(pass: &Session) -> bool {
    let others = [Resource::Topic("*"), Resource::Group("*")];
    sees_all_parts(pass) && others.into_iter().all(|all| pass.allows(Operation::Describe, all))
}
