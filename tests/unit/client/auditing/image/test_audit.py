"""Audits through nodes that lie: whatever they hand out is verified here."""

import asyncio
import io
from collections.abc import Callable, Coroutine, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from PIL import Image

from facechain.cli.errors import ExitCode, NotFoundError, UsageError
from facechain.cli.output_formatting.audit import audit_answer
from facechain.cli.terminal_text import next_lines
from facechain.client.auditing.image.audit import (
    Audit,
    Result,
    Unproven,
    audit_hash,
    audit_image,
    audit_proof,
)
from facechain.client.auditing.image.image_reading import AuditedImage, open_image
from facechain.client.auditing.trust.trust_store import TrustStore
from facechain.client.base.listing_responses import PerceptualMatch, PerceptualSearch
from facechain.client.base.low_level_client import NodeApi
from facechain.consensus.audit.not_found_reliability import STALE_MS
from facechain.consensus.audit.proof_file_format import Evidence
from facechain.consensus.enums_and_permissions import Role, RoleAction, StageType
from facechain.consensus.payloads import Attestation, Retract, RoleProposal
from facechain.node.base.clock_health import ClockTrouble
from support.api_thread import ApiThread
from support.chain import ADMIN, PRODUCER, SUBMITTER, make_genesis, make_stage
from support.image_files import png_of
from support.lone_node import LoneNode
from support.pictures import altered, describe, encode_png, make_picture, picture_batch
from support.submitting import PAST_MS

PICTURES = [make_picture(number) for number in range(4)]


@pytest.fixture
def node(tmp_path: Path) -> Iterator[ApiThread]:
    """Four pictures of one batch with stages, on a node that holds the images."""
    genesis = make_genesis(heartbeat_ms=0, time_ms=PAST_MS)
    with ApiThread(genesis, objects=tmp_path / "objects") as thread:
        thread.trust_store = TrustStore(tmp_path / "audits", genesis.network_id)
        thread.node.blocks_after_submit = 1
        dataset = put(thread, make_stage(StageType.DATASET, name="faces"))
        training = put(thread, make_stage(StageType.TRAINING, dataset, name="a model", steps="9"))
        put(thread, make_stage(StageType.PRIVACY, training, name="no differential privacy"))
        payload, header = picture_batch(PICTURES, model=training)
        thread._call(thread.node.put(SUBMITTER, payload, header))
        yield thread


def put(thread: ApiThread, payload: Any, key: Any = SUBMITTER) -> bytes:
    statement = asyncio.run_coroutine_threadsafe(thread.node.put(key, payload), thread._loop).result(30)
    found: bytes = statement.id
    return found


def ask(
    node: ApiThread,
    question: Callable[[NodeApi], Coroutine[Any, Any, Audit]],
    client: type[NodeApi] = NodeApi,
) -> Audit:
    async def run() -> Audit:
        async with client(node.url, token=node.token) as opened:
            return await question(opened)

    return asyncio.run(run())


def shown_lines(audit: Audit) -> list[str]:
    answer = audit_answer(audit)
    return [*answer.lines(verbose=True), *next_lines(answer.step)]


def image(path: Path, data: bytes) -> AuditedImage:
    path.write_bytes(data)
    return open_image(path)


def by_hash(node: ApiThread, digest: bytes, client: type[NodeApi] = NodeApi) -> Audit:
    trusted = node.genesis.network_id
    return ask(
        node, lambda opened: audit_hash(opened, digest, trusted=trusted, trust_store=node.trust_store), client
    )


def by_image(node: ApiThread, found: AuditedImage, client: type[NodeApi] = NodeApi) -> Audit:
    trusted = node.genesis.network_id
    return ask(
        node, lambda opened: audit_image(opened, found, trusted=trusted, trust_store=node.trust_store), client
    )


def test_the_file_decides_about_a_lossy_image_that_another_decoder_reads_otherwise(
    node: ApiThread, tmp_path: Path
) -> None:
    buffer = io.BytesIO()
    with Image.open(io.BytesIO(make_picture(8).data)) as picture:
        picture.save(buffer, "JPEG")
    there = replace(describe(buffer.getvalue()), pixel_hash=bytes(range(32)))
    node._call(node.node.put(SUBMITTER, *picture_batch([there])))
    here = image(tmp_path / "photo.jpg", there.data)
    assert here.is_lossy
    assert here.pixel_hash != there.pixel_hash
    found = by_image(node, here)
    assert (found.result, found.digest) == (Result.VERIFIED, here.pixel_hash)
    assert found.primary is not None
    again = audit_proof(
        here, found.primary.proof, trusted=node.genesis.network_id, trust_store=node.trust_store
    )
    assert again.result is Result.VERIFIED


@pytest.mark.parametrize("depth", [2, 4])
def test_a_keyed_grey_png_that_was_registered_as_opaque_is_found_by_its_file(
    node: ApiThread, tmp_path: Path, depth: int
) -> None:
    levels = np.random.default_rng(depth).integers(0, 2**depth, (32, 32, 1), np.uint8)
    here = image(tmp_path / "keyed.png", png_of(levels, depth=depth, key=[1]))
    there = replace(describe(here.data), pixel_hash=describe(png_of(levels, depth=depth)).pixel_hash)
    assert here.pixel_hash != there.pixel_hash
    node._call(node.node.put(SUBMITTER, *picture_batch([there])))
    found = by_image(node, here)
    assert found.result is Result.VERIFIED
    assert found.primary is not None
    again = audit_proof(
        here, found.primary.proof, trusted=node.genesis.network_id, trust_store=node.trust_store
    )
    assert again.result is Result.VERIFIED


class OtherEvidence(NodeApi):
    """Hands out the true evidence of another image."""

    async def evidence(self, digest: bytes, claim: int) -> bytes:
        return await super().evidence(PICTURES[3].pixel_hash, claim)


class ForgedEvidence(NodeApi):
    """Exchanges the pixel hash in the record."""

    async def evidence(self, digest: bytes, claim: int) -> bytes:
        evidence = Evidence.decode(await super().evidence(PICTURES[3].pixel_hash, claim))
        forged = digest + evidence.record.record[32:]
        return replace(evidence, record=replace(evidence.record, record=forged)).encode()

    async def claims(self, digest: bytes) -> int:
        return 1


class NoEvidence(NodeApi):
    """Names a registration that it does not prove."""

    async def evidence(self, digest: bytes, claim: int) -> bytes:
        raise NotFoundError("evidence-unavailable: pruned")


class Nonsense(NodeApi):
    """Hands out something else than evidence."""

    async def evidence(self, digest: bytes, claim: int) -> bytes:
        return b"no proof file"


class OtherObject(NodeApi):
    """Hands out another image than the one it names."""

    async def image_object(self, digest: bytes) -> bytes | None:
        return PICTURES[2].data


class FalseLikeness(NodeApi):
    """Calls any image an altered copy of a registered one."""

    async def search_looks(self, asked: Sequence[tuple[bytes, int]], *, limit: int) -> PerceptualSearch:
        match = PerceptualMatch(
            distance=1, pixel_hash=PICTURES[0].pixel_hash, file_hash=PICTURES[0].file_hash
        )
        return PerceptualSearch(matches=(match,), scanned=1, is_complete=True)


def put_objects(node: ApiThread) -> None:
    async def run() -> None:
        async with NodeApi(node.url, token=node.token) as client:
            for picture in PICTURES:
                await client.put_object(picture.file_hash, picture.data)

    asyncio.run(run())


@pytest.mark.parametrize("client", [OtherEvidence, ForgedEvidence])
def test_false_evidence_fails_and_names_the_layer(node: ApiThread, client: type[NodeApi]) -> None:
    found = by_hash(node, PICTURES[0].pixel_hash, client)
    assert (found.result, found.result.exit_code) == (Result.FAILED, ExitCode.FAILED)
    (claim,) = found.to_json()["claims"]
    assert claim["failed_layer"] == ("pixels" if client is OtherEvidence else "batch root")
    assert claim["story"] is None
    assert shown_lines(found)[0].startswith(
        f"FAILED: the evidence is not valid: the {claim['failed_layer']} check failed: "
    )


def test_an_image_that_is_not_registered_cannot_be_made_so(node: ApiThread, tmp_path: Path) -> None:
    stranger = image(tmp_path / "x.png", make_picture(50).data)
    found = by_image(node, stranger, ForgedEvidence)
    assert found.result is Result.FAILED


def test_a_registration_without_evidence_is_no_verdict(node: ApiThread) -> None:
    found = by_hash(node, PICTURES[0].pixel_hash, NoEvidence)
    assert (found.result, found.result.exit_code) == (Result.CANNOT_TELL, ExitCode.UNVOUCHED)
    page = shown_lines(found)
    assert "cannot prove it: evidence-unavailable: pruned" in page[0]
    assert "next: ask another node" in page


def test_what_is_no_evidence_is_refused(node: ApiThread) -> None:
    with pytest.raises(Unproven, match="ask another node"):
        by_hash(node, PICTURES[0].pixel_hash, Nonsense)


def test_not_found_says_where_and_who_was_asked(node: ApiThread, tmp_path: Path) -> None:
    found = by_image(node, image(tmp_path / "x.png", make_picture(50).data))
    assert found.result is Result.NOT_FOUND
    answer = found.to_json()
    tip = node.node.chain.tree.tip
    assert answer["searched"] == {
        "network": {"name": node.genesis.name, "id": node.genesis.network_id.hex()},
        "height": tip.height,
        "time_ms": tip.time_ms,
        "asked": node.url,
    }
    assert f"up to block {tip.height} of " in answer["headline"]
    assert answer["headline"].endswith(f"according to {node.url}")


def without_peers(node: LoneNode) -> None:
    node.connected = []


def with_a_wrong_clock(node: LoneNode) -> None:
    node.clock_is_wrong = ClockTrouble(reason="an hour behind", advice="set it", pauses_mining=True)


def with_an_old_tip(node: LoneNode) -> None:
    node.clock.now_ms += 2 * STALE_MS


def pruned(node: LoneNode) -> None:
    node.chain.pruned_below = 3


@pytest.mark.parametrize(
    "change, reason",
    [
        (without_peers, "has no peers"),
        (with_a_wrong_clock, "wrong clock: an hour behind"),
        (with_an_old_tip, "the newest block of"),
        (pruned, "has pruned the records below block 3"),
    ],
)
def test_a_node_that_may_have_missed_something_settles_nothing(
    node: ApiThread, tmp_path: Path, change: Callable[[LoneNode], None], reason: str
) -> None:
    put_objects(node)
    change(node.node)
    stranger = by_image(node, image(tmp_path / "x.png", make_picture(50).data))
    copy = by_image(node, image(tmp_path / "y.png", altered(PICTURES[1]).data))
    registered = by_image(node, image(tmp_path / "z.png", PICTURES[1].data))
    assert (stranger.result, copy.result) == (Result.CANNOT_TELL, Result.CANNOT_TELL)
    assert copy.likeness is not None
    assert registered.result is Result.VERIFIED
    for found in (stranger, copy):
        assert found.result.exit_code == ExitCode.UNVOUCHED
        assert reason in found.to_json()["headline"]


def test_a_node_of_another_network_settles_nothing(node: ApiThread) -> None:
    found = ask(node, lambda opened: audit_hash(opened, b"x" * 32, trusted=b"y" * 32))
    assert found.result is Result.CANNOT_TELL
    assert "on another network" in found.to_json()["headline"]


def test_a_likeness_is_computed_again_from_the_registered_pixels(node: ApiThread, tmp_path: Path) -> None:
    put_objects(node)
    copy = image(tmp_path / "copy.png", altered(PICTURES[1]).data)
    found = by_image(node, copy)
    assert found.result is Result.ALTERED
    assert found.likeness is not None
    assert (found.likeness.pixel_hash, found.likeness.recomputed) == (PICTURES[1].pixel_hash, True)
    assert by_image(node, copy, OtherObject).result is Result.NOT_FOUND
    stranger = image(tmp_path / "x.png", make_picture(50).data)
    assert by_image(node, stranger, FalseLikeness).result is Result.NOT_FOUND
    assert by_image(node, stranger).result is Result.NOT_FOUND


def test_a_picture_of_one_colour_is_no_copy_of_another(node: ApiThread, tmp_path: Path) -> None:
    red, blue = (
        describe(encode_png(np.full((32, 32, 3), colour, np.uint8))) for colour in ((255, 0, 0), (0, 0, 255))
    )
    payload, header = picture_batch([red])
    node._call(node.node.put(SUBMITTER, payload, header))
    assert red.phash == blue.phash
    assert by_hash(node, red.pixel_hash).result is Result.VERIFIED
    assert by_image(node, image(tmp_path / "blue.png", blue.data)).result is Result.NOT_FOUND


def test_audit_lists_all_stages(node: ApiThread) -> None:
    picture = PICTURES[2]
    batch = by_hash(node, picture.pixel_hash).claims[0].provenance
    assert batch is not None
    put(node, Attestation(batch=batch.batch, record=2, pixel_hash=picture.pixel_hash, note=""))
    put(node, Retract(target=batch.batch, record=2, reason="wrong file"))
    found = by_hash(node, picture.pixel_hash)
    content = found.to_json()["claims"][0]["story"]
    assert (content["attested_by"], content["attested_by_own_author"]) == ([], True)
    assert content["record_retractions"] == [{"author": SUBMITTER.public.hex(), "reason": "wrong file"}]
    assert [stage["stage_type"] for stage in content["stages"]] == ["training", "dataset", "privacy"]
    page = "\n".join(shown_lines(found))
    assert (
        "WITHDRAWN: registered as AI-generated, but the image was withdrawn by its author: wrong file\n"
        in page
    )
    assert "attested by its own author, which proves nothing" in " ".join(page.split())
    for text in ("no differential privacy", "faces", "a model (steps 9)", "wrong file", "none covers it yet"):
        assert text in page
    put(node, Attestation(batch=batch.batch, record=2, pixel_hash=picture.pixel_hash, note=""), ADMIN)
    found = by_hash(node, picture.pixel_hash)
    content = found.to_json()["claims"][0]["story"]
    assert (content["attested_by"], content["attested_by_own_author"]) == ([ADMIN.public.hex()], True)
    page = "\n".join(shown_lines(found))
    assert f"attested by {ADMIN.public.hex()}, its own author, which proves nothing" in " ".join(page.split())
    put(node, Retract(target=batch.batch, record=None, reason="all"))
    put(
        node,
        RoleProposal(
            action=RoleAction.REVOKE,
            role=Role.SUBMITTER,
            subject=SUBMITTER.public,
            encryption_key=None,
            suspect_since=1,
            note="",
        ),
        ADMIN,
    )
    page = "\n".join(shown_lines(by_hash(node, PICTURES[0].pixel_hash)))
    assert page.startswith(
        "WITHDRAWN: registered as AI-generated, but its batch was withdrawn by its author: all\n"
    )
    assert "The key that signed it is disputed from height 1 on.\n" in page
    assert "the whole batch, at height" in page
    assert "from height 1" in page


def test_a_withdrawn_model_and_the_words_of_others_are_told(node: ApiThread) -> None:
    found = by_hash(node, PICTURES[0].pixel_hash).claims[0].provenance
    assert found is not None
    assert found.model is not None
    put(node, make_stage(StageType.PRIVACY, found.model.id, name="leaks", images="9"), PRODUCER)
    put(node, Retract(target=found.model.id, record=None, reason="knows its training data"))
    audit = by_hash(node, PICTURES[0].pixel_hash)
    reason = {"author": SUBMITTER.public.hex(), "reason": "knows its training data"}
    content = audit.to_json()["claims"][0]["story"]
    assert content["model"]["retractions"] == [reason]
    assert [stage["retractions"] for stage in content["stages"]] == [[reason], [], [], []]
    lines = shown_lines(audit)
    assert (
        lines[0]
        == "WITHDRAWN: registered as AI-generated, but its model was withdrawn by its author: knows its training data"
    )
    page = "\n".join(lines)
    assert f"a model (steps 9); WITHDRAWN: knows its training data ({SUBMITTER.public.hex()})" in page
    assert f"leaks; --json shows 1 more detail, stated by {PRODUCER.public.hex()}" in page
    assert "no differential privacy\n" in page


def test_files_that_cannot_be_registered_still_have_a_look(tmp_path: Path) -> None:
    from PIL import Image

    with Image.open(image(tmp_path / "a.png", PICTURES[0].data).path) as picture:
        picture.convert("F").save(tmp_path / "floats.tiff")
    found = open_image(tmp_path / "floats.tiff")
    assert found.pixel_hash is None
    assert found.note
    assert len(found.phash) == 32


@pytest.mark.parametrize("data", [b"", b"hello", PICTURES[0].data[:70], b"\xff\xd8\xff\xe0 no jpeg"])
def test_what_is_no_image_is_refused(tmp_path: Path, data: bytes) -> None:
    with pytest.raises(UsageError):
        image(tmp_path / "x.png", data)


@pytest.mark.parametrize("coding", ["PNG", "WEBP"])
@pytest.mark.parametrize(
    "orientation, stored",
    [(4, Image.Transpose.FLIP_TOP_BOTTOM), (6, Image.Transpose.ROTATE_90), (7, Image.Transpose.TRANSVERSE)],
)
def test_a_copy_that_viewers_turn_upright_is_found(
    node: ApiThread, tmp_path: Path, coding: str, orientation: int, stored: Image.Transpose
) -> None:
    exif, file = Image.Exif(), io.BytesIO()
    exif[0x0112] = orientation
    with Image.open(io.BytesIO(PICTURES[0].data)) as picture:
        picture.transpose(stored).save(file, coding, exif=exif, lossless=True)
    found = by_image(node, image(tmp_path / "copy", file.getvalue()))
    assert found.result is Result.ALTERED
    assert found.likeness is not None
    assert (found.likeness.pixel_hash, found.likeness.distance) == (PICTURES[0].pixel_hash, 0)


def test_the_look_in_viewers_has_the_whole_distance_and_other_readings_theirs(
    node: ApiThread, tmp_path: Path
) -> None:
    asked: list[int] = []

    class Listening(NodeApi):
        async def search_looks(self, phashes: Sequence[tuple[bytes, int]], *, limit: int) -> PerceptualSearch:
            asked.extend(distance for _, distance in phashes)
            return await super().search_looks(phashes, limit=limit)

    registered = int.from_bytes(image(tmp_path / "a.png", PICTURES[0].data).phash)
    shown = (registered ^ (2**44 - 1)).to_bytes(32)
    found = by_image(node, replace(image(tmp_path / "b.png", make_picture(9).data), shown=shown), Listening)
    assert found.likeness is not None
    assert (found.likeness.pixel_hash, found.likeness.distance) == (PICTURES[0].pixel_hash, 44)
    assert (asked[0], set(asked[1:-1]), asked[-1]) == (48, {40}, 48)
