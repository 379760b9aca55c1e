//! The SQL subset that the Oracle source uses: SELECT from views or tables, with WHERE and ORDER
//! BY.

mod expression;
mod function;
mod parser;
mod relation;
mod token;

pub(crate) use parser::{Select, Source, check_binds, parse, parse_settings};
pub(crate) use relation::{Environment, Relation, answer, row};
