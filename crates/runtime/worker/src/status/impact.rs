//! Sentences that describe the consequences of a connector not running.

use crate::plugins::Plugin;

/// The sentences with which `highwater doctor` explains the consequences of a failed, retrying,
/// paused or stalled connector.
#[derive(Clone, Copy)]
pub(crate) struct Impact {
    /// The text with which `highwater doctor` explains the effect of a failed task, such as
    /// "nothing is captured until the error is fixed".
    pub(crate) failed: &'static str,
    /// The text with which `highwater doctor` explains the effect of a retrying task, such as
    /// "nothing is captured until a retry succeeds".
    pub(crate) retried: &'static str,
    /// The text with which `highwater doctor` explains the risk of leaving a connector paused or
    /// stopped, such as a full disk on the source.
    pub(crate) paused: &'static str,
    /// The text with which `highwater doctor` explains what happens to the data while a task is
    /// stalled.
    pub(crate) stalled: &'static str,
}

impl Impact {
    pub(crate) const BY_SOURCE: Self = Self {
        failed: "nothing is captured until the error is fixed",
        retried: "nothing is captured until a retry succeeds",
        paused: "the source retains unread changes, and its disk may fill",
        stalled: "records already read are waiting, and the source retains the rest",
    };

    pub(crate) const BY_SINK: Self = Self {
        failed: "nothing is delivered until the error is fixed",
        retried: "nothing is delivered until a retry succeeds",
        paused: "nothing is delivered, and records that retention deletes before they are read are never \
             delivered",
        stalled: "records already read are waiting, and records that retention deletes in the meantime are \
             never delivered",
    };

    /// Returns the impact descriptions for a source or a sink. An unknown plugin counts as a
    /// source.
    pub(crate) const fn of(plugin: Option<&Plugin>) -> Self {
        match plugin {
            Some(Plugin::Sink(_)) => Self::BY_SINK,
            Some(Plugin::Source(_)) | None => Self::BY_SOURCE,
        }
    }
}
