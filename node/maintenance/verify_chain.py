"""Checks the hashes and signatures of stored headers and bodies, for `facechain db verify` at levels 1 and 2."""

from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.hashing import HASH_BYTES
from facechain.consensus.base.signing import Purpose, verify_signature
from facechain.consensus.block import Body, Header, SealedHeader
from facechain.consensus.chain import BlockTree
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.payloads import Checkpoint
from facechain.consensus.proof_of_work import meets_target
from facechain.consensus.state import StateView
from facechain.consensus.state_transition import genesis_block
from facechain.consensus.statement import Statement
from facechain.consensus.validation import (
    check_body,
    check_header,
    check_payload_hash,
    check_seal,
    check_statement,
)
from facechain.node.chain.evicted_headers import WORK_BYTES
from facechain.node.chain.header_load import FLAGS, ROW_BYTES
from facechain.node.index.chain_index import BODY_DECODE_BYTES_MAX, HEADER_FLAG_BODY
from facechain.node.index.pruned_body import PrunedBody
from facechain.node.store.meta_keys import CHECKPOINT_KEY, WORK_PREFIX
from facechain.node.store.schema import Table, height_key, prefix_stop

from .errors import StoreDamage, check_same, damage_at
from .progress import with_progress
from .verify_report import Level, VerifyContext


def check_headers(job: VerifyContext) -> None:
    """Check every stored header, and that the active chain links from block 0 to the tip."""
    rows = job.reader.scan(Table.HEADERS)
    headers = sorted((_read_header(key, row) for key, row in rows), key=lambda item: item[0].height)
    genesis = genesis_block(job.genesis)[0]
    if not headers or headers[0][0].encode() != genesis.sealed.encode():
        raise StoreDamage("header of block 0", expected=genesis.hash.hex(), got="another block or none")
    tree = BlockTree(genesis.sealed, job.genesis.params)
    for sealed, flags in with_progress(headers[1:], job.progress, "headers", len(headers)):
        with damage_at(f"header {sealed.hash.hex()} at height {sealed.height}"):
            _check_one(job, tree, sealed, flags)
    _check_active(job, {sealed.hash: (sealed, flags) for sealed, flags in headers})
    _check_marks(job, tree)
    what = "headers: hash, link, height, work, time and signature"
    job.report.note(Level.FILE, what, len(headers), len(headers) * ROW_BYTES)


def _read_header(key: bytes, row: bytes) -> tuple[SealedHeader, int]:
    with damage_at(f"header row {key.hex()}"):
        sealed = SealedHeader.decode(row[:-1])
    check_same(f"header row {key.hex()}: its hash", key, sealed.hash)
    if row[-1] not in FLAGS:
        raise StoreDamage(
            f"header row {key.hex()}: flags", expected=f"one of {sorted(FLAGS)}", got=str(row[-1])
        )
    return sealed, row[-1]


def _check_one(job: VerifyContext, tree: BlockTree, sealed: SealedHeader, flags: int) -> None:
    """Check one stored header, and that its block's body is stored if `flags` says so.

    If the parent header is not stored, the rules that depend on earlier blocks are skipped. The proof of work
    and the signature are still checked.
    """
    check_seal(sealed, job.genesis.network_id)
    parent = tree.get(sealed.header.previous)
    if parent is not None:
        check_header(sealed.header, tree.context(parent), job.genesis.params)
        tree.restore(sealed)
    elif not meets_target(sealed.hash, sealed.header.bits):
        raise DecodeError("work", expected=f"a hash below {sealed.header.bits:#010x}", got=sealed.hash.hex())
    if flags & HEADER_FLAG_BODY and not _has_body(job, sealed.header):
        raise DecodeError("flags", expected="a stored body", got="none")


def _has_body(job: VerifyContext, header: Header) -> bool:
    """Return whether the store has a block's body.

    For a block below the pruning height, a body without its image records is enough.
    """
    if job.reader.get(Table.BODIES, header.hash) is not None:
        return True
    was_pruned = 0 < header.height < job.report.pruned_below
    return was_pruned and job.reader.get(Table.PRUNED, header.hash) is not None


def _check_active(job: VerifyContext, headers: dict[bytes, tuple[SealedHeader, int]]) -> None:
    active = list(job.reader.scan(Table.ACTIVE))
    previous = b""
    for height, (key, block_hash) in enumerate(active):
        place = f"active chain at height {height}"
        check_same(f"{place}: key", height_key(height), key)
        if block_hash not in headers:
            raise StoreDamage(place, expected="the hash of a stored header", got=block_hash.hex())
        sealed, flags = headers[block_hash]
        if flags != HEADER_FLAG_BODY:
            raise StoreDamage(place, expected="a header with a stored body", got=f"flags {flags}")
        if height:
            check_same(f"{place}: link to the block below", previous, sealed.header.previous)
        previous = block_hash
        job.active.append(block_hash)
    check_same("the store's entry 'tip'", previous, job.report.tip)
    job.report.note(Level.FILE, "active chain: one unbroken line from block 0 to the tip", len(active))


def _check_marks(job: VerifyContext, tree: BlockTree) -> None:
    """Check the store's saved totals of proof of work, by adding up the work of the headers again.

    The store saves such a total at fixed intervals of height. Totals left over from disconnected blocks are
    ignored.
    """
    for key, value in job.reader.scan(Table.META, start=WORK_PREFIX, stop=prefix_stop(WORK_PREFIX)):
        height = int.from_bytes(key[len(WORK_PREFIX) :], "big")
        node = tree.get(value[:HASH_BYTES])
        if node is not None and job.active[height : height + 1] == [node.hash]:
            check_same(
                f"chainwork at height {height}",
                node.chainwork.to_bytes(WORK_BYTES, "big"),
                value[HASH_BYTES:],
            )


def check_bodies(job: VerifyContext) -> None:
    """Check every body against its header, and validate the statements of active blocks and of the mempool."""
    on_chain = set(job.active)
    checkpoints = {0}
    statements = size = 0
    total = job.reader.count(Table.BODIES)
    for block_hash, data in with_progress(job.reader.scan(Table.BODIES), job.progress, "bodies", total):
        header = _header_of(job, block_hash, "body")
        with damage_at(f"body of block {block_hash.hex()} at height {header.height}"):
            body = _check_body(job, header, data, is_active=block_hash in on_chain)
        for statement in body.statements:
            checkpoints |= _checkpoint_height(statement)
        statements += len(body.statements)
        size += len(data)
    job.report.note(Level.BODIES, "bodies: body root, payload hashes and limits", total, size)
    job.report.note(
        Level.BODIES, "statements in bodies: signatures and payloads of the active chain", statements
    )
    _check_pruned(job)
    _check_mempool(job)
    _check_checkpoint(job, checkpoints)


def _header_of(job: VerifyContext, block_hash: bytes, what: str) -> Header:
    row = job.reader.get(Table.HEADERS, block_hash)
    if row is None or row[-1] != HEADER_FLAG_BODY:
        got = "none" if row is None else f"flags {row[-1]}"
        raise StoreDamage(
            f"{what} of block {block_hash.hex()}", expected="a header flagged as having a body", got=got
        )
    return SealedHeader.decode(row[:-1]).header


def _check_body(job: VerifyContext, header: Header, data: bytes, *, is_active: bool) -> Body:
    body = Body.decode(data, max_bytes=BODY_DECODE_BYTES_MAX)
    if header.height == 0:
        check_same("body root", header.body_root, body.root())
        return body
    parent = job.reader.get(Table.HEADERS, header.previous)
    # A crash may have lost a side block's parent. The rule on empty blocks then has no time to compare with.
    parent_time_ms = SealedHeader.decode(parent[:-1]).header.time_ms if parent else 0
    check_body(header, body, job.genesis.params, parent_time_ms=parent_time_ms)
    if is_active:
        for statement in body.statements:
            check_statement(statement, job.genesis.params, job.genesis.network_id)
    return body


def _checkpoint_height(statement: Statement) -> set[int]:
    try:
        payload = statement.decode_payload()
    except DecodeError:  # in a side branch that was never connected
        return set()
    return {payload.height} if isinstance(payload, Checkpoint) else set()


def _check_pruned(job: VerifyContext) -> None:
    """Check each pruned block, whose lists of images were deleted to save disk space.

    The statements that remain of the block must match its header and have valid signatures.
    """
    expected = max(job.report.pruned_below - 1, 0)
    check_count = job.reader.count(Table.PRUNED)
    if check_count != expected:
        raise StoreDamage("dropped bodies", expected=f"{expected} rows", got=str(check_count))
    statements = size = 0
    for height in range(1, job.report.pruned_below):
        block_hash = job.active[height]
        data = job.reader.get(Table.PRUNED, block_hash)
        header = _header_of(job, block_hash, "dropped body")
        with damage_at(f"dropped body of block {block_hash.hex()} at height {height}"):
            body = PrunedBody.decode(data or b"")
            check_same("body root", header.body_root, body.root())
            for stub in body.stubs:
                _check_signature(job, stub.header.author, stub.signature, stub.id)
                if (stub.payload is None) != (stub.header.kind is Kind.IMAGE_BATCH):
                    raise DecodeError("payload", expected="one for all but batches", got="the opposite")
                if (kept := stub.statement()) is not None:
                    check_payload_hash(kept)
        statements += len(body.stubs)
        size += len(data or b"")
    if expected:
        what = "dropped bodies: body root, signatures and kept payloads of their statements"
        job.report.note(Level.BODIES, what, statements, size)


def _check_mempool(job: VerifyContext) -> None:
    count = size = 0
    for leaf, data in job.reader.scan(Table.MEMPOOL):
        with damage_at(f"mempool row {leaf.hex()}"):
            statement = Statement.decode(data)
            check_same(f"mempool row {leaf.hex()}: its leaf", leaf, statement.leaf)
            check_payload_hash(statement)
            _check_signature(job, statement.author, statement.signature, statement.id)
        count += 1
        size += len(data)
    job.report.note(Level.BODIES, "acknowledged statements: hashes and signatures", count, size)


def _check_signature(job: VerifyContext, author: bytes, signature: bytes, statement_id: bytes) -> None:
    if not verify_signature(author, signature, Purpose.STATEMENT, job.genesis.network_id, statement_id):
        raise DecodeError("signature", expected=f"one by {author.hex()}", got="one that does not verify")


def _check_checkpoint(job: VerifyContext, named: set[int]) -> None:
    """Check the store's record of the highest checkpoint (block declared final) that was ever in force.

    The recorded height must be at least that of the current checkpoint, and at most that of the tip.
    """
    value = job.reader.get(Table.META, CHECKPOINT_KEY)
    stored = 0 if value is None else int.from_bytes(value, "big")
    accepted = StateView(job.reader).checkpoint()
    lowest = 0 if accepted is None else accepted[0]
    if not lowest <= stored <= job.report.height:
        raise StoreDamage(
            "the store's entry 'checkpoint'",
            expected=f"a height from {lowest} to {job.report.height}",
            got=str(stored),
        )
    if stored != lowest and stored not in named:
        job.report.not_checked.append(
            f"the remembered checkpoint at height {stored}: the block that declared it is gone"
        )
