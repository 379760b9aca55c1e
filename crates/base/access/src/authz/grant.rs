//! Grants: permissions for an operation on one resource or on a name prefix.
//!
//! Examples: `read topic shop.orders`, `write topic shop.*`, `all group billing-*`,
//! `create cluster`, `alter pipeline shop`.

use std::fmt;
use std::str::FromStr;

use super::operation::Operation;
use super::resource::{Kind, Resource};
use crate::error::AccessError;

/// A user's permission. There are no deny rules: anything that no grant or role allows is denied.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Grant {
    /// The granted operation; `None` for all operations.
    operation: Option<Operation>,
    scope: GrantScope,
    pattern: Pattern,
}

/// The things that a grant's pattern names.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum GrantScope {
    Resources(Kind),
    Pipelines,
}

impl GrantScope {
    fn named(name: &str) -> Option<Self> {
        if name == Self::Pipelines.name() {
            Some(Self::Pipelines)
        } else {
            Kind::named(name).map(Self::Resources)
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Resources(kind) => kind.name(),
            Self::Pipelines => "pipeline",
        }
    }
}

/// The resource names that a grant matches.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Pattern {
    Literal(String),
    Prefix(String),
}

impl Pattern {
    fn of(text: &str) -> Self {
        match text.strip_suffix('*') {
            Some(prefix) => Self::Prefix(prefix.to_owned()),
            None => Self::Literal(text.to_owned()),
        }
    }

    fn covers(&self, name: &str) -> bool {
        match self {
            Self::Literal(literal) => literal == name,
            Self::Prefix(prefix) => name.starts_with(prefix.as_str()),
        }
    }
}

impl Grant {
    /// Returns true if the grant allows `operation` on `resource`.
    pub fn covers(&self, operation: Operation, resource: Resource<'_>) -> bool {
        // Generated clients ask for the configuration of the stream that they are about to read.
        let is_implied_by_read = operation == Operation::DescribeConfigs
            && self.covers_some(Operation::Read, Kind::Stream);
        (self.allows_operation(operation) || is_implied_by_read) && self.matches_resource(resource)
    }

    /// Returns true if the grant allows `operation` on at least one resource of `kind`.
    pub(crate) fn covers_some(&self, operation: Operation, kind: Kind) -> bool {
        self.allows_operation(operation) && self.scope == GrantScope::Resources(kind)
    }

    pub(crate) fn is_on_pipelines(&self) -> bool {
        self.scope == GrantScope::Pipelines
    }

    pub(crate) fn covers_pipeline(&self, operation: Operation, name: &str) -> bool {
        self.is_on_pipelines() && self.allows_operation(operation) && self.pattern.covers(name)
    }

    /// Returns true if this is a column grant that could match a column of `table`.
    pub(crate) fn names_column_of(&self, table: &str) -> bool {
        let (Pattern::Literal(name) | Pattern::Prefix(name)) = &self.pattern;
        let column_prefix = [table, "."].concat();
        self.scope == GrantScope::Resources(Kind::Column)
            && (name.starts_with(&column_prefix) || self.pattern.covers(&column_prefix))
    }

    fn allows_operation(&self, operation: Operation) -> bool {
        self.operation.is_none_or(|own| own.implies(operation))
    }

    fn matches_resource(&self, resource: Resource<'_>) -> bool {
        let GrantScope::Resources(own) = self.scope else { return false };
        let kind = resource.kind();
        let name = resource.name();
        // A grant on a table covers its columns.
        let table = || name.rsplit_once('.').map_or("", |(table, _)| table);
        match (own, kind) {
            (Kind::Cluster, Kind::Cluster) => true,
            (Kind::Table, Kind::Column) => self.pattern.covers(table()),
            (own, kind) => own == kind && self.pattern.covers(name),
        }
    }
}

impl FromStr for Grant {
    type Err = AccessError;

    fn from_str(text: &str) -> Result<Self, AccessError> {
        let wrong = |why: &str| AccessError::Grant { grant: text.to_owned(), why: why.to_owned() };
        let mut words = text.split_whitespace();
        let operation = match words.next().ok_or_else(|| wrong("is empty"))? {
            "all" => None,
            word => Some(Operation::named(word).ok_or_else(|| {
                wrong("must begin with all, read, snapshot, write, create, delete, alter, describe, alter-configs or describe-configs")
            })?),
        };
        let scope = words.next().and_then(GrantScope::named).ok_or_else(|| {
            wrong("must name a topic, group, transactional-id, pipeline, connector, stream, table, column, or the cluster")
        })?;
        if scope == GrantScope::Pipelines
            && !matches!(operation, None | Some(Operation::Describe | Operation::Alter))
        {
            return Err(wrong(
                "must begin with describe, alter or all, because it names a pipeline",
            ));
        }
        if operation == Some(Operation::Snapshot) && scope != GrantScope::Resources(Kind::Stream) {
            return Err(wrong("must name a stream, because snapshot applies only to streams"));
        }

        let mut name = words.next();
        if words.next().is_some() {
            // A name with spaces extends from the first double quote to the last.
            let quoted = text.trim_end().strip_suffix('"').and_then(|it| it.split_once('"'));
            let quoted = quoted.filter(|_| name.is_some_and(|first| first.starts_with('"')));
            name = Some(quoted.map(|(_, name)| name).ok_or_else(|| {
                wrong("has extra words after the name; put a name with spaces in double quotes")
            })?);
        }

        let pattern = match (scope, name) {
            (GrantScope::Resources(Kind::Cluster), None) => Pattern::Prefix(String::new()),
            (GrantScope::Resources(Kind::Cluster), Some(_)) => {
                return Err(wrong("must not have a name after cluster: there is only one cluster"));
            }
            (_, Some(name)) => Pattern::of(name),
            (_, None) => return Err(wrong("needs a name; use * to match all names")),
        };
        Ok(Self { operation, scope, pattern })
    }
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.operation {
            Some(operation) => write!(f, "{operation} {}", self.scope.name())?,
            None => write!(f, "all {}", self.scope.name())?,
        }
        let (name, star) = match (&self.pattern, self.scope) {
            (_, GrantScope::Resources(Kind::Cluster)) => return Ok(()),
            (Pattern::Literal(name), _) => (name, ""),
            (Pattern::Prefix(prefix), _) => (prefix, "*"),
        };
        let quote = if name.contains(char::is_whitespace) { "\"" } else { "" };
        write!(f, " {quote}{name}{star}{quote}")
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn grant(text: &str) -> Grant {
        text.parse().unwrap()
    }

    #[test]
    fn grant_round_trips_through_text() {
        for text in [
            "read topic shop.orders",
            "all topic *",
            "write topic shop.*",
            "create cluster",
            "read group a",
            "alter pipeline shop*",
            "snapshot stream orders",
            "write transactional-id app-*",
            "read column public.orders.price",
            r#"alter connector "my  shop*""#,
            r#"read table "public."order lines"""#,
        ] {
            assert_eq!(grant(text).to_string(), text);
        }
    }

    #[test]
    fn invalid_grant_is_rejected_with_the_reason() {
        for (text, why) in [
            ("", "empty"),
            ("eat topic a", "must begin"),
            ("read", "must name"),
            ("read tpoic a", "must name"),
            ("snapshot topic a", "only to streams"),
            ("read topic", "needs a name"),
            ("read pipeline a", "describe, alter or all"),
            ("read topic a b", "after the name"),
            ("create cluster a", "only one cluster"),
        ] {
            let error = text.parse::<Grant>().unwrap_err().to_string();
            assert!(error.contains(why), "{text}: {error}");
        }
    }

    #[test]
    fn prefix_grant_matches_by_prefix_and_literal_grant_exactly() {
        let prefix = grant("read topic shop.*");
        let name = grant("read topic shop");
        let covers = |grant: &Grant, topic| grant.covers(Operation::Read, Resource::Topic(topic));
        assert!(covers(&prefix, "shop.a") && !covers(&prefix, "shop"));
        assert!(covers(&name, "shop") && !covers(&name, "shop.a"));
        assert!(!name.covers(Operation::Read, Resource::Group("shop")));
    }

    #[test]
    fn table_grant_covers_its_columns() {
        let table = grant("read table public.orders");
        assert!(table.covers(Operation::Read, Resource::Column("public.orders.price")));
        assert!(!table.covers(Operation::Read, Resource::Column("public.customers.name")));
        let column = grant("read column public.orders.price");
        assert!(!column.covers(Operation::Read, Resource::Table("public.orders")));
    }

    #[test]
    fn read_write_delete_and_alter_imply_describe() {
        let topic = Resource::Topic("a");
        for text in ["read topic a", "write topic a", "delete topic a", "alter topic a"] {
            assert!(grant(text).covers(Operation::Describe, topic), "{text}");
        }
        assert!(!grant("create topic a").covers(Operation::Describe, topic));
        assert!(grant("alter-configs topic a").covers(Operation::DescribeConfigs, topic));
        assert!(!grant("read topic a").covers(Operation::Write, topic));
    }
}
