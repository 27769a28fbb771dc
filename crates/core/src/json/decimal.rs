//! The exact value of a JSON number.

use smallvec::SmallVec;

/// A canonical form of a number, equal for all its spellings. The ordering is total, but not
/// numeric.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Decimal {
    /// The power of ten by which the digits are multiplied.
    exponent: i64,
    /// The digits without leading or trailing zeros. Empty for zero.
    digits: SmallVec<u8, 24>,
    is_negative: bool,
}

impl Decimal {
    /// Reads a number that the scanner has accepted.
    pub(super) fn of(text: &[u8]) -> Self {
        let mut number = Self::default();
        let (mut in_fraction, mut rest) = (false, text.iter());
        for byte in rest.by_ref() {
            match byte {
                b'-' => number.is_negative = true,
                b'.' => in_fraction = true,
                b'e' | b'E' => break,
                digit => {
                    number.exponent -= i64::from(in_fraction);
                    if *digit != b'0' || !number.digits.is_empty() {
                        number.digits.push(*digit);
                    }
                }
            }
        }
        if number.digits.is_empty() {
            return Self::default();
        }
        while number.digits.last() == Some(&b'0') {
            number.digits.pop();
            number.exponent += 1;
        }
        number.exponent = number.exponent.saturating_add(exponent_of(rest.as_slice()));
        number
    }

    /// Returns whether it is negative, its exponent and its digits.
    pub(super) fn into_parts(self) -> (bool, i64, SmallVec<u8, 24>) {
        (self.is_negative, self.exponent, self.digits)
    }
}

fn exponent_of(text: &[u8]) -> i64 {
    let digits = text.iter().filter(|byte| byte.is_ascii_digit());
    let value = digits
        .fold(0_i64, |value, digit| value.saturating_mul(10).saturating_add((digit - b'0').into()));
    if text.first() == Some(&b'-') { -value } else { value }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_equal_exactly_if_their_values_are() {
        let groups: [&[&str]; 8] = [
            &["0", "-0", "0.000", "0e99", "-0.0E-7"],
            &["120", "120.0", "1.2e2", "12E+1", "1200e-1", "0.012e4"],
            &["-120", "-1.20e2"],
            &["0.1", "1e-1", "0.10"],
            &["0.10000000000000001"],
            &["9007199254740993", "9.007199254740993e15"],
            &["1e400"],
            &["1e401", "10e400"],
        ];
        let all = groups
            .iter()
            .enumerate()
            .flat_map(|(nth, group)| group.iter().map(move |text| (nth, text)));
        for (group, one) in all.clone() {
            for (other_group, other) in all.clone() {
                let is_equal = Decimal::of(one.as_bytes()) == Decimal::of(other.as_bytes());
                assert_eq!(is_equal, group == other_group, "{one} and {other}");
            }
        }
    }
}
