//! Lenient readers for the fields of an offset and its nested objects, which may have been edited
//! by hand.

use std::str::FromStr;

use highwater_connector::advice;
use serde_json::{Map, Value};

use crate::error::start_over;
use crate::{Code, OracleError, RedoAddress, RedoThread, Scn, TransactionKey};

/// A view of an offset's fields in which null counts as absent.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fields<'a>(pub(super) &'a Map<String, Value>);

impl<'a> Fields<'a> {
    pub(super) fn value(self, field: &str) -> Option<&'a Value> {
        self.0.get(field).filter(|value| !value.is_null())
    }

    /// Reads a non-negative integer, given as a number or as decimal text.
    pub(super) fn number(self, field: &str) -> Result<Option<u64>, OracleError> {
        let Some(value) = self.value(field) else { return Ok(None) };
        let number = match value {
            Value::String(text) => text.trim().parse().ok(),
            value => value.as_i64(),
        };
        match number.and_then(|number| u64::try_from(number).ok()) {
            Some(number) => Ok(Some(number)),
            None => Err(self.invalid(field, "a non-negative integer")),
        }
    }

    pub(super) fn scn(self, field: &str) -> Result<Option<Scn>, OracleError> {
        Ok(self.number(field)?.map(Scn))
    }

    pub(super) fn thread(self, field: &str) -> Result<Option<RedoThread>, OracleError> {
        let Some(number) = self.number(field)? else { return Ok(None) };
        let thread =
            u32::try_from(number).map_err(|_| self.invalid(field, "a redo thread number"))?;
        Ok(Some(RedoThread(thread)))
    }

    pub(super) fn text(self, field: &str) -> Result<Option<&'a str>, OracleError> {
        let Some(value) = self.value(field) else { return Ok(None) };
        value.as_str().map(Some).ok_or_else(|| self.invalid(field, "text"))
    }

    pub(super) fn address(
        self,
        rs_id: &str,
        ssn: &str,
    ) -> Result<Option<RedoAddress>, OracleError> {
        let Some(text) = self.text(rs_id)? else { return Ok(None) };
        let ssn = self.number(ssn)?.unwrap_or(0);
        RedoAddress::parse(text, ssn)
            .map_err(|_| self.invalid(rs_id, "a redo byte address such as 0x00002a.00001f40.0010"))
    }

    pub(super) fn key(self, field: &str) -> Result<Option<TransactionKey>, OracleError> {
        let Some(text) = self.text(field)?.filter(|text| !text.trim().is_empty()) else {
            return Ok(None);
        };
        self.parsed(field, text).map(Some)
    }

    /// Reads transaction keys from comma-separated text or a JSON array.
    pub(super) fn keys(self, field: &str) -> Result<Vec<TransactionKey>, OracleError> {
        let texts: Vec<&str> = match self.value(field) {
            None => Vec::new(),
            Some(Value::String(text)) => text.split(',').collect(),
            Some(Value::Array(list)) => list
                .iter()
                .map(|key| {
                    key.as_str().ok_or_else(|| self.invalid(field, "a list of transactions"))
                })
                .collect::<Result<_, _>>()?,
            Some(_) => return Err(self.invalid(field, "a comma-separated list of transactions")),
        };
        let given = texts.into_iter().filter(|text| !text.trim().is_empty());
        given.map(|text| self.parsed(field, text)).collect()
    }

    /// Reads a nested object, given as JSON text or as an object.
    pub(super) fn block(self, field: &str) -> Result<Option<Map<String, Value>>, OracleError> {
        let block = match self.value(field) {
            None => return Ok(None),
            Some(Value::String(text)) => serde_json::from_str(text).ok(),
            Some(value) => value.as_object().cloned(),
        };
        // The error omits the text, which may contain row keys.
        block.map(Some).ok_or_else(|| {
            damaged(format!(
                "field {field} is not a string that contains a JSON \
             object"
            ))
        })
    }

    fn parsed<T: FromStr>(self, field: &str, text: &str) -> Result<T, OracleError> {
        text.trim().parse().map_err(|_| self.invalid(field, "a transaction ID such as 3:5.12.614"))
    }

    /// Returns the error for an invalid field. `right` describes the expected value.
    pub(super) fn invalid(self, field: &str, right: &str) -> OracleError {
        let value = self.0.get(field).map(Value::to_string).unwrap_or_default();
        let value: String = value.chars().take(64).collect();
        damaged(format!("field {field} of the offset is {value}, which is not {right}"))
    }
}

/// Returns the error for an unreadable offset.
pub(super) fn damaged(what: String) -> OracleError {
    OracleError::new(
        Code::Corruption,
        what,
        advice!(
            "correct the offset with highwater offsets set, or run the release that wrote it; or {}",
            start_over()
        ),
    )
}
