pub(crate) mod diff;
pub(crate) mod files;
pub(crate) mod reconciler;
