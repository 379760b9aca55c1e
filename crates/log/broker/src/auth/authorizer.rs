//! The permission checks that every request goes through.

use std::sync::Arc;

use highwater_access::{Kind, Operation, Principal, Resource};

use super::session::{Origin, Session};
use crate::node::Node;

/// Checks a session's permissions against the node's access rules.
#[derive(Clone)]
pub(crate) struct Authorizer {
    pub(crate) node: Arc<Node>,
    pub(crate) session: Arc<Session>,
}

impl Authorizer {
    /// Returns true if the logged-in user has since been removed.
    pub(crate) fn is_user_removed(&self) -> bool {
        let Session { origin, principal, .. } = &*self.session;
        *origin == Origin::Login && self.node.config.access.is_gone(principal)
    }

    pub(crate) fn may(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.node.config.access.allow(&self.session.principal, operation, resource)
    }

    /// Returns true if the session may perform the operation on at least one resource of this kind.
    pub(crate) fn may_somewhere(&self, operation: Operation, kind: Kind) -> bool {
        self.node.config.access.allow_somewhere(&self.session.principal, operation, kind)
    }

    pub(crate) fn may_topic(&self, operation: Operation, topic: &str) -> bool {
        self.may(operation, self.topic(topic))
    }

    pub(crate) fn may_group(&self, operation: Operation, group: &str) -> bool {
        self.may(operation, Resource::Group(group))
    }

    pub(crate) fn may_transact(&self, operation: Operation, transactional_id: &str) -> bool {
        self.may(operation, Resource::TransactionalId(transactional_id))
    }

    /// Returns true if the session may create `topic`. That requires the Create permission on the
    /// topic or on the cluster.
    pub(crate) fn may_create(&self, topic: &str) -> bool {
        // The cluster-level permission does not cover the server's internal topics.
        let may_create_any_topic =
            !highwater_access::is_internal(topic) && self.may(Operation::Create, Resource::Cluster);
        may_create_any_topic || self.may_topic(Operation::Create, topic)
    }

    /// Returns true if the session may set or clear a topic's owner. Only the owner may write to an
    /// owned topic.
    pub(crate) fn may_own(&self, topic: &str) -> bool {
        self.may(Operation::Write, Resource::OwnedTopic(topic))
    }

    fn topic<'a>(&self, name: &'a str) -> Resource<'a> {
        // This runs for every Produce. Skip the lookup for the server's own components, which write
        // the most.
        let is_owned = self.session.principal != Principal::Server
            && self.node.log.topic(name).is_some_and(|topic| topic.config.owner().is_some());
        if is_owned { Resource::OwnedTopic(name) } else { Resource::Topic(name) }
    }

    /// Returns the operations that the session may perform on a topic, as a bit field with one bit
    /// per operation (KIP-430).
    pub(crate) fn topic_operations(&self, topic: &str) -> i32 {
        use Operation::{
            Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Read, Write,
        };
        let all = [Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs];
        bits(all.into_iter().filter(|operation| self.may_topic(*operation, topic)))
    }

    /// Returns the authorized operations on the cluster, as a bit field.
    pub(crate) fn cluster_operations(&self) -> i32 {
        use Operation::{
            Alter, AlterConfigs, ClusterAction, Create, Describe, DescribeConfigs, IdempotentWrite,
        };
        let all = [
            Create,
            Alter,
            Describe,
            ClusterAction,
            DescribeConfigs,
            AlterConfigs,
            IdempotentWrite,
        ];
        bits(all.into_iter().filter(|operation| self.may(*operation, Resource::Cluster)))
    }

    /// Returns the authorized operations on a group, as a bit field.
    pub(crate) fn group_operations(&self, group: &str) -> i32 {
        use Operation::{AlterConfigs, Delete, Describe, DescribeConfigs, Read};
        let all = [Read, Delete, Describe, DescribeConfigs, AlterConfigs];
        bits(all.into_iter().filter(|operation| self.may_group(*operation, group)))
    }
}

fn bits(operations: impl Iterator<Item = Operation>) -> i32 {
    operations.fold(0, |bits, operation| bits | 1 << operation.number())
}
