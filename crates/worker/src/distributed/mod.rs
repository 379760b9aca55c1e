pub(crate) mod assignment;
pub(crate) mod group;
pub(crate) mod local_assignment;
mod protocol;
pub(crate) mod remote_status;
