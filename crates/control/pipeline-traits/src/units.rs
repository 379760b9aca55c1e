//! Numbers with their units, for the command line and the console.

use bytesize::ByteSize;

/// Formats a size with a decimal unit, such as `1.5 MB`.
pub fn bytes(bytes: f64) -> String {
    ByteSize(bytes.round() as u64).display().si().to_string()
}

/// Formats a duration with at most two units, such as `45 s` or `3 h 20 min`.
pub fn duration(seconds: f64) -> String {
    let two_units = |large: f64, unit, small: f64, rest| {
        format!(
            "{:.0} {unit} {:.0} {rest}",
            (seconds / large).floor(),
            (seconds % large / small).floor()
        )
    };
    match seconds {
        ..1.0 => format!("{:.0} ms", (seconds.max(0.0) * 1e3).floor()),
        ..120.0 => format!("{:.0} s", seconds.floor()),
        ..7_200.0 => format!("{:.0} min", (seconds / 60.0).floor()),
        ..172_800.0 => two_units(3_600.0, "h", 60.0, "min"),
        _ => two_units(86_400.0, "d", 3_600.0, "h"),
    }
}

/// Inserts thousands separators into a string of digits, as in `1,234,567`. Takes a string so that
/// large numbers are not rounded.
pub fn grouped(digits: &str) -> String {
    if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return digits.to_owned();
    }
    let separator = |at: usize| (at > 0 && (digits.len() - at).is_multiple_of(3)).then_some(',');
    digits.char_indices().flat_map(|(at, digit)| separator(at).into_iter().chain([digit])).collect()
}

/// Formats a number of records per second.
pub fn rate(rate: f64) -> String {
    if rate > 0.0 && rate < 10.0 {
        return format!("{rate:.1}/s");
    }
    format!("{}/s", grouped(&format!("{rate:.0}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_get_their_units() {
        assert_eq!([999.0, 1_500.0, 2.5e9].map(bytes), ["999 B", "1.5 kB", "2.5 GB"]);
        assert_eq!(
            [0.0405, 119.9, 120.0, 11_520.0, 183_600.0].map(duration),
            ["40 ms", "119 s", "2 min", "3 h 12 min", "2 d 3 h"]
        );
        assert_eq!([0.0, 0.2, 1_204.4].map(rate), ["0/s", "0.2/s", "1,204/s"]);
        assert_eq!(
            ["9007199254740993", "100", "0/1A"].map(grouped),
            ["9,007,199,254,740,993", "100", "0/1A"]
        );
    }
}
