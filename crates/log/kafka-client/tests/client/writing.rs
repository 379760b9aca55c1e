//! Runs the writer checks for the at-least-once writer, on the embedded broker and on Apache Kafka.

use highwater_kafka_client::at_least_once;

use crate::contract;
use crate::server::Server;

macro_rules! keeps {
    ($($check:ident)*) => {
        $(
            #[tokio::test(flavor = "multi_thread")]
            async fn $check() {
                contract::$check(at_least_once, &mut Server::start().await).await;
            }
        )*

        /// Runs all checks of the at-least-once writer on one Apache Kafka node, because a node
        /// takes seconds to start.
        #[tokio::test(flavor = "multi_thread")]
        #[ignore = "starts Apache Kafka"]
        async fn all_checks_pass_on_apache_kafka() {
            let mut server = Server::apache().await;
            $(
                println!("{}", stringify!($check));
                contract::$check(at_least_once, &mut server).await;
                server.clear().await;
            )*
        }
    };
}

keeps! {
    acknowledges_in_order_what_is_there
    offsets_are_stored_and_not_counted
    survives_a_broker_that_comes_and_goes
    survives_a_cut_at_any_byte
    keeps_its_bounds_while_the_broker_stalls
    breaks_when_a_record_is_late
    leaves_no_hole_when_records_are_late
    breaks_when_the_broker_refuses_a_record
    small_records_reach_a_topic_of_small_batches
    breaks_when_its_topic_is_deleted
    refuses_a_record_above_its_own_limit
}

/// Checks that the writer finds stored batches that a restarted Kafka no longer recognizes as
/// duplicates.
///
/// The test needs a fresh node. A node that had hosted the topic before was seen to still recognize
/// them.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "starts Apache Kafka"]
async fn writer_finds_batches_that_apache_kafka_stored_but_forgot() {
    contract::finds_what_a_broker_stored_and_forgot(at_least_once, &mut Server::apache().await)
        .await;
}
