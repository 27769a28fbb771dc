//! Writes JSON that fits on one line.

use super::scanner::Scanner;
use super::text::plain_len;

/// Writes a string with the escapes that `JSON.stringify()` chooses. `text` must be UTF-8.
pub(crate) fn put_string(out: &mut Vec<u8>, text: &[u8]) {
    out.push(b'"');
    let mut rest = text;
    while let Some((plain, [special, after @ ..])) =
        plain_len(rest).and_then(|length| rest.split_at_checked(length))
    {
        out.extend_from_slice(plain);
        match special {
            b'"' | b'\\' => out.extend_from_slice(&[b'\\', *special]),
            0x08 => out.extend_from_slice(br"\b"),
            0x0c => out.extend_from_slice(br"\f"),
            b'\n' => out.extend_from_slice(br"\n"),
            b'\r' => out.extend_from_slice(br"\r"),
            b'\t' => out.extend_from_slice(br"\t"),
            _ => {
                out.extend_from_slice(br"\u00");
                put_hex(out, &[*special]);
            }
        }
        rest = after;
    }
    out.extend_from_slice(rest);
    out.push(b'"');
}

/// Writes two hexadecimal digits in lower case for each byte.
pub(crate) fn put_hex(out: &mut Vec<u8>, bytes: &[u8]) {
    let digit = |value: u8| value + if value < 10 { b'0' } else { b'a' - 10 };
    out.extend(bytes.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]));
}

/// Writes stored JSON, and removes its white space only if it has line breaks. Returns false, and writes
/// nothing, unless the bytes are exactly one value of at most this depth.
pub(crate) fn put_value(out: &mut Vec<u8>, json: &[u8], max_depth: usize) -> bool {
    let mut scanner = Scanner::new(json);
    let is_valid = str::from_utf8(json).is_ok()
        && scanner.begin().and_then(|token| scanner.finish_within(token, max_depth)).is_some()
        && scanner.is_at_end();
    if is_valid && has_line_breaks(json) {
        put_without_spaces(out, json);
    } else if is_valid {
        out.extend_from_slice(json);
    }
    is_valid
}

pub(crate) fn has_line_breaks(bytes: &[u8]) -> bool {
    // Without an early exit, the compiler compares many bytes at once.
    bytes.iter().fold(false, |any, byte| any | matches!(byte, b'\n' | b'\r'))
}

fn put_without_spaces(out: &mut Vec<u8>, json: &[u8]) {
    let (mut is_string, mut is_escaped) = (false, false);
    out.extend(json.iter().filter(|byte| {
        is_string ^= **byte == b'"' && !is_escaped;
        is_escaped = **byte == b'\\' && !is_escaped;
        is_string || **byte > b' '
    }));
}
