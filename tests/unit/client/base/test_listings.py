"""A listing ends with an error when the node's pages make no progress."""

import pytest
from aiohttp import web

from facechain.client.base.low_level_client import NodeApi
from facechain.client.base.responses import NoProgressError

BATCH = bytes(32)
REQUESTS_MAX = 10


def images(indices, following, record_count=6):
    hashes = {"pixel_hash": BATCH.hex(), "file_hash": BATCH.hex()}
    listed = [{"index": index, **hashes, "held": True, "result": "verified"} for index in indices]
    return {"images": listed, "next_first": following, "record_count": record_count}


def stages(heights, following, ids=None):
    same = {"step": "training", "author": BATCH.hex(), "time_ms": 0, "result": "verified"}
    pairs = zip(ids or heights, heights, strict=True)
    return {
        "stages": [{"id": f"{n:064x}", "height": height, **same} for n, height in pairs],
        "next_before": following,
    }


@pytest.fixture
def listed(serve):
    """Return a function that reads a listing from a server whose n-th answer is `page(n)`."""

    async def read(page, listing):
        numbers = iter(range(REQUESTS_MAX))

        async def answer(_):
            return web.json_response(page(next(numbers)))

        async with NodeApi(await serve(answer)) as api:
            return [item async for item in listing(api)]

    return read


async def test_pages_that_advance_are_read_to_their_end(listed):
    pages = [images([0, 2], 3), images([3], 5), images([5], None)]
    found = await listed(pages.__getitem__, lambda api: api.batch_images(BATCH, record_count=6))
    assert [image.index for image in found] == [0, 2, 3, 5]
    pages = [stages([9, 7], 7), stages([6, 5], 5, ids=[7, 5]), stages([], None)]
    found = await listed(pages.__getitem__, lambda api: api.steps(pages_max=3))
    assert [step.height for step in found] == [9, 7, 6, 5]


@pytest.mark.parametrize(
    "page",
    [
        pytest.param(lambda _: images([0, 1], 2), id="same page"),
        pytest.param(lambda n: images([0], n + 1), id="same images with a rising cursor"),
        pytest.param(lambda n: images([n % 2], (n + 1) % 2), id="cycle"),
        pytest.param(lambda n: images([], n + 1), id="empty pages"),
        pytest.param(lambda n: images([n], n + 1, record_count=n + 3), id="growing batch"),
    ],
)
async def test_images_without_progress_are_refused(listed, page):
    with pytest.raises(NoProgressError, match=r"list of the images of batch .* ask another node"):
        await listed(page, lambda api: api.batch_images(BATCH))


async def test_no_more_images_are_read_than_the_caller_knows_of(listed):
    with pytest.raises(NoProgressError, match="of 3 in all"):
        await listed(lambda n: images([n], n + 1, 2**20), lambda api: api.batch_images(BATCH, record_count=3))


@pytest.mark.parametrize(
    "page",
    [
        pytest.param(lambda _: stages([9], 9), id="same page"),
        pytest.param(lambda n: stages([99 - n], 99 - n, ids=[1]), id="same entry in ever lower blocks"),
        pytest.param(lambda n: stages([9 - n % 2], 9 - n % 2, ids=[n]), id="cycle"),
        pytest.param(lambda n: stages([9], 10, ids=[n]), id="cursor above the page"),
        pytest.param(lambda n: stages([], 99 - n), id="empty pages"),
    ],
)
async def test_stages_without_progress_are_refused(listed, page):
    with pytest.raises(NoProgressError, match="list of batches and stages"):
        await listed(page, lambda api: api.steps())


async def test_invented_stages_end_at_the_limit_of_the_caller(listed):
    with pytest.raises(NoProgressError, match="at most 5 pages"):
        await listed(lambda n: stages([2**60 - n], 2**60 - n), lambda api: api.steps(pages_max=5))
