#!/usr/bin/env python3
"""Reads a store as docs/format.md describes it, and checks every CRC, digest, link and seal.

    python3 scripts/check-format.py [--events] [--keys=FILE] [--bucket=FOLDER] STORE

It was written from docs/format.md alone and shares no code with the engine, so it also tests that
document. Prints counts; with --events, the events as JSON instead. Exits with 1 if anything is
damaged, and with 2 if the format is unknown. Needs Python 3.9 and `pip install blake3`.

With --keys, a file with keys in base64, it checks every MAC of a protected store and of its state log too.
That needs `pip install "cryptography>=45"`. Compressed segments need `pip install zstandard`.
Cold segments need that too, and --bucket with a folder that has the objects of the store's prefix.
"""

import base64
import json
import os
import struct
import sys
import zlib
from dataclasses import dataclass

from blake3 import blake3

PAGE = 4096
BLOCK = 16 << 10
HEADER = 36
FRAME_MAX = 64 << 20
POSITION_MAX = (1 << 53) - 1
EVENTS, SEAL = 0x81, 0x82
REDACTED, REMOVED = 0x40, 0x80
LOST_LINK = b"TETRLOST".ljust(32, b"\0")
CONTEXT = "tetralog 2026-11-21 event digest, algorithm 1"
METADATA_KINDS = ["none", "bytes", "json"]
PROTECTED = 8
OF_PAGE, OF_HEADER, OF_DEFINITION, OF_RECORD, OF_STUBS, OF_FRAME = range(6)
OF_OUTLINES = 7


class Unknown(Exception):
    """The store is of a format that this reader does not know."""


class Tampered(Exception):
    """A MAC is invalid. A torn write never causes this."""


class Damage(Exception):
    """The files violate the format."""


def check(condition, reason):
    if not condition:
        raise Damage(reason)


def b3(data):
    return blake3(data).digest()


class Keys:
    """The keys for the files of one log. Its role is 0, or 1 for a state log."""

    def __init__(self, keys, store_id, role):
        from cryptography.hazmat.primitives.ciphers.aead import AESGCMSIV

        def derive(purpose, material):
            return blake3(material, derive_key_context=f"tetralog 2026-12-26 {purpose}").digest()

        self.by_id = {
            derive("key id", key)[:8]: AESGCMSIV(derive("file key", key + store_id + bytes([role]))) for key in keys
        }


class Cursor:
    """Reads fields of a piece of bytes, never past its end."""

    def __init__(self, data, at=0):
        self.data, self.at = data, at

    def take(self, count):
        check(self.at + count <= len(self.data), "a field reaches past its record")
        self.at += count
        return self.data[self.at - count : self.at]

    def u8(self):
        return self.take(1)[0]

    def varint(self, most=2**64 - 1):
        value = 0
        for shift in range(0, 70, 7):
            byte = self.u8()
            value |= (byte & 0x7F) << shift
            if byte < 0x80:
                check(byte or shift == 0, "a varint is not in its shortest form")
                check(value <= most, "a varint is too large")
                return value
        raise Damage("a varint is longer than ten bytes")


def read_manifest(directory):
    with open(os.path.join(directory, "MANIFEST"), "rb") as file:
        data = file.read()
    check(len(data) >= 84 and data[:8] == b"TETRAMAN", "MANIFEST: no magic")
    check(zlib.crc32(data[:-4]) == struct.unpack("<I", data[-4:])[0], "MANIFEST: CRC")
    format_, length, incompatible = struct.unpack_from("<IIQ", data, 8)
    if format_ not in (1, 2) or incompatible & ~2047:
        raise Unknown(f"MANIFEST: format {format_}, features {incompatible:#x}")
    store_id, generation, _created, count = struct.unpack_from("<16sQQI", data, 40)
    check(length == len(data) == 84 + 16 * count, "MANIFEST: length")
    rows = [struct.unpack_from("<QQ", data, 80 + 16 * i) for i in range(count)]
    check(rows == sorted(rows) and rows, "MANIFEST: order of segments")
    return store_id, generation, rows, "NEXT" if incompatible & 128 else "CURRENT"


@dataclass
class Frame:
    offset: int
    kind: int
    base: int
    count: int
    synced: int
    recorded: int
    records: list
    gone: list
    frames: int
    forgetting: bytes
    body: bytes
    end: int
    fingerprint: bytes
    is_estimated: bool


def decompress(name, data):
    """Returns the segment in a compressed file, and checks its seek table."""
    import zstandard

    check(len(data) >= 17, f"{name}: shorter than a seek table")
    count, flags, magic = struct.unpack("<IBI", data[-9:])
    table = len(data) - 17 - 8 * count
    check((flags, magic) == (0, 0x8F92EAB1) and table >= 0, f"{name}: the end of the seek table")
    check(struct.unpack_from("<II", data, table) == (0x184D2A5E, 8 * count + 9), f"{name}: the start of the seek table")
    blocks, at, decoder = [], 0, zstandard.ZstdDecompressor()
    for nth, (size, length) in enumerate(struct.iter_unpack("<II", data[table + 8 : -9])):
        check(length == BLOCK or nth == count - 1 and 0 < length < BLOCK, f"{name}: the length of block {nth}")
        frame, at = data[at : at + size], at + size
        try:
            is_whole = zstandard.frame_content_size(frame) == length
            blocks.append(decoder.decompress(frame) if is_whole else b"")
        except zstandard.ZstdError:
            is_whole = False
        check(is_whole, f"{name}: block {nth} cannot be decompressed")
    check(at == table, f"{name}: the sizes in the seek table")
    return b"".join(blocks)


class ColdFile:
    """The local file of a cold segment. `data` is the segment, from its object."""

    def __init__(self, name, file, bucket):
        head = Cursor(file)
        magic, version, _flags, length, body_crc, key_length = struct.unpack("<8sIIQII", head.take(32))
        key = head.take(key_length)
        check((magic, version) == (b"TETRACLD", 1), f"{name}: no magic")
        check(zlib.crc32(file[: head.at]).to_bytes(4, "little") == head.take(4), f"{name}: CRC of the head")
        body = file[head.at :]
        check(zlib.crc32(body) == body_crc, f"{name}: CRC of the body")
        if bucket is None:
            raise Unknown(f"{name}: the segment is cold, so --bucket is needed")
        with open(os.path.join(bucket, key.decode()), "rb") as source:
            stored = source.read()
        self.data = decompress(name, stored)
        check(len(self.data) == length, f"{name}: the length of the segment")
        # By the offset of their block.
        self.outlines = {}
        rows = Cursor(body)
        for block in range(0, length, BLOCK):
            row = rows.take(30)
            frame, size, frame_crc, at, copied, outlined, crc = struct.unpack("<QHIQHHI", row)
            check(crc == zlib.crc32(row[:-4]), f"{name}: CRC of a row")
            check(frame_crc == zlib.crc32(stored[frame : frame + size]), f"{name}: CRC of a frame in the object")
            copies = Cursor(body[at : at + copied])
            while copies.at < copied:
                start, count = struct.unpack("<HH", copies.take(4))
                check(copies.take(count) == self.data[block + start : block + start + count], f"{name}: a copy differs")
            if outlined:
                self.outlines[block] = body[at + copied : at + copied + outlined]

    def check_outlines(self, segment):
        for block, piece in self.outlines.items():
            end = len(piece) - segment.mac_length
            check(piece[:4] == segment.crc(block, piece[4:]).to_bytes(4, "little"), f"{segment.name}: CRC of outlines")
            segment.check_mac(OF_OUTLINES, block, piece[4:end], piece[end:])
            outlines = Cursor(piece[4:end])
            while outlines.at < end - 4:
                start, length = struct.unpack("<HB", outlines.take(3))
                link = self.data[block + start + 8 : block + start + 40]
                check(outlines.take(length)[:32] == link, f"{segment.name}: the link in an outline differs")


class Segment:
    def __init__(self, path, store_id, number, generation, keys, bucket):
        self.name = os.path.basename(path)
        with open(path, "rb") as file:
            self.data = file.read()
        if path.endswith(".zst"):
            self.data = decompress(self.name, self.data)
        cold = ColdFile(self.name, self.data, bucket) if path.endswith(".cold") else None
        if cold:
            self.data = cold.data
        page = self.data[:PAGE]
        check(len(page) == PAGE, f"{self.name}: shorter than its header page")
        self.spare = not any(page)
        if self.spare:
            return
        check(page[:8] == b"TETRALOG", f"{self.name}: no magic")
        check(zlib.crc32(page[:-4]) == struct.unpack("<I", page[-4:])[0], f"{self.name}: CRC of the header")
        format_, length, incompatible = struct.unpack_from("<IIQ", page, 8)
        (chain,) = struct.unpack_from("<I", page, 40)
        if format_ != 1 or length != PAGE or incompatible & ~15 or chain != 1:
            raise Unknown(f"{self.name}: format {format_}, features {incompatible:#x}, chain {chain}")
        (own_id, own_number, own_generation, self.base, self.base_log_index, self.salt, _created, first) = (
            struct.unpack_from("<16sQQQQ8sQQ", page, 48)
        )
        self.first_number = first or number
        check(self.first_number <= number and (incompatible & 2 or not first), f"{self.name}: its first segment")
        check(
            (own_id, own_number, own_generation) == (store_id, number, generation),
            f"{self.name}: belongs to another store or segment",
        )
        self.running = b3(page)
        self.mac_length = 16 if incompatible & PROTECTED else 0
        key_id, self.watermark = struct.unpack_from("<8sQ", page, 120)
        self.cipher = None
        if keys and self.mac_length:
            if key_id not in keys.by_id:
                raise Unknown(f"{self.name}: the key with the id {key_id.hex()} is missing")
            self.cipher = keys.by_id[key_id]
        self.check_mac(OF_PAGE, 0, page[:72] + bytes(8) + page[80:136] + bytes(16) + page[152:-4], page[136:152])
        if cold:
            cold.check_outlines(self)

    def check_mac(self, kind, offset, covered, mac):
        data = struct.pack("<QQ", offset, kind) + covered
        if self.cipher and self.cipher.encrypt(self.salt + bytes(4), b"", data) != mac:
            raise Tampered(f"{self.name}, offset {offset}: the MAC of kind {kind}")

    def piece(self, at, length, what):
        """Checks the CRC of a definition, a record or purge stubs. Returns what its MAC covers, and the MAC."""
        end = at + length
        check(self.u32(at) == self.crc(at, self.data[at + 4 : end + self.mac_length]), f"CRC of {what}")
        return self.data[at + 4 : end], self.data[end : end + self.mac_length]

    def crc(self, offset, *pieces):
        value = zlib.crc32(self.salt + struct.pack("<Q", offset))
        for piece in pieces:
            value = zlib.crc32(piece, value)
        return value

    def u32(self, offset):
        return struct.unpack_from("<I", self.data, offset)[0]

    def string(self, reference):
        """The text of a definition."""
        if reference == 0:
            return ""
        check(PAGE <= reference <= len(self.data) - 6, "a reference leads out of the segment")
        (length,) = struct.unpack_from("<H", self.data, reference + 4)
        check(1 <= length <= 1024, "the length of a definition")
        text = self.data[reference + 6 : reference + 6 + length]
        self.check_mac(OF_DEFINITION, reference, *self.piece(reference, 6 + length, "a definition"))
        try:
            return text.decode("utf-8", "strict")
        except UnicodeDecodeError:
            raise Damage("a string is not UTF-8") from None

    def frame(self, offset):
        """Returns the frame at an offset, or None where the frames end. Raises Damage if it is invalid."""
        head = self.data[offset : offset + HEADER]
        if len(head) < HEADER or not any(head):
            return None
        length, kind, flags, zero, base, count, synced, recorded, crc = struct.unpack("<IBBHQIIQI", head)
        check(crc == self.crc(offset, head[:32]), "CRC of a frame's header")
        start = HEADER + self.mac_length + (24 if flags & 1 else 0) + (4 if flags & 2 else 0)
        check(zero == 0 and flags & ~31 == 0, "an unknown flag of a frame")
        check(length % 8 == 0 and start + self.mac_length + 4 <= length <= FRAME_MAX, "the length of a frame")
        check(offset + length <= len(self.data), "a frame reaches past the file")
        crc_at = offset + length - 4
        last = crc_at - self.mac_length
        at = offset + start
        if flags & 2:
            at += self.u32(at - 4)
            check(at <= last, "definitions reach past their frame")
        covered = [self.data[offset:at]]
        under_mac = covered.copy()
        macs = [(OF_HEADER, offset, head[:32], self.data[offset + HEADER : offset + HEADER + self.mac_length])]
        body_start = at
        records = []
        lost = synced if flags & 8 else 0
        check(lost <= count, "the number of events without a record")
        if kind == EVENTS:
            for _ in range(count - lost):
                check(at + 45 <= last, "a record does not fit its frame")
                size = self.u32(at + 4)
                check(45 <= size <= last - at - self.mac_length, "the length of a record")
                record = self.data[at : at + size]
                macs.append((OF_RECORD, at, *self.piece(at, size, "a record")))
                under_mac.append(macs[-1][-1])
                covered.append(record[:4])
                records.append((at, record))
                at += size + self.mac_length
        covered.append(self.data[at:crc_at])
        macs.append((OF_FRAME, offset, b"".join(under_mac) + self.data[at:last], self.data[last:crc_at]))
        gone, frames = [], 1
        if flags & 8:
            check(kind == EVENTS, "remains in a frame of another kind")
            gone, frames, at = self.remains(offset, at, last, count, macs)
            check(len(gone) == lost, "the number of events without a record")
        forgetting = b""
        if flags & 4:
            size = self.u32(at) if at + 4 <= last else last
            check(kind == EVENTS and size <= last - at - 4, "the length of a forgetting")
            forgetting = self.data[at + 4 : at + 4 + size]
        check(kind != EVENTS or count > 0 or flags & 12, "a frame without events")
        check(self.u32(crc_at) == self.crc(offset, *covered), "CRC of a frame")
        for mac in macs:
            self.check_mac(*mac)
        if kind not in (EVENTS, SEAL) and kind & 0x80:
            raise Unknown(f"{self.name}: a frame of kind {kind:#x} at {offset}")
        body = self.data[body_start:last]
        fingerprint = head + self.data[crc_at : crc_at + 4]
        synced = 0 if flags & 8 else synced
        fields = (records, gone, frames, forgetting, body, crc_at + 4, fingerprint, bool(flags & 16))
        return Frame(offset, kind, base, count, synced, recorded, *fields)

    def remains(self, frame, at, last, count, macs):
        """What remains of events without a record: for each its index, whether it ends an append, and its link."""
        check(at + 12 <= last, "remains do not fit their frame")
        length, distance = struct.unpack_from("<II", self.data, at + 4)
        check(12 <= length <= last - at - self.mac_length and distance == at - frame, "the length of remains")
        macs.append((OF_STUBS, at, *self.piece(at, length, "remains")))
        fields = Cursor(self.data[at + 12 : at + length])
        frames = fields.varint()
        gone, ends, linked, named, derived = (sorted(read_positions(fields, count)) for _ in range(5))
        check(set(ends) | set(linked) | set(named) <= set(gone), "remains of events that are there")
        check(set(derived) <= set(named), "a derived id of an event without one")
        links = {place: fields.take(8) for place in gone}
        for place in linked:
            links[place] += fields.take(24)
        fields.take(8 * (len(named) + len(derived)))
        versions = [fields.varint() for _ in named]
        check(len(versions) == len(named) and fields.at == len(fields.data), "bytes after remains")
        ends = set(ends)
        gone = [(place, place in ends, links[place].ljust(32, b"\0")) for place in gone]
        return gone, frames, at + length + self.mac_length


def parse_record(segment, frame, at, record):
    """All fields of a record, its strings resolved."""
    fields = Cursor(record, 8)
    link = fields.take(32)
    (distance,) = struct.unpack("<I", fields.take(4))
    check(distance == at - frame.offset, "the distance of a record")
    flags = fields.u8()
    kind = flags >> 4 & 3
    check(kind < 3, "the flags of a record")
    entity, fact, scope, content_type = (segment.string(fields.varint(2**32 - 1)) for _ in range(4))
    check(entity and (fact or flags & REMOVED), "an event has no entity or no fact")
    version, back = fields.varint(), fields.varint()
    clock_length = fields.u8()
    check(clock_length <= 64, "the length of a clock")
    clock = fields.take(clock_length)
    id_ = fields.take(16)
    count = fields.u8() if flags & 8 else 0
    tags = [segment.string(fields.varint(2**32 - 1)) for _ in range(count)]
    raw = [tag.encode() for tag in tags]
    check(raw == sorted(set(raw)), "the order of tags")
    metadata = fields.take(fields.varint()) if kind else b""
    return {
        "version": version,
        "entity": entity,
        "fact": fact,
        "scope": scope,
        "clock": clock,
        "id": id_,
        "tags": tags,
        "recorded": frame.recorded,
        "content_type": content_type,
        "metadata_kind": kind,
        "metadata": metadata,
        "payload": record[fields.at :],
        "flags": flags,
        "is_estimated": frame.is_estimated,
        "back": back,
        "link": link,
    }


def read_positions(fields, end):
    """A set of positions below `end`."""
    positions, at = set(), 0
    for _ in range(fields.varint()):
        first = at + fields.varint()
        at = first + fields.varint() + 1
        check(at <= end, "a forgetting names an event of the future")
        positions.update(range(first, at))
    return positions


def digest(event):
    texts = [event[name].encode() for name in ("entity", "fact", "scope", "content_type")]
    out = struct.pack("<QQ16s", event["version"], event["recorded"], event["id"])
    out += b3(event["payload"])
    out += b3(event["metadata"]) if event["metadata_kind"] else bytes(32)
    out += bytes([event["metadata_kind"], len(event["tags"]), len(event["clock"]), 0])
    out += struct.pack("<4I", *map(len, texts)) + b"".join(texts) + event["clock"]
    for tag in event["tags"]:
        text = tag.encode()
        out += struct.pack("<I", len(text)) + text
    out += bytes(-len(out) % 64)
    return blake3(out, derive_key_context=CONTEXT).digest()


class Store:
    def __init__(self, directory, on_event, keys, outer_id=None, bucket=None):
        self.on_event, self.bucket = on_event, bucket
        self.store_id, self.generation, self.rows, self.state_file = read_manifest(directory)
        self.directory = directory
        self.keys = keys and Keys(keys, outer_id or self.store_id, 1 if outer_id else 0)
        # The watermarks of the protected segments, and the end of the segments before them.
        self.watermarks, self.legacy_end = [], 0
        self.next_position = 0
        self.recorded = 0
        # Positions that readers must leave out.
        self.hidden = set()
        self.expired = set()
        # Positions of stubs. Readers leave them out too.
        self.lost = set()
        # By position: the version, entity and link of each event that has no successor in its entity yet. For
        # events without a record, only the link is known.
        self.heads = {}
        self.counts = dict.fromkeys(
            ("segments", "spares", "seals", "frames", "appends", "events", "entities", "hidden events", "payload bytes", "torn bytes"), 0
        )

    def run(self):
        log_index, sealed, before = 0, True, 0
        for nth, (number, generation) in enumerate(self.rows):
            name = f"{number:010}.seg" if generation == 1 else f"{number:010}.{generation}.seg"
            path = os.path.join(self.directory, "segments", name)
            path = next((path + ending for ending in ("", ".zst", ".cold") if os.path.exists(path + ending)), path)
            last = nth == len(self.rows) - 1
            if last and nth > 0 and not os.path.exists(path):
                self.counts["spares"] += 1
                continue
            segment = Segment(path, self.store_id, number, generation, self.keys, self.bucket)
            if segment.spare:
                check(last and nth > 0, f"{name}: the header page is empty")
                self.counts["spares"] += 1
                continue
            check(sealed, f"{name}: its predecessor has no seal")
            check(segment.first_number == before + 1, f"{name}: a segment before it is missing")
            before = number
            check(segment.base == self.next_position, f"{name}: base position")
            check(segment.base_log_index == log_index, f"{name}: base log index")
            frames, sealed = self.read_segment(segment)
            log_index += frames + 1
            self.counts["segments"] += 1
            if segment.mac_length:
                self.watermarks.append(segment.watermark)
            else:
                check(not self.watermarks, f"{name}: no MACs after a protected segment")
                self.legacy_end = self.next_position
        if self.keys:
            if not self.watermarks or self.legacy_end > min(self.watermarks):
                raise Tampered("events above the watermark have no MACs")
            self.counts["authenticated events"] = self.next_position - self.legacy_end

    def check_state_log(self, keys):
        path = os.path.join(self.directory, "state", self.state_file)
        if not os.path.exists(path) or (self.state_file == "NEXT" and os.path.getsize(path) == 0):
            return
        with open(path, "rb") as file:
            data = file.read()
        check(len(data) == 60 and zlib.crc32(data[:-4]) == struct.unpack("<I", data[-4:])[0], f"{self.state_file}: CRC")
        (number,) = struct.unpack_from("<Q", data, 32)
        state = Store(os.path.join(self.directory, "state", f"{number:010}"), lambda *event: None, keys, self.store_id)
        state.run()
        check(state.legacy_end == 0, "values have no MACs")
        self.counts["authenticated values"] = state.next_position

    def read_segment(self, segment):
        at, frames, synced = PAGE, 0, 0
        running = segment.running
        while True:
            try:
                frame = segment.frame(at)
                if frame is not None:
                    check(frame.base == self.next_position, "positions do not follow")
            except Damage as damage:
                self.torn(segment, at, synced, damage)
                return frames, False
            if frame is None:
                self.torn(segment, at, synced, "zeros where a frame is expected")
                return frames, False
            check(frame.synced <= at, f"{segment.name}: synced lies ahead of the frame at {at}")
            check(frame.recorded >= self.recorded, f"{segment.name}: the recorded time decreases at {at}")
            self.recorded = frame.recorded
            synced = max(synced, frame.synced)
            at = frame.end
            if frame.kind == SEAL:
                self.check_seal(segment, frame, frames, running)
                check(not any(segment.data[at:]), f"{segment.name}: bytes behind the seal")
                self.counts["seals"] += 1
                return frames, True
            if frame.kind == EVENTS:
                self.forget(frame)
                self.events(segment, frame)
            running = b3(running + frame.fingerprint)
            frames += frame.frames
            self.counts["frames"] += 1

    def torn(self, segment, at, synced, reason):
        """Bytes after the last whole frame: torn if nothing proves that they were synced."""
        rest = segment.data[at:].rstrip(b"\0")
        if not rest:
            check(synced <= at, f"{segment.name}: the log ends before what was synced")
            return
        for offset in range(at + 8, at + len(rest), 8):
            try:
                frame = segment.frame(offset)
            except Damage:
                continue
            if frame is not None:
                synced = max(synced, frame.synced)
        check(synced <= at, f"{segment.name}, offset {at}: {reason}, though bytes up to {synced} were synced")
        self.counts["torn bytes"] += len(rest)

    def check_seal(self, segment, frame, frames, running):
        events, next_position, sealed_frames, hash_ = struct.unpack_from("<QQQ32s", frame.body)
        check(events == self.next_position - segment.base, f"{segment.name}: events of the seal")
        check(next_position == self.next_position, f"{segment.name}: position of the seal")
        check(sealed_frames == frames, f"{segment.name}: frames of the seal")
        check(hash_ == running, f"{segment.name}: running hash of the seal")

    def events(self, segment, frame):
        gone = {frame.base + place: (ends, link) for place, ends, link in frame.gone}
        records, ends = iter(frame.records), True
        for position in range(frame.base, frame.base + frame.count):
            if position in gone:
                ends, link = gone[position]
                self.heads[position] = (None, None, link)
                self.note_loss(position, link)
                self.counts["events"] += 1
                self.counts["appends"] += ends
                self.next_position += 1
                continue
            at, record = next(records)
            ends = record[44] & 1
            try:
                self.event(parse_record(segment, frame, at, record))
            except Damage as damage:
                raise Damage(f"{segment.name}, record at {at}: {damage}") from None
        check(ends, f"{segment.name}: a frame ends within an append")

    def note_loss(self, position, link):
        if link == LOST_LINK:
            self.lost.add(position)
            self.counts["lost events"] = len(self.lost)

    def forget(self, frame):
        if not frame.forgetting:
            return
        fields = Cursor(frame.forgetting, 17)
        events, _entities = fields.varint(), fields.varint()
        positions, _emptied = (read_positions(fields, frame.base) for _ in range(2))
        kind = frame.forgetting[0]
        is_redaction = kind in (3, 4, 6, 7)
        for _ in range(fields.varint() if is_redaction else 0):
            field = fields.u8() if kind >= 6 else 0
            check(field <= 3, "the kind of a redacted field")
            if field in (0, 3):
                fields.take(*struct.unpack("<I", fields.take(4)))
            elif field == 1:
                fields.take(16)
        if kind == 5:
            fields.take(*struct.unpack("<I", fields.take(4)))
            self.expired |= positions
        check(fields.at == len(frame.forgetting), "a forgetting")
        before = len(self.hidden)
        unseen = len(positions & self.lost)
        check(1 <= kind <= 7, "the kind of a forgetting")
        if is_redaction:
            return
        self.hidden = self.hidden - (positions - self.expired) if kind == 2 else self.hidden | positions
        # It counts a lost event only if that was lost later.
        changed = abs(len(self.hidden) - before)
        check(changed - unseen <= events <= changed, "the number of events of a forgetting")
        self.counts["hidden events"] = len(self.hidden)

    def event(self, event):
        position = self.next_position
        version, back = event["version"], event["back"]
        before = self.heads.pop(position - back, None) if back else (-1, event["entity"], bytes(32))
        if event["link"] == LOST_LINK:
            before = (None, None, bytes(32))
            self.note_loss(position, LOST_LINK)
        check(before is not None, "back leads elsewhere")
        check(before[0] in (None, version - 1), "a version does not follow the one before it")
        names = {before[1] or event["entity"], event["entity"]}
        check(len(names) == 1 or any(name.endswith("*") for name in names), "back leads to another entity")
        check(max(position, version) <= POSITION_MAX, "a position or version is too large")
        own = digest(event)
        is_cut = any(before[2]) and not any(before[2][8:])
        if not event["flags"] & (REDACTED | REMOVED) and not is_cut and not event["is_estimated"]:
            check(event["link"] == b3(before[2] + own), "the link does not match")
        self.heads[position] = (version, event["entity"], event["link"])
        self.counts["events"] += 1
        self.counts["entities"] += version == 0
        self.counts["appends"] += event["flags"] & 1
        self.counts["payload bytes"] += len(event["payload"])
        if not event["flags"] & REMOVED:
            self.on_event(position, event, own, before[2])
        self.next_position += 1


def plain(position, event, own, previous):
    """An event as __test__/fixtures/ has it."""
    payload = event["payload"]
    id_ = event["id"].hex()
    return {
        "position": position,
        "version": event["version"],
        "entity": event["entity"],
        "fact": event["fact"],
        "scope": event["scope"],
        "clock": event["clock"].hex(),
        "id": "-".join([id_[:8], id_[8:12], id_[12:16], id_[16:20], id_[20:]]),
        "tags": event["tags"],
        "recordedAtUs": event["recorded"],
        "contentType": event["content_type"],
        "metadataKind": METADATA_KINDS[event["metadata_kind"]],
        "metadata": event["metadata"].hex(),
        "payloadBytes": len(payload),
        "payload": payload.hex() if len(payload) <= 256 else None,
        "payloadHash": b3(payload).hex(),
        "digest": own.hex(),
        "previousLink": previous.hex(),
        "link": event["link"].hex(),
    }


def write_events(events):
    """JSON with one field a line."""
    print("[")
    for nth, event in enumerate(events):
        fields = ",\n".join(f'    "{name}": {json.dumps(value, ensure_ascii=False)}' for name, value in event.items())
        print("  {\n" + fields + "\n  }" + ("," if nth < len(events) - 1 else ""))
    print("]")


def read_keys(path):
    with open(path, encoding="ascii") as file:
        keys = [base64.b64decode(key) for key in file.read().split()]
    if not keys or any(len(key) != 32 for key in keys):
        raise Unknown(f"{path} must have keys of 32 bytes")
    return keys


def main(arguments):
    as_json = "--events" in arguments
    paths = [argument for argument in arguments if not argument.startswith("--")]
    if len(paths) != 1:
        print(__doc__.strip(), file=sys.stderr)
        return 2
    events = []
    try:
        keys = [key for argument in arguments if argument.startswith("--keys=") for key in read_keys(argument[7:])]
        on_event = (lambda *event: events.append(plain(*event))) if as_json else (lambda *event: None)
        bucket = next((argument[9:] for argument in arguments if argument.startswith("--bucket=")), None)
        store = Store(paths[0], on_event, keys, bucket=bucket)
        store.run()
        if keys:
            store.check_state_log(keys)
    except (Unknown, FileNotFoundError) as reason:
        print(f"not readable: {reason}", file=sys.stderr)
        return 2
    except (Damage, Tampered) as reason:
        print(f"damaged: {reason}", file=sys.stderr)
        return 1
    if as_json:
        write_events(events)
        return 0
    print(f"store {store.store_id.hex()}, manifest generation {store.generation}")
    for name, count in store.counts.items():
        print(f"{count:>12} {name}")
    print(f"every CRC, {'MAC, ' if keys else ''}digest, link and seal holds")
    if store.watermarks and not keys:
        print("the store is protected, but no MAC was checked")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
