"""Sizes the pool of workers that encode and describe generated images, and the pieces that it works on."""

from contextlib import closing
from typing import Final

from facechain.gan.real_faces.datasets import Pixels
from facechain.system.resources import spare_memory_bytes, usable_cores
from facechain.system.workers.worker_calls import WorkerCalls

from .call_memory import calls_that_fit

PIECE_PIXELS: Final = 8 * 128 * 128
"""About how many pixels a worker gets at a time. Encoding them takes far longer than sending them."""
FEATURE_PIXELS: Final = 8 * PIECE_PIXELS
"""Workers describe faces in larger pieces than they encode, because the network is sent with each."""
WORKER_BYTES: Final = 160 * 2**20
WORKER_PIXEL_BYTES: Final = 128
"""The memory that is set aside for a worker: `WORKER_BYTES`, and this much for each pixel of one image."""


def open_workers(image_pixels: int) -> closing[WorkerCalls]:
    """Provide a pool with a worker for each usable core, or fewer if images of this size would exhaust the memory."""
    worker_bytes = WORKER_BYTES + WORKER_PIXEL_BYTES * image_pixels
    fitting = calls_that_fit(call_bytes=worker_bytes, spare_bytes=spare_memory_bytes())
    return closing(WorkerCalls(min(usable_cores(), fitting)))


def pieces(images: Pixels, pixels: int = PIECE_PIXELS) -> list[Pixels]:
    """Divide images (N, H, W, 3) into consecutive views of about this many pixels."""
    step = max(1, pixels // (images.shape[1] * images.shape[2]))
    return [images[start : start + step] for start in range(0, len(images), step)]
