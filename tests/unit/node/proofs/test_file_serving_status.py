"""Serving agrees with audits for every cause of a withdrawal, and its work does not grow with their number."""

from dataclasses import replace

import pytest

from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.audit.evidence_verification import Subject
from facechain.consensus.payloads import Retract
from facechain.consensus.withhold_or_erase_requests import KEEP_ATTACHED_TAG, FileState
from facechain.node.index.chain_index import RecordPlace
from facechain.node.index.record_hashes import file_hash_at, pixel_hash_at
from facechain.node.proofs.evidence_collector import build_evidence
from facechain.node.proofs.file_serving_status import SINGLE_LOOK_UPS, FileStates
from facechain.node.proofs.local_audit import judge_places
from support.chain import ADMIN, PRODUCER, SUBMITTER, seed
from support.lone_node import LoneNode
from support.pictures import make_picture, picture_batch
from support.registry import make_png, register


def batch(name, numbers, **header):
    """Return a batch whose pixel hashes depend only on `numbers`, and whose file hashes also on `name`."""
    one = make_picture(0)
    return picture_batch(
        [replace(one, pixel_hash=seed(str(at)), file_hash=seed(f"{name}{at}")) for at in numbers], **header
    )


@pytest.mark.parametrize("name", ["dataset", "training", "filter"])
def test_a_withdrawn_stage_stops_a_file_exactly_if_it_withdraws_the_image(name):
    registered, at = register([make_png(0)]), RecordPlace(2, 0, 0)
    stage = next(item for kind, item in registered.stages.items() if kind.label == name)
    registered.mine([registered.builder.statement(ADMIN, Retract(target=stage.id, record=None, reason=""))])
    with registered.chain.snapshot() as chain:
        judged, _ = judge_places(chain, [at], Subject(pixel_hash=pixel_hash_at(chain, at)))
        state = FileStates().state(chain, file_hash_at(chain, at))
    assert (judged.result is Result.WITHDRAWN) == (state is FileState.WITHDRAWN) == (name != "filter")


async def test_the_lookup_of_a_whole_batch_finds_each_older_registration():
    numbers = range(4 * SINGLE_LOOK_UPS)
    async with LoneNode() as node:
        older = await node.put(SUBMITTER, *batch("a", numbers[::7]))
        await node.seal()
        await node.put(PRODUCER, *batch("b", numbers))
        await node.put(ADMIN, Retract(target=older.id, record=None, reason=""))
        await node.seal()
        with node.chain.snapshot() as chain:
            states = FileStates()
            found = [states.status(chain, seed(f"b{at}")) for at in numbers]
    assert [at for at in numbers if found[at].state is FileState.WITHDRAWN] == list(numbers[::7])
    assert not found[0].is_stopped_by_administrator, (
        "a claim of pixels must not stop another key's attachment"
    )


@pytest.mark.parametrize("public", [True, False])
async def test_keeping_attachments_releases_no_private_copy(public):
    async with LoneNode() as node:
        older = await node.put(SUBMITTER, *batch("a", [0]))
        await node.put(SUBMITTER, *batch("b", [0], public=public))
        await node.seal()
        await node.put(SUBMITTER, Retract(target=older.id, record=0, reason=f"real{KEEP_ATTACHED_TAG}"))
        await node.seal()
        with node.chain.snapshot() as chain:
            status = FileStates().status(chain, seed("b0"))
    assert (status.state, status.stays_attached) == (FileState.WITHDRAWN, public)


async def test_a_proof_does_not_read_the_other_withdrawals_of_its_batch_again(monkeypatch):
    async with LoneNode() as node:
        registered = await node.put(SUBMITTER, *batch("a", range(60)))
        await node.seal()
        for record in range(60):
            await node.put(SUBMITTER, Retract(target=registered.id, record=record, reason=""))
        await node.seal()
        decoded, decode = set(), Retract.decode
        monkeypatch.setattr(Retract, "decode", lambda data: decoded.add(data) or decode(data))
        counts = []
        for record in (0, 59):
            decoded.clear()
            with node.chain.snapshot() as chain:
                build_evidence(chain, RecordPlace(1, 0, record))
            counts.append(len(decoded))
    assert counts[0] == 60
    assert counts[1] <= 1
