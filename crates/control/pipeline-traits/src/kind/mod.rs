//! The interface between pipelines and the kinds of destination that keep copies of tables.
//!
//! A [`TargetKind`] is registered once. It parses a URL into a [`Target`], which takes part in
//! `highwater replicate`, and which supplies a [`Verifier`] and optionally a [`CutoverTarget`].

mod audit_keys;
mod columns;
mod copies;
mod cutover;
mod definitions;
mod description;
mod difference;
mod draft;
mod fallback;
mod form;
mod location;
mod needs;
mod promotion;
mod registry;
mod rehearsal;
mod relocation;
mod reversal;
mod setting_changes;
mod sink_lists;
mod stored;
mod target;
mod verifier;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_connector::{AllowedPaths, SinkConnector};

use crate::connector::Pipeline;
use crate::endpoint::Endpoint;
use crate::error::CommandError;
use crate::host::{Host, Permission};
use crate::login::Login;
use crate::operator::Operator;

pub use crate::choice::SchemaLevel;
pub use crate::documents::{
    DOCUMENTS, DocumentOutline, OutlineMember, member_key, names_table, referenced_columns,
    root_key,
};
pub use audit_keys::AUDIT_KEYS;
pub use columns::{
    CatalogColumn, CatalogColumns, ReceivedTable, ReceivedTables, copied_tables, read_columns,
};
pub use copies::{Defect, Inventory, Refill, TargetCheck, TargetState, incomplete};
pub use cutover::{CUTOVER_REFUSED, CutoverLog, CutoverTarget, Marker, Phase, Rejected, refused};
pub use definitions::DefinitionReader;
pub use description::{Naming, Settings, dotted, literal_setting, origin, setting};
pub use difference::{Difference, Impact};
pub use draft::{Draft, REJECTED, ReplicateOptions, name_taken, rejected};
pub use fallback::{FallbackTarget, LostSource};
pub use form::{Field, Form};
pub use highwater_api::pipelines::DestinationRequest;
pub use highwater_api::target::Place;
pub use location::Location;
pub use needs::Needs;
pub use promotion::{PromotionSource, PromotionTarget};
pub use registry::{Kinds, feature_error, require_class, set_missing_features};
pub use rehearsal::{Rehearsal, RehearsalTarget, Unconfirmed};
pub use relocation::Relocation;
pub use reversal::{Reversal, ReversalTarget};
pub use setting_changes::{SettingChanges, refuse_or_warn};
pub use stored::SinkUrl;
pub use target::{SinkMatch, Target};
pub use verifier::{
    Comparison, INCOMPLETE, SourceRows, SourceTables, Verifier, VerifyOptions, recheck_for,
};

/// A kind of destination. Only its `async` methods contact it.
#[async_trait(?Send)]
pub trait TargetKind: Send + Sync {
    /// Returns the `kind` that the REST API reports for its sinks.
    fn name(&self) -> &'static str;

    /// Returns the start of its URLs, with the colon. A kind with an empty scheme gets the URLs
    /// that no other kind claims.
    fn scheme(&self) -> &'static str;

    /// Returns the starts of its URLs, if it has others besides [`Self::scheme`]. Such a kind must also
    /// implement [`Self::admit`].
    fn schemes(&self) -> Vec<&'static str> {
        vec![self.scheme()]
    }

    /// Returns its fields in the console's guided start.
    fn form(&self) -> Form;

    /// Returns true for the canonical class name of one of its sinks.
    fn has_class(&self, class: &str) -> bool;

    /// Returns its sink for a server, or `None` if the sink is among the server's plugins already.
    fn connector(&self, host: &Host) -> Option<Arc<dyn SinkConnector>>;

    /// Parses a URL that begins with one of [`Self::schemes`].
    fn target(&self, url: &str, operator: &dyn Operator) -> Result<Box<dyn Target>, CommandError>;

    /// Returns the steps that promote the copy at `url`. `timeout` limits each statement. This method can
    /// change in any release.
    fn promotion<'a>(
        &self,
        _url: &str,
        _source: PromotionSource,
        _log: &'a CutoverLog<'a>,
        _timeout: Duration,
    ) -> Result<Box<dyn PromotionTarget + 'a>, CommandError> {
        Err(refused("this kind of destination cannot be promoted", "name a database copy"))
    }

    /// Returns what a sink with the operator's `settings` needs of its source. The default suits a
    /// sink that keeps a copy of each table.
    fn needs(&self, settings: &Settings) -> Needs {
        Needs::of_copy(settings)
    }

    /// Returns the reason why a sink with these settings has no rows that `verify` and the audit could
    /// compare. By default it has them.
    fn comparison_obstacle(&self, _settings: &Settings) -> Option<&'static str> {
        None
    }

    /// Returns true if its sinks can take their first rows from the source, instead of the trail.
    fn takes_direct_copy(&self) -> bool {
        false
    }

    /// Returns the target of a stored sink, so that the server can finish its schema. `draft` has both
    /// connectors' configurations with their secrets resolved. Contacts nothing.
    ///
    /// Returns `None` if the sink never has deferred work. The default uses [`Self::url_of`].
    fn stored_target(&self, draft: &mut Draft) -> Result<Option<Box<dyn Target>>, CommandError> {
        let settings = crate::server::decode(&draft.sink_config)?;
        self.url_of(&settings).map(|stored| self.target(&stored.url, &())).transpose()
    }

    /// Returns the verifier of a stored sink's target, for use inside the server. The sink's
    /// settings are valid, and their secrets are resolved.
    fn stored_verifier(
        &self,
        sink: &str,
        resolved: &Settings,
        host: &Host,
    ) -> Result<Box<dyn Verifier>, CommandError>;

    /// Describes a stored sink's target, given its masked settings.
    fn place(&self, shown: &Settings) -> Place;

    /// Returns the URL of a stored sink, given its masked settings. Without one, an exported
    /// pipeline file lists all of the sink's settings.
    fn url_of(&self, _shown: &Settings) -> Option<SinkUrl> {
        None
    }

    /// Removes the bookkeeping of a stopped sink from its target, and keeps the copied data. Returns
    /// false if that is left to a reset of the sink's offsets, which is the default.
    async fn forget(&self, _sink: &str, _resolved: &Settings) -> Result<bool, CommandError> {
        Ok(false)
    }

    /// Records in the target that a sink has used the `overwrite: true` of a pipeline file. The record
    /// must survive [`Self::forget`]. The default keeps none.
    async fn remember_overwrite(
        &self,
        _sink: &str,
        _resolved: &Settings,
    ) -> Result<(), CommandError> {
        Ok(())
    }

    /// Returns true if a cut-over has stopped a sink permanently. By default there are no cut-overs.
    async fn is_cut_over(&self, _sink: &str, _resolved: &Settings) -> Result<bool, CommandError> {
        Ok(false)
    }

    /// Keeps the target of a way back ready for the loss of `source`, as by advancing its sequences.
    /// The connectors' secrets are resolved. The default does nothing.
    async fn refresh_standby(
        &self,
        _way_back: &Pipeline,
        _source: &Endpoint,
    ) -> Result<(), CommandError> {
        Ok(())
    }

    /// Stores the record of a pipeline's exclusions and masks in a sink's target, for
    /// [`Target::earlier_rules`]. Returns false if the sink has not prepared its target yet, or if
    /// its checkpoint is from another trail than the one with the topic id `trail_id`. The default
    /// keeps no record.
    async fn store_rules(
        &self,
        _sink: &str,
        _resolved: &Settings,
        _trail_id: Option<&str>,
        _record: &str,
    ) -> Result<bool, CommandError> {
        Ok(true)
    }

    /// Returns the name in the target of a source table that is read from `topic`, if it is known.
    fn copy_name(&self, _naming: &Naming<'_>, table: &str, _topic: &str) -> Option<String> {
        Some(table.to_owned())
    }

    /// Validates the destination of a request, which must not reach the server's files or variables.
    fn admit(
        &self,
        request: &DestinationRequest,
        _allowed: &AllowedPaths,
    ) -> Result<Login, CommandError> {
        let url = request.url.trim();
        let location = url.strip_prefix(self.scheme()).unwrap_or(url);
        let target = self.target(&format!("{}{location}", self.scheme()), &())?;
        // Only this target's own variables are taken, and never one such as HOME.
        let permissions = target.permissions();
        let mut variables = request.variables.clone();
        variables.retain(|name, _| {
            permissions.iter().any(|own| matches!(own, Permission::Variable(own) if own == name))
        });
        Ok(Login { url: target.url(), shown: target.url(), endpoint: None, variables })
    }
}
