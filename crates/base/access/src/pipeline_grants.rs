//! Questions about a session's grants on pipelines. Roles and other grants do not count here.

use std::sync::Arc;

use crate::authz::pipeline::PipelineParts;
use crate::{Access, Grant, Operation, Resource, Session};

/// Sets the function that finds the parts of the server's pipelines.
pub fn read_pipelines_with(
    access: &Access,
    reader: impl FnMut() -> Arc<PipelineParts> + Send + 'static,
) {
    access.pipelines.set_reader(Box::new(reader));
}

/// Finds the pipelines' present parts, if the user's rights depend on them. Each request calls it first.
pub fn refresh_pipelines(session: &Session) {
    if has_pipeline_grant(session) {
        session.access.pipelines.refresh();
    }
}

/// Returns true if the user has a grant on any pipeline.
pub fn has_pipeline_grant(session: &Session) -> bool {
    session.has_grant(Grant::is_on_pipelines)
}

/// Returns true if a grant allows `operation` on the pipeline of this name, which need not exist.
pub fn is_pipeline_granted(session: &Session, operation: Operation, pipeline: &str) -> bool {
    session.has_grant(|grant| grant.covers_pipeline(operation, pipeline))
}

/// Returns true if a grant lets the user pause, verify and export the pipeline of this connector.
pub fn operates_pipeline_of(session: &Session, connector: &str) -> bool {
    session.allows_as_part(Operation::Alter, Resource::Connector(connector))
}

/// Does what [`operates_pipeline_of`] does, but returns false for the pipeline's source.
pub fn operates_destination(session: &Session, connector: &str) -> bool {
    let pipeline = session.access.pipelines.owner(Resource::Connector(connector));
    pipeline.as_deref() != Some(connector) && operates_pipeline_of(session, connector)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Operation::{Alter, Describe, DescribeConfigs};
    use crate::Resource::{Connector, Stream, Topic};
    use crate::{Principal, User, UsersFile};

    fn rights(grant: &str, resource: Resource<'_>) -> Vec<Operation> {
        let folder = tempfile::tempdir().unwrap();
        let file = UsersFile::new(folder.path().join("users.toml"));
        let user = User {
            name: "team".to_owned(),
            role: None,
            grants: vec![grant.parse().unwrap()],
            verifiers: Vec::new(),
            tokens: Vec::new(),
        };
        file.change(|users| {
            users.put(user);
            Ok(())
        })
        .unwrap();

        let access = Arc::new(Access::of_users(file).unwrap());
        read_pipelines_with(&access, || {
            let mut parts = PipelineParts::default();
            for part in [Connector("copy"), Connector("*"), Stream("feed"), Topic("trail")] {
                parts.add("shop", part);
            }
            parts.add("crm", Connector("shop-copy"));
            Arc::new(parts)
        });

        let session = Session::of_certificate(&access, Principal::user("team"), i64::MAX);
        refresh_pipelines(&session);
        let all = Operation::ALL.into_iter().map(|(operation, _)| operation);
        all.filter(|operation| session.allows(*operation, resource)).collect()
    }

    #[test]
    fn no_grant_on_a_pipeline_reads_records_or_changes_settings() {
        assert_eq!(
            rights("all pipeline shop", Connector("copy")),
            [Alter, Describe, DescribeConfigs]
        );
        assert_eq!(rights("all pipeline shop", Stream("feed")), [Describe, DescribeConfigs]);
        assert_eq!(rights("all pipeline shop", Topic("trail")), [Describe]);
        assert_eq!(
            rights("describe pipeline shop", Connector("copy")),
            [Describe, DescribeConfigs]
        );
        assert_eq!(rights("describe pipeline shop", Stream("feed")), [Describe]);
    }

    #[test]
    fn a_name_does_not_make_a_resource_part_of_a_pipeline() {
        for other in [
            Connector("shop-copy"),
            Connector("*"),
            Stream("copy"),
            Topic("shop"),
            Resource::Cluster,
        ] {
            assert_eq!(rights("all pipeline shop*", other), [], "{other:?}");
        }
    }
}
