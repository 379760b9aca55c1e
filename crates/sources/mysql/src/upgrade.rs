//! Converts the stored data of earlier releases to today's form. No I/O.

use crate::schema::Definition;
use crate::tracking::known::{Known, untraced};

impl Known {
    /// Upgrades a definition stored by release 0.2.0 by assigning table and column ids. Returns
    /// `None` if no upgrade is needed.
    pub(crate) fn upgraded(&self, prior: &Definition, origin: &str) -> Option<Self> {
        let definition = match self {
            Self::Exact(definition) if definition.id.is_none() => definition.clone(),
            Self::Later(definition) if definition.id.is_none() => untraced(definition.clone()),
            Self::Unknown => untraced(prior.clone()),
            _ => return None,
        };
        Some(Self::of(definition.adopt(prior, origin)))
    }
}
