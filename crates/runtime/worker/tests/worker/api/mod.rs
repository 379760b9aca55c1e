//! The REST API: Kafka Connect's routes, offsets, health and secrets.

mod barrier;
mod health;
mod rest;
mod rest_offsets;
mod rest_surface;
mod secrets;
