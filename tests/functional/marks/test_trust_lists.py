"""A node checks the signatures of uploads against the trust lists of its settings."""

from pathlib import Path

import aiohttp

from support.chain import make_genesis
from support.credentials import GENERATED, created, maker
from support.live import TOKEN, live_node


async def test_a_node_trusts_the_signers_of_its_list_and_not_those_of_time_stamps(tmp_path: Path) -> None:
    studio, stamps = maker("Studio"), maker("Stamps")
    (tmp_path / "signers.pem").write_bytes(studio.root)
    (tmp_path / "stamps.pem").write_bytes(stamps.root)
    lists = {"c2pa_trust": tmp_path / "signers.pem", "c2pa_tsa_trust": tmp_path / "stamps.pem"}
    headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "image/jpeg"}
    async with (
        live_node(tmp_path / "node", make_genesis(), **lists) as live,
        aiohttp.ClientSession(f"http://{live.addresses.api}", headers=headers) as session,
    ):
        for signer, confidence in ((studio, "high"), (stamps, "medium")):
            async with session.post("/v1/detect", data=created(signer, GENERATED)) as response:
                answer = await response.json()
            assert (answer["result"], answer["sure"]) == ("marked", confidence)
