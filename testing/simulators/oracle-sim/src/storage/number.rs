//! The NUMBER encoding: a sign and exponent byte followed by base-100 digits. The bytes sort in
//! numeric order.

const ZERO: u8 = 0x80;
/// The first byte of a positive number 0.d × 100⁰.
const EXPONENT_BIAS: i64 = 192;
const MOST_PAIRS: usize = 20;
/// The digits of a negative number are subtracted from this value.
const COMPLEMENT: u8 = 101;
/// Terminates a negative number that has fewer than the maximum number of digits.
const TERMINATOR: u8 = 102;

/// Encodes decimal text, which may have an exponent. Returns `None` if NUMBER cannot hold the
/// value.
pub fn encode(text: &str) -> Option<Vec<u8>> {
    let magnitude = text.strip_prefix(['-', '+']).unwrap_or(text);
    let (digits, point) = scientific(magnitude)?;
    if digits.is_empty() {
        return Some(vec![ZERO]);
    }
    let (head, pairs) = paired(&digits, point)?;
    Some(if text.starts_with('-') { negative(head, &pairs) } else { positive(head, &pairs) })
}

/// Returns the significant digits d and the exponent p of 0.d × 10ᵖ.
fn scientific(text: &str) -> Option<(String, i64)> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all = [whole, fraction].concat();
    let digits = all.trim_start_matches('0');
    let point = digits.len() as i64 - fraction.len() as i64;
    let point = point + i64::from(exponent.parse::<i32>().ok()?);
    let decimal = !all.is_empty() && all.bytes().all(|digit| digit.is_ascii_digit());
    decimal.then(|| (digits.trim_end_matches('0').to_owned(), point))
}

fn paired(digits: &str, point: i64) -> Option<(u8, Vec<u8>)> {
    let padding = point.rem_euclid(2);
    let head = u8::try_from(EXPONENT_BIAS + (point + padding) / 2).ok()?;
    let mut decimal = vec![0; padding as usize];
    decimal.extend(digits.bytes().map(|digit| digit - b'0'));
    let pair = |two: &[u8]| two[0] * 10 + two.get(1).unwrap_or(&0);
    let pairs: Vec<u8> = decimal.chunks(2).map(pair).collect();
    (head >= ZERO && pairs.len() <= MOST_PAIRS).then_some((head, pairs))
}

fn positive(head: u8, pairs: &[u8]) -> Vec<u8> {
    [head].into_iter().chain(pairs.iter().map(|pair| pair + 1)).collect()
}

fn negative(head: u8, pairs: &[u8]) -> Vec<u8> {
    let terminator = (pairs.len() < MOST_PAIRS).then_some(TERMINATOR);
    let pairs = pairs.iter().map(|pair| COMPLEMENT - pair);
    [!head].into_iter().chain(pairs).chain(terminator).collect()
}

/// Decodes a NUMBER to decimal text without an exponent or redundant zeros. The leading zero of
/// `0.5` is kept.
pub fn decode(bytes: &[u8]) -> Option<String> {
    let (&head, rest) = bytes.split_first()?;
    if head >= ZERO {
        return magnitude(head, rest.iter().map(|byte| byte.wrapping_sub(1)));
    }
    let rest = rest.strip_suffix(&[TERMINATOR]).unwrap_or(rest);
    let magnitude = magnitude(!head, rest.iter().map(|byte| COMPLEMENT.wrapping_sub(*byte)))?;
    Some(format!("-{magnitude}"))
}

fn magnitude(head: u8, pairs: impl ExactSizeIterator<Item = u8>) -> Option<String> {
    if pairs.len() > MOST_PAIRS {
        return None;
    }
    let digits = pairs.map(|pair| (pair < 100).then(|| format!("{pair:02}")));
    Some(plain(&digits.collect::<Option<String>>()?, (i64::from(head) - EXPONENT_BIAS) * 2))
}

fn plain(digits: &str, point: i64) -> String {
    let (before, width) = ((-point).max(0) as usize, point.max(0) as usize);
    let padded = format!("{}{digits:0<width$}", "0".repeat(before));
    let (whole, fraction) = padded.split_at(width);
    let (whole, fraction) = (whole.trim_start_matches('0'), fraction.trim_end_matches('0'));
    let point = if fraction.is_empty() { "" } else { "." };
    format!("{whole:0>1}{point}{fraction}")
}
