//! Maps each HTTP method and path to the permission that it requires. No I/O.
//!
//! For an unlisted route, reading requires permission to describe the server, and anything else
//! requires an administrator. A new route is therefore closed by default.

use axum::http::Method;
use highwater_access::{Operation, Resource};

/// The access that a request requires.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum RequiredAccess {
    /// No authentication is required.
    Nothing,
    /// Any authenticated user may send the request. The handler checks the grants, because the path
    /// does not name the resource.
    Login,
    /// Permission for this operation on this resource.
    Right(Operation, Target),
}

/// The resource that a request acts on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Target {
    Server,
    Connector(String),
    Stream(String),
    Topic(String),
}

impl Target {
    pub(crate) fn resource(&self) -> Resource<'_> {
        match self {
            Self::Server => Resource::Cluster,
            Self::Connector(name) => Resource::Connector(name),
            Self::Stream(name) => Resource::Stream(name),
            Self::Topic(name) => Resource::Topic(name),
        }
    }

    /// Returns the resource's name for messages.
    pub(crate) fn text(&self) -> String {
        match self {
            Self::Server => "the server".to_owned(),
            Self::Connector(name) => format!("connector {name}"),
            Self::Stream(name) => format!("stream {name}"),
            Self::Topic(name) => format!("topic {name}"),
        }
    }
}

/// Wildcard resource name, used when a request names its resource in the body instead of the path.
/// Such a request needs a grant on all resources of that type.
pub(super) const ANY: &str = "*";

/// Splits a path into its decoded segments. A final slash is ignored.
pub(super) fn segments(path: &str) -> Vec<String> {
    let path = path.strip_suffix('/').filter(|path| !path.is_empty()).unwrap_or(path);
    path.split('/').skip(1).map(decoded).collect()
}

/// Returns the access that a request requires. `upgrade` is true for a WebSocket handshake.
pub(crate) fn required_access(method: &Method, path: &str, upgrade: bool) -> RequiredAccess {
    let segments = segments(path);
    let segments: Vec<&str> = segments.iter().map(String::as_str).collect();
    let is_read = matches!(*method, Method::GET | Method::HEAD | Method::OPTIONS);
    let (operation, target) = match segments.as_slice() {
        ["highwater", "v1", "health", "live" | "ready"] if is_read && !upgrade => {
            return RequiredAccess::Nothing;
        }
        ["services", "v2", "stream", name] => stream(method, name, upgrade),
        // WebSockets carry records, so an upgrade on any other route requires an administrator.
        _ if upgrade => (Operation::ClusterAction, Target::Server),
        // The console identifies its visitor itself, and its REST calls are checked here.
        ["console", ..] if path.starts_with("/console") => return RequiredAccess::Nothing,
        ["highwater", "v1", "ticket"] => return RequiredAccess::Login,
        ["highwater", "v1", "topics"] | ["highwater", "v1", "overview", "granted"] if is_read => {
            return RequiredAccess::Login;
        }
        ["highwater", "v1", "topics", name, ..] if is_read => {
            (Operation::Read, Target::Topic((*name).to_owned()))
        }
        // A preview's rules and masks are the caller's own, so they can reveal any value.
        ["highwater", "v1", "topics", name, "stream-preview"] if *method == Method::POST => {
            (Operation::Read, Target::Topic((*name).to_owned()))
        }
        ["highwater", "v1", "connectors", name, "config", "plan"] => {
            (Operation::AlterConfigs, Target::Connector((*name).to_owned()))
        }
        ["highwater", "v1", "connectors", name, "activity" | "overview" | "tables" | "target"]
            if is_read =>
        {
            (Operation::Describe, Target::Connector((*name).to_owned()))
        }
        ["services", "v2", "stream"] if *method == Method::POST => {
            (Operation::Create, Target::Stream(ANY.to_owned()))
        }
        ["highwater", "v1", "streams", name, ..] | ["services", "v2", "stream", name, "yaml"]
            if is_read =>
        {
            (Operation::Describe, Target::Stream((*name).to_owned()))
        }
        ["services", "v2", "stream", name, "yaml"] => {
            (Operation::AlterConfigs, Target::Stream((*name).to_owned()))
        }
        ["connectors"] if *method == Method::POST => {
            (Operation::Create, Target::Connector(ANY.to_owned()))
        }
        ["connectors", name, rest @ ..] => {
            (connector(method, rest, is_read), Target::Connector((*name).to_owned()))
        }
        ["highwater", "v1", "connectors", name, "snapshots" | "history"]
        | ["highwater", "v1", "connectors", name, "offsets", "plan" | "apply"] => {
            let operation = if is_read { Operation::Describe } else { Operation::AlterConfigs };
            (operation, Target::Connector((*name).to_owned()))
        }
        // The handlers show and control only the connectors that the user's grants cover.
        ["highwater", "v1", "pipelines"]
        | ["highwater", "v1", "pipelines", "cutovers"]
        | ["highwater", "v1", "pipelines", _, "status"]
            if is_read =>
        {
            (Operation::Describe, Target::Server)
        }
        ["highwater", "v1", "pipelines", _, "pause" | "resume"] if *method == Method::POST => {
            (Operation::Alter, Target::Connector(ANY.to_owned()))
        }
        // Dead letters, a webhook's responses and a comparison can quote any row. A new pipeline
        // connects to any database that the request names.
        [
            "highwater",
            "v1",
            "connectors",
            _,
            "dead-letters" | "rebuild" | "repair" | "tasks" | "verify",
            ..,
        ]
        | ["highwater", "v1", "pipelines", ..] => (Operation::ClusterAction, Target::Server),
        // A barrier changes no data, but makes the connector query its database.
        ["highwater", "v1", "connectors", name, "barrier"] if *method == Method::POST => {
            (Operation::Alter, Target::Connector((*name).to_owned()))
        }
        _ if is_read => (Operation::Describe, Target::Server),
        _ => (Operation::ClusterAction, Target::Server),
    };
    RequiredAccess::Right(operation, target)
}

fn stream(method: &Method, name: &str, upgrade: bool) -> (Operation, Target) {
    let operation = match *method {
        // The router dispatches by method, so an `Upgrade` header must not turn a change into a
        // read.
        Method::GET if upgrade => Operation::Read,
        Method::GET | Method::HEAD | Method::OPTIONS => Operation::DescribeConfigs,
        Method::POST => Operation::Create,
        Method::DELETE => Operation::Delete,
        _ => Operation::AlterConfigs,
    };
    (operation, Target::Stream(name.to_owned()))
}

/// Returns the operation that a route below `/connectors/NAME` needs permission for. Pausing,
/// resuming, stopping and restarting need `Alter`.
///
/// Only administrators may change the configuration or offsets, because those control the data
/// source, its credentials and which changes are skipped.
fn connector(method: &Method, rest: &[&str], is_read: bool) -> Operation {
    match rest {
        ["config"] if is_read => Operation::DescribeConfigs,
        _ if is_read => Operation::Describe,
        [] if *method == Method::DELETE => Operation::Delete,
        ["pause" | "resume" | "stop"] | ["topics", "reset"] if *method == Method::PUT => {
            Operation::Alter
        }
        ["restart"] | ["tasks", _, "restart"] if *method == Method::POST => Operation::Alter,
        _ => Operation::AlterConfigs,
    }
}

/// Percent-decodes a path segment, as the router does. Returns it unchanged if the result is not
/// UTF-8.
pub(crate) fn decoded(segment: &str) -> String {
    percent_encoding::percent_decode_str(segment)
        .decode_utf8()
        .unwrap_or(segment.into())
        .into_owned()
}

#[cfg(test)]
mod tests {
    use highwater_access::{Access, Principal, Role, User, Users};

    use super::*;

    /// The lowest role that may use a route.
    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
    enum Least {
        Everybody,
        View,
        Operate,
        Admin,
    }
    use Least::{Admin, Everybody, Operate, View};

    /// Every route, with the lowest role that may use it.
    const TABLE: &[(&str, &str, Least)] = &[
        ("GET", "/", View),
        ("GET", "/health", View),
        ("GET", "/metrics", View),
        ("GET", "/openapi.json", View),
        ("GET", "/highwater/v1/health/live", Everybody),
        ("GET", "/highwater/v1/health/ready", Everybody),
        ("HEAD", "/highwater/v1/health/ready", Everybody),
        ("POST", "/highwater/v1/health/ready", Admin),
        ("GET", "/highwater/v1/doctor", View),
        ("GET", "/highwater/v1/overview", View),
        ("GET", "/highwater/v1/connectors/c/overview", View),
        ("GET", "/highwater/v1/connectors/c/tables", View),
        ("GET", "/highwater/v1/connectors/c/activity", View),
        ("GET", "/highwater/v1/topics/t/records", Admin),
        ("GET", "/highwater/v1/topics/t/tables", Admin),
        ("GET", "/highwater/v1/topics/t/row-history", Admin),
        ("POST", "/highwater/v1/topics/t/stream-preview", Admin),
        ("POST", "/highwater/v1/pipelines", Admin),
        ("GET", "/highwater/v1/pipelines", View),
        ("GET", "/highwater/v1/pipelines/p/status", View),
        ("GET", "/highwater/v1/pipelines/p/file", Admin),
        ("GET", "/highwater/v1/pipelines/p/secret", Admin),
        ("POST", "/highwater/v1/pipelines/p/pause", Operate),
        ("POST", "/highwater/v1/pipelines/p/resume", Operate),
        ("POST", "/highwater/v1/pipelines/p/acknowledge", Admin),
        ("POST", "/highwater/v1/pipelines/p/delete", Admin),
        ("POST", "/highwater/v1/pipelines/p/recover", Admin),
        ("POST", "/highwater/v1/pipelines/plan", Admin),
        ("POST", "/highwater/v1/pipelines/apply", Admin),
        ("POST", "/highwater/v1/pipelines/check", Admin),
        ("POST", "/highwater/v1/pipelines/source", Admin),
        ("GET", "/highwater/v1/connectors/c/target", View),
        ("GET", "/highwater/v1/connectors/c/verify", Admin),
        ("POST", "/highwater/v1/connectors/c/verify", Admin),
        ("DELETE", "/highwater/v1/connectors/c/verify", Admin),
        ("GET", "/highwater/v1/connectors/c/rebuild", Admin),
        ("POST", "/highwater/v1/connectors/c/rebuild", Admin),
        ("GET", "/highwater/v1/connectors/c/repair", Admin),
        ("POST", "/highwater/v1/connectors/c/repair", Admin),
        ("GET", "/highwater/v1/pipelines/p/tables", Admin),
        ("POST", "/highwater/v1/pipelines/p/edit", Admin),
        ("POST", "/highwater/v1/connectors/c/config/plan", Admin),
        ("POST", "/console/connectors/c/pause", Everybody),
        ("GET", "/%63onsole/", View),
        ("GET", "/highwater/v1/backup", View),
        ("POST", "/highwater/v1/backup", Admin),
        ("GET", "/highwater/v1/restore", View),
        ("POST", "/highwater/v1/restore", Admin),
        ("GET", "/highwater/v1/streams", View),
        ("GET", "/highwater/v1/streams/s", View),
        ("GET", "/services/v2/stream", View),
        ("POST", "/services/v2/stream", Admin),
        ("GET", "/services/v2/stream/s", Operate),
        ("PATCH", "/services/v2/stream/s/yaml", Admin),
        ("GET", "/services/v2/stream/s/yaml", View),
        ("POST", "/services/v2/stream/s", Admin),
        ("PUT", "/services/v2/stream/s", Admin),
        ("PATCH", "/services/v2/stream/s", Admin),
        ("DELETE", "/services/v2/stream/s", Admin),
        ("UPGRADE", "/services/v2/stream/s", Admin),
        ("UPGRADE", "/connectors", Admin),
        ("UPGRADE", "/highwater/v1/health/live", Admin),
        ("GET", "/connector-plugins", View),
        ("GET", "/connector-plugins/p/config", View),
        ("PUT", "/connector-plugins/p/config/validate", Admin),
        ("GET", "/admin/loggers", View),
        ("GET", "/admin/loggers/l", View),
        ("PUT", "/admin/loggers/l", Admin),
        ("GET", "/connectors", View),
        ("POST", "/connectors", Admin),
        ("GET", "/connectors/c", View),
        ("DELETE", "/connectors/c", Admin),
        ("GET", "/connectors/c/config", View),
        ("PUT", "/connectors/c/config", Admin),
        ("PATCH", "/connectors/c/config", Admin),
        ("GET", "/connectors/c/status", View),
        ("POST", "/connectors/c/restart", Operate),
        ("PUT", "/connectors/c/pause", Operate),
        ("PUT", "/connectors/c/resume", Operate),
        ("PUT", "/connectors/c/stop", Operate),
        ("GET", "/connectors/c/tasks", View),
        ("GET", "/connectors/c/tasks/0/status", View),
        ("POST", "/connectors/c/tasks/0/restart", Operate),
        ("GET", "/connectors/c/offsets", View),
        ("PATCH", "/connectors/c/offsets", Admin),
        ("DELETE", "/connectors/c/offsets", Admin),
        ("POST", "/highwater/v1/connectors/c/offsets/plan", Admin),
        ("POST", "/highwater/v1/connectors/c/offsets/apply", Admin),
        ("GET", "/highwater/v1/connectors/c/history", View),
        ("GET", "/connectors/c/reports/r", View),
        ("POST", "/connectors/c/orders/o", Admin),
        ("GET", "/highwater/v1/connectors/c/snapshots", View),
        ("POST", "/highwater/v1/connectors/c/snapshots", Admin),
        ("DELETE", "/highwater/v1/connectors/c/snapshots", Admin),
        ("POST", "/highwater/v1/connectors/c/barrier", Operate),
        ("GET", "/highwater/v1/connectors/c/dead-letters", Admin),
        ("POST", "/highwater/v1/connectors/c/dead-letters/replay", Admin),
        ("POST", "/highwater/v1/connectors/c/dead-letters/dismiss", Admin),
        ("GET", "/highwater/v1/connectors/c/tasks/0/attempts", Admin),
        ("POST", "/highwater/v1/connectors/c/test", Admin),
        ("POST", "/highwater/v1/connectors/c/tasks/0/attempts/resend", Admin),
        ("POST", "/highwater/v1/connectors/c/sample", Admin),
        ("GET", "/connectors/c/topics", View),
        ("PUT", "/connectors/c/topics/reset", Operate),
        ("OPTIONS", "/connectors/c/offsets", View),
        // Unknown routes, methods and malformed paths.
        ("GET", "/nothing", View),
        ("POST", "/nothing", Admin),
        ("BREW", "/nothing", Admin),
        ("BREW", "/connectors/c/pause", Admin),
        ("POST", "/connectors/c/pause", Admin),
        ("PUT", "/connectors/c/pause/more", Admin),
        ("PUT", "//connectors/c/pause", Admin),
        ("PUT", "/connectors//pause", Operate),
        ("PUT", "/connectors/c/pause/", Operate),
        ("PUT", "/connectors/c%2Fpause", Admin),
        ("PUT", "/CONNECTORS/c/pause", Admin),
        ("PUT", "*", Admin),
        ("POST", "", Admin),
    ];

    fn of(method: &str, path: &str) -> RequiredAccess {
        let upgrade = method == "UPGRADE";
        let method = if upgrade { Method::GET } else { method.parse().unwrap() };
        required_access(&method, path, upgrade)
    }

    fn may(role: Option<Role>, required_access: &RequiredAccess) -> bool {
        let RequiredAccess::Right(operation, target) = required_access else { return true };
        let user = User {
            name: "u".to_owned(),
            role,
            grants: Vec::new(),
            verifiers: Vec::new(),
            tokens: Vec::new(),
        };
        Users::new([user]).allow(&Principal::user("u"), *operation, target.resource())
    }

    #[test]
    fn upgrade_header_does_not_turn_a_change_into_a_read() {
        for method in [Method::POST, Method::PATCH, Method::DELETE] {
            let path = "/services/v2/stream/s";
            assert_eq!(required_access(&method, path, true), required_access(&method, path, false));
        }
    }

    #[test]
    fn every_route_requires_its_listed_role() {
        for (method, path, least) in TABLE {
            let required_access = of(method, path);
            assert_eq!(
                required_access == RequiredAccess::Nothing,
                *least == Everybody,
                "{method} {path}"
            );
            let roles = [
                (None, Everybody),
                (Some(Role::View), View),
                (Some(Role::Operate), Operate),
                (Some(Role::Admin), Admin),
            ];
            for (role, rank) in roles {
                assert_eq!(
                    may(role, &required_access),
                    rank >= *least,
                    "{role:?}: {method} {path}"
                );
            }
        }
    }

    #[test]
    fn every_route_is_allowed_without_authentication() {
        let access = Access::open();
        let everybody = access.everybody().unwrap();
        for (method, path, _) in TABLE {
            let RequiredAccess::Right(operation, target) = of(method, path) else { continue };
            assert!(access.allow(&everybody, operation, target.resource()), "{method} {path}");
        }
    }

    #[test]
    fn grant_matches_a_percent_encoded_connector_name() {
        let user = |grant: &str| User {
            name: "u".to_owned(),
            role: None,
            grants: vec![grant.parse().unwrap()],
            verifiers: Vec::new(),
            tokens: Vec::new(),
        };
        let users = Users::new([user("alter connector a-b")]);
        let may = |path: &str| {
            let RequiredAccess::Right(operation, target) = of("PUT", path) else { return true };
            users.allow(&Principal::user("u"), operation, target.resource())
        };
        assert!(may("/connectors/a%2Db/pause") && !may("/connectors/a%2Dc/pause"));
        assert!(!may("/connectors/a-b/config"), "to steer is not to change");
    }

    #[test]
    fn valid_escapes_are_decoded_and_invalid_ones_are_kept() {
        assert_eq!(decoded("a%2Fb%c3%A9"), "a/bé");
        for odd in ["%", "%2", "%zz", "%ff", "a%"] {
            assert_eq!(decoded(odd), odd);
        }
    }

    #[test]
    fn routes_below_a_topic_or_connector_need_a_grant_on_that_resource() {
        let read = RequiredAccess::Right(Operation::Read, Target::Topic("t".to_owned()));
        for (method, route) in
            [("GET", "tables"), ("GET", "row-history"), ("POST", "stream-preview")]
        {
            assert_eq!(of(method, &format!("/highwater/v1/topics/t/{route}")), read, "{route}");
        }

        let on_connector =
            |operation| RequiredAccess::Right(operation, Target::Connector("c".to_owned()));
        assert_eq!(
            of("GET", "/highwater/v1/connectors/c/target"),
            on_connector(Operation::Describe)
        );
        assert_eq!(
            of("POST", "/highwater/v1/connectors/c/config/plan"),
            on_connector(Operation::AlterConfigs)
        );
    }

    #[test]
    fn snapshots_need_a_grant_on_their_connector() {
        let required_access =
            required_access(&Method::POST, "/highwater/v1/connectors/c/snapshots", false);
        assert_eq!(
            required_access,
            RequiredAccess::Right(Operation::AlterConfigs, Target::Connector("c".to_owned()))
        );
    }
}
