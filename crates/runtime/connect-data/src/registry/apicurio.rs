//! The requests of Apicurio Registry's REST API, in versions 2 and 3.

use std::collections::HashMap;

use highwater_net::http::{Method, StatusCode, percent_encode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};

use super::exchange::Call;
use super::{Registry, bad_response, rejected};
use crate::error::DataError;

const MEDIA_TYPE: &str = "application/json";

/// The registry group to which an artifact belongs if no group is specified.
pub(crate) const DEFAULT_GROUP: &str = "default";

/// The maximum number of schemas that one schema may reference, directly or indirectly.
const MAX_REFERENCES: usize = 1_000;

/// A major version of Apicurio's REST API or of its Java client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Version {
    Two,
    Three,
}

/// The two kinds of numeric id by which Apicurio Registry identifies a schema.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum IdKind {
    /// Identifies one version of one artifact.
    Global,
    /// Identifies a schema text, which several artifacts can share.
    Content,
}

impl IdKind {
    /// Returns Apicurio's name of this kind, as used in options, headers and paths.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Global => "globalId",
            Self::Content => "contentId",
        }
    }
}

/// The number that a record carries to identify its schema.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct SchemaId {
    pub(crate) kind: IdKind,
    pub(crate) number: u64,
}

impl SchemaId {
    fn path(self) -> String {
        format!("/ids/{}s/{}", self.kind.name(), self.number)
    }
}

/// The global id and the content id of a registered schema.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Ids {
    global_id: u64,
    content_id: u64,
}

impl Ids {
    pub(crate) const fn of_kind(self, kind: IdKind) -> SchemaId {
        let number = match kind {
            IdKind::Global => self.global_id,
            IdKind::Content => self.content_id,
        };
        SchemaId { kind, number }
    }
}

/// The name under which the registry keeps the versions of a schema.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Artifact {
    pub(crate) group: String,
    pub(crate) id: String,
    /// One version of the artifact. `None` is the latest.
    pub(crate) version: Option<String>,
}

impl Artifact {
    fn path(&self) -> String {
        format!("/groups/{}/artifacts/{}", percent_encode(&self.group), percent_encode(&self.id))
    }
}

/// A named type that a schema uses and another artifact defines.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Reference {
    group_id: Option<String>,
    artifact_id: String,
    version: String,
    name: String,
}

/// A client of one Apicurio Registry, for schemas of one type.
#[derive(Debug)]
pub(crate) struct Apicurio {
    pub(crate) registry: Registry,
    pub(crate) api: Version,
    /// The registry's name of the schema language, such as `AVRO`.
    pub(crate) artifact_type: &'static str,
}

impl Apicurio {
    /// Returns the ids of an artifact's version, or `None` if the registry does not have it.
    pub(crate) async fn ids_of(&self, artifact: &Artifact) -> Result<Option<Ids>, DataError> {
        let rest = match (self.api, artifact.version.as_deref().map(percent_encode)) {
            (Version::Two, None) => "/meta".to_owned(),
            (Version::Two, Some(version)) => format!("/versions/{version}/meta"),
            (Version::Three, None) => "/versions/branch=latest".to_owned(),
            (Version::Three, Some(version)) => format!("/versions/{version}"),
        };
        self.find(&get(artifact.path() + &rest)).await
    }

    /// Returns the ids of a version of the artifact that the registry considers equal to `schema`.
    pub(crate) async fn search(
        &self,
        artifact: &Artifact,
        schema: &str,
    ) -> Result<Option<Ids>, DataError> {
        #[derive(Deserialize)]
        struct Results {
            versions: Vec<Ids>,
        }
        if self.api == Version::Two {
            return self.find(&post(artifact.path() + "/meta?canonical=true", schema)).await;
        }
        let path = format!(
            "/search/versions?canonical=true&artifactType={}&groupId={}&artifactId={}",
            self.artifact_type,
            percent_encode(&artifact.group),
            percent_encode(&artifact.id)
        );
        let results: Option<Results> = self.find(&post(path, schema)).await?;
        Ok(results.and_then(|results| results.versions.first().copied()))
    }

    /// Adds `schema` as a version of the artifact, unless a version has exactly this text.
    pub(crate) async fn register(
        &self,
        artifact: &Artifact,
        schema: &str,
    ) -> Result<Ids, DataError> {
        #[derive(Deserialize)]
        struct Created {
            version: Ids,
        }
        let path = format!("/groups/{}/artifacts?canonical=false", percent_encode(&artifact.group));
        if self.api == Version::Two {
            let mut call = post(path + "&ifExists=RETURN_OR_UPDATE", schema);
            call.headers.push(("X-Registry-ArtifactId", artifact.id.clone()));
            call.headers.push(("X-Registry-ArtifactType", self.artifact_type.to_owned()));
            call.headers.extend(artifact.version.clone().map(|name| ("X-Registry-Version", name)));
            return self.json(&call).await;
        }

        let body = json!({
            "artifactId": artifact.id,
            "artifactType": self.artifact_type,
            "firstVersion": {
                "version": artifact.version,
                "content": { "content": schema, "contentType": MEDIA_TYPE },
            },
        });
        let call = post(path + "&ifExists=FIND_OR_CREATE_VERSION", &body.to_string());
        Ok(self.json::<Created>(&call).await?.version)
    }

    /// Returns the text of a schema.
    pub(crate) async fn schema_of(&self, id: SchemaId) -> Result<String, DataError> {
        let path = id.path();
        let text = self.registry.body(&get(path.clone())).await?;
        if text.trim_ascii_start().starts_with(b"<") {
            return Err(self.registry.not_a_registry(&path, "a web page"));
        }
        String::from_utf8(text.into()).map_err(|_| bad_response(&path, "invalid UTF-8"))
    }

    /// Returns the definitions of the named types that a schema references, by name.
    pub(crate) async fn references(
        &self,
        id: SchemaId,
    ) -> Result<HashMap<String, Json>, DataError> {
        let mut pending: Vec<Reference> = self.json(&get(id.path() + "/references")).await?;
        let mut definitions = HashMap::new();
        while let Some(Reference { group_id, artifact_id, version, name }) = pending.pop() {
            if definitions.contains_key(&name) {
                continue;
            }
            if definitions.len() >= MAX_REFERENCES {
                return Err(bad_response(&id.path(), "too many references"));
            }
            let group = group_id.unwrap_or_else(|| DEFAULT_GROUP.to_owned());
            let artifact = Artifact { group, id: artifact_id, version: None };
            let path = format!("{}/versions/{}", artifact.path(), percent_encode(&version));
            let content = if self.api == Version::Two { "" } else { "/content" };
            definitions.insert(name, self.json(&get(format!("{path}{content}"))).await?);
            pending.extend(self.json::<Vec<Reference>>(&get(path + "/references")).await?);
        }
        Ok(definitions)
    }

    async fn json<T: DeserializeOwned>(&self, call: &Call) -> Result<T, DataError> {
        self.parse_response(call, &self.registry.body(call).await?)
    }

    /// Sends a request to the registry and parses the JSON response. Returns `None` for status 404.
    async fn find<T: DeserializeOwned>(&self, call: &Call) -> Result<Option<T>, DataError> {
        match self.registry.respond(call).await? {
            (StatusCode::NOT_FOUND, _) => Ok(None),
            (status, text) if status.is_success() => self.parse_response(call, &text).map(Some),
            (status, text) => Err(rejected(call, status, &text)),
        }
    }

    fn parse_response<T: DeserializeOwned>(
        &self,
        call: &Call,
        text: &[u8],
    ) -> Result<T, DataError> {
        serde_json::from_slice(text)
            .map_err(|_| self.registry.not_a_registry(&call.path, "unexpected content"))
    }
}

const fn get(path: String) -> Call {
    Call { method: Method::GET, path, media_type: MEDIA_TYPE, headers: Vec::new(), body: None }
}

fn post(path: String, body: &str) -> Call {
    Call { method: Method::POST, body: Some(body.to_owned()), ..get(path) }
}
