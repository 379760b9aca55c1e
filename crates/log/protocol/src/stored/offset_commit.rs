//! A committed offset in `__consumer_offsets`.

schema! {
    /// The key of a committed offset's record.
    struct OffsetCommitKey {
        /// The group id.
        group: String, 0..;
        /// The topic.
        topic: String, 0..;
        /// The partition.
        partition: i32, 0..;
    }

    /// A committed offset and its metadata.
    struct OffsetCommitValue {
        /// The offset of the next record to read.
        offset: i64, 0..;
        /// The leader epoch of the last record read, or -1.
        leader_epoch: i32 = -1, 3..;
        /// Client-defined metadata.
        metadata: String, 0..;
        /// The commit time, in milliseconds since 1970.
        commit_timestamp: i64, 0..;
        /// The expiry time in milliseconds since 1970, or -1.
        expire_timestamp: i64 = -1, 1..=1;
    }
}
