pub(crate) mod grant;
pub(crate) mod operation;
pub(crate) mod principal;
pub(crate) mod resource;
pub(crate) mod role;
pub(crate) mod visible_columns;
