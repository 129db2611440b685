"""Proofs for light clients over HTTP, from a node that mines."""

import asyncio

import pytest

from facechain.client.base.low_level_client import NodeApi
from facechain.consensus.audit.light_client import LightClient
from facechain.consensus.audit.role_and_header_files import decode_frames
from facechain.consensus.audit.state_proof import RoleProof
from facechain.consensus.base.encoding import pack
from facechain.consensus.enums_and_permissions import Role
from facechain.node.api.handlers import proof_handlers
from facechain.node.api.handlers.proof_handlers import OCTETS
from support.api import serve
from support.chain import PRODUCER, STRANGER, SUBMITTER
from support.pictures import make_picture, picture_batch


async def test_a_light_client_follows_a_node_over_http() -> None:
    async with serve() as served:
        await served.node.seal(7)
        tree = served.node.chain.tree
        client = LightClient.from_genesis(served.node.chain.genesis)
        pages = 0
        while data := await served.get_bytes(f"/v1/proofs/headers?first={client.tip.height + 1}&limit=3"):
            pages += 1
            for item in decode_frames(data):
                client.accept(item, now_ms=served.node.now_ms())
        assert (client.tip.hash, pages) == (tree.tip.hash, 3)
        for key, held in ((PRODUCER, True), (STRANGER, False)):
            path = f"/v1/proofs/roles/producer/{key.public.hex()}"
            proof = RoleProof.decode(await served.get_bytes(path))
            assert (proof.role, proof.key) == (Role.PRODUCER, key.public)
            client.check_on_chain(proof.anchor.header)
            assert proof.check().holds_at(tree.tip.height) is held


async def test_what_is_no_role_no_key_and_no_height_is_refused() -> None:
    async with serve() as served:
        key = PRODUCER.public.hex()
        for path, expected in (
            (f"/v1/proofs/roles/miner/{key}", "admin, producer, submitter, viewer"),
            ("/v1/proofs/roles/producer/abc", "64 hex digits"),
            ("/v1/proofs/headers?first=0", "a whole number from 1 to 9223372036854775807"),
            ("/v1/proofs/headers?limit=5001", "a whole number from 1 to 5000"),
        ):
            error = (await served.get(path, status=400))["error"]
            assert (error["code"], error["expected"]) == ("bad-request", expected)
        assert await served.get_bytes("/v1/proofs/headers?first=1") == b""


async def test_one_request_has_the_evidence_of_many(monkeypatch: pytest.MonkeyPatch) -> None:
    pictures = [make_picture(number) for number in range(3)]
    async with serve() as served, NodeApi(served.server.url) as client:
        await served.node.put(SUBMITTER, *picture_batch(pictures))
        await served.node.put(SUBMITTER, *picture_batch(pictures[1:2]))
        await served.node.seal()
        hashes = [pictures[0].pixel_hash, b"?" * 32, pictures[1].file_hash]
        first, unknown, twice = await client.all_evidence(hashes)
        assert unknown == ()
        assert first == (await client.evidence(hashes[0], 0),)
        assert twice == tuple(await asyncio.gather(*(client.evidence(hashes[2], claim) for claim in (0, 1))))
        async with served.session.post(
            f"{served.server.url}/v1/evidence", data=b"".join(hashes), headers={"Content-Type": OCTETS}
        ) as response:
            assert await response.read() == pack([first, unknown, twice]), "files are whole by default"
        monkeypatch.setattr(proof_handlers, "PROOF_BYTES_MAX", 1)
        assert await client.all_evidence(hashes) == (first, None, None)
        for body, kind, status in (
            (b"x" * 33, OCTETS, 400),
            (b"", OCTETS, 400),
            (hashes[0], "text/plain", 415),
        ):
            headers = {"Content-Type": kind}
            async with served.session.post(
                f"{served.server.url}/v1/evidence", data=body, headers=headers
            ) as response:
                assert response.status == status
