//! Users and the authorization decision.

use std::collections::BTreeMap;

use subtle::Choice;

use crate::authn::mechanism::Hash;
use crate::authn::token::{PresentedToken, Token};
use crate::authn::verifier::Verifier;
use crate::authz::grant::Grant;
use crate::authz::operation::Operation;
use crate::authz::principal::Principal;
use crate::authz::resource::{Kind, Resource};
use crate::authz::role::Role;

/// A user's name, permissions and credentials.
#[derive(Clone, Debug)]
pub struct User {
    /// The user name, as it appears in principals.
    pub name: String,
    /// The user's server-wide role, if any.
    pub role: Option<Role>,
    /// Permissions on specific resources.
    pub grants: Vec<Grant>,
    /// Password verifiers; empty for a user without a password.
    pub verifiers: Vec<Verifier>,
    /// Hashed bearer tokens, which programs use instead of a password.
    pub tokens: Vec<Token>,
}

impl User {
    /// Returns true if the user's role or grants allow `operation` on `resource`.
    pub fn may(&self, operation: Operation, resource: Resource<'_>) -> bool {
        if self.role.is_some_and(|role| role.gives(operation, resource)) {
            return true;
        }
        // Grants never cover what is reserved for the server and administrators (rule A4).
        let reserved =
            resource.is_internal() || (resource.is_owned() && operation == Operation::Write);
        !reserved && self.grants.iter().any(|grant| grant.covers(operation, resource))
    }

    /// Returns true if the user may perform `operation` on at least one resource of `kind`.
    fn may_somewhere(&self, operation: Operation, kind: Kind) -> bool {
        self.role == Some(Role::Admin)
            || self.grants.iter().any(|grant| grant.covers_some(operation, kind))
    }

    /// Returns the user's password verifier for `hash`.
    pub(crate) fn verifier(&self, hash: Hash) -> Option<&Verifier> {
        self.verifiers.iter().find(|verifier| verifier.hash() == hash)
    }
}

/// All users, keyed by user name.
#[derive(Clone, Debug, Default)]
pub struct Users(BTreeMap<String, User>);

impl Users {
    /// Collects users. If two have the same name, the last one wins.
    pub fn new(users: impl IntoIterator<Item = User>) -> Self {
        Self(users.into_iter().map(|user| (user.name.clone(), user)).collect())
    }

    /// Returns the user with this name.
    pub fn get(&self, name: &str) -> Option<&User> {
        self.0.get(name)
    }

    /// Returns the user who owns a token. Compares all tokens, so that timing reveals nothing.
    pub(crate) fn with_token(&self, presented: &PresentedToken) -> Option<&User> {
        let owns_token = |user: &User| {
            user.tokens.iter().fold(Choice::from(0), |found, token| found | token.is(presented))
        };
        self.0
            .values()
            .fold(None, |found, user| if owns_token(user).into() { Some(user) } else { found })
    }

    /// Iterates over the users in name order.
    pub fn iter(&self) -> impl Iterator<Item = &User> {
        self.0.values()
    }

    /// Inserts a user, replacing any user with the same name.
    pub fn put(&mut self, user: User) {
        self.0.insert(user.name.clone(), user);
    }

    /// Removes a user. Returns false if the user did not exist.
    pub fn remove(&mut self, name: &str) -> bool {
        self.0.remove(name).is_some()
    }

    /// Returns true if `principal` may perform `operation` on `resource`. An unknown or removed
    /// user may do nothing.
    pub fn allow(
        &self,
        principal: &Principal,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        match principal {
            Principal::Server => true,
            Principal::Anonymous => is_open_to_all(operation, resource),
            Principal::User(name) => {
                self.get(name).is_some_and(|user| user.may(operation, resource))
            }
        }
    }

    /// Returns true if `principal` may perform `operation` on at least one resource of `kind`.
    pub fn allow_somewhere(&self, principal: &Principal, operation: Operation, kind: Kind) -> bool {
        match principal {
            Principal::Server | Principal::Anonymous => true,
            Principal::User(name) => {
                self.get(name).is_some_and(|user| user.may_somewhere(operation, kind))
            }
        }
    }
}

/// Authorizes an anonymous client, which may do everything with three exceptions. It cannot write,
/// create, alter or delete internal topics (rule A4), read the topic that holds secrets, or write
/// to a topic that a connector owns (rule R2).
fn is_open_to_all(operation: Operation, resource: Resource<'_>) -> bool {
    if resource.is_internal() {
        let reads = operation == Operation::Read && !resource.holds_secrets();
        return reads || operation.only_describes();
    }
    !(resource.is_owned() && operation == Operation::Write)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn user(role: Option<Role>, grants: &[&str]) -> Users {
        let grants = grants.iter().map(|grant| grant.parse().unwrap()).collect();
        let name = "u".to_owned();
        let verifiers = Vec::new();
        let tokens = Vec::new();
        Users::new([User { name, role, grants, verifiers, tokens }])
    }

    fn may(users: &Users, operation: Operation, resource: Resource<'_>) -> bool {
        users.allow(&Principal::user("u"), operation, resource)
    }

    #[test]
    fn internal_topics_are_for_the_server_and_administrators() {
        let granted = user(Some(Role::Operate), &["all topic *"]);
        let admin = user(Some(Role::Admin), &[]);
        for topic in ["highwater.configs", "__consumer_offsets", "__transaction_state"] {
            let topic = Resource::Topic(topic);
            for (operation, _) in Operation::ALL {
                assert!(may(&admin, operation, topic));
                assert!(granted.allow(&Principal::Server, operation, topic));
                assert_eq!(may(&granted, operation, topic), operation.only_describes());
            }
            assert!(!granted.allow(&Principal::Anonymous, Operation::Write, topic));
            assert!(!granted.allow(&Principal::Anonymous, Operation::Delete, topic));
        }
    }

    #[test]
    fn anonymous_client_cannot_read_the_configs_topic() {
        let may = |topic| {
            Users::default().allow(&Principal::Anonymous, Operation::Read, Resource::Topic(topic))
        };
        assert!(may("shop") && may("highwater.offsets") && !may("highwater.configs"));
    }

    #[test]
    fn a_trail_has_one_writer() {
        let users = user(None, &["all topic *"]);
        let trail = Resource::OwnedTopic("shop");
        assert!(!may(&users, Operation::Write, trail) && may(&users, Operation::Read, trail));
        assert!(!users.allow(&Principal::Anonymous, Operation::Write, trail));
        assert!(users.allow(&Principal::Anonymous, Operation::Read, trail));
        assert!(may(&user(Some(Role::Admin), &[]), Operation::Write, trail));
    }

    #[test]
    fn removed_user_has_no_permissions() {
        let mut users = user(Some(Role::Admin), &[]);
        assert!(may(&users, Operation::Read, Resource::Topic("a")));
        assert!(users.remove("u") && !users.remove("u"));
        assert!(!may(&users, Operation::Read, Resource::Topic("a")));
        let principal = Principal::user("u");
        assert!(!users.allow_somewhere(&principal, Operation::Write, Kind::Topic));
    }

    /// A naive reference model that evaluates grants by comparing words.
    fn naively(grants: &[String], operation: &str, kind: &str, name: &str) -> bool {
        grants.iter().any(|grant| {
            let words: Vec<&str> = grant.split(' ').collect();
            let implied = match operation {
                "describe" => vec!["describe", "read", "write", "delete", "alter", "all"],
                "describe-configs" => vec!["describe-configs", "alter-configs", "all"],
                other => vec![other, "all"],
            };
            let names = words[2] == name
                || (words[2].ends_with('*') && name.starts_with(words[2].trim_end_matches('*')));
            implied.contains(&words[0]) && words[1] == kind && names
        })
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn grants_decide_as_a_naive_model_does(
            grants in prop::collection::vec(
                ("(all|read|write|create|delete|alter|describe|alter-configs|describe-configs)",
                 "(topic|group|transactional-id)", "[ab]{0,2}[ab*]"), 0..6),
            asked in 0..Operation::ALL.len(),
            kind in 0..3_usize,
            name in "[ab]{1,3}",
        ) {
            let grants: Vec<String> =
                grants.into_iter().map(|(o, k, n)| format!("{o} {k} {n}")).collect();
            let texts: Vec<&str> = grants.iter().map(String::as_str).collect();
            let users = user(None, &texts);
            let (operation, word) = Operation::ALL[asked];
            let resource = [
                Resource::Topic(&name), Resource::Group(&name), Resource::TransactionalId(&name),
            ][kind];
            let expected = naively(&grants, word, resource.kind().name(), &name);
            prop_assert_eq!(may(&users, operation, resource), expected);
        }
    }
}
