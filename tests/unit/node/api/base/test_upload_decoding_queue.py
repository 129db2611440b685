"""How many uploaded images are decoded at a time, and who is sent away."""

import asyncio
import struct
import threading
from collections.abc import Iterator

import numpy as np
import pytest

from facechain.node.api.base.error_responses import ApiProblem
from facechain.node.api.base.upload_decoding_queue import UploadDecoder
from support.image_files import png_of

SMALL = png_of(np.zeros((1, 1, 3), np.uint8))
LARGE = SMALL[:16] + struct.pack(">II", 6_000, 4_000) + SMALL[24:]


@pytest.fixture
def impatient() -> Iterator[UploadDecoder]:
    uploads = UploadDecoder(wait_seconds=0, held_bytes_max=1_000)
    yield uploads
    uploads.close()


async def test_work_leaves_the_event_loop_and_everybody_gets_a_turn() -> None:
    uploads, pair = UploadDecoder(), threading.Barrier(2, timeout=30)

    def work(_data: bytes) -> threading.Thread:
        pair.wait()
        return threading.current_thread()

    threads = await asyncio.gather(*(uploads.run(SMALL, work) for _ in range(8)))
    uploads.close()
    assert len(set(threads) - {threading.current_thread()}) == 2


async def test_a_third_upload_waits_and_is_told_to_come_back(impatient: UploadDecoder) -> None:
    async with impatient.turn(SMALL), impatient.turn(b"no image"):
        with pytest.raises(ApiProblem, match="waited for") as caught:
            await impatient.run(SMALL, len)
    assert (caught.value.status, caught.value.code) == (503, "busy")
    assert "Retry-After" in caught.value.headers
    assert await impatient.run(SMALL, len) == len(SMALL)


async def test_a_large_image_holds_up_other_large_ones_only(impatient: UploadDecoder) -> None:
    async with impatient.turn(LARGE):
        with pytest.raises(ApiProblem, match="waited for"):
            await impatient.run(LARGE, len)
        assert await impatient.run(SMALL, len) == len(SMALL)
    assert await impatient.run(LARGE, len) == len(LARGE)


async def test_waiting_bytes_are_bounded_and_given_back_after_an_error(impatient: UploadDecoder) -> None:
    async with impatient.turn(bytes(600)):
        with pytest.raises(ApiProblem, match="1000 bytes"):
            await impatient.run(bytes(600), len)
    for _ in range(3):
        with pytest.raises(ValueError, match="invalid literal"):
            await impatient.run(bytes(600), int)
