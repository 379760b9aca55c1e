//! Roles, which allow viewing and managing all resources. Grants control access to the records of
//! specific resources.

use serde::{Deserialize, Serialize};

use super::operation::Operation;
use super::resource::{Kind, Resource};

/// A server-wide role. `Operate` includes the permissions of `View`, and `Admin` includes those of
/// `Operate`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Can see resources, their state and their settings, but cannot read records.
    View,
    /// Can also create, alter and delete topics, delete groups, and control connectors.
    Operate,
    /// Can do everything, including on internal topics.
    Admin,
}

impl Role {
    /// All roles, with their names.
    pub const ALL: [(Self, &'static str); 3] =
        [(Self::View, "view"), (Self::Operate, "operate"), (Self::Admin, "admin")];

    /// Returns the role with this name, if there is one.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|(_, known)| *known == name).map(|(role, _)| role)
    }

    /// Returns the role's name.
    pub fn name(self) -> &'static str {
        Self::ALL.into_iter().find(|(role, _)| *role == self).map_or("", |(_, name)| name)
    }

    pub(crate) fn gives(self, operation: Operation, resource: Resource<'_>) -> bool {
        match self {
            Self::Admin => true,
            // This matches the API that data streams are compatible with.
            Self::View if resource.kind() == Kind::Stream => operation == Operation::Describe,
            _ if operation.only_describes() => true,
            Self::View => false,
            Self::Operate => is_allowed_to_operators(operation, resource),
        }
    }
}

/// Returns true if the role `Operate` allows `operation`, which does more than describe.
fn is_allowed_to_operators(operation: Operation, resource: Resource<'_>) -> bool {
    use Operation::{Alter, AlterConfigs, Create, Delete};
    match resource.kind() {
        Kind::Cluster => operation == Create,
        Kind::Topic => {
            !resource.is_internal() && matches!(operation, Create | Delete | Alter | AlterConfigs)
        }
        Kind::Group => operation == Delete,
        // Only administrators may change a connector's configuration, which selects the data and
        // credentials.
        Kind::Connector => operation == Alter,
        // A stream's configuration controls what its readers see, so it is also for administrators
        // only.
        Kind::Stream => operation == Operation::Snapshot,
        Kind::TransactionalId | Kind::Table | Kind::Column => false,
    }
}
