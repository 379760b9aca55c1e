//! Questions about a session that span all resources.

use crate::{Operation, Resource, Session};

/// Returns whether a user may see row keys and values that error messages quote. A grant on one
/// topic or table is not enough, because a message can quote any table.
pub fn sees_row_data(session: &Session) -> bool {
    session.sight().is_none()
}

/// Returns true if the user may describe every connector and stream.
pub fn sees_all_parts(session: &Session) -> bool {
    [Resource::Connector("*"), Resource::Stream("*")]
        .into_iter()
        .all(|it| session.allows(Operation::Describe, it))
}

/// Returns true if the user may describe everything that a pipeline can contain.
pub fn sees_whole_pipelines(session: &Session) -> bool {
    let others = [Resource::Topic("*"), Resource::Group("*")];
    sees_all_parts(session)
        && others.into_iter().all(|all| session.allows(Operation::Describe, all))
}
