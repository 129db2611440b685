"""Collects a proof with its checkpoint chain from scratch, without the caches of `ProofFiles`."""

from facechain.node.proofs.evidence_collector import collect_evidence, collect_linked_evidence


def linked_proof(links, chain, place):
    """Return the proof file of an image as of the newest checkpoint, or of the tip if the image is newer."""
    found, _ = links.newest(chain, place.height)
    if found is None:
        return collect_evidence(chain, place).encode()
    return collect_linked_evidence(chain, place, *found).encode()
