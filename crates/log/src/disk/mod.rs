pub(crate) mod atomic_file;
pub(crate) mod data_dir;
pub(crate) mod file_name;
pub(crate) mod fs;
pub(crate) mod space;
pub(crate) mod sync_on_open;
