//! The guided start, from a database URL to a running pipeline.

use super::Routes;

pub(super) fn routes() -> Routes {
    Routes::new()
}
