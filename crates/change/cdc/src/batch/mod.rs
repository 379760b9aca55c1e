//! The typed form in which a copy receives the records of a trail.
//!
//! A [`TrailDecoder`] turns each record into a [`TableChange`]. It finds the [`TableVersion`] that the
//! record names, and splits the rows into cells in one pass over their text. The cells refer to the
//! fetched bytes, and a destination converts only those that it writes, into [`Rows`](crate::apply::Rows) of its own type.
//!
//! A *trail* is the topic in which a source writes its changes and snapshots in order. A *mark* is a
//! record without a row. A *gap* is a mark that stands for changes which the trail lacks. A
//! *description* lists the columns of one version of a table, and is stored in the trail's schema topic.

mod cells;
mod change;
mod decoder;
mod descriptions;
mod table;
#[cfg(test)]
mod tests;

pub use cells::TrailValue;
pub use change::{Gap, TableChange, TableEvent};
pub use decoder::TrailDecoder;
pub use descriptions::{Descriptions, DescriptionsByKey};
pub use table::TableVersion;
