"""A repeated request about a batch looks at none of its images, and still shows every change."""

import json
import threading
from collections import Counter
from dataclasses import replace

import pytest

from facechain.consensus.base.hashing import sha256
from facechain.consensus.enums_and_permissions import Role
from facechain.consensus.payloads import Retract
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.image_store.storage.operator_hidden import hide, show_again
from facechain.node.index.chain_index import ChainReader
from support import mirrors
from support.chain import ADMIN, STRANGER, SUBMITTER
from support.file_requests import ask, offer
from support.mirrors import PICTURES, TABLE, publish
from support.statements import revoke

authors, lab = mirrors.authors, mirrors.lab


@pytest.fixture(autouse=True)
def no_background_count(monkeypatch):
    monkeypatch.setattr("facechain.node.image_store.exchange.upkeep.POLL_SECONDS", 3_600)


@pytest.fixture
def looks(monkeypatch):
    """Counts the calls that concern a single image."""
    calls = Counter()

    def count(owner, name):
        function = getattr(owner, name)

        def counting(*arguments, **options):
            calls[name] += 1
            return function(*arguments, **options)

        monkeypatch.setattr(owner, name, counting)

    count(ChainReader, "claims_of_pixels")
    count(ImageFileStore, "holds")
    count(ImageFileStore, "get")
    return calls


async def uploaded(lab, authors, pictures):
    batch = authors.batch(SUBMITTER, pictures)
    await authors.mine(lab, batch)
    assert {await offer(lab, picture) for picture in pictures} == {200}
    return batch


def withdrawal(authors, batch, record):
    return authors.builder.statement(SUBMITTER, Retract(target=batch.id, record=record, reason=""))


@pytest.mark.parametrize(
    "route", ["/v1/batches/ID/withdrawals", "/v1/batches/ID/metadata.jsonl", "/v1/datasets?limit=100"]
)
async def test_repeated_request_looks_at_no_image_even_after_a_block(lab, authors, looks, route):
    batch = await uploaded(lab, authors, PICTURES)
    await authors.mine(lab, withdrawal(authors, batch, 1))
    route = route.replace("ID", batch.id.hex())
    looks.clear()
    first = await ask(lab, route)
    assert (first[0], looks.total() >= len(PICTURES)) == (200, True)
    looks.clear()
    assert await ask(lab, route) == first
    await authors.mine(lab)
    assert (await ask(lab, route))[0] == 200
    assert not looks


@pytest.mark.parametrize("route", ["/v1/batches/ID/withdrawals", "/v1/datasets?limit=100"])
async def test_repeated_request_does_not_read_a_large_block_again(lab, authors, monkeypatch, route):
    batch, read, body = authors.builder.batch(SUBMITTER, 1_500), [], ChainReader.body
    await authors.mine(lab, batch)
    await lab.node.hub.images.upkeep.count()
    route = route.replace("ID", batch.id.hex())
    first = await ask(lab, route)

    def noting(chain, block_hash):
        read.append(threading.current_thread().name)
        return body(chain, block_hash)

    monkeypatch.setattr(ChainReader, "body", noting)
    assert await ask(lab, route) == first
    assert not [name for name in read if name.startswith("api-read") and "upkeep" not in name]


@pytest.mark.parametrize("has_list", [False, True])
async def test_cached_answers_follow_removals_in_this_and_other_batches(lab, authors, has_list):
    older = await uploaded(lab, authors, PICTURES[:2])
    batch = await (publish(lab, authors, PICTURES, TABLE) if has_list else uploaded(lab, authors, PICTURES))

    async def answers():
        removed = json.loads((await ask(lab, f"/v1/batches/{batch.id.hex()}/withdrawals"))[1])
        table = (await ask(lab, f"/v1/batches/{batch.id.hex()}/metadata.jsonl"))[1]
        return removed["withdrawn"], removed["erased"], len(table.splitlines())

    assert await answers() == ([], [], 8)
    await authors.mine(lab, withdrawal(authors, older, 0))
    assert await answers() == ([0], [], 7)
    await authors.mine(lab, authors.erasure(SUBMITTER, older))
    assert await answers() == ([0], [0, 1], 6)
    await authors.mine(lab, withdrawal(authors, batch, 5))
    assert await answers() == ([0, 5], [0, 1], 5)
    hide(lab.node.config.layout.hidden_pictures, PICTURES[7].file_hash)
    assert await answers() == ([0, 5], [0, 1], 4)


async def test_cached_withdrawals_follow_a_dispute_of_a_withdrawn_batch_and_a_reorganisation(lab, authors):
    thiefs = authors.batch(STRANGER, PICTURES[:1])
    await authors.mine(lab, thiefs)
    batch = await uploaded(lab, authors, PICTURES[:2])

    async def removed():
        found = json.loads((await ask(lab, f"/v1/batches/{batch.id.hex()}/withdrawals"))[1])
        return found["withdrawn"], found["withdrawn_before"]

    fork, statement = authors.builder.tip, authors.builder.statement
    await authors.mine(lab, statement(STRANGER, Retract(target=thiefs.id, record=None, reason="")))
    assert await removed() == ([0], [])
    await authors.mine(lab, statement(ADMIN, revoke(Role.SUBMITTER, STRANGER, suspect_since=1)))
    assert await removed() == ([], [0])
    for block in authors.builder.mine_many(3, parent=fork):
        await lab.node.submit_block(block)
    assert await removed() == ([], [])


async def listed_size(lab):
    return json.loads((await ask(lab, "/v1/datasets"))[1])["data_sets"][0]["download_bytes"]


async def test_size_in_the_list_follows_which_image_is_hidden(lab, authors):
    small, data = PICTURES[0], PICTURES[1].data + bytes(1_000)
    large = replace(PICTURES[1], data=data, file_hash=sha256(data))
    await authors.mine(lab, authors.batch(SUBMITTER, [small, large]))
    for picture in (small, large):
        lab.node.peering.images.uploaded.write(picture.file_hash, picture.data)
    for hidden, left in ((small, large), (large, small)):
        hide(lab.node.config.layout.hidden_pictures, hidden.file_hash)
        assert await listed_size(lab) == len(left.data)
        show_again(lab.node.config.layout.hidden_pictures, hidden.file_hash)


async def test_size_in_the_list_follows_a_late_upload_and_a_withdrawal(lab, authors):
    batch = authors.batch(SUBMITTER, PICTURES[:2])
    await authors.mine(lab, batch)
    assert await listed_size(lab) is None
    assert [await offer(lab, picture) for picture in PICTURES[:2]] == [200, 200]
    assert await listed_size(lab) == len(PICTURES[0].data) + len(PICTURES[1].data)
    await authors.mine(lab, withdrawal(authors, batch, 0))
    assert await listed_size(lab) == len(PICTURES[1].data)
