//! Answers the requests that running tasks and data streams make about other connectors.
//!
//! The traits are in `task::shared`, because tasks cannot import the herder.

mod baseline_trail;
mod baselines;
mod filtered_baselines;
mod reader_survey;
mod removal_evidence;
mod source_requests;

pub(crate) use baselines::BaselineFinder;
pub(crate) use filtered_baselines::FilteredBaselines;
pub(crate) use reader_survey::ReaderSurvey;
pub(crate) use removal_evidence::EvidenceStore;
pub(crate) use source_requests::SourceRequester;
