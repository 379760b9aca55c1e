//! The hash functions of PartitionRouting. Rows must stay in the partitions that Debezium chose.

use highwater_connect_data::Value;
use num_bigint::Sign;

/// Computes Java's `hashCode` of a value. Returns `None` for a struct, whose hash code differs
/// between JVM processes.
pub(super) fn hash_code(value: &Value) -> Option<i32> {
    // The formulas and constants are those of the Java class library.
    let step = |hash: i32, next: i32| hash.wrapping_mul(31).wrapping_add(next);
    let xor_halves = |number: i64| (number ^ (number >> 32)) as i32;
    Some(match value {
        Value::Null => 0,
        Value::Boolean(true) => 1231,
        Value::Boolean(false) => 1237,
        Value::Int8(number) => (*number).into(),
        Value::Int16(number) => (*number).into(),
        Value::Int32(number) => *number,
        Value::Int64(number) | Value::Moment(number) => xor_halves(*number),
        Value::Float32(number) if number.is_nan() => 0x7fc0_0000,
        Value::Float32(number) => number.to_bits().cast_signed(),
        Value::Float64(number) if number.is_nan() => 0x7ff8_0000,
        Value::Float64(number) => xor_halves(number.to_bits().cast_signed()),
        Value::String(text) => text.encode_utf16().map(i32::from).fold(0, step),
        // Binary columns are ByteBuffers, which hash from the end.
        Value::Bytes(bytes) => {
            bytes.iter().rev().map(|byte| i32::from(byte.cast_signed())).fold(1, step)
        }
        Value::Decimal(decimal) => {
            let words = decimal.unscaled.iter_u32_digits().rev();
            let magnitude = words.map(u32::cast_signed).fold(0, step);
            let negative = decimal.unscaled.sign() == Sign::Minus;
            step(if negative { magnitude.wrapping_neg() } else { magnitude }, decimal.scale)
        }
        Value::Array(items) => {
            items.iter().try_fold(1, |hash, item| Some(step(hash, hash_code(item)?)))?
        }
        Value::Map(entries) => entries.iter().try_fold(0_i32, |sum, (key, value)| {
            Some(sum.wrapping_add(hash_code(key)? ^ hash_code(value)?))
        })?,
        Value::Struct(_) => return None,
    })
}

/// Returns the Murmur hash of a string's UTF-8, or of another value's `hashCode`.
pub(super) fn murmur(value: &Value) -> Option<i32> {
    Some(match value {
        Value::String(text) => murmur_bytes(text.as_bytes()),
        other => murmur_bytes(&hash_code(other)?.to_le_bytes()),
    })
}

/// Computes the pre-release variant of 64-bit MurmurHash3 that Debezium uses, with its seed. The
/// published algorithm gives other results.
fn murmur_bytes(bytes: &[u8]) -> i32 {
    const SEED: u64 = 9001;
    let mut a = 0x9368_e53c_2f6a_f274 ^ SEED;
    let mut b = 0x586d_cd20_8f7c_d3fd ^ SEED;
    let mut c = 0x87c3_7b91_1142_53d5_u64;
    let mut d = 0x4cf5_ad43_2745_937f_u64;
    for block in bytes.chunks(16) {
        // Bytes of an incomplete block are sign-extended.
        let widen = |byte: u8| match block.len() {
            16 => u64::from(byte),
            _ => i64::from(byte.cast_signed()).cast_unsigned(),
        };
        let word = |start| {
            block
                .iter()
                .skip(start)
                .take(8)
                .rev()
                .fold(0_u64, |word, byte| (word << 8) ^ widen(*byte))
        };
        a = (a ^ word(0).wrapping_mul(c).rotate_left(23).wrapping_mul(d)).wrapping_add(b);
        b = (b.rotate_left(41) ^ word(8).wrapping_mul(d).rotate_left(23).wrapping_mul(c))
            .wrapping_add(a);
        a = a.wrapping_mul(3).wrapping_add(0x52dc_e729);
        b = b.wrapping_mul(3).wrapping_add(0x3849_5ab5);
        c = c.wrapping_mul(5).wrapping_add(0x7b7d_159c);
        d = d.wrapping_mul(5).wrapping_add(0x6bce_6396);
    }

    b ^= bytes.len() as u64;
    a = a.wrapping_add(b);
    b = b.wrapping_add(a);
    let avalanche = |word: u64| {
        let shift = |word: u64| word ^ (word >> 33);
        let factors = [0xff51_afd7_ed55_8ccd, 0xc4ce_b9fe_1a85_ec53];
        factors.into_iter().fold(shift(word), |word, factor| shift(word.wrapping_mul(factor)))
    };
    (avalanche(a).wrapping_add(avalanche(b)) >> 32) as i32
}
