//! Writes events as lines of JSON, for HTTP, server-sent events and exports.
//!
//! It needs no store, so it also serves events that came over RPC. Payloads and metadata were stored unchecked. Bytes
//! that only claim to be JSON are therefore written in base64, or they could forge members and lines.

use core::fmt::NumBuffer;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::chain::MetadataKind;
use crate::codec::{Reader, f64_at};
use crate::format::record::Record;
use crate::json::{MAX_DEPTH, has_line_breaks, put_hex, put_string, put_value};
use crate::layouts::{line, line_flag, payload_kind};
use crate::submission;

/// Writes texts and events that are packed as [`mod@line`] describes. Returns `None` if they are malformed.
pub fn write_lines(packed: &[u8]) -> Option<Vec<u8>> {
    let mut out = Output(Vec::with_capacity(packed.len() * 2));
    let mut reader = Reader::new(packed);
    out.raw(reader.bytes32()?);
    while reader.remaining() > 0 {
        out.event(&mut reader)?;
        out.raw(reader.bytes32()?);
    }
    Some(out.0)
}

/// Returns a stored payload as one line, or `None` if it is not JSON that an append would accept.
pub fn json_line(payload: &[u8]) -> Option<String> {
    let mut out = Vec::new();
    put_value(&mut out, payload, MAX_DEPTH).then(|| String::from_utf8(out).ok())?
}

struct Output(Vec<u8>);

impl Output {
    #[inline]
    fn raw(&mut self, bytes: impl AsRef<[u8]>) -> &mut Self {
        self.0.extend_from_slice(bytes.as_ref());
        self
    }

    fn event(&mut self, reader: &mut Reader<'_>) -> Option<()> {
        let header = reader.take(line::BYTES)?;
        let number = |at| submission::position(f64_at(header, at));
        let (flags, kind) = (*header.get(line::FLAGS)?, *header.get(line::PAYLOAD_KIND)?);
        let has = |flag: u8| flags & flag != 0;
        let record = Record::parse(reader.bytes32()?)?;

        self.raw(r#"{"position":"#).number(number(line::POSITION)?);
        self.raw(r#","version":"#).number(record.version);
        self.raw(r#","entity":"#).string(reader.bytes32()?);
        self.raw(r#","fact":"#).string(reader.bytes32()?);
        self.raw(r#","scope":"#).string(reader.bytes32()?);
        self.raw(r#","clock":"#).hex(record.clock);
        if let Ok(clock) = record.clock.try_into() {
            self.raw(r#","occurredAt":"#).time(u64::from_be_bytes(clock) / 1000);
        }
        self.raw(r#","id":"#).uuid(record.id);
        self.raw(r#","tags":["#);
        for nth in 0..*header.get(line::TAG_COUNT)? {
            self.raw(if nth == 0 { "" } else { "," }).string(reader.bytes32()?);
        }
        self.raw(r#"],"recordedAt":"#).time(number(line::RECORDED_AT_US)?);
        self.raw(r#","contentType":"#).string(reader.bytes32()?);
        if has(line_flag::REDACTED) {
            self.raw(r#","redacted":true"#);
        }

        let is_replaced = has(line_flag::RENAMED | line_flag::CHANGED);
        let payload = if is_replaced { reader.bytes32()? } else { record.payload };
        if kind != payload_kind::NONE {
            self.raw(",").payload(payload, kind);
        }
        self.metadata(&record);
        if has(line_flag::RENAMED) {
            self.raw(r#","stored":{"#).payload(record.payload, kind).raw("}");
        }
        if has(line_flag::EXACT)
            && (has(line_flag::RENAMED) || kind == payload_kind::JSON && has_line_breaks(payload))
            && str::from_utf8(record.payload).is_ok()
        {
            self.raw(r#","payloadText":"#).string(record.payload);
        }
        if !has(line_flag::CHANGED) {
            self.raw(r#","link":"#).hex(record.link);
            self.raw(r#","previousLink":"#).hex(header.get(line::PREVIOUS_LINK..)?);
        }
        self.raw("}");
        Some(())
    }

    fn payload(&mut self, payload: &[u8], kind: u8) -> &mut Self {
        self.raw(r#""payload":"#);
        match kind {
            payload_kind::BYTES => self.base64(payload),
            payload_kind::JSON if put_value(&mut self.0, payload, MAX_DEPTH) => self,
            payload_kind::TEXT if str::from_utf8(payload).is_ok() => self.string(payload),
            // The bytes are not valid for their content type.
            _ => self.base64(payload).raw(r#","payloadIs":"bytes""#),
        }
    }

    fn metadata(&mut self, record: &Record<'_>) {
        if record.metadata_kind == MetadataKind::None {
            return;
        }
        self.raw(r#","metadata":"#);
        if record.metadata_kind == MetadataKind::Bytes
            || !put_value(&mut self.0, record.metadata, usize::MAX)
        {
            self.base64(record.metadata);
        } else if may_look_like_bytes(record.metadata) {
            self.raw(r#","metadataIs":"json""#);
        }
    }

    fn number(&mut self, number: u64) -> &mut Self {
        self.raw(number.format_into(&mut NumBuffer::new()))
    }

    fn string(&mut self, text: &[u8]) -> &mut Self {
        put_string(&mut self.0, text);
        self
    }

    fn hex(&mut self, bytes: &[u8]) -> &mut Self {
        put_hex(&mut self.raw("\"").0, bytes);
        self.raw("\"")
    }

    fn uuid(&mut self, id: &[u8; 16]) -> &mut Self {
        for (before, group) in [("\"", 0..4), ("-", 4..6), ("-", 6..8), ("-", 8..10), ("-", 10..16)]
        {
            put_hex(&mut self.raw(before).0, id.get(group).unwrap_or_default());
        }
        self.raw("\"")
    }

    fn base64(&mut self, bytes: &[u8]) -> &mut Self {
        self.raw(r#"{"base64":""#).raw(STANDARD.encode(bytes)).raw("\"}")
    }

    /// Writes microseconds since 1970 in ISO 8601.
    fn time(&mut self, us: u64) -> &mut Self {
        let seconds = us / 1_000_000;
        let (year, month, day) = date_of(seconds / 86_400);
        self.field::<4>(b'"', year).field::<2>(b'-', month).field::<2>(b'-', day);
        self.field::<2>(b'T', seconds / 3600 % 24).field::<2>(b':', seconds / 60 % 60);
        self.field::<2>(b':', seconds % 60).field::<6>(b'.', us).raw("Z\"")
    }

    /// Writes a separator, and the last digits of a number.
    fn field<const DIGITS: usize>(&mut self, before: u8, mut number: u64) -> &mut Self {
        let mut digits = [0; DIGITS];
        for digit in digits.iter_mut().rev() {
            *digit = b'0' + (number % 10) as u8;
            number /= 10;
        }
        self.raw([before]).raw(digits)
    }
}

/// Whether JSON is an object whose first member may be named `base64`, perhaps with escapes.
fn may_look_like_bytes(json: &[u8]) -> bool {
    let members = json.trim_ascii_start().strip_prefix(b"{");
    let name = members.and_then(|members| members.trim_ascii_start().strip_prefix(b"\""));
    name.and_then(|name| name.split(|byte| *byte == b'"').next())
        .is_some_and(|name| name == b"base64" || name.contains(&b'\\'))
}

/// Returns the year, month and day that lie a number of days after 1 January 1970.
fn date_of(days: u64) -> (u64, u64, u64) {
    // Years that begin on 1 March end with their leap day. This counts from that day of the year 0.
    let quarter_days = 4 * (days + 719_468) + 3;
    let (century, of_century) = (quarter_days / 146_097, (quarter_days % 146_097) | 3);
    let (year, day_of_year) = (100 * century + of_century / 1461, of_century % 1461 / 4);
    // From March on, every five months have 153 days.
    let fifth_days = 5 * day_of_year + 2;
    let (month, day) = (fifth_days / 153 + 3, fifth_days % 153 / 5 + 1);
    if month > 12 { (year + 1, month - 12, day) } else { (year, month, day) }
}

#[cfg(test)]
mod tests {
    use super::date_of;

    #[test]
    fn every_day_of_a_clock_follows_the_one_before() {
        let mut expected = (1970_u64, 1, 1);
        for days in 0..=u64::MAX / 86_400_000_000_000 {
            assert_eq!(date_of(days), expected);
            let (year, month, day) = expected;
            let is_leap = year.is_multiple_of(if year.is_multiple_of(100) { 400 } else { 4 });
            let length = match month {
                2 => 28 + u64::from(is_leap),
                4 | 6 | 9 | 11 => 30,
                _ => 31,
            };
            expected = match (day == length, month) {
                (false, _) => (year, month, day + 1),
                (true, 12) => (year + 1, 1, 1),
                (true, _) => (year, month + 1, 1),
            };
        }
    }
}
