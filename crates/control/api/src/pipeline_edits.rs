//! Changes of a pipeline without a file, as the console makes them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A change of a stored pipeline. Without `apply`, the answer has only the plan.
// It has no `Debug`, because it can hold secrets.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct EditRequest {
    /// A destination to add.
    pub add: Option<NewDestination>,
    /// The name of a destination to remove.
    pub remove: Option<String>,
    /// A change of the tables and columns of one part, which may be the added one.
    pub select: Option<SelectionEdit>,
    /// The new rules of one part, which may be the added one. The plan then has a preview.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shape: Option<ShapeEdit>,
    /// The tables and columns to send, which wait for a review in one destination.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub release: Option<ReleaseEdit>,
    /// Whether to run the plan, if it needs no consent or has it.
    pub apply: bool,
    /// The `hash` of the plan to which the caller consents.
    pub approve: Option<String>,
}

/// A destination, with the members that it would have in a pipeline file.
// It has no `Debug`, because it can hold secrets.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct NewDestination {
    /// Its name in the pipeline.
    pub name: String,
    /// Its URL. Null for a data stream.
    pub url: Option<String>,
    /// The password of a database.
    pub password: Option<String>,
    /// The secret with which a webhook's requests are signed.
    pub secret: Option<String>,
    /// A webhook's mode: `events` or `copy`.
    pub mode: Option<String>,
    /// Whether a database's existing rows may be replaced.
    pub overwrite: bool,
    /// The members `mode`, `format`, `topics`, `when`, `message_key`, `outbox` and `batch` of a
    /// pipeline file, in YAML or JSON.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub events: String,
}

/// The tables and columns that a part gains and loses. Everything else stays as it is.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SelectionEdit {
    /// The destination's name. Null for the source.
    pub destination: Option<String>,
    /// The tables to select, as the list of tables names them.
    pub add_tables: Vec<String>,
    /// The tables to leave out.
    pub remove_tables: Vec<String>,
    /// The columns to reveal, each as its table and its name.
    pub add_columns: Vec<[String; 2]>,
    /// The columns to leave out.
    pub remove_columns: Vec<[String; 2]>,
}

/// The rules that replace all those of one part.
// It has no `Debug`, because it can hold a secret.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ShapeEdit {
    /// The destination's name. Null for the source.
    pub destination: Option<String>,
    /// The members `where`, `columns`, `mask` and `rename` of a pipeline file, in YAML or JSON.
    pub rules: String,
    /// The key of the hashes, or a reference to it. Null keeps the stored one.
    pub mask_key: Option<String>,
}

/// The secret that was generated for a webhook.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct SigningSecret {
    /// The secret, which begins with `whsec_`.
    pub secret: String,
}

impl std::fmt::Debug for SigningSecret {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("SigningSecret")
    }
}

/// The choice of a webhook.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct WebhookQuery {
    /// The name of a destination. Without it, the only webhook with a generated secret is meant.
    pub destination: Option<String>,
}

/// The items to add to a destination's `reviewed`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ReleaseEdit {
    /// The destination's name.
    pub destination: String,
    /// Each as TABLE or TABLE.COLUMN, as the status prints it.
    pub items: Vec<String>,
}

/// The choice of a pipeline's part.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct PartQuery {
    /// The name of a destination, which may be a new one. Without it, the part is the source.
    pub destination: Option<String>,
}

/// The tables among which a part of a pipeline chooses.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SelectableTables {
    /// The tables. A destination chooses among those that the source captures.
    pub tables: Vec<SelectableTable>,
    /// The reason why the selection can be changed only in a file or in the settings.
    pub obstacle: Option<String>,
    /// The part's `where`, `columns`, `mask` and `rename`, in YAML.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub rules: String,
}

/// A table, and whether the part receives it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SelectableTable {
    /// Its name, with its schema.
    pub name: String,
    /// Whether the part receives it.
    pub is_selected: bool,
    /// Its columns.
    pub columns: Vec<SelectableColumn>,
}

/// A column, and whether the part's list leaves it out.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SelectableColumn {
    /// Its name.
    pub name: String,
    /// Its type in the source.
    #[serde(rename = "type")]
    pub type_name: String,
    /// Whether it is part of the key, which cannot be left out.
    pub is_key: bool,
    /// Whether no exclusion names it. One that was hidden under an earlier name stays hidden.
    pub is_selected: bool,
}
