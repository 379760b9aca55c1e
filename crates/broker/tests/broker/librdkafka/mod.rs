//! Tests that use librdkafka as the client.

mod rdkafka_client;
mod rdkafka_groups;
mod rdkafka_transactions;
