//! The machine that the server runs on: disk, open files, addresses and systemd. Uses no other
//! folder.

pub(crate) mod checks;
mod disk_quota;
mod open_files;
pub(crate) mod systemd;

pub(crate) use disk_quota::DiskQuota;
pub(crate) use open_files::OpenFiles;
