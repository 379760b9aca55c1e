//! Reads and writes the schema id in records of Apicurio's converters. The id is in a header,
//! before the Avro data, or in a JSON field.

use std::borrow::Cow;

use bytes::Bytes;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::error::DataError;
use crate::registry::apicurio::{IdKind, SchemaId};
use crate::role::Role;

/// The magic byte that starts a record's data when the schema id is embedded in the data.
const MAGIC: u8 = 0;

/// The only supported value of the `encoding` header.
const BINARY: &str = "BINARY";

/// The way in which Avro records carry their schema's id.
#[derive(Clone, Copy, Debug)]
pub(super) struct Framing {
    pub(super) role: Role,
    /// Whether the id is in a record header instead of before the data.
    pub(super) uses_headers: bool,
    pub(super) kind: IdKind,
    /// The size of an id that precedes the data: 4 or 8 bytes.
    pub(super) id_bytes: usize,
}

impl Framing {
    const fn id_header(self, kind: IdKind) -> &'static str {
        match (self.role, kind) {
            (Role::Key, IdKind::Global) => "apicurio.key.globalId",
            (Role::Key, IdKind::Content) => "apicurio.key.contentId",
            (_, IdKind::Global) => "apicurio.value.globalId",
            (_, IdKind::Content) => "apicurio.value.contentId",
        }
    }

    const fn encoding_header(self) -> &'static str {
        match self.role {
            Role::Key => "apicurio.key.encoding",
            _ => "apicurio.value.encoding",
        }
    }

    /// Returns true if `name` is one of the record headers in which Apicurio stores the schema id
    /// or the encoding.
    pub(super) fn owns(self, name: &str) -> bool {
        let ids = [IdKind::Global, IdKind::Content].map(|kind| self.id_header(kind));
        ids.contains(&name) || name == self.encoding_header()
    }

    /// Writes the schema id as a record header if headers are enabled and `headers` is given.
    /// Otherwise appends the id to `data`.
    pub(super) fn write(
        self,
        id: SchemaId,
        headers: Option<&mut Vec<(Cow<'static, str>, Bytes)>>,
        data: &mut Vec<u8>,
    ) -> Result<(), DataError> {
        let encoded_id = id.number.to_be_bytes();
        if let Some(headers) = headers.filter(|_| self.uses_headers) {
            headers.push((self.id_header(id.kind).into(), Bytes::copy_from_slice(&encoded_id)));
            headers.push((self.encoding_header().into(), BINARY.into()));
            return Ok(());
        }
        if self.id_bytes < encoded_id.len() && i32::try_from(id.number).is_err() {
            let what = format!("the schema registry's id {} does not fit in 4 bytes", id.number);
            return Err(DataError::RegistryRefused(what));
        }
        data.push(MAGIC);
        data.extend(encoded_id.iter().skip(encoded_id.len() - self.id_bytes));
        Ok(())
    }

    /// Returns the schema id of a record, and the Avro data without the id.
    ///
    /// A header always takes precedence, because Avro data can itself begin with the magic byte.
    pub(super) fn read<'a>(
        self,
        headers: &[(String, Bytes)],
        data: &'a [u8],
    ) -> Result<(SchemaId, &'a [u8]), DataError> {
        let last_header = |name: &str| {
            headers.iter().rfind(|(own, _)| own == name).map(|(_, value)| value.as_ref())
        };
        if last_header(self.encoding_header()).is_some_and(|encoding| encoding != BINARY.as_bytes())
        {
            return Err(DataError::unfit("only Avro's binary encoding is supported"));
        }

        for kind in [IdKind::Content, IdKind::Global] {
            let name = self.id_header(kind);
            let Some(value) = last_header(name) else { continue };
            let encoded_id = <[u8; 8]>::try_from(value)
                .map_err(|_| DataError::unfit(format!("header {name} does not have 8 bytes")))?;
            return Ok((SchemaId { kind, number: u64::from_be_bytes(encoded_id) }, data));
        }

        let parts =
            data.strip_prefix(&[MAGIC]).and_then(|rest| rest.split_at_checked(self.id_bytes));
        let (encoded_id, rest) = parts.ok_or_else(|| {
            DataError::unfit(format!(
                "the record has no header {}, and its data does not start with magic byte 0 and a \
                 schema id",
                self.id_header(self.kind)
            ))
        })?;
        let number = encoded_id.iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
        Ok((SchemaId { kind: self.kind, number }, rest))
    }
}

/// The JSON object that Apicurio's `ExtJsonConverter` writes: a schema id and a payload.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct JsonRecord<'a> {
    pub(super) schema_id: u64,
    #[serde(borrow)]
    pub(super) payload: &'a RawValue,
}

impl<'a> JsonRecord<'a> {
    pub(super) fn read(data: &'a [u8]) -> Result<Self, DataError> {
        serde_json::from_slice(data).map_err(|_| {
            DataError::unfit("the data is not a JSON object with the fields schemaId and payload")
        })
    }

    /// Returns the bytes of a record whose value is the JSON text `payload`.
    pub(super) fn write(id: SchemaId, payload: &[u8]) -> Vec<u8> {
        let head = format!(r#"{{"schemaId":{},"payload":"#, id.number);
        [head.as_bytes(), payload, b"}"].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: SchemaId = SchemaId { kind: IdKind::Global, number: 0x0102 };

    const fn framing(uses_headers: bool, id_bytes: usize) -> Framing {
        Framing { role: Role::Key, uses_headers, kind: IdKind::Global, id_bytes }
    }

    #[test]
    fn an_id_precedes_the_data_in_four_or_eight_bytes() {
        for (size, expected) in [(4, &[0, 0, 0, 1, 2][..]), (8, &[0, 0, 0, 0, 0, 0, 0, 1, 2])] {
            let mut data = Vec::new();
            framing(false, size).write(ID, Some(&mut Vec::new()), &mut data).unwrap();
            assert_eq!(data, expected);
            assert_eq!(framing(false, size).read(&[], &data).unwrap(), (ID, &[][..]));
        }
        let large = SchemaId { number: 1 << 31, ..ID };
        assert!(framing(false, 4).write(large, None, &mut Vec::new()).is_err());
        assert!(framing(false, 8).read(&[], &[0, 1]).is_err());
    }

    #[test]
    fn a_header_outranks_data_that_looks_like_an_id() {
        let mut headers = Vec::new();
        let data = [0; 9];
        framing(true, 8).write(ID, Some(&mut headers), &mut Vec::new()).unwrap();
        let headers: Vec<_> =
            headers.into_iter().map(|(name, value)| (name.into_owned(), value)).collect();
        assert_eq!(framing(false, 8).read(&headers, &data).unwrap(), (ID, &data[..]));
    }
}
