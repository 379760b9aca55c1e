//! The tables and columns that somebody may read, as they were granted at one moment.

use ring::digest::{SHA256, digest};

use crate::authz::grant::Grant;
use crate::authz::operation::Operation::Read;
use crate::authz::resource::{Kind, Resource};
use crate::authz::role::Role;
use crate::users::user::User;

/// See the module; nothing by default. Two that are equal see the same.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct VisibleColumns(Vec<Grant>);

impl VisibleColumns {
    /// `None` for who needs no grant.
    pub(crate) fn of(user: &User) -> Option<Self> {
        let counts =
            |it: &&Grant| it.covers_some(Read, Kind::Table) || it.covers_some(Read, Kind::Column);
        (user.role != Some(Role::Admin))
            .then(|| Self(user.grants.iter().filter(counts).cloned().collect()))
    }

    /// Whether a table is granted whole; the empty name stands for every table.
    pub fn has_table(&self, table: &str) -> bool {
        self.0.iter().any(|grant| grant.covers(Read, Resource::Table(table)))
    }

    /// Whether a table is granted, or a column of it.
    pub fn has_some_of(&self, table: &str) -> bool {
        self.has_table(table) || self.0.iter().any(|grant| grant.names_column_of(table))
    }

    /// Whether a column is granted, by itself or with its table.
    pub fn has_column(&self, table: &str, column: &str) -> bool {
        let name = [table, column].join(".");
        let by_itself = |it: &Grant| {
            it.covers_some(Read, Kind::Column) && it.covers(Read, Resource::Column(&name))
        };
        self.has_table(table) || self.0.iter().any(by_itself)
    }

    /// A hash of its grants, whatever their order.
    pub fn digest(&self) -> u64 {
        self.digests().last().unwrap_or_default()
    }

    /// Whether it is the sight of that [digest](Self::digest), or has come of it by grants that were added at the end.
    pub fn has_grown_from(&self, digest: u64) -> bool {
        self.digests().any(|earlier| earlier == digest)
    }

    /// Of no grant, of the first, of the first two, and so on.
    fn digests(&self) -> impl Iterator<Item = u64> {
        std::iter::once(0).chain(self.0.iter().scan(0_u64, |sum, grant| {
            let hash = digest(&SHA256, grant.to_string().as_bytes());
            *sum = sum.wrapping_add(u64::from_be_bytes(*hash.as_ref().first_chunk()?));
            Some(*sum)
        }))
    }

    /// Whether it has every grant of another.
    pub fn includes(&self, other: &Self) -> bool {
        other.0.iter().all(|grant| self.0.contains(grant))
    }
}
