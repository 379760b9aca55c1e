//! A sink's target and tables, and the comparison of a replication with its source.

use super::Routes;

pub(super) fn routes() -> Routes {
    Routes::new()
}
