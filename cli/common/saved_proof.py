"""Saves the proof file of `facechain audit --proof`, which proves that an image is registered or that it is not."""

from typing import TYPE_CHECKING

from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.audit.revocation import Cause
from facechain.media.verdict.sentence_formatting import sentence
from facechain.system.files.synced import sync_output

from .output import say
from .trusted_network import node_client

if TYPE_CHECKING:
    from pathlib import Path

    from facechain.client.auditing.data_set.results import BatchAudit, DataSetAudit
    from facechain.client.auditing.image.audit import Audit
    from facechain.consensus.audit.verify_absence import JudgedAbsence
    from facechain.system.data_dir import DataDir


def write_proof(
    found: Audit | BatchAudit | DataSetAudit,
    path: Path,
    *,
    trust_network: str | None,
    api: str,
    data_dir: DataDir,
) -> bool:
    """Write the proof of an audit's result to `path`. If there is none, report why on stderr and return False."""
    from facechain.client.auditing.image.proof_files import NoProof

    try:
        with node_client(api, data_dir, trust_network) as node:
            proof = node.proof(found)
    except NoProof as error:
        say(f"{path} was not written: {error.message}")
        return False
    path.write_bytes(proof.content)
    sync_output(path)
    say(f"wrote {path} ({len(proof.content):,} bytes)")
    if proof.absence is not None:
        say(_what_it_shows(proof.absence))
    for reason in () if proof.absence is None else proof.absence.reasons:
        if reason.cause is Cause.PIXEL_HASH_ONLY:
            say(f"note: {reason.text}. To cover that, {reason.remedy}.")
    if proof.awaits_checkpoint:
        say(
            "No checkpoint covers this result yet, so other machines need block headers to verify the file. Save "
            "it again after the administrators have run `facechain checkpoint witness` or `facechain checkpoint "
            "create`."
        )
    return True


def _what_it_shows(absence: JudgedAbsence) -> str:
    if absence.result is Result.NOT_FOUND:
        return f"It proves that no image with this pixel hash is registered up to block {absence.height}."
    return sentence(absence.headline)
