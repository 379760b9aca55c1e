//! The settings that decide which records are sent, and in which form.

use std::sync::Arc;

use highwater_cdc::rules::events::outbox::{self, Outbox};
use highwater_cdc::rules::events::{MESSAGE_KEY, MESSAGE_KEY_KEYS, MessageKeys, WHEN_KEYS, When};
use highwater_cdc::rules::shape::{self, DestinationShape};
use highwater_cdc::rules::{Masks, Rules};
use highwater_cdc::source::CodedWarning;
use highwater_connector::{Config, ConfigKey, Problem};

use crate::addressing::{Addressing, Layout, Routing, SingleTarget};

/// The purpose of a destination that does more than forward records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    /// Only the application's changes are sent, and no snapshot rows.
    Events,
    /// The receiver is kept equal to the selected rows.
    Copy,
}

/// The JSON form of one message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Format {
    /// An object with the record's id, topic position, key, value and headers.
    Record,
    /// The record's value.
    Value,
    /// The columns of the changed row. It requires [`Layout::is_per_row`].
    Row,
    /// The event of `format: simple`.
    Simple,
}

/// The destination's names for the fields of [`EventSettings`], which errors quote.
#[derive(Clone, Copy, Debug)]
pub struct SettingNames {
    /// The name of [`EventSettings::mode`].
    pub mode: &'static str,
    /// The name of [`EventSettings::format`].
    pub format: &'static str,
    /// The name of [`EventSettings::rules`].
    pub rules: &'static str,
    /// The name of [`EventSettings::masks`].
    pub masks: &'static str,
    /// The name of [`EventSettings::typed_values`].
    pub typed_values: &'static str,
}

/// The settings that turn records into messages. It does not implement `Debug`, because it contains secrets.
#[derive(Clone)]
pub struct EventSettings {
    /// The destination's purpose. With `None`, a topic's records are sent as they are.
    pub mode: Option<Mode>,
    /// The form of each message.
    pub format: Format,
    /// The rules that select changes. They apply first.
    pub rules: Rules,
    /// The `where`, `columns`, `mask` and `rename` of each table.
    pub shape: DestinationShape,
    /// The masks in the form of a data stream's. They apply after `shape`.
    pub masks: Masks,
    /// The operations and changed columns that count as events.
    pub when: When,
    /// The table or the logical decoding messages whose payloads are sent.
    pub outbox: Option<Outbox>,
    /// The columns that replace the primary key in the order of events.
    pub message_keys: MessageKeys,
    /// Whether [`Mode::Events`] sends each table's first snapshot.
    pub sends_first_rows: bool,
    /// Whether JSON columns are sent as JSON, arrays as arrays, and times in RFC 3339.
    pub typed_values: bool,
    /// The choice of each message's address.
    pub addressing: Arc<dyn Addressing>,
    /// The warnings about these settings, which the task's status always shows.
    pub warnings: Vec<CodedWarning>,
    /// The names of the settings.
    pub names: SettingNames,
}

impl EventSettings {
    /// Returns the definitions of the settings that have the same name in every destination.
    pub fn keys() -> Vec<ConfigKey> {
        [shape::KEYS, WHEN_KEYS, MESSAGE_KEY_KEYS, outbox::KEYS].concat()
    }

    /// Reads [`Self::keys`] for a destination with [`Mode::Events`] and a single target.
    ///
    /// # Errors
    /// If a setting is invalid.
    pub fn for_events(config: &Config, format: Format) -> Result<Self, Problem> {
        Ok(Self {
            mode: Some(Mode::Events),
            format,
            rules: Rules::default(),
            shape: DestinationShape::read(config)?.for_events(),
            masks: Masks::default(),
            when: When::read(config)?,
            outbox: Outbox::read(config, true)?,
            message_keys: MessageKeys::read(config)?,
            sends_first_rows: false,
            typed_values: false,
            addressing: Arc::new(SingleTarget),
            warnings: Vec::new(),
            names: SettingNames {
                mode: "mode",
                format: "format",
                rules: "rules",
                masks: "masks",
                typed_values: "typed values",
            },
        })
    }

    /// Returns a setting under which only database changes can be sent. Such a setting reads the stored
    /// record, so a connector must not combine it with transforms.
    pub fn setting_that_needs_changes(&self) -> Option<&'static str> {
        let used = [
            (self.names.masks, !self.masks.is_empty()),
            (shape::SETTING, !self.shape.is_empty()),
            (self.names.typed_values, self.typed_values),
            (self.names.format, matches!(self.format, Format::Row | Format::Simple)),
            (MESSAGE_KEY, !self.message_keys.is_empty()),
            (self.names.mode, self.mode.is_some()),
        ];
        used.into_iter().find_map(|(key, is_used)| is_used.then_some(key))
    }

    pub(crate) fn layout(&self) -> Layout {
        self.addressing.layout()
    }

    pub(crate) fn is_per_row(&self) -> bool {
        self.layout().is_per_row
    }

    pub(crate) fn is_simple(&self) -> bool {
        self.format == Format::Simple
    }

    /// Returns true if the receiver keeps rows, which an old request could overwrite.
    pub(crate) fn keeps_rows(&self) -> bool {
        match self.mode {
            Some(mode) => mode == Mode::Copy,
            None => self.is_per_row(),
        }
    }

    /// Returns true if masks or typed values change the values in a record.
    pub(crate) fn rewrites(&self) -> bool {
        self.typed_values || !self.masks.is_empty()
    }

    /// Returns true if a message's body or order depends on the columns of its table.
    pub(crate) fn reads_events(&self) -> bool {
        self.is_simple() || !self.message_keys.is_empty()
    }

    pub(crate) fn needs_descriptions(&self) -> bool {
        self.rewrites()
            || self.reads_events()
            || !self.rules.is_empty()
            || !self.shape.is_empty()
            || self.mode.is_some()
    }

    /// Returns true if a request depends on a change's table, operation or columns.
    pub(crate) fn reads_changes(&self) -> bool {
        self.needs_descriptions()
            || self.format == Format::Row
            || self.layout().routing != Routing::Fixed
    }
}
