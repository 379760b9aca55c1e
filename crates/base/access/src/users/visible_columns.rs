//! A snapshot of the tables and columns that a user may read.

use aws_lc_rs::digest::{SHA256, digest};

use crate::authz::grant::Grant;
use crate::authz::operation::Operation::Read;
use crate::authz::resource::{Kind, Resource};
use crate::authz::role::Role;
use crate::users::user::User;

/// The tables and columns that a user may read, as a list of grants. The default value allows
/// nothing.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct VisibleColumns(Vec<Grant>);

impl VisibleColumns {
    /// Returns a user's visible columns, or `None` for an administrator, who needs no grants.
    pub(crate) fn of(user: &User) -> Option<Self> {
        let is_data_grant =
            |it: &&Grant| it.covers_some(Read, Kind::Table) || it.covers_some(Read, Kind::Column);
        (user.role != Some(Role::Admin))
            .then(|| Self(user.grants.iter().filter(is_data_grant).cloned().collect()))
    }

    /// Returns true if the user may read all columns of `table`. An empty `table` asks whether the
    /// user may read every table.
    pub fn has_table(&self, table: &str) -> bool {
        self.0.iter().any(|grant| grant.covers(Read, Resource::Table(table)))
    }

    /// Returns true if the table or one of its columns is granted.
    pub fn has_some_of(&self, table: &str) -> bool {
        self.has_table(table) || self.0.iter().any(|grant| grant.names_column_of(table))
    }

    /// Returns true if a column is granted, directly or through its table.
    pub fn has_column(&self, table: &str, column: &str) -> bool {
        let name = [table, column].join(".");
        let grants_column = |it: &Grant| {
            it.covers_some(Read, Kind::Column) && it.covers(Read, Resource::Column(&name))
        };
        self.has_table(table) || self.0.iter().any(grants_column)
    }

    /// Returns an order-independent hash of the grants.
    pub fn digest(&self) -> u64 {
        self.digests().last().unwrap_or_default()
    }

    /// Returns true if `digest` is the [hash](Self::digest) of the current grant list, or of an
    /// earlier version to which grants have only been appended.
    pub fn has_grown_from(&self, digest: u64) -> bool {
        self.digests().any(|earlier| earlier == digest)
    }

    /// Returns the hashes of the first 0, 1, 2, … grants, up to the whole list.
    fn digests(&self) -> impl Iterator<Item = u64> {
        std::iter::once(0).chain(self.0.iter().scan(0_u64, |sum, grant| {
            let hash = digest(&SHA256, grant.to_string().as_bytes());
            *sum = sum.wrapping_add(u64::from_be_bytes(*hash.as_ref().first_chunk()?));
            Some(*sum)
        }))
    }

    /// Returns true if this set contains every grant of `other`.
    pub fn includes(&self, other: &Self) -> bool {
        other.0.iter().all(|grant| self.0.contains(grant))
    }
}
