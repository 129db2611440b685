"""Reads one block from a node, and checks its hash, its proof of work, its signature and its root.

These checks need only the block and the network's genesis, which both come from the node. They show that the key in the
header mined and signed this block for that network. They do not show that the key had the producer role, that the block
is on the best chain, or that it is final. The node lists each statement's hash, so the root can be checked, but not
what the node says about a statement, such as its author.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from facechain.client.base.newest_blocks import is_final
from facechain.client.base.responses import AnswerError, Fields
from facechain.consensus.audit.evidence_verification import CheckOutcome, Status, Verdict, walk_layers
from facechain.consensus.audit.proof_part_checks import check_bits, check_proof_of_work
from facechain.consensus.base.errors import ProofError
from facechain.consensus.block import SEAL_BYTES, Header, SealedHeader, body_root
from facechain.consensus.state_transition import genesis_block

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.params import Genesis


@dataclass(frozen=True, slots=True, kw_only=True)
class ListedStatement:
    """A statement, as a node lists it in a block. The block's root covers only `leaf` and the sum of the sizes."""

    id: bytes
    leaf: bytes
    kind: str
    author: bytes
    images: int
    size_bytes: int


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportedBlock:
    """A block as a node describes it, before any check."""

    asked_for: int | bytes
    genesis: Genesis
    sealed: SealedHeader
    stated_hash: bytes
    statements: tuple[ListedStatement, ...] | None
    """None if the node does not have the block's contents, usually because it has pruned them."""
    is_active: bool
    confirmations: int
    content: Mapping[str, Any]
    """The complete JSON response."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckedBlock:
    """A block with the outcome of each check."""

    block: ReportedBlock
    verdict: Verdict
    is_final: bool
    """Whether the node reports the block as final. Never true of a stale block, or of one that failed a check."""


async def check_block(client: NodeApi, reference: int | bytes) -> CheckedBlock:
    """Fetch the block with this height or hash, and check it. A failed check is part of the result.

    Raises:
        NotFoundError: the node has no such block.
        AnswerError: the response does not describe a block.
    """
    genesis, checkpoint = await client.genesis(), await client.checkpoint()
    block = _read_block(Fields.of("block", (await client.block(reference)).content), reference, genesis)
    verdict = walk_layers(block, _CHECKS)
    is_covered = is_final(block.sealed.height, block.sealed.hash, checkpoint)
    return CheckedBlock(
        block=block, verdict=verdict, is_final=is_covered and block.is_active and verdict.is_verified
    )


def _read_block(fields: Fields, asked_for: int | bytes, genesis: Genesis) -> ReportedBlock:
    header = Header(
        version=_unsigned(fields, "version", 32),
        height=_unsigned(fields, "height", 64),
        previous=fields.hash("previous"),
        body_root=fields.hash("body_root"),
        state_root=fields.hash("state_root"),
        time_ms=_unsigned(fields, "time_ms", 64),
        bits=_unsigned(fields, "bits", 32),
        producer=fields.hash("producer"),
        nonce=_unsigned(fields, "nonce", 64),
    )
    statements = None if fields.flag("pruned") else tuple(map(_read_statement, fields.objects("statements")))
    return ReportedBlock(
        asked_for=asked_for,
        genesis=genesis,
        sealed=SealedHeader(header, _signature(fields)),
        stated_hash=fields.hash("hash"),
        statements=statements,
        is_active=fields.flag("active"),
        confirmations=fields.number("confirmations"),
        content=fields.content,
    )


def _read_statement(fields: Fields) -> ListedStatement:
    return ListedStatement(
        id=fields.hash("id"),
        leaf=fields.hash("leaf"),
        kind=fields.text("kind"),
        author=fields.hash("author"),
        images=fields.number("images"),
        size_bytes=_unsigned(fields, "size_bytes", 32),
    )


def _unsigned(fields: Fields, name: str, bits: int) -> int:
    if (value := fields.number(name)).bit_length() > bits:
        raise AnswerError(f"{fields.what}: {name}", expected=f"a number of at most {bits} bits", got=value)
    return value


def _signature(fields: Fields) -> bytes:
    text = fields.text("seal")
    try:
        signature = bytes.fromhex(text)
    except ValueError:
        signature = b""
    if len(signature) != SEAL_BYTES:
        raise AnswerError(f"{fields.what}: seal", expected=f"{2 * SEAL_BYTES} hex digits", got=text)
    return signature


def _check_hash(block: ReportedBlock) -> CheckOutcome:
    sealed, asked_for = block.sealed, block.asked_for
    if sealed.hash != block.stated_hash:
        raise ProofError("hash of the header", expected=block.stated_hash.hex(), got=sealed.hash.hex())
    if isinstance(asked_for, bytes) and sealed.hash != asked_for:
        raise ProofError("block", expected=asked_for.hex(), got=sealed.hash.hex())
    if isinstance(asked_for, int) and sealed.height != asked_for:
        raise ProofError("height", expected=asked_for, got=sealed.height)
    if sealed.height:
        return Status.PASSED, "the header has this hash"
    if sealed.hash != (first := genesis_block(block.genesis)[0].hash):
        raise ProofError("genesis block", expected=first.hex(), got=sealed.hash.hex())
    return Status.PASSED, "this is the block that the network's genesis defines"


def _check_work(block: ReportedBlock) -> CheckOutcome:
    if not block.sealed.height:
        return Status.SKIPPED, "the genesis block is not mined"
    check_bits(block.sealed.header, block.genesis.params)
    check_proof_of_work(block.sealed.header)
    return Status.PASSED, "the hash is below the header's target"


def _check_signature(block: ReportedBlock) -> CheckOutcome:
    if not block.sealed.height:
        return Status.SKIPPED, "the genesis block has no miner"
    if not block.sealed.has_valid_seal(block.genesis.network_id):
        return Status.FAILED, "this is not the miner's signature of this block on this network"
    return Status.PASSED, "the miner's key signed this block for this network"


def _check_root(block: ReportedBlock) -> CheckOutcome:
    if block.statements is None:
        return Status.SKIPPED, "the node has pruned the block's contents, or never received them"
    leaves = tuple(statement.leaf for statement in block.statements)
    root = body_root(leaves, sum(statement.size_bytes for statement in block.statements))
    if root != (signed := block.sealed.header.body_root):
        raise ProofError("root of the statements", expected=signed.hex(), got=root.hex())
    return Status.PASSED, "the hashes of the listed statements give the header's root"


_CHECKS: Final = (
    ("hash", _check_hash),
    ("proof of work", _check_work),
    ("signature", _check_signature),
    ("root", _check_root),
)
