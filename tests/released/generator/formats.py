"""Reads just enough of a data directory to prove that a scene has a record (see docs/internals/STORAGE.md)."""

import struct
from pathlib import Path

# The positions of variants in the enums `Record`, `Continuation` and `Part`, which postcard writes first.
CONTINUATION, OVERRUN_CUT = 5, 21
ABANDON = 7
END_OVERRUNS = 17
# The first byte of the queue's records in a checkpoint. The others list its run files.
OF_QUEUE = 1


def newest_checkpoint(data: Path) -> list[bytes]:
    """The queue's records in the checkpoint from which a server would start; none without a checkpoint."""
    files = (data / "checkpoints").glob("checkpoint-*[0-9]")
    newest = max(files, key=lambda file: int(file.name.split("-")[1]), default=None)
    if newest is None:
        return []
    contents, records = newest.read_bytes(), []
    at = 48 + number(contents, 40)
    while contents.startswith(b"blk1", at):
        count, at = number(contents, at + 20), at + 24
        for _ in range(count):
            end = at + 4 + number(contents, at)
            records.append(contents[at + 4 : end])
            at = end
    assert contents.startswith(b"beanfoot", at), newest
    return [record[1:] for record in records if record[0] == OF_QUEUE]


def log_has(data: Path, text: bytes) -> bool:
    return any(text in segment.read_bytes() for segment in (data / "wal").glob("log-*"))


def number(contents: bytes, at: int) -> int:
    return struct.unpack_from("<I", contents, at)[0]
