//! Plain data that the other folders share: SCNs, redo addresses, rows, changes and table layouts.

pub(crate) mod address;
pub(crate) mod change;
pub(crate) mod committed;
pub(crate) mod cursor;
pub(crate) mod layout;
pub(crate) mod redo_point;
pub(crate) mod row;
pub(crate) mod scn;
pub(crate) mod transaction_key;
