"""Pages name a withdrawal, an erasure, a revocation and a key rotation for what they are."""

from dataclasses import replace

import aiohttp
import pytest

from facechain.consensus.enums_and_permissions import Role
from facechain.consensus.payloads import Retract
from facechain.consensus.withhold_or_erase_requests import Erasure
from support.api import register, serve
from support.chain import ADMIN, STRANGER, SUBMITTER
from support.statements import revoke, rotation


async def uploaded(served, proof):
    form = aiohttp.FormData()
    form.add_field("image", proof, filename="a.fcproof")
    async with served.session.post(f"{served.server.url}/detect", data=form) as answer:
        return await answer.text()


@pytest.mark.parametrize("change", ["image", "model", "key"])
async def test_old_proof_of_an_image_is_called_out_of_date(change):
    async with serve() as served:
        made = await register(served.node)
        proof = await served.get_bytes(f"/v1/evidence/{made.pictures[0].pixel_hash.hex()}?version=2")
        assert "out of date" not in await uploaded(served, proof)
        changes = {
            "image": (SUBMITTER, Retract(target=made.batch.id, record=0, reason="")),
            "model": (SUBMITTER, Retract(target=made.training.id, record=None, reason="")),
            "key": (ADMIN, revoke(Role.SUBMITTER, SUBMITTER, suspect_since=1)),
        }
        await served.node.put(*changes[change])
        await served.node.seal()
        page = await uploaded(served, proof)
        assert "The proof is valid, but out of date" in page
        assert "Do not use the image" in page


async def test_proof_of_an_erased_image_stays_valid_and_names_the_erasure():
    async with serve() as served:
        made = await register(served.node)
        erased, kept = [
            await served.get_bytes(f"/v1/evidence/{picture.pixel_hash.hex()}?version=2")
            for picture in made.pictures[:2]
        ]
        await served.node.put(SUBMITTER, Erasure(batch=made.batch.id, record=0).payload())
        await served.node.seal()
        page = await uploaded(served, erased)
        assert "The proof is valid</h2>" in page
        assert "The image file has been erased" in page
        assert "not on this node" not in page
        assert "erased" not in await uploaded(served, kept)
        assert "The image file has been erased" in await served.page(
            f"/image/{made.pictures[0].pixel_hash.hex()}"
        )


async def test_erasure_is_called_an_erasure():
    async with serve() as served:
        batch = (await register(served.node)).batch.id
        erasure = await served.node.put(SUBMITTER, Erasure(batch=batch, record=4).payload())
        await served.node.seal()
        assert "1 erasure" in await served.page("/")
        assert ">erasure<" in await served.page(f"/block/{served.node.chain.tree.tip.height}")
        page = await served.page(f"/statement/{erasure.id.hex()}")
        assert "<h1>Erasure" in page
        assert "image 5 (record 4)" in page


async def test_revocation_shows_its_own_block_and_reason():
    async with serve() as served:
        await served.node.seal(2)
        await served.node.put(ADMIN, replace(revoke(Role.SUBMITTER, SUBMITTER), note="left the project"))
        await served.node.seal(2)
        account = await served.page(f"/account/{SUBMITTER.public.hex()}")
        assert "left the project" in account
        lists = [await served.page("/network"), await served.page("/producers")]
        for page in (account, *lists):
            assert 'block/3">block 3</a>, on <time' in page
        assert [page.count("revoked") for page in lists] == [1, 1]


async def test_rotated_key_and_its_successor_link_to_each_other():
    async with serve() as served:
        await served.node.put(SUBMITTER, rotation(SUBMITTER, STRANGER, served.node.chain.network_id))
        await served.node.seal()
        for path in ("/producers", "/network", f"/account/{SUBMITTER.public.hex()}"):
            page = await served.page(path)
            assert f'account/{STRANGER.public.hex()}"' in page.partition("rotated")[2], path
            assert "revoked" not in page, path
        assert f'account/{SUBMITTER.public.hex()}"' in await served.page(f"/account/{STRANGER.public.hex()}")
