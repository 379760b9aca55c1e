//! Lists, plans, applies, exports and deletes whole pipelines, inside the server.
//!
//! The connectors' configurations are the truth about a pipeline. Its record adds only the
//! progress of a change, so that each step can be repeated after a crash.

mod acknowledge;
pub(crate) mod apply;
mod delete;
mod edit;
pub(crate) mod file;
pub(crate) mod hiding;
mod in_place;
mod secret;
mod status;
pub(crate) mod teams;
#[cfg(test)]
mod tests;

pub use acknowledge::acknowledge;
pub use delete::delete;
pub use edit::{edit, selectable_tables};
pub use file::{apply, plan};
pub use secret::signing_secret;
pub use status::{export, list, pause, resume, show};

pub use crate::model::record::{applied_files, is_changing};
pub use crate::model::{
    Context, NOT_FOUND, Notes, PIPELINES, Platform, REFUSED, StoredConnector, UNCONFIRMED, route,
};
pub use crate::verify::pipeline::{Verified, verify};

/// Brings a pipeline back whose source or sinks have lost their position.
pub mod recovery {
    pub use crate::recovery::*;
}
