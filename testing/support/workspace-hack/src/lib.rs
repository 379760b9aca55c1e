//! Gives every selection of packages the same features of their dependencies.
//!
//! Cargo compiles a dependency again for each set of features, and `-p` selects only the features
//! that one package needs. The tests of every package depend on this empty crate, most of them
//! through `highwater-testkit`, and it asks for all features that the workspace uses. For the same
//! reason, `fuzz` is a default feature of Highwater's crates. `testing/lint/features.py` checks the
//! result.
//!
//! A release builds `-p highwater` without its tests, so it gets no feature from this crate.
