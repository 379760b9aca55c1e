//! Decides the steps from the observed to the wanted pipeline. No I/O.
//!
//! | Module | Decides |
//! |---|---|
//! | `wanted` | the settings that a file stands for |
//! | `url_references` | what is stored for a `url` with references |
//! | `changes` | their difference from the stored settings |
//! | `names`, `described` | whether the file's tables and columns exist |
//! | `fixed_settings` | whether an existing part would ignore a changed setting |
//! | `effects` | what a change reads, reveals and stops |
//! | `shape` | the same for `where`, `columns`, `mask` and `rename`, and what they would break |
//! | `events` | the settings of a webhook of events, and the consent to change its events |
//! | `debezium` | the equivalents of Debezium's settings in a Kafka destination |
//! | `defaults`, `direct`, `table_changes` | the settings that a source gets for its destinations |
//! | `unmet_needs` | what an operator must change in the source, so that it logs the rows that destinations need |
//! | `copies` | which choices apply to a copy, and whether two copies would write one table |
//! | `intent`, `steps` | the steps of a change, and their order |
//! | `cutover` | the remaining steps of a cut-over |
//! | `exclusions` | which hidden columns are stored before any check |
//! | `identity` | whether a file with a new name describes a stored pipeline |
//! | `export` | the file that describes a stored pipeline |
//! | `picker` | how a ticked or unticked name changes a file's lists |

pub(crate) mod changes;
pub(crate) mod copies;
pub(crate) mod cutover;
pub(crate) mod debezium;
pub(crate) mod defaults;
pub(crate) mod described;
pub(crate) mod direct;
pub(crate) mod document_webhook;
pub(crate) mod effects;
pub(crate) mod events;
pub(crate) mod exclusions;
pub(crate) mod export;
pub(crate) mod fixed_settings;
pub(crate) mod formats;
pub(crate) mod identity;
pub(crate) mod intent;
pub(crate) mod moved_source;
pub(crate) mod names;
pub(crate) mod picker;
pub(crate) mod removal;
pub(crate) mod shape;
pub(crate) mod steps;
pub(crate) mod table_changes;
pub(crate) mod unmet_needs;
pub(crate) mod url_references;
pub(crate) mod wanted;
