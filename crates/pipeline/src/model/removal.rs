//! The steps that remove a pipeline.
