//! Access to the host machine: disk space, open-file limits, listen addresses and systemd. Depends
//! on no other top-level folder of this crate.

pub(crate) mod checks;
mod disk_quota;
mod open_files;
pub(crate) mod systemd;

pub(crate) use disk_quota::DiskQuota;
pub(crate) use open_files::OpenFiles;
