//! The file system abstraction, the data directory, file names and atomic file replacement. Uses no
//! other folder.

pub(crate) mod atomic_file;
pub(crate) mod data_dir;
pub(crate) mod file_name;
pub(crate) mod fs;
pub(crate) mod reserve;
pub(crate) mod space;
pub(crate) mod sync_on_open;
