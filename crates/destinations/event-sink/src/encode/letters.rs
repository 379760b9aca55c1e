//! Applies the masks to the records that can become dead letters. No I/O.
//!
//! A masked letter is marked, so that a replay does not test the rules against its masked values.

use highwater_cdc::decode::ChangeEvent;
use highwater_cdc::rules::{Aliases, RowFormat};
use highwater_connector::LogRecord;

use super::shaping::SHAPED_HEADER;
use super::{EncodeError, Encoder, decode, rewrite};
use crate::message::Message;

const MASKED_HEADER: &str = "hw.masked";

pub(super) fn is_masked(record: &LogRecord) -> bool {
    record.headers.iter().any(|(name, _)| name == MASKED_HEADER)
}

impl Encoder {
    /// Masks the dead letters in the result of encoding `original`.
    pub(super) fn mask_letters(
        &self,
        mut result: Result<Vec<Message>, EncodeError>,
        original: &LogRecord,
        aliases: Option<&Aliases>,
    ) -> Result<Vec<Message>, EncodeError> {
        if self.settings.masks.is_empty() {
            return result;
        }

        match &mut result {
            Ok(messages) => {
                // A notice has its record as the receiver sees it.
                for message in messages.iter_mut().filter(|message| !message.route.is_notice) {
                    message.record = self.masked(&message.record, aliases);
                }
            }
            Err(EncodeError::BadShaped(letter, _)) => **letter = self.masked(letter, aliases),
            Err(EncodeError::BadRecord(why)) => {
                let letter = Box::new(self.masked(original, aliases));
                return Err(EncodeError::BadShaped(letter, std::mem::take(why)));
            }
            Err(_) => {}
        }
        result
    }

    /// Returns a letter without masked values. If the masks cannot be applied, only its position remains.
    fn masked(&self, letter: &LogRecord, aliases: Option<&Aliases>) -> LogRecord {
        let change = decode(letter).filter(|it| aliases.is_some() || it.table_key().is_none());
        let masked = change.and_then(|change| {
            let shaped = self.shaped_aliases(letter, &change, aliases);
            let format = RowFormat {
                masks: &self.settings.masks,
                typed_values: false,
                table: change.qualified_table(),
                aliases: shaped.as_deref().or(aliases),
            };
            rewrite::record(letter, change.key, &change, format).ok()
        });
        let Some(mut masked) = masked else {
            let from = letter.from.clone();
            return LogRecord { from, key: None, value: None, headers: Vec::new(), ..*letter };
        };

        let shaped = letter.headers.iter().filter(|(name, _)| name == SHAPED_HEADER);
        masked.headers.extend(shaped.cloned());
        masked.headers.push((MASKED_HEADER.to_owned(), "true".into()));
        masked
    }

    /// Tests the rules without a letter's rows, because the values that a rule has tested may be masked.
    pub(super) fn shows_letter(&self, change: &ChangeEvent<'_>, aliases: Option<&Aliases>) -> bool {
        let mut rowless = change.clone();
        (rowless.envelope.before, rowless.envelope.after) = (None, None);
        self.settings.rules.show(&rowless, aliases)
    }
}
