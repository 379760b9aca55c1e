//! Calls whose queries, bodies and responses are the types of `highwater_api`.

use http::Method;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, json};

use super::Server;
use crate::error::{CommandError, Exit};
use crate::text::{plain, safe, segment};

/// Calls a route with GET, and decodes the response.
pub async fn fetch<T: DeserializeOwned>(api: &dyn Server, path: &str) -> Result<T, CommandError> {
    decode(&api.get(path).await?)
}

/// Calls a route with POST, and decodes the response.
pub async fn post<T: DeserializeOwned>(
    api: &dyn Server,
    path: &str,
    body: &impl Serialize,
) -> Result<T, CommandError> {
    decode(&api.call(Method::POST, path, Some(&json!(body))).await?)
}

/// Decodes a response. Fails if it lacks a member that every release sends.
pub fn decode<T: DeserializeOwned>(answer: &Value) -> Result<T, CommandError> {
    T::deserialize(answer).map_err(|error| {
        let what = format!("invalid response from the server: {}", safe(error));
        CommandError::new(Exit::Failed, "MALFORMED", what)
            .remedy("check which server is listening at the address")
    })
}

/// Deserializes a member that is null or has another form as its default, so that the other members
/// are still read.
pub(super) fn or_default<'de, T: DeserializeOwned + Default, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<T, D::Error> {
    Ok(T::deserialize(Value::deserialize(deserializer)?).unwrap_or_default())
}

/// Appends a struct's members to a path as its query. A list repeats its parameter.
pub fn with_query(path: &str, query: &impl Serialize) -> String {
    let mut pairs = Vec::new();
    for (name, member) in json!(query).as_object().into_iter().flatten() {
        let values = member.as_array().map_or(std::slice::from_ref(member), Vec::as_slice);
        pairs.extend(values.iter().map(|value| format!("{name}={}", segment(&plain(value)))));
    }
    format!("{path}?{}", pairs.join("&"))
}

#[cfg(test)]
mod tests {
    use highwater_api::row_history::RowHistoryQuery;

    use super::*;

    #[test]
    fn a_query_escapes_values_repeats_lists_and_omits_unset_options() {
        let key = vec!["a=1&2".to_owned(), "b=+".to_owned()];
        let query =
            RowHistoryQuery { table: "t".to_owned(), key, limit: Some(5), ..Default::default() };
        assert_eq!(with_query("/p", &query), "/p?table=t&key=a%3D1%262&key=b%3D%2B&limit=5");
    }
}
