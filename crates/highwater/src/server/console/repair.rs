//! The actions that repair a failed connector, and a webhook's latest attempts.

use super::Routes;

pub(super) fn routes() -> Routes {
    Routes::new()
}
