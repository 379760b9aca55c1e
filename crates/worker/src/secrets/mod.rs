pub(crate) mod masking;
pub(crate) mod providers;
pub(crate) mod redact;
pub(crate) mod redacting_task;
pub(crate) mod references;
pub(crate) mod refresh;
