//! The broker as librdkafka uses it.

mod rdkafka_client;
mod rdkafka_groups;
mod rdkafka_transactions;
