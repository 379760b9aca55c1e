//! Oracle's data type codes.

pub(crate) const VARCHAR: u8 = 1;
pub(crate) const NUMBER: u8 = 2;
pub(crate) const INTEGER: u8 = 3;
pub(crate) const LONG: u8 = 8;
pub(crate) const ROWID: u8 = 11;
pub(crate) const DATE: u8 = 12;
pub(crate) const RAW: u8 = 23;
pub(crate) const LONG_RAW: u8 = 24;
pub(crate) const CHAR: u8 = 96;
pub(crate) const BINARY_FLOAT: u8 = 100;
pub(crate) const BINARY_DOUBLE: u8 = 101;
pub(crate) const CLOB: u8 = 112;
pub(crate) const BLOB: u8 = 113;
pub(crate) const TIMESTAMP: u8 = 180;
pub(crate) const TIMESTAMP_TZ: u8 = 181;
pub(crate) const INTERVAL_YM: u8 = 182;
pub(crate) const INTERVAL_DS: u8 = 183;
