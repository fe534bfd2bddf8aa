"""Reads just enough of a data directory to prove that a scene has a record (see docs/internals/STORAGE.md)."""

import re
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

# The positions of variants in the enums `Record` and `Continuation`, which postcard writes first.
SESSION, JOB, CONTINUATION, RULES = 3, 4, 5, 8
OVERRUN_CUT, POOL_CLOCK, ACCOUNT, COLD_BYTES, PATTERN_PAUSES = 21, 22, 23, 24, 25
ABANDON = 7
# The same for `Part`, `OperatorAction` and `Action`.
OPERATOR, OPERATOR_IF, OPERATOR_BY, END_OVERRUNS, DETACH_SESSIONS = 11, 12, 16, 17, 18
OPERATOR_RELEASE, PAUSE_NEW, RAISE_IDS = 9, 10, 11
DETACH, DISCONNECT, GIVE_BACK = 16, 26, 27
# The same for `FailureCause`.
TOO_MANY_DELIVERIES, BURIED = 3, 4
# The first byte of the queue's records in a checkpoint. The others list its run files.
OF_QUEUE = 1
# The kind of a log record that has an entry.
ENTRY = 1
# A pattern for any number in postcard.
ANY_NUMBER = rb"[\x80-\xff]*[\x00-\x7f]"
FOOTER_BYTES = 48


class Entry(NamedTuple):
    index: int
    has_sum: bool
    payload: bytes


def newest_checkpoint(data: Path) -> list[bytes]:
    """The queue's records in the checkpoint from which a server would start; none without a checkpoint."""
    file = newest_checkpoint_file(data)
    return [record[1:] for record in read_checkpoint(file)[0] if record[0] == OF_QUEUE] if file else []


def checkpoint_records(data: Path, variant: int) -> list[bytes]:
    """Those of one variant, without its number."""
    return [record[1:] for record in newest_checkpoint(data) if record[0] == variant]


def checkpoint_has_failure(data: Path, origin: str, cause: int) -> bool:
    return any(string(origin) + bytes([cause]) in job for job in checkpoint_records(data, JOB))


def newest_checkpoint_file(data: Path) -> Path | None:
    return max((data / "checkpoints").glob("checkpoint-*[0-9]"), key=number_in_name, default=None)


def read_checkpoint(file: Path) -> tuple[list[bytes], bytes]:
    """All records, and the bytes that follow the footer."""
    contents, records = file.read_bytes(), []
    at = 48 + number(contents, 40)
    while contents.startswith(b"blk1", at):
        count, at = number(contents, at + 20), at + 24
        for _ in range(count):
            end = at + 4 + number(contents, at)
            records.append(contents[at + 4 : end])
            at = end
    assert contents.startswith(b"beanfoot", at), file
    return records, contents[at + FOOTER_BYTES :]


def replayed_entries(data: Path) -> Iterator[Entry]:
    """The entries of the log that follow the newest checkpoint."""
    checkpoint = newest_checkpoint_file(data)
    applied = number_in_name(checkpoint) if checkpoint else -1
    for segment in sorted((data / "wal").glob("log-*[0-9]"), key=number_in_name):
        contents, at = segment.read_bytes(), 128
        while contents.startswith(b"rec1", at):
            kind, length, owner, payload_sum, index = struct.unpack_from("<8xIIQ20xI16xQ", contents, at)
            # A recycled segment ends with records of its former number.
            if owner != number_in_name(segment):
                break
            if kind == ENTRY and index > applied:
                yield Entry(index, payload_sum != 0, contents[at + 72 : at + 72 + length])
            at += 72 + length + -length % 8


def log_has(data: Path, *pieces: bytes | int) -> bool:
    """Whether a replayed entry has these pieces in a row. Each is a regular expression, or a number in postcard."""
    pattern = b"".join(it if isinstance(it, bytes) else re.escape(varint(it)) for it in pieces)
    return any(re.search(pattern, entry.payload, re.DOTALL) for entry in replayed_entries(data))


def log_has_action(data: Path, action: int, *fields: bytes | int) -> bool:
    """Whether a replayed entry has this action of an operator, with these first fields."""
    return any(log_has(data, part, ANY_NUMBER, action, *fields) for part in (OPERATOR, OPERATOR_IF, OPERATOR_BY))


def varint(value: int) -> bytes:
    return bytes([value]) if value < 0x80 else bytes([value & 0x7F | 0x80]) + varint(value >> 7)


def first_numbers(record: bytes, count: int) -> list[int]:
    """The numbers with which a record in postcard begins."""
    encoded = re.findall(ANY_NUMBER, record)[:count]
    return [sum((byte & 0x7F) << 7 * at for at, byte in enumerate(it)) for it in encoded]


def string(text: str) -> bytes:
    return varint(len(text)) + text.encode()


def number(contents: bytes, at: int) -> int:
    return struct.unpack_from("<I", contents, at)[0]


def number_in_name(file: Path) -> int:
    return int(file.name.split("-")[1])
