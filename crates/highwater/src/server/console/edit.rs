//! The pages that change and delete a connector.

use super::Routes;

pub(super) fn routes() -> Routes {
    Routes::new()
}
