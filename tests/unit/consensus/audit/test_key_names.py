"""Names of keys: which are allowed, which look alike, and what counts as vouched for."""

from collections.abc import Sequence
from dataclasses import replace

import pytest

from facechain.consensus.audit.evidence_verification import verify_evidence
from facechain.consensus.audit.extract_provenance import read_provenance
from facechain.consensus.audit.key_names import confusable_name, name_in, with_name
from facechain.consensus.audit.proof_file_format import Evidence
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.signing import LedgerKey
from facechain.consensus.block import Block
from facechain.consensus.enums_and_permissions import Role, RoleAction
from facechain.consensus.payloads import RoleApproval, RoleProposal
from facechain.node.index.chain_index import RecordPlace
from facechain.node.proofs.checkpoint_chain import LinkProver
from facechain.node.proofs.evidence_collector import build_evidence
from support.chain import ADMIN, PRODUCER, STRANGER, SUBMITTER, make_genesis, seed
from support.linked_proofs import linked_proof
from support.links import vouch
from support.registry import Registered, make_image_batch, make_png, register
from support.statements import wanted_quorum
from tampering.check_evidence import stand_alone

OTHER = LedgerKey.from_seed(seed("second administrator"))
THIRD = LedgerKey.from_seed(seed("third administrator"))


def grant(note: str, *, key: bytes = STRANGER.public, role: Role = Role.SUBMITTER) -> RoleProposal:
    return RoleProposal(
        action=RoleAction.GRANT, role=role, subject=key, encryption_key=None, suspect_since=None, note=note
    )


@pytest.mark.parametrize("name", ["Example Lab", "BBC", "Łódź 3", "山田 (研究所)", "A&B+C, Inc.", "Facade"])
def test_a_name_stands_in_the_note_of_a_grant(name: str) -> None:
    assert name_in(grant(with_name(name, ""))) == name
    assert name_in(grant(with_name(name, "as decided; in May"))) == name
    assert name_in(grant(with_name(name, ""), role=Role.ADMIN)) is None


@pytest.mark.parametrize(
    "name", ["", "a  b", " a", "x" * 65, "a;b", "a\u202eb", "a\u200bb", "87bbd76bb73d", "2026", "ﬁ", "<b>"]
)
def test_what_could_mislead_is_no_name(name: str) -> None:
    with pytest.raises(DecodeError, match="name"):
        with_name(name, "")
    assert name_in(grant(f"name: {name}")) is None
    assert name_in(grant(name)) is None


@pytest.mark.parametrize(
    "name, other",
    [
        ("Example Lab", "EXAMPLE-LAB"),
        ("Example Lab", "Ex\u0430mple L\u0430b"),
        ("IBM", "lbm"),
        ("Nova", "\u039dova"),
        ("Modern", "Modem"),
        ("Zoé", "zoe"),
        ("Lab 10", "lab lO"),
    ],
)
def test_names_that_a_reader_could_confuse_are_alike(name: str, other: str) -> None:
    assert confusable_name(name, ["Something else", other]) == other
    assert confusable_name(name, ["Something else"]) is None


def named(approvals: Sequence[LedgerKey], *, key: LedgerKey = STRANGER) -> Registered:
    """A chain on which `key` gets a role and a name, and then registers an image."""
    genesis = make_genesis(administrators=(ADMIN, OTHER), quorum=2)
    registered = register([make_png(1)], genesis=genesis)
    for name in ("First", "Second"):
        proposal = registered.builder.statement(ADMIN, grant(with_name(name, ""), key=key.public))
        registered.mine([proposal])
        said = [registered.builder.statement(item, RoleApproval(proposal=proposal.id)) for item in approvals]
        registered.mine(said)
    payload, header = make_image_batch([make_png(2)])
    registered.mine([registered.builder.statement(key, payload, batch=header)])
    return registered


def evidence_of(registered: Registered) -> Evidence:
    with registered.chain.snapshot() as chain:
        place = RecordPlace(registered.builder.tree.tip.height, 0, 0)
        return Evidence.decode(build_evidence(chain, place))


def author_name(registered: Registered) -> str | None:
    return read_provenance(evidence_of(registered)).author_name


def test_evidence_proves_a_name_that_came_with_a_role() -> None:
    assert author_name(named([OTHER], key=PRODUCER)) == "First"
    told = evidence_of(named([OTHER]))
    assert read_provenance(told).author_name == "First"
    assert verify_evidence(told).is_verified
    for left_out in range(2):
        less = replace(told, statements=told.statements[:left_out] + told.statements[left_out + 1 :])
        assert read_provenance(less).author_name is None


def test_a_name_without_enough_administrators_or_without_a_new_role_is_none() -> None:
    assert author_name(named([], key=PRODUCER)) is None
    assert author_name(named([OTHER], key=SUBMITTER)) is None


def test_a_smaller_quorum_gives_names_too() -> None:
    """Three administrators decide that two are enough; two give a name, and vouch for what it signed."""
    registered = register(
        [make_png(1)], genesis=make_genesis(administrators=(ADMIN, OTHER, THIRD), quorum=3, version=2)
    )
    builder = registered.builder

    def decide(payload: RoleProposal, *others: LedgerKey) -> Block:
        proposal = builder.statement(ADMIN, payload)
        registered.mine([proposal])
        return registered.mine([builder.statement(key, RoleApproval(proposal=proposal.id)) for key in others])

    changed = decide(wanted_quorum(2), OTHER, THIRD)
    registered.mine(vouch(builder, changed, (ADMIN, OTHER, THIRD)))
    decide(grant(with_name("First", ""), key=STRANGER.public), OTHER)
    payload, header = make_image_batch([make_png(2)])
    sealed = registered.mine([builder.statement(STRANGER, payload, batch=header)])
    registered.mine(vouch(builder, sealed, (ADMIN, OTHER)))
    with registered.chain.snapshot() as chain:
        place = RecordPlace(sealed.header.height, 0, 0)
        evidence = Evidence.decode(linked_proof(LinkProver(), chain, place))
    assert verify_evidence(evidence, network_id=builder.network_id).failure is None
    assert (len(evidence.links), read_provenance(evidence).author_name) == (2, "First")
    assert stand_alone().judge(evidence.encode(), builder.network_id) == ("verified", None)
