//! The layouts of the bytes that pass between the engine and a binding, and so over RPC.
//!
//! Numbers are little-endian. A position or a version is an f64, and -1 stands for none. A text of its own is its
//! length (u32) and its UTF-8. `BYTES` is the size of a part, and the other constants of that part are offsets
//! in it; its fields are u32 unless their comment says otherwise.
//!
//! `src/core/addon/layouts.ts` is made from this file: `TETRALOG_WRITE_LAYOUTS=1 cargo test -p tetralog-core --lib layouts`.
#![expect(missing_docs, reason = "the name and the comment of its layout explain most fields")]

/// The number of the protocol between the processes of a store. They work together only if they have the same one.
/// Raise it in each release that changes a layout, a call, or what the processes must record.
pub const PROTOCOL: u16 = 8;

/// Makes a module of constants for each layout, and a list of them all.
macro_rules! layouts {
    ($($(#[doc = $about:literal])+ $layout:ident: $type:ty {
        $($(#[doc = $note:literal])* $name:ident = $value:literal,)+
    })+) => {
        $($(#[doc = $about])+ pub mod $layout {
            $($(#[doc = $note])* pub const $name: $type = $value;)+
        })+

        #[cfg(test)]
        const ALL: &[tests::Layout] = &[$((
            &[$($about),+],
            stringify!($layout),
            &[$((&[$($note),*], stringify!($name), $value)),+],
        )),+];
    };
}

layouts! {
    /// The header of an append. A submission is appends one after another. After the header come a restriction and a
    /// guard, if it has them, expected versions by entity (a text, a kind as u8, a version), conditions (the position
    /// after which events count, a number of filters, the filters), the events, and perhaps a retry header.
    append: usize {
        /// Bytes of the whole append.
        LENGTH = 0,
        SEQUENCE = 4,
        /// A u8.
        DURABILITY = 8,
        /// A u8.
        EXPECT_KIND = 9,
        /// A u8.
        FLAGS = 10,
        /// A u8: the declaration of personal data that the sender has checked the events against, or 0. The engine ignores it.
        DECLARATION = 11,
        EXPECT_VERSION = 12,
        EVENT_COUNT = 20,
        /// Number of entities with an expected version.
        EXPECT_COUNT = 24,
        CONDITION_COUNT = 28,
        /// Bytes of the restriction that a server has added for a limited token, or 0.
        RESTRICTION_LENGTH = 32,
        /// The first revision of the declaration of personal data under which it must not be stored, or 0 if there is none.
        OUTDATED_BY = 36,
        BYTES = 40,
    }
    /// Flags of an append.
    append_flag: u8 {
        /// It has an idempotency key, so it is stored once.
        ONCE = 1,
        /// It ends with a retry header.
        HAS_RETRY_HEADER = 2,
        /// It was sent before.
        REPEATED = 4,
        /// It belongs to a command, and has a guard.
        GUARDED = 8,
        /// It must not be stored. It gets its earlier receipt if it is a duplicate, and otherwise `ERR_REFUSED`, which
        /// the sender of this flag replaces with its reason.
        REFUSED = 16,
        /// Its caller has aborted it. The engine treats it as refused, and a client need not send it at all.
        WITHDRAWN = 32,
        /// A node proposes it without other appends, and never forwards it, because it must commit together with
        /// something else. It cannot have a retry header, so no other process can send it.
        ALONE = 64,
    }
    /// The guard of a command's append. Its first five fields are f64, and -1 if they are not to be checked. The facts of
    /// the command's fold follow, a text each.
    guard: usize {
        /// The deletion epoch before the state was read.
        DELETION_EPOCH = 0,
        /// The number of expiries before the state was read.
        EXPIRIES = 8,
        /// A random number by which a later append can depend on this one.
        TOKEN = 16,
        /// The token of an append that must have been accepted just before.
        FOLLOWS = 24,
        /// The last correction of a snapshot that a client knows of, if its state is a guess. Only servers read it.
        CORRECTION = 32,
        /// 0 if the state depends on all facts.
        FACT_COUNT = 40,
        BYTES = 44,
    }
    /// The first byte of a restriction, which says which lists of patterns follow, in this order. The ids of a limited
    /// token's appends are derived from its restriction, so these bytes never change.
    restriction_has: u8 {
        ENTITY = 1,
        SCOPE = 4,
    }
    /// The formats of a store, as its manifest numbers them.
    store_format: u32 {
        /// The offset of the number in the manifest. It is a u32.
        AT = 8,
        /// The one that the engine writes.
        NEWEST = 2,
    }
    /// Durabilities.
    durability: u8 {
        NOT_GIVEN = 0,
        SYNC = 1,
        INTERVAL = 2,
        NONE = 3,
    }
    /// Kinds of expected versions.
    expect: u8 {
        NOT_GIVEN = 0,
        ANY = 1,
        NONE = 2,
        EXISTS = 3,
        /// The only kind with a version.
        VERSION = 4,
        /// Like `NONE`, but expired events count.
        NEW = 5,
    }
    /// The header of an event in an append. Its first four fields are u8. It is followed by entity, fact, scope, clock,
    /// content type, tags (a text each), metadata and payload.
    event: usize {
        FLAGS = 0,
        METADATA_KIND = 1,
        EXPECT_KIND = 2,
        /// Kind of the payload, if it has the usual content type of that kind, which is not spelled out then.
        USUAL_TYPE = 3,
        ENTITY_LENGTH = 4,
        FACT_LENGTH = 8,
        SCOPE_LENGTH = 12,
        CLOCK_LENGTH = 16,
        CONTENT_TYPE_LENGTH = 20,
        TAG_COUNT = 24,
        METADATA_LENGTH = 28,
        PAYLOAD_LENGTH = 32,
        EXPECT_VERSION = 36,
        /// 16 bytes.
        ID = 44,
        BYTES = 60,
    }
    /// Flags of an event in an append.
    event_flag: u8 {
        CLOCK_GIVEN = 1,
        ID_GIVEN = 2,
        /// Refuses the whole append, like its flag of that name. The header of a large append may have been sent already.
        REFUSED = 4,
        /// The event is imported from an export, so a server's schemas must not change it. The engine ignores this.
        EXPORTED = 8,
    }
    /// Kinds of payloads.
    payload_kind: u8 {
        NONE = 0,
        JSON = 1,
        TEXT = 2,
        BYTES = 3,
    }
    /// Kinds of metadata. The log and the chain have the same numbers, so they never change.
    metadata_kind: u8 {
        NONE = 0,
        BYTES = 1,
        JSON = 2,
    }
    /// The retry header that ends an append on its way over RPC.
    retry_header: usize {
        /// An f64.
        TOKEN = 0,
        /// A position.
        FROM = 8,
        /// 0 leaves it to the writer.
        MAX_PAYLOAD_BYTES = 16,
        /// A u8, and three zeros.
        DURABILITY = 20,
        BYTES = 24,
    }
    /// The outcome of an append. The fields after the number of events are a receipt's, or an error's if it failed.
    outcome: usize {
        /// Bytes of the whole outcome.
        LENGTH = 0,
        SEQUENCE = 4,
        /// A u8.
        STATUS = 8,
        EVENT_COUNT = 12,
        POSITION = 16,
        LAST_POSITION = 24,
        VERSION = 32,
        LAST_VERSION = 40,
        VERSION_COUNT = 48,
        /// Seconds by which the recorded time is ahead of the machine's clock.
        SECONDS_AHEAD = 52,
        /// The version of each event, if they are of several entities.
        EACH_VERSION = 56,
        ERROR_LENGTH = 16,
        /// The error as JSON.
        ERROR = 20,
    }
    /// Statuses of an outcome.
    outcome_status: u8 {
        NEW = 0,
        DUPLICATE = 1,
        ERROR = 2,
        /// An earlier append had the same ids, and its events were deleted.
        DELETED = 3,
    }
    /// The header of a read's description: two u8, and four f64 that are NaN if they are not given. It is followed by
    /// the start of a checkpoint's link, if it has one, and by the subject.
    spec: usize {
        KIND = 0,
        FLAGS = 1,
        FROM = 8,
        AFTER = 16,
        AS_OF = 24,
        LIMIT = 32,
        BYTES = 40,
    }
    /// Kinds of subjects of a read.
    spec_kind: u8 {
        ALL = 0,
        /// The entity follows.
        STREAM = 1,
        /// A number of filters follows, and the filters.
        QUERY = 2,
        /// A coordinate (u8) follows, a prefix, whether a name to go on after is given (u8), and that name.
        NAMES = 3,
        DELETIONS = 4,
        /// A number of entities follows, and their names with a NUL between each two.
        LATEST = 5,
        /// Has no header. A restriction follows, and a whole read, which is limited by it.
        RESTRICTED = 6,
        /// A number of positions follows, and each as an f64, in ascending order.
        POSITIONS = 7,
    }
    /// Flags of a read.
    spec_flag: u8 {
        BACKWARDS = 1,
        BY_CLOCK = 2,
        AFTER_CHECKPOINT = 4,
        FOLLOWS = 8,
        SELF_CONTAINED = 16,
        /// `AS_OF` is a recorded time in milliseconds since 1970.
        AS_OF_TIME = 32,
    }
    /// Coordinates whose names can be listed.
    coordinate: u8 {
        ENTITY = 0,
        FACT = 1,
        SCOPE = 2,
        TAG = 3,
    }
    /// The u16 with which a filter begins. It says which fields follow, in this order. A list is a number and its items,
    /// and a condition on JSON is a text. Entities, facts and scopes are lists of patterns.
    filter_has: u16 {
        ENTITY = 1,
        FACT = 2,
        SCOPE = 4,
        CLOCK = 8,
        ANY_TAG = 16,
        ALL_TAGS = 32,
        PAYLOAD = 64,
        METADATA = 128,
        /// A list of ids, 16 bytes each.
        ID = 256,
    }
    /// The first byte of a range of clocks, which says which bounds follow, each with its length.
    range_has: u8 {
        FROM = 1,
        TO = 2,
        BEFORE = 4,
    }
    /// The first byte of a pattern. A text follows. Restrictions contain patterns, so these numbers never change.
    pattern_kind: u8 {
        /// A star at the end of the text decides.
        WRITTEN = 0,
        EXACT = 1,
        PREFIX = 2,
        BELOW = 3,
        GLOB = 4,
    }
    /// The header of a batch of events. It is followed by the records as they stand in the log, padded to a multiple
    /// of 8, by a row for each, by their previous links, by parts and gaps for a follower, and by a string table.
    batch: usize {
        COUNT = 0,
        FLAGS = 4,
        ROWS_AT = 8,
        /// 0 if there are no parts.
        PARTS_AT = 12,
        /// The position of the newest event that the read sees.
        HEAD = 16,
        BYTES = 24,
    }
    /// Flags of a batch, or of a list.
    batch_flag: u32 {
        /// The links that the events follow stand after the rows, 32 bytes each.
        PREVIOUS_LINKS = 1,
        /// The read ends with this batch.
        LAST = 2,
        /// The batch ends with a string table.
        SELF_CONTAINED = 4,
        /// The batch is short, and all its payloads are ASCII.
        SHORT_ASCII = 8,
    }
    /// The row of an event in a batch. Its first three fields are f64, its last four u8.
    row: usize {
        POSITION = 0,
        VERSION = 8,
        RECORDED_AT_US = 16,
        /// The engine's serial number of the segment. The next four fields refer to strings in it.
        SERIAL = 24,
        ENTITY = 28,
        FACT = 32,
        SCOPE = 36,
        CONTENT_TYPE = 40,
        /// Offset of the record in the batch.
        RECORD = 44,
        /// Offset of the payload in the batch. It follows the metadata and ends the record.
        PAYLOAD_OFFSET = 48,
        PAYLOAD_LENGTH = 52,
        METADATA_LENGTH = 56,
        /// Offset of the id in the record. The clock stands before it, the tags after it.
        ID_AT = 60,
        CLOCK_LENGTH = 61,
        METADATA_KIND = 62,
        TAG_COUNT = 63,
        BYTES = 64,
    }
    /// Flags beside the kind of the metadata in a row.
    row_flag: u8 {
        /// Payload or metadata were redacted.
        REDACTED = 128,
    }
    /// The field of a record that no row points to. The log has it in the same place, so it never moves.
    record: usize {
        /// 32 bytes.
        LINK = 8,
    }
    /// A part of a follower's batch, or a gap between its events.
    part: usize {
        /// The position up to which the part goes, or that of the last event of the gap.
        POSITION = 0,
        /// Number of the batch's events up to the end of the part.
        END = 8,
        /// Number of events that the follower never gets; 0 in a part.
        MISSED = 12,
        BYTES = 16,
    }
    /// The end of a string table. Before it stand, for a follower, the first 8 bytes of the link of the event up to which
    /// each part goes; then the bytes of the strings; then a row for each string.
    string_table: usize {
        STRING_COUNT = 0,
        /// Offset of the string table in the batch.
        START = 4,
        BYTES = 8,
    }
    /// The row of a string in a string table. Rows are in the order of their first two fields.
    string_row: usize {
        SERIAL = 0,
        REFERENCE = 4,
        OFFSET = 8,
        LENGTH = 12,
        BYTES = 16,
    }
    /// The header of an event that is to be written as a line of JSON. It is followed by the record with its length, by
    /// entity, fact, scope, tags and content type (a text each), and perhaps by another payload with its length. Before,
    /// between and after such events stand texts, which are written unchanged.
    line: usize {
        /// An f64, like the next field.
        POSITION = 0,
        RECORDED_AT_US = 8,
        /// A u8, like the next two fields.
        FLAGS = 16,
        PAYLOAD_KIND = 17,
        TAG_COUNT = 18,
        /// 32 bytes.
        PREVIOUS_LINK = 19,
        BYTES = 51,
    }
    /// Flags of a line.
    line_flag: u8 {
        REDACTED = 1,
        /// The line gets the stored text as `payloadText`, if its JSON payload has another text.
        EXACT = 2,
        /// The other payload has all names of renamed fields. The stored one goes into the member `stored`.
        RENAMED = 4,
        /// The other payload replaces the stored one, so the line has no links.
        CHANGED = 8,
    }
    /// The header of a list of names or deletions, which begins like that of a batch. Rows follow.
    list: usize {
        COUNT = 0,
        FLAGS = 4,
        BYTES = 8,
    }
    /// The row of a name. The names stand after the rows. Only entities have a version and a position.
    name_row: usize {
        /// An f64.
        EVENTS = 0,
        VERSION = 8,
        POSITION = 16,
        NAME_OFFSET = 24,
        NAME_LENGTH = 28,
        BYTES = 32,
    }
    /// The row of a deletion. Its fields are f64, but for the 16 bytes of the id.
    deletion_row: usize {
        RECORDED_US = 0,
        EVENTS = 8,
        ENTITIES = 16,
        ID = 24,
        KIND = 40,
        /// 1 if a compaction has removed its events from the files.
        COMPACTED = 48,
        BYTES = 56,
    }
    /// Kinds of deletions.
    deletion_kind: u8 {
        DELETE = 0,
        REDACT = 1,
        RETENTION = 2,
    }
}

/// Makes a part of a fixed size from its fields and their offsets. The rest is zeros.
#[inline]
pub fn packed<const BYTES: usize>(fields: &[(usize, &[u8])]) -> [u8; BYTES] {
    let mut part = [0; BYTES];
    for (at, field) in fields {
        crate::codec::patch(&mut part, *at, field);
    }
    part
}

#[cfg(test)]
mod tests {
    use super::{ALL, PROTOCOL};

    type Comment = &'static [&'static str];
    pub(super) type Layout = (Comment, &'static str, &'static [(Comment, &'static str, u32)]);

    fn comment(lines: Comment, indent: &str) -> Vec<String> {
        let inner = lines.iter().map(|line| format!("{indent} *{line}"));
        match lines {
            [] => Vec::new(),
            [line] => vec![format!("{indent}/**{line} */")],
            _ => [vec![format!("{indent}/**")], inner.collect(), vec![format!("{indent} */")]]
                .concat(),
        }
    }

    fn camel_case(name: &str) -> String {
        let mut words = name.split('_');
        let first = words.next().unwrap().to_lowercase();
        words.fold(first, |camel, word| camel + &word[..1] + &word[1..].to_lowercase())
    }

    fn typescript() -> String {
        let mut lines = vec![
            "// Made from crates/core/src/layouts.rs, which says how to read this file and how to make it again.\n".to_owned(),
            "/** The number of the protocol. The processes of a store work together only if they have the same one. */".to_owned(),
            format!("export const PROTOCOL = {PROTOCOL}\n"),
        ];
        for (about, layout, constants) in ALL {
            lines.extend(comment(about, ""));
            lines.push(format!("export const {} = {{", layout.to_uppercase()));
            for (note, name, value) in *constants {
                lines.extend(comment(note, "  "));
                lines.push(format!("  {}: {value},", camel_case(name)));
            }
            lines.push("} as const\n".to_owned());
        }
        lines.join("\n")
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "it is a file of the project, not of a store")]
    fn typescript_has_the_same_layouts() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../src/core/addon/layouts.ts");
        if std::env::var_os("TETRALOG_WRITE_LAYOUTS").is_some() {
            std::fs::write(path, typescript()).unwrap();
        }
        let is_same = std::fs::read_to_string(path).unwrap().lines().eq(typescript().lines());
        assert!(
            is_same,
            "layouts.ts is stale: raise PROTOCOL if it has been released, and run this with TETRALOG_WRITE_LAYOUTS=1"
        );
    }
}
