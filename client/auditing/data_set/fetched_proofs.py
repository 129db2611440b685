"""Finds the proof files that can stand in for a node: those inside a data set, and those of fetched batches.

Nothing here is trusted. The results only say which files are worth verifying.
"""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.consensus.audit.batch_evidence import MAX_BATCH_PROOF_BYTES, BatchEvidence, verify_batch
from facechain.consensus.audit.judgement import TrustAnchors
from facechain.consensus.base.errors import ConsensusError, DecodeError
from facechain.media.dataset.forms import folder_of_shard
from facechain.media.dataset.layout import PROOF_FILE
from facechain.media.dataset.reader import Contents, open_data_set
from facechain.media.files.listed_paths import OWN_PROOF
from facechain.system.errors import ExplainedError
from facechain.system.files.file_sources import read_path

from .batch_proofs import named_by
from .image_stream import decode_entries

if TYPE_CHECKING:
    from facechain.client.auditing.trust.fetched_batches import FetchedBatches


def proofs_inside(contents: Contents) -> dict[tuple[bytes, bytes], BatchEvidence]:
    """Return the well-formed proofs among these files, by the ids of the batch and the network that they name."""
    found = {}
    for name in contents.proof_files():
        with suppress(ExplainedError, DecodeError):
            evidence = BatchEvidence.decode(contents.read(name, MAX_BATCH_PROOF_BYTES))
            if (named := named_by(evidence)) is not None:
                found[named] = evidence
    return found


def with_images_in[KeyT](contents: Contents, proofs: Mapping[KeyT, BatchEvidence]) -> list[KeyT]:
    """Return the keys of those proofs whose batches have any image of these contents. This blocks."""
    waiting = {
        key: {digest for part in proof.parts for digest in part.records.pixel_hashes()}
        for key, proof in proofs.items()
    }
    if waiting:
        contents.scan()
        for item in decode_entries(contents.entries(), ""):
            digest = None if item.image is None else item.image.digest
            waiting = {key: digests for key, digests in waiting.items() if digest not in digests}
            if not waiting:
                break
    return [key for key in proofs if key not in waiting]


def proofs_for(path: Path, fetched: FetchedBatches, *, but_network: bytes | None = None) -> list[Path] | None:
    """Return the proof files that `verify` needs for an image or a data set, or None if none are at hand.

    The list is empty if the data set holds its proofs. Otherwise it has those of the fetched batches that the images
    are from, except for batches on the network `but_network`.
    """
    candidates = dict(_fetched_proofs(fetched, path, but_network))
    if folder_of_shard(path) is not None:
        return []
    with suppress(ExplainedError), open_data_set(path) as data_set:
        contents = data_set.divide(())[1]
        if proofs_inside(contents):
            return []
        return with_images_in(contents, candidates) or None
    return None


def _fetched_proofs(
    fetched: FetchedBatches, near: Path, but_network: bytes | None
) -> Iterator[tuple[Path, BatchEvidence]]:
    """Yield the proof files of fetched batches: where they were written, and in or around the folders at hand.

    A batch may have several, and the newest may show a withdrawal that the others lack.
    """
    sources = {(item.batch, item.network): item for item in fetched if item.network != but_network}
    folders = [item.folder for item in sources.values() if item.folder is not None]
    names = (PROOF_FILE, OWN_PROOF)
    files = [folder / name for folder in (*folders, *near.absolute().parents[:2]) for name in names]
    files += sorted(file for name in names for file in Path().absolute().glob(f"*/{name}")) if sources else ()
    for file in dict.fromkeys(files) if sources else ():
        with suppress(ExplainedError, ConsensusError, OSError):
            if file.is_file():
                evidence = BatchEvidence.decode(read_path(str(file), MAX_BATCH_PROOF_BYTES))
                if (named := named_by(evidence)) is not None and named in sources:
                    verify_batch(
                        evidence, TrustAnchors(network_id=named[1])
                    )  # `verify` fails on any invalid proof
                    yield file.relative_to(Path.cwd()) if file.is_relative_to(Path.cwd()) else file, evidence
