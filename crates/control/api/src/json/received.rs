//! A response together with the JSON from which it was read.

use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// A response that is both examined and passed on.
#[derive(Clone, Debug, Default)]
pub struct Received<T> {
    /// The members that this release knows.
    pub body: T,
    /// The response as the server sent it.
    pub json: Value,
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Received<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let json = Value::deserialize(deserializer)?;
        Ok(Self { body: T::deserialize(&json).map_err(D::Error::custom)?, json })
    }
}
