pub(crate) mod ddl;
pub(crate) mod row_layout;
pub(crate) mod versions;
