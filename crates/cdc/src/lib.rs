//! The change model that all database sources share.
