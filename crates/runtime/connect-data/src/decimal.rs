//! Arbitrary-precision decimal numbers.

use std::fmt;
use std::str::FromStr;

use num_bigint::BigInt;

/// The number `unscaled` × 10^-`scale`. Two decimals are equal only if both parts are equal.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Decimal {
    /// The digits, without the decimal point.
    pub unscaled: BigInt,
    /// Number of digits after the decimal point. A negative scale appends that many zeros.
    pub scale: i32,
}

/// Maximum length of a text that is parsed as a number, so that its expanded form stays small.
const MAX_TEXT_BYTES: usize = 4096;

impl Decimal {
    /// Returns the unscaled value as Connect encodes it: big-endian two's complement.
    pub(crate) fn unscaled_bytes(&self) -> Vec<u8> {
        self.unscaled.to_signed_bytes_be()
    }

    /// Creates a decimal from the encoding of [`unscaled_bytes`](Self::unscaled_bytes).
    pub fn from_unscaled_bytes(bytes: &[u8], scale: i32) -> Self {
        Self { unscaled: BigInt::from_signed_bytes_be(bytes), scale }
    }

    /// Returns the value as an integer, or `None` if it has a fraction or exceeds 64 bits.
    pub fn to_i64(&self) -> Option<i64> {
        let ten = BigInt::from(10);
        let zero = BigInt::from(0);
        if self.unscaled == zero {
            return Some(0);
        }

        let whole = match u32::try_from(self.scale) {
            Ok(scale) => {
                if scale as usize > self.unscaled.to_string().len() {
                    return None;
                }
                let divisor = ten.pow(scale);
                if &self.unscaled % &divisor != zero {
                    return None;
                }
                &self.unscaled / divisor
            }
            // More than 20 digits always exceed 64 bits.
            Err(_) if self.scale < -20 => return None,
            Err(_) => &self.unscaled * ten.pow(self.scale.unsigned_abs()),
        };
        i64::try_from(whole).ok()
    }

    /// Returns the integer part, truncating the fraction as Java's integer conversions do.
    pub fn whole(&self) -> BigInt {
        let ten = BigInt::from(10);
        match u32::try_from(self.scale) {
            Ok(scale) if scale as usize > self.unscaled.to_string().len() => BigInt::from(0),
            Ok(scale) => &self.unscaled / ten.pow(scale),
            Err(_) => &self.unscaled * ten.pow(self.scale.unsigned_abs().min(10_000)),
        }
    }

    /// Rounds to `scale`, with halves away from zero. Returns `None` if the scale would change by
    /// more than the maximum length of a parsed number.
    ///
    /// ```
    /// let rounded = |text: &str| text.parse::<highwater_connect_data::Decimal>().ok()?.rescaled(2);
    /// assert_eq!(rounded("-1.005"), "-1.01".parse().ok());
    /// assert_eq!(rounded("3e1"), "30.00".parse().ok());
    /// assert_eq!(rounded("1e99999"), None);
    /// ```
    pub fn rescaled(&self, scale: i32) -> Option<Self> {
        let places =
            Some(scale.abs_diff(self.scale)).filter(|it| *it as usize <= MAX_TEXT_BYTES)?;
        let unit = BigInt::from(10).pow(places);
        let unscaled = if scale >= self.scale {
            &self.unscaled * unit
        } else {
            // Twice the remainder, divided by the unit, is 1 or -1 if at least half a unit was cut off.
            &self.unscaled / &unit + &self.unscaled % &unit * 2 / unit
        };
        Some(Self { unscaled, scale })
    }

    /// Returns the nearest `f64`.
    pub fn to_f64(&self) -> f64 {
        self.scientific().parse().unwrap_or(f64::NAN)
    }

    /// Returns the nearest `f32`.
    pub fn to_f32(&self) -> f32 {
        self.scientific().parse().unwrap_or(f32::NAN)
    }

    fn scientific(&self) -> String {
        format!("{}e{}", self.unscaled, -i64::from(self.scale))
    }
}

/// Formats the number as Java's `BigDecimal` does.
impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.unscaled.to_string();
        let (sign, digits) =
            text.strip_prefix('-').map_or(("", text.as_str()), |digits| ("-", digits));
        let count = i64::try_from(digits.len()).unwrap_or(i64::MAX);
        let exponent = count - 1 - i64::from(self.scale);

        // Java uses scientific notation if the scale is negative or the exponent is below -6.
        f.write_str(sign)?;
        if self.scale == 0 {
            f.write_str(digits)
        } else if self.scale > 0 && exponent >= -6 {
            let behind = usize::try_from(self.scale).unwrap_or(0);
            if digits.len() > behind {
                let (whole, rest) = digits.split_at(digits.len() - behind);
                write!(f, "{whole}.{rest}")
            } else {
                write!(f, "0.{digits:0>behind$}")
            }
        } else {
            let (first, rest) = digits.split_at(1);
            let point = if rest.is_empty() { "" } else { "." };
            write!(f, "{first}{point}{rest}E{exponent:+}")
        }
    }
}

/// The error for a text that is not a valid decimal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NotANumber;

/// Parses the syntax of Java's `BigDecimal`.
impl FromStr for Decimal {
    type Err = NotANumber;

    fn from_str(text: &str) -> Result<Self, NotANumber> {
        if text.len() > MAX_TEXT_BYTES {
            return Err(NotANumber);
        }

        let (mantissa, exponent) = match text.split_once(['e', 'E']) {
            None => (text, 0),
            Some((mantissa, exponent)) => {
                let digits = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
                if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
                    return Err(NotANumber);
                }
                (mantissa, exponent.parse::<i32>().map_err(|_| NotANumber)?)
            }
        };
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = whole.strip_prefix(['+', '-']).unwrap_or(whole);
        let all = digits.bytes().chain(fraction.bytes());
        if digits.len() + fraction.len() == 0 || !all.into_iter().all(|byte| byte.is_ascii_digit())
        {
            return Err(NotANumber);
        }

        let sign = if whole.starts_with('-') { "-" } else { "" };
        let unscaled = format!("{sign}{digits}{fraction}").parse().map_err(|_| NotANumber)?;
        let scale = i64::try_from(fraction.len()).unwrap_or(0) - i64::from(exponent);
        Ok(Self { unscaled, scale: i32::try_from(scale).map_err(|_| NotANumber)? })
    }
}
