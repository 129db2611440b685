"""A download gives the right bytes whatever the peer refuses, and finds the replies that no honest peer sends."""

import random
from collections import deque

import pytest

from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.hashing import sha256
from facechain.node.sync.set_download import BUFFER_BYTES, SetDownload, SoughtFile
from facechain.node.wire.limits import MAX_FILE_CHUNK_BYTES as CHUNK
from facechain.node.wire.messages import IMAGES, SetFiles

LIMIT = 2 * BUFFER_BYTES


def reply(*sizes, data=b""):
    return SetFiles(sizes=tuple(size.to_bytes(4, "big") for size in sizes), data=data)


def answer(request, files):
    """Answer as docs/wire.md says."""
    first, *others = (files.get(digest, b"") for digest in request.files)
    sizes, data = [len(first)], first[request.start : request.start + CHUNK]
    for file in others:
        if len(data) + len(file) > CHUNK:
            break
        sizes.append(len(file))
        data += file
    return reply(*sizes, data=data)


def download_of(*files):
    return SetDownload(IMAGES, files, image_bytes_max=LIMIT)


@pytest.mark.parametrize("seed", range(12))
def test_files_arrive_despite_refusals_and_interruptions(seed):
    draw = random.Random(seed)
    sizes = [1, CHUNK - 1, CHUNK, CHUNK + 1, 3 * CHUNK, BUFFER_BYTES + 5, *draw.sample(range(2, 40_000), 40)]
    draw.shuffle(sizes)
    files = {sha256(data): data for data in map(draw.randbytes, sizes)}
    is_signed, disk = seed % 2, dict.fromkeys(files, b"")

    def store(pieces):
        for piece in pieces:
            assert piece.offset <= len(disk[piece.digest])
            assert len(piece.data) < BUFFER_BYTES + CHUNK
            disk[piece.digest] = disk[piece.digest][: piece.offset] + piece.data

    for _turn in range(60):
        download = download_of(
            *(
                SoughtFile(digest=name, size_bytes=len(data) * is_signed, received_bytes=len(disk[name]))
                for name, data in files.items()
                if disk[name] != data
            )
        )
        asked = deque()
        for _reply in range(draw.randint(1, 40)):
            while len(asked) < draw.randint(1, 12) and (request := download.next_request()):
                asked.append(request)
            if asked:
                request = asked.popleft()
                store(download.on_reply(request, reply() if draw.random() < 0.2 else answer(request, files)))
        store(download.take_unfinished())
        assert not download.lacking
    assert disk == files


@pytest.mark.parametrize(
    "wrong",
    [
        reply(3, data=b"two"),
        reply(3, data=b"on"),
        reply(3, 0, data=b"one"),
        reply(data=b"one"),
        reply(0, data=b"1"),
    ],
    ids=["other bytes", "too short", "too many sizes", "data without a size", "data of a missing file"],
)
def test_reply_that_breaks_the_protocol_is_refused(wrong):
    download = download_of(SoughtFile(digest=sha256(b"one")))
    with pytest.raises(DecodeError):
        download.on_reply(download.next_request(), wrong)


@pytest.mark.parametrize("signed, stated", [(5, CHUNK + 1), (2 * CHUNK, 3 * CHUNK), (0, LIMIT + 1)])
def test_file_of_another_size_counts_as_lacking(signed, stated):
    download = download_of(SoughtFile(digest=sha256(b"one"), size_bytes=signed))
    assert download.on_reply(download.next_request(), reply(stated, data=bytes(CHUNK))) == []
    assert (download.lacking, download.has_oversized) == ({sha256(b"one")}, not signed)
    assert (download.next_request(), download.take_unfinished()) == (None, [])


def test_image_starts_again_if_more_is_on_disk_than_it_has():
    files = {sha256(b"one"): b"one"}
    download = download_of(SoughtFile(digest=sha256(b"one"), received_bytes=CHUNK))
    request = download.next_request()
    assert (request.start, download.on_reply(request, answer(request, files))) == (CHUNK, [])
    request = download.next_request()
    assert [piece.data for piece in download.on_reply(request, answer(request, files))] == [b"one"]
