"""Authors, folders, nodes and proof files that lie about a batch of portraits.

Each function yields what was tried, and whether the auditor was fooled.
"""

import asyncio
import json
import shutil
import tempfile
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from facechain.client import (
    AsyncNodeClient,
    ClientError,
    Finding,
    NodeClient,
    NotFoundError,
    Result,
    verify_batch_proof,
)
from facechain.consensus.audit.batch_evidence import BatchEvidence
from facechain.consensus.audit.proof_file_format import Evidence
from facechain.consensus.image_records import Records
from facechain.consensus.payloads import Retract
from support.api_thread import ApiThread
from support.chain import make_genesis
from support.portrait_batches import RECIPE, checkpoint, photograph, put, register
from support.relay import relay
from support.smuggling import SMUGGLED, is_proven_whole
from support.submitting import PAST_MS


def attempts():
    for kind in (_cheating_authors, _changed_folders, _lying_nodes, _changed_proofs):
        with (
            ApiThread(make_genesis(heartbeat_ms=0, time_ms=PAST_MS, version=2)) as node,
            tempfile.TemporaryDirectory() as folder,
            NodeClient(node.url, network=node.genesis.network_id.hex(), data_dir=Path(folder)) as client,
        ):
            yield from kind(node, client, Path(folder))


def _has_proof(client, found):
    with suppress(NotFoundError):
        return bool(client.proof(found).content)
    return False


def _cheating_authors(node, client, root):
    omitted = register(node, root / "omitted", 1, options={})
    yield "omitted options", client.audit_batch(omitted.folder).is_proven
    yield "omitted options, one image", client.audit(omitted.files[0]).regenerated is not None
    yield (
        "omitted options, proof required",
        client.audit_batch(omitted.folder, regenerate=True).exit_code == 0,
    )
    for what, kind in (("a smuggled photograph", "PNG"), ("mismatched hashes", "JPEG")):
        batch = register(node, root / kind, 2, instead={1: photograph(kind)}, keep_pixel_hash=kind == "JPEG")
        yield f"{what}, audit", client.audit(batch.files[1]).result is not Result.FAILED
        yield f"{what}, detect", client.detect(batch.files[1]).found.finding is not Finding.ALTERED
        yield f"{what}, file hash", client.audit(batch.records[1].file_hash.hex()).regenerated is True
        found = client.audit_batch(batch.folder)
        yield f"{what}, folder", found.result is not Result.FAILED
        yield f"{what}, proof of a failed audit", _has_proof(client, found)
        yield f"{what}, proof of a failed image", _has_proof(client, client.audit(batch.files[1]))
        proof = client.proof(client.audit_batch(batch.folder, regenerate=False)).content
        offline = verify_batch_proof(batch.folder, proof, regenerate=True)
        yield f"{what}, offline", offline.result is not Result.FAILED
    honest = register(node, root / "honest")
    assert client.audit_batch(honest.folder).is_proven
    table = honest.folder / "metadata.jsonl"
    table.write_text(table.read_text().replace('"female"', '"male"'))
    yield "false labels", client.audit_batch(honest.folder).exit_code == 0


def _changed_folders(node, client, root):
    client.fetch(register(node, root / "batch", 2).group, honest := root / "honest")
    assert is_proven_whole(client.audit_batch(honest))
    for number, (what, change) in enumerate(SMUGGLED.items()):
        change(folder := Path(shutil.copytree(honest, root / str(number))))
        yield what, is_proven_whole(client.audit_batch(folder))


def _through(node, change, question):
    """Ask through a node whose answers `change` alters. Return None if the client refuses them."""
    changed = []

    def spy(path, body):
        answer = change(path, body)
        changed.append(answer != body)
        return answer

    async def ask():
        async with (
            relay(node.url, spy) as url,
            AsyncNodeClient(url, network=node.genesis.network_id.hex()) as client,
        ):
            with suppress(ClientError):
                return await question(client)
        return None

    found = asyncio.run(ask())
    assert any(changed), "the node did not get to lie"
    return found


def _with_fields(end, **fields):
    return lambda path, body: json.dumps(json.loads(body) | fields).encode() if path.endswith(end) else body


def _without_generation_stage(path, body):
    if not path.startswith("/v1/evidence/"):
        return body
    proof = Evidence.decode(body)
    kept = tuple(item for item in proof.statements if b"sampling" not in item.statement.payload)
    return replace(proof, statements=kept).encode()


def _lying_nodes(node, client, root):
    def passes(subject, change):
        found = _through(node, change, lambda liar: liar.audit_batch(subject))
        return found is not None and found.exit_code == 0

    async def proof_of_honest(liar):
        return await liar.proof(await liar.audit_batch(honest.folder, regenerate=False))

    def other_seed(_, body):
        return body.replace(RECIPE.seed, bytes(32))

    honest = register(node, root / "honest", 4)
    bad = register(node, root / "bad", 4, parts=2, instead={3: photograph()})
    smuggled, true = bad.records[3].encode(), honest.records[3].encode()
    yield "a node swaps a record", passes(bad.group, lambda _, body: body.replace(smuggled, true))
    yield "a node drops a part", passes(bad.group, _with_fields("/parts", parts=[bad.parts[0].hex()]))
    yield (
        "a node names another batch",
        passes(bad.group, _with_fields("/parts", parts=[honest.parts[0].hex()])),
    )
    for what, change in (("changes the seed", other_seed), ("omits the options", _without_generation_stage)):
        yield f"a node {what} of a false batch", passes(bad.folder, change)
        found = _through(node, change, lambda liar: liar.audit(honest.files[3]))
        yield (
            f"a node {what} of an honest image",
            (found.result, found.regenerated) != (Result.VERIFIED, None),
        )
    kept = honest.files[3].rename(root / "kept")
    for state in ("withdrawn", "erased"):
        lie = _with_fields("/withdrawals", **{state: [3]})
        yield f"a node calls a missing image {state}", passes(honest.folder, lie)
        yield f"a node calls a missing image {state}, proof", _through(node, lie, proof_of_honest) is not None
    kept.rename(honest.files[3])
    put(node, Retract(target=honest.parts[0], record=3, reason="bad"))
    assert client.audit_batch(honest.folder, regenerate=False).result is Result.WITHDRAWN
    lie = _with_fields("/withdrawals", withdrawn=[])
    yield "a node hides a withdrawal", passes(honest.folder, lie)
    yield "a node hides a withdrawal, proof", _through(node, lie, proof_of_honest) is not None


def _changed_proofs(node, client, root):
    def passes(*parts):
        with suppress(ClientError):
            proof = BatchEvidence(parts=parts).encode()
            network = node.genesis.network_id.hex()
            return verify_batch_proof(batch.folder, proof, network=network, regenerate=False).exit_code == 0
        return False

    def keep_only(count):
        table = batch.folder / "metadata.jsonl"
        table.write_text("".join(table.read_text().splitlines(keepends=True)[:count]))
        batch.files[count].unlink()

    batch = register(node, root / "batch", 4, parts=2)
    checkpoint(node)
    first, second = BatchEvidence.decode(
        client.proof(client.audit_batch(batch.group, regenerate=False)).content
    ).parts
    assert passes(first, second)
    yield "a proof with swapped parts", passes(second, first)
    yield "a proof with another seed", passes(first, replace(second, seed=bytes(32)))
    yield "a proof without its seed", passes(first, replace(second, seed=None))
    keep_only(3)
    yield "a proof without a record", passes(first, replace(second, records=Records.of(batch.records[2:3])))
    keep_only(2)
    yield "a proof without a part", passes(first)
