//! The partition assignment that a group leader sends to a consumer.

use bytes::Bytes;

schema! {
    /// The fields with which a consumer's assignment begins.
    struct ConsumerAssignment {
        /// The partitions assigned to the consumer.
        assigned_partitions: Vec<AssignedTopic>, 0..;
        /// Opaque data of the assignor.
        user_data: Option<Bytes>, 0.., null 0..;
    }

    /// The partitions of a topic in a [`ConsumerAssignment`].
    struct AssignedTopic {
        /// The topic name.
        topic: String, 0..;
        /// The partitions.
        partitions: Vec<i32>, 0..;
    }
}
