//! Key-based partitioning, compatible with Kafka's Java clients and Debezium.

use murmur2::{KAFKA_SEED, murmur2};

/// Returns a key's partition from its murmur2 hash without the sign bit, like the Java client's
/// `BuiltInPartitioner.partitionForKey`. Returns 0 if `partitions` is 0.
pub fn partition_of(key: &[u8], partitions: i32) -> i32 {
    let positive = (murmur2(key, KAFKA_SEED) & 0x7fff_ffff) as i32;
    positive.checked_rem(partitions).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Uses the test values from Apache Kafka's `UtilsTest.testMurmur2`.
    #[test]
    fn murmur2_matches_the_java_client() {
        let known = [
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            ("lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971),
            ("abc", 479_470_107),
        ];
        for (text, hash) in known {
            assert_eq!(murmur2(text.as_bytes(), KAFKA_SEED) as i32, hash, "{text}");
        }
    }

    #[test]
    fn negative_hash_maps_to_a_valid_partition() {
        for partitions in 1..20 {
            assert!((0..partitions).contains(&partition_of(b"foobar", partitions)));
        }
        assert_eq!(partition_of(b"foobar", 0), 0);
    }
}
