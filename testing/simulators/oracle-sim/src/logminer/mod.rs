//! The capture session and LogMiner, which turns redo records into rows of `V$LOGMNR_CONTENTS`.

pub(crate) mod capture;
pub(crate) mod lob;
mod query;
pub(crate) mod reader;
pub(crate) mod render;
pub(crate) mod statement;
mod variants;
