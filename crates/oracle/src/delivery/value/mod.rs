pub(crate) mod form;
mod number;
pub(crate) mod temporal;
