//! Tests that use librdkafka as a client of Highwater's broker, or as a peer of Highwater's client.

mod mixed_group;
mod mock_cluster;
mod rdkafka_client;
mod rdkafka_groups;
mod rdkafka_transactions;
