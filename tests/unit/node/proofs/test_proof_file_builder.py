import pytest

from facechain.consensus.payloads import Attestation, Retract
from facechain.node.index.chain_index import Place, RecordPlace
from facechain.node.proofs.batch_cache import BatchCache
from facechain.node.proofs.checkpoint_chain import LinkProver
from facechain.node.proofs.evidence_collector import EvidenceUnavailable, build_evidence
from facechain.node.proofs.proof_file_builder import ProofFiles
from support.chain import SUBMITTER, make_genesis
from support.linked_proofs import linked_proof
from support.registry import Registered, make_png, register

FILES = [make_png(number) for number in range(5)]


def check_all(registered: Registered, files: ProofFiles) -> None:
    """Hold every file, asked for twice, against the one that is collected whole."""
    with registered.chain.snapshot() as chain:
        (first,) = chain.claims_of_pixels(registered_pixels(registered, 0), limit=2)
        for record in (*range(len(FILES)), *range(len(FILES))):
            place = RecordPlace(first.height, first.statement, record)
            assert files.prove(chain, place, linked=False) == build_evidence(chain, place)
            assert files.prove(chain, place, linked=True) == linked_proof(LinkProver(), chain, place)


def registered_pixels(registered: Registered, record: int) -> bytes:
    return registered.batch.decode_payload().records[record].pixel_hash


@pytest.mark.parametrize("version", [1, 2, 3])
def test_files_made_from_parts_are_those_that_are_collected_whole(version: int) -> None:
    registered = register(FILES, genesis=make_genesis(version=version))
    files = ProofFiles(LinkProver(), BatchCache())
    check_all(registered, files)
    registered.mine()
    check_all(registered, files)
    batch, pixels = registered.batch.id, registered_pixels(registered, 3)
    registered.mine(
        [
            registered.builder.statement(SUBMITTER, Retract(target=batch, record=1, reason="a mistake")),
            registered.builder.statement(
                SUBMITTER, Attestation(batch=batch, record=3, pixel_hash=pixels, note="again")
            ),
        ]
    )
    check_all(registered, files)


@pytest.mark.parametrize("version", [1, 2, 3])
def test_only_files_whose_parts_are_made_are_at_hand(version: int) -> None:
    registered = register(FILES, genesis=make_genesis(version=version))
    files = ProofFiles(LinkProver(), BatchCache())
    with registered.chain.snapshot() as chain:
        (place,) = chain.claims_of_pixels(registered_pixels(registered, 0), limit=2)
        assert files.at_hand(chain, place, linked=False) is None
        assert files.prove(chain, place, linked=False) == files.at_hand(chain, place, linked=False)
        assert files.at_hand(chain, place, linked=True) is None
        assert files.prove(chain, place, linked=True) == files.at_hand(chain, place, linked=True)
    registered.mine()
    with registered.chain.snapshot() as chain:
        assert files.at_hand(chain, place, linked=False) is None


def test_there_is_no_file_where_no_record_is() -> None:
    registered, files = register(FILES), ProofFiles(LinkProver(), BatchCache())
    with registered.chain.snapshot() as chain:
        (place,) = chain.claims_of_pixels(registered_pixels(registered, 0), limit=2)
        for missing in (RecordPlace(place.height, place.statement, 5), RecordPlace(99, 0, 0)):
            with pytest.raises(EvidenceUnavailable, match="a record"):
                files.prove(chain, missing, linked=False)


def test_batches_are_kept_open_within_their_room() -> None:
    registered = register(FILES)
    with registered.chain.snapshot() as chain:
        (place,) = chain.claims_of_pixels(registered_pixels(registered, 0), limit=2)
        roomy, narrow = BatchCache(), BatchCache(kept_bytes=1_000)
        for batches in (roomy, narrow):
            opened = batches.open(chain, place.place)
            assert opened is not None
            assert opened.records == registered.batch.decode_payload().records
            assert batches.open(chain, Place(99, 0)) is None
        assert roomy.at_hand(chain, place.place) is not None
        assert narrow.at_hand(chain, place.place) is None
