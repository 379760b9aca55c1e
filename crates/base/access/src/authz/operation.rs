//! Operations, with the names and codes of Kafka's `AclOperation`.

use std::fmt;

/// An operation on a resource.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Operation {
    /// Read records, or join a group.
    Read = 3,
    /// Write records.
    Write = 4,
    /// Create the resource.
    Create = 5,
    /// Delete the resource or its records.
    Delete = 6,
    /// Alter the resource, for example its partition count.
    Alter = 7,
    /// See that the resource exists, and its state.
    Describe = 8,
    /// Send inter-broker requests.
    ClusterAction = 9,
    /// Read the resource's settings.
    DescribeConfigs = 10,
    /// Change the resource's settings.
    AlterConfigs = 11,
    /// Get a producer id without a transactional id.
    IdempotentWrite = 12,
    /// Make a source read a stream's tables for a new consumer. Kafka has no such operation.
    Snapshot = 30,
}

impl Operation {
    /// Kafka's operations, with their names in grants.
    pub const ALL: [(Self, &'static str); 10] = [
        (Self::Read, "read"),
        (Self::Write, "write"),
        (Self::Create, "create"),
        (Self::Delete, "delete"),
        (Self::Alter, "alter"),
        (Self::Describe, "describe"),
        (Self::ClusterAction, "cluster-action"),
        (Self::DescribeConfigs, "describe-configs"),
        (Self::AlterConfigs, "alter-configs"),
        (Self::IdempotentWrite, "idempotent-write"),
    ];

    /// Returns Kafka's numeric code for the operation. The code is also the operation's bit in the
    /// `authorized_operations` field of responses (KIP-430).
    pub const fn number(self) -> u32 {
        self as u32
    }

    fn names() -> impl Iterator<Item = (Self, &'static str)> {
        Self::ALL.into_iter().chain([(Self::Snapshot, "snapshot")])
    }

    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::names().find(|(_, known)| *known == name).map(|(operation, _)| operation)
    }

    /// Returns true if permission for this operation implies permission for `other`, as in Kafka.
    pub(crate) const fn implies(self, other: Self) -> bool {
        match other {
            Self::Describe => {
                matches!(
                    self,
                    Self::Describe | Self::Read | Self::Write | Self::Delete | Self::Alter
                )
            }
            Self::DescribeConfigs => matches!(self, Self::DescribeConfigs | Self::AlterConfigs),
            other => self as u32 == other as u32,
        }
    }

    /// Returns true if the operation only reads metadata.
    pub(crate) const fn only_describes(self) -> bool {
        matches!(self, Self::Describe | Self::DescribeConfigs)
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let found = Self::names().find(|(operation, _)| operation == self);
        f.write_str(found.map_or("", |(_, name)| name))
    }
}
