//! Iceberg tables as the target of a pipeline.
//!
//! `lake` is the operator's own access to the tables. `replication` has the steps of `highwater
//! replicate`, with `checks` before the start and `readers` for its summary. `published` waits for
//! held tables, and `verifier` compares. `table_settings` checks the settings of single tables, and
//! `changed_settings` the changes of an existing sink.

mod changed_settings;
mod checks;
mod lake;
mod published;
mod readers;
mod replication;
mod table_settings;
mod verifier;

use std::sync::Arc;

use highwater_connector::{SinkConnector, name_parts};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::host::Host;
use highwater_pipeline_traits::kind::{
    Draft, Field, Form, Naming, Place, Settings, SinkUrl, Target, TargetKind, Verifier,
    VerifyOptions, dotted, literal_setting, origin, setting,
};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::selection::Narrowing;
use tokio::runtime::Handle;

use self::lake::{CATALOG_URI, LakeTarget, NAMESPACE, SCHEME, WAREHOUSE, allowed_by};
use self::replication::IcebergTarget;
use self::verifier::LakeVerifier;
use crate::catalog::plain_name;
use crate::settings::{NAME_MAPPING, table_key};
use crate::{IcebergSink, TargetUrl};

const CLASS: &str = "io.highwater.iceberg.IcebergSinkConnector";
const SOURCE_SCHEMA: &str = "${source.schema}";

/// The kind of the targets whose URLs begin with `iceberg:`.
#[derive(Clone, Copy, Debug, Default)]
pub struct IcebergKind;

impl TargetKind for IcebergKind {
    fn name(&self) -> &'static str {
        "iceberg"
    }

    fn scheme(&self) -> &'static str {
        SCHEME
    }

    fn takes_direct_copy(&self) -> bool {
        true
    }

    fn form(&self) -> Form {
        let choice = Field::new(
            "Iceberg",
            "Tables in a folder, a bucket or a catalog are kept current for analytics.",
        );
        let url = Field::new(
            "Iceberg location",
            "`iceberg:/FOLDER` in the server's `worker.allowed_paths`, or `iceberg:s3://BUCKET/PREFIX` or \
             `iceberg:https://CATALOG?warehouse=NAME` in its `worker.allowed_urls`. Check opens the location \
             and reads its tables' state.",
        );
        let mut form = Form::new(self.name(), choice).with_url(url, "iceberg:/FOLDER");
        form.variables = &[
            ("AWS_ACCESS_KEY_ID", "Access key ID"),
            ("AWS_SECRET_ACCESS_KEY", "Secret access key"),
            ("AWS_SESSION_TOKEN", "Session token"),
            ("ICEBERG_TOKEN", "Catalog token"),
            ("ICEBERG_CREDENTIAL", "Catalog OAuth credential"),
        ];
        form.passed = "The database passed the checks, and the server opened the Iceberg location.";
        form
    }

    fn has_class(&self, class: &str) -> bool {
        class == CLASS
    }

    fn connector(&self, host: &Host) -> Option<Arc<dyn SinkConnector>> {
        let server = host.clone();
        let sink = IcebergSink::new(allowed_by(host))
            .with_cluster(move || Handle::current().block_on(server.cluster_id()));
        Some(Arc::new(match &host.cache {
            Some(folder) => sink.with_cache(folder.clone()),
            None => sink,
        }))
    }

    fn target(&self, url: &str, _operator: &dyn Operator) -> Result<Box<dyn Target>, CommandError> {
        Ok(Box::new(IcebergTarget { target: LakeTarget::parse(url)?, lake: None, previous: None }))
    }

    fn stored_target(&self, _draft: &mut Draft) -> Result<Option<Box<dyn Target>>, CommandError> {
        Ok(None)
    }

    fn stored_verifier(
        &self,
        sink: &str,
        resolved: &Settings,
        host: &Host,
    ) -> Result<Box<dyn Verifier>, CommandError> {
        let target = LakeTarget::of_sink(sink, resolved, host);
        Ok(Box::new(LakeVerifier::new(target, &VerifyOptions::default())?))
    }

    fn place(&self, shown: &Settings) -> Place {
        // Without a catalog, the warehouse is the location itself, and is not shown a second time.
        let mut warehouse = literal_setting(shown, WAREHOUSE);
        let mut place = match setting(shown, CATALOG_URI) {
            "" => Place::new("Iceberg", warehouse.take()),
            catalog => Place::new("Iceberg REST catalog", origin(catalog)),
        };
        place.warehouse = warehouse;
        place.mode = literal_setting(shown, "write.mode");
        place
    }

    fn url_of(&self, shown: &Settings) -> Option<SinkUrl> {
        TargetUrl::of_settings(shown).map(|(url, keys)| SinkUrl::new(url, keys))
    }

    fn copy_name(&self, naming: &Naming<'_>, table: &str, _topic: &str) -> Option<String> {
        let mut parts = name_parts(&Narrowing::renamed_table(naming.shown, table));
        let table = literal_setting(naming.shown, &table_key(table, "name")).or(parts.pop())?;
        let namespace = match setting(naming.shown, NAMESPACE) {
            "" => SOURCE_SCHEMA,
            given => given,
        };
        // Any other placeholder is a reference that only the server can resolve.
        let is_known = !namespace.replace(SOURCE_SCHEMA, "").contains("${");
        let namespace = namespace.replace(SOURCE_SCHEMA, &parts.join("_"));
        let lowers = setting(naming.shown, NAME_MAPPING).eq_ignore_ascii_case("lower");
        let names = [namespace, table].map(|name| if lowers { plain_name(&name) } else { name });
        is_known.then(|| dotted(names.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_named_by_the_namespace_setting() {
        let shown = [(NAMESPACE.to_owned(), "raw_${source.schema}".to_owned())].into();
        let name =
            IcebergKind.copy_name(&Naming::new(CLASS, &shown, &shown), r#"Sales."a.b""#, "shop");
        assert_eq!(name.unwrap(), r#"raw_Sales."a.b""#);
    }
}
