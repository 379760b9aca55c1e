//! TLS, users and access checks for the Kafka and HTTP listeners. Depends on no other top-level
//! folder of this crate.

pub(crate) mod access;
pub(crate) mod http;
pub(crate) mod kafka;
pub(crate) mod listener_tls;
pub(crate) mod origin_check;
mod pipeline_routes;
mod roles;
pub(crate) mod tickets;
pub(crate) mod user_store;
mod visibility;

pub(crate) use access::{AccessRequest, HttpAccess};
pub(crate) use http::{FORWARD_USERS, HttpSecurity, OpenHttpSecurity};
pub(crate) use kafka::{KafkaSecurity, OpenKafkaSecurity};
pub(crate) use origin_check::Refusal;
pub(crate) use user_store::UserStore;
pub(crate) use visibility::Listing;
