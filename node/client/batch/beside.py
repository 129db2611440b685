"""Processes beside this one that examine small images: threads would wait for each other's interpreter.

Each takes paths of files from its standard input and answers with what is registered of each. It refuses nothing: such an
image is examined again by whoever asked, and so is everything when it fails. It ends with its standard input, so also
when its parent dies in whatever way.
"""

from __future__ import annotations

import os
import signal
import struct
import subprocess
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import IO, Final, cast

from ....consensus.base.hashing import HASH_BYTES
from ....media.files.source import Source
from .examining import ImageFacts, examine_names
from .listed import ListedImages
from .source import BatchRejected

PROGRAM: Final = (
    "import os, sys; answers = os.dup(1); os.dup2(2, 1); sys.path[:] = sys.argv[1:]; "
    f"from {__name__} import main; main(answers)"
)
"""It imports everything from where its parent does, and what a package prints is no answer."""

LENGTH: Final = struct.Struct(">I")
"""Before the paths of a group, which have a zero between them: how many bytes they take."""
FACTS: Final = struct.Struct(f">{HASH_BYTES}s{HASH_BYTES}s{HASH_BYTES}sIIQ16s")
"""Of one image: hashes of pixels and file, look, width, height, size and media type; a width of 0 when it was refused."""
REFUSED: Final = bytes(FACTS.size)


class ProcessBeside:
    """One such process, which examines a group at a time."""

    def __init__(self) -> None:
        """Start it; OSError when that fails."""
        self.process = subprocess.Popen(
            [sys.executable, "-S", "-P", "-c", PROGRAM, *sys.path],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
        )
        self._requests = cast("IO[bytes]", self.process.stdin)
        self._answers = cast("IO[bytes]", self.process.stdout)

    @property
    def is_alive(self) -> bool:
        """Tell whether it can be asked."""
        return self.process.poll() is None

    def examine(self, source: Source, names: Sequence[str]) -> list[ImageFacts | BatchRejected]:
        """Return what is known of each image, in order; they are files on the disk."""
        answer = self._ask(b"\0".join(os.fsencode(source.describe(name)) for name in names))
        if len(answer) != FACTS.size * len(names):
            return examine_names(source, names)
        facts = map(_unpacked, names, FACTS.iter_unpack(answer))
        return [
            found if found.width else examine_names(source, [name])[0]
            for name, found in zip(names, facts, strict=True)
        ]

    def _ask(self, paths: bytes) -> bytes:
        """Return the answer to a group, or less of it when the process is gone."""
        try:
            self._requests.write(LENGTH.pack(len(paths)) + paths)
            self._requests.flush()
        except OSError:
            return b""
        return self._answers.read(FACTS.size * (paths.count(b"\0") + 1))

    def close(self) -> None:
        """End it."""
        self.process.kill()
        with suppress(OSError):  # what was not written any more
            self.process.communicate()


def can_start() -> bool:
    """Tell whether this program is Python itself: one that embeds it would be started anew."""
    return Path(sys.executable or "").name.startswith("python")


def _packed(found: ImageFacts | BatchRejected) -> bytes:
    if isinstance(found, BatchRejected) or found.watermark or found.model or found.disclosures:
        return REFUSED  # the parent examines these again
    return FACTS.pack(
        *(found.pixel_hash, found.file_hash, found.look),
        *(found.width, found.height, found.size_bytes),
        found.media_type.encode(),
    )


def _unpacked(name: str, values: tuple[bytes, bytes, bytes, int, int, int, bytes]) -> ImageFacts:
    pixels, file, look, width, height, size, media_type = values
    return ImageFacts(
        name=name,
        pixel_hash=pixels,
        file_hash=file,
        look=look,
        width=width,
        height=height,
        size_bytes=size,
        media_type=media_type.rstrip(b"\0").decode(),
    )


def main(descriptor: int) -> None:
    """Examine groups until the standard input ends; the answers go to a descriptor."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # its parent decides
    requests = sys.stdin.buffer
    with open(descriptor, "wb") as answers:
        while length := requests.read(LENGTH.size):
            paths = requests.read(*LENGTH.unpack(length)).split(b"\0")
            source = ListedImages([Path(os.fsdecode(path)) for path in paths])
            answers.write(b"".join(map(_packed, examine_names(source, source.names))))
            answers.flush()
