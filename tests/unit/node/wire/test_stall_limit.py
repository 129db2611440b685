"""The limit on a transfer does not outlive it."""

import gc
import io
import weakref

from facechain.node.wire.stall_limit import stall_limit


async def test_a_transferred_body_is_freed_without_the_cycle_collector():
    body = io.BytesIO()
    left = weakref.ref(body)
    gc.disable()
    try:
        async with stall_limit(60, body.tell):
            del body
        assert left() is None
    finally:
        gc.enable()
