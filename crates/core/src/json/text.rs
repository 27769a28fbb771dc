//! JSON strings, compared as in JavaScript: by UTF-16 code units, including lone surrogates. Strings
//! are decoded to WTF-8, which is UTF-8 with a three-byte form for each lone surrogate. Every sequence
//! of code units therefore has exactly one decoded form.

use std::borrow::Cow;

/// A string between its quotes, with valid escapes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Text<'a> {
    raw: &'a [u8],
    has_escapes: bool,
}

impl<'a> Text<'a> {
    /// Reads the string that begins after a quote. Returns what follows it, too.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "as in the scanner")]
    pub(super) fn read(bytes: &'a [u8]) -> Option<(Self, &'a [u8])> {
        // Most strings are short, and have no escapes.
        if let Some(length) = bytes.first_chunk().and_then(first_special)
            && let Some((raw, [b'"', after @ ..])) = bytes.split_at_checked(length)
        {
            return Some((Self { raw, has_escapes: false }, after));
        }
        let (length, has_escapes) = Self::measure(bytes)?;
        let (raw, rest) = bytes.split_at_checked(length)?;
        Some((Self { raw, has_escapes }, rest.get(1..)?))
    }

    /// The slow path: returns the string's length, and whether it has escapes.
    #[inline(never)]
    fn measure(bytes: &[u8]) -> Option<(usize, bool)> {
        let mut has_escapes = false;
        let mut rest = bytes;
        loop {
            let (special, after) = rest.get(plain_len(rest)?..)?.split_first()?;
            match special {
                b'"' => return Some((bytes.len() - after.len() - 1, has_escapes)),
                b'\\' => {
                    has_escapes = true;
                    rest = escaped(after)?.1;
                }
                _ => return None,
            }
        }
    }

    /// The decoded string.
    #[inline]
    pub(super) fn decoded(&self) -> Cow<'a, [u8]> {
        if self.has_escapes { Cow::Owned(self.unescaped()) } else { Cow::Borrowed(self.raw) }
    }

    fn unescaped(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.raw.len());
        let mut rest = self.raw;
        while let Some((byte, after)) = rest.split_first() {
            let escape = if *byte == b'\\' { escaped(after) } else { None };
            let Some((unit, after)) = escape else {
                out.push(*byte);
                rest = after;
                continue;
            };
            rest = after;
            let second = if (0xd800..0xdc00).contains(&unit) {
                let next = rest.strip_prefix(b"\\").and_then(escaped);
                next.filter(|(unit, _)| (0xdc00..0xe000).contains(unit))
            } else {
                None
            };
            let mut code = u32::from(unit);
            if let Some((low, after)) = second {
                code = 0x1_0000 + ((code - 0xd800) << 10) + u32::from(low) - 0xdc00;
                rest = after;
            }
            put(&mut out, code);
        }
        out
    }
}

/// The offset of the first quote, backslash or control character, found without a branch for each byte.
#[inline]
fn first_special(block: &[u8; 16]) -> Option<usize> {
    const ONES: u64 = u64::MAX / 0xff;
    // Sets the high bit of the first byte that is below a limit, and of none before it.
    let below = |word: u64, limit: u64| word.wrapping_sub(ONES * limit) & !word;
    block.as_chunks().0.iter().enumerate().find_map(|(nth, bytes)| {
        let word = u64::from_le_bytes(*bytes);
        let equal = |byte: u8| below(word ^ (ONES * u64::from(byte)), 1);
        let special = (below(word, 0x20) | equal(b'"') | equal(b'\\')) & (ONES << 7);
        (special != 0).then(|| nth * 8 + special.trailing_zeros() as usize / 8)
    })
}

/// Number of bytes before the next quote, backslash or control character.
pub(super) fn plain_len(bytes: &[u8]) -> Option<usize> {
    let is_special = |byte: &u8| *byte < 0x20 || *byte == b'"' || *byte == b'\\';
    // The compiler compares the bytes of a block all at once.
    let is_plain = |block: &&[u8; 16]| !block.iter().fold(false, |any, b| any | is_special(b));
    let plain = bytes.as_chunks().0.iter().take_while(is_plain).count() * 16;
    Some(plain + bytes.get(plain..)?.iter().position(is_special)?)
}

/// Reads an escape after its backslash, and returns its code unit and what follows it.
fn escaped(bytes: &[u8]) -> Option<(u16, &[u8])> {
    let (kind, after) = bytes.split_first()?;
    let unit = match kind {
        b'"' | b'\\' | b'/' => u16::from(*kind),
        b'b' => 0x08,
        b'f' => 0x0c,
        b'n' => 0x0a,
        b'r' => 0x0d,
        b't' => 0x09,
        b'u' => {
            let (digits, after) = after.split_first_chunk::<4>()?;
            let mut digits = digits.iter().map(|digit| char::from(*digit).to_digit(16));
            let unit = digits.try_fold(0, |unit, digit| Some(unit << 4 | digit?))?;
            return Some((unit as u16, after));
        }
        _ => return None,
    };
    Some((unit, after))
}

/// Appends a code point, which may be a lone surrogate.
fn put(out: &mut Vec<u8>, code: u32) {
    if let Some(char) = char::from_u32(code) {
        out.extend_from_slice(char.encode_utf8(&mut [0; 4]).as_bytes());
    } else {
        let tail = |shift: u32| 0x80 | (code >> shift & 0x3f) as u8;
        out.extend_from_slice(&[0xe0 | (code >> 12) as u8, tail(6), tail(0)]);
    }
}

#[cfg(test)]
mod tests {
    use super::first_special;

    #[test]
    fn the_first_special_byte_is_found_at_every_offset() {
        for (at, byte) in (0..16).flat_map(|at| (0..=255).map(move |byte| (at, byte))) {
            let mut bytes = [b'#'; 16];
            bytes[at] = byte;
            let is_special = matches!(byte, ..0x20 | b'"' | b'\\');
            assert_eq!(first_special(&bytes), is_special.then_some(at));
        }
    }
}
