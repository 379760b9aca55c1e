//! Reads the digits of a decimal number without rounding.

/// Splits a decimal number into its digits before and after the point, without leading and trailing
/// zeros.
///
/// Also returns the power of ten of the last remaining digit. Returns `None` if the text is not a
/// number.
pub fn significant(text: &str) -> Option<([&str; 2], i64)> {
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    let (digits, exponent) = match unsigned.split_once(['e', 'E']) {
        Some((digits, exponent)) => (digits, i64::from(exponent.parse::<i32>().ok()?)),
        None => (unsigned, 0),
    };
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let is_digits = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
    if !is_digits(whole) || !is_digits(fraction) || whole.len() + fraction.len() == 0 {
        return None;
    }

    let whole = whole.trim_start_matches('0');
    let fraction = fraction.trim_end_matches('0');
    // Zeros next to the point are significant only if the other side of the point has digits.
    let whole_digits = if fraction.is_empty() { whole.trim_end_matches('0') } else { whole };
    let power = exponent + (whole.len() - whole_digits.len()) as i64 - fraction.len() as i64;
    let fraction =
        if whole_digits.is_empty() { fraction.trim_start_matches('0') } else { fraction };
    Some((
        [whole_digits, fraction],
        if whole_digits.is_empty() && fraction.is_empty() { 0 } else { power },
    ))
}
