//! The history of one row.

use super::Routes;

pub(super) fn routes() -> Routes {
    Routes::new()
}
