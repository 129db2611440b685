"""Determines from the chain whether a node may serve an image file.

A file is public, private (served only encrypted), unpublished (registered, but kept by no node), withdrawn or
erased. Anyone can register any hash, so only registrations by the key that registered a file first count.
Calls read the store, so make them in an executor.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from threading import Lock
from typing import Final

from facechain.consensus.enums_and_permissions import Role
from facechain.consensus.payloads import Retract, Stage
from facechain.consensus.state import StateView
from facechain.consensus.statement import ABSENT, Statement, StatementHeader
from facechain.consensus.withhold_or_erase_requests import KEEP_ATTACHED_TAG, FileState, Publication
from facechain.node.bounded_dict import put_bounded
from facechain.node.index.chain_index import ChainReader, Place

from .related_statements import RelatedStatements

CLAIMS_MAX: Final = 64
"""Maximum number of a file's registrations that are read, oldest first, to decide whether it may be served."""
BATCHES_KEPT: Final = 4_096


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchChoice:
    """A batch's author, and whether that author wants its image files served openly, encrypted or not at all."""

    author: bytes
    publication: Publication

    @classmethod
    def of(cls, chain: ChainReader, header: StatementHeader, model: Statement | None = None) -> BatchChoice:
        """Read who signed a batch, and whether its files are to be served openly, encrypted or not at all.

        How the files are served depends on the batch's `header`, and on the statement that describes its
        generator model. That statement is read from the chain; if it is not there yet, pass it as `model`.
        """
        batch = header.batch
        if model is None and batch is not None and batch.public and batch.model != ABSENT:
            found = chain.statement(batch.model)
            model = None if found is None else found[1]
        stage = None if model is None else model.decode_payload()
        details = stage.details if isinstance(stage, Stage) else ()
        is_public = batch is not None and batch.public
        return cls(author=header.author, publication=Publication.of(public=is_public, model_details=details))


@dataclass(frozen=True, slots=True, kw_only=True)
class FileStatus:
    """Whether a registered file is public, private, withdrawn and so on, and which key decides that."""

    state: FileState
    author: bytes
    """The key that registered the file first."""
    place: Place | None = None
    """Where the first registration is, or None if it is still in the mempool."""
    stays_attached: bool = False
    """Whether the file is withdrawn, but nodes may go on serving it as an attachment.

    Every withdrawal of the file must ask for this, with `KEEP_ATTACHED_TAG`.
    """
    is_stopped_by_administrator: bool = False
    """Whether an administrator has withdrawn the file without `KEEP_ATTACHED_TAG`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _BatchStatus:
    id: bytes
    block_hash: bytes | None
    choice: BatchChoice
    tip: bytes = b""
    """Hash of the chain's tip when this batch's withdrawals and erasures were last looked up."""
    withdrawn: frozenset[int | None] = frozenset()
    stopped: frozenset[int | None] = frozenset()
    """The positions in `withdrawn` whose files must not be served as attachments either.

    At least one withdrawal of each lacks `KEEP_ATTACHED_TAG`.
    """
    stopped_by_administrators: frozenset[int | None] = frozenset()
    erased: frozenset[int | None] = frozenset()
    """Positions in the batch of the images whose files must be erased. The element None means all of them."""


class FileStates:
    """Looks up by hash whether an image file may be served openly, only encrypted, or not at all. Thread-safe.

    The facts about the batches that register the files are cached.
    """

    def __init__(self) -> None:
        self._batches: dict[Place, _BatchStatus] = {}
        self._lock = Lock()

    def status(
        self, chain: ChainReader, digest: bytes, waiting: Sequence[BatchChoice] = ()
    ) -> FileStatus | None:
        """Return the publication status of the file with hash `digest`, or None if it is not registered.

        `waiting` describes the batches in the mempool that also register this file.
        """
        places = chain.claims_of_file(digest, limit=CLAIMS_MAX)
        claims = [(self._batch(chain, place.place), place.record) for place in places]
        # Unconfirmed batches have no order yet, so the most restrictive one counts as the oldest.
        pending = sorted(waiting, key=lambda item: item.publication.openness)
        if not claims and not pending:
            return None
        author = (claims[0][0].choice if claims else pending[0]).author
        own = [(batch, record) for batch, record in claims if batch.choice.author == author]
        if any(not batch.erased.isdisjoint((None, record)) for batch, record in own):
            state = FileState.ERASED
        elif claims and not claims[0][0].withdrawn.isdisjoint((None, claims[0][1])):
            state = FileState.WITHDRAWN
        else:
            valid = [batch.choice for batch, record in own if batch.withdrawn.isdisjoint((None, record))]
            chosen = (item.publication for item in (*valid, *pending) if item.author == author)
            state = FileState(max(chosen, key=lambda item: item.openness))
        if not claims:
            return FileStatus(state=state, author=author)
        first, scopes = claims[0][0], (None, claims[0][1])
        return FileStatus(
            state=state,
            author=author,
            place=places[0].place,
            stays_attached=state is FileState.WITHDRAWN and first.stopped.isdisjoint(scopes),
            is_stopped_by_administrator=not first.stopped_by_administrators.isdisjoint(scopes),
        )

    def state(self, chain: ChainReader, digest: bytes) -> FileState | None:
        """Return whether and how the file with the hash `digest` may be served, or None if it is not registered.

        A file is public, private (served only encrypted), unpublished (kept by no node), withdrawn or erased.
        """
        found = self.status(chain, digest)
        return None if found is None else found.state

    def deciding_batches(self, chain: ChainReader, digest: bytes) -> list[bytes]:
        """Return the ids of the batches that register a file and are signed by the key that registered it first."""
        batches = [
            self._batch(chain, claim.place) for claim in chain.claims_of_file(digest, limit=CLAIMS_MAX)
        ]
        return [batch.id for batch in batches if batch.choice.author == batches[0].choice.author]

    def publication_at(self, chain: ChainReader, place: Place) -> Publication:
        """Return whether a batch asks for its files to be served openly, encrypted or not at all.

        `place` is the batch's block height and position in the block. Other batches that register the same
        files are ignored.
        """
        return self._batch(chain, place).choice.publication

    def _batch(self, chain: ChainReader, place: Place) -> _BatchStatus:
        kept = self._batches.get(place)
        if kept is not None and kept.tip == chain.tip_hash():
            return kept
        block_hash = chain.block_hash(place.height)
        if kept is None or kept.block_hash != block_hash:
            statement_id, header = chain.header_at(place)
            kept = _BatchStatus(id=statement_id, block_hash=block_hash, choice=BatchChoice.of(chain, header))
        kept = replace(
            _with_withdrawals(chain, kept), tip=chain.tip_hash(), erased=frozenset(chain.erasures_of(kept.id))
        )
        with self._lock:
            put_bounded(self._batches, place, kept, BATCHES_KEPT)
        return kept


def _with_withdrawals(chain: ChainReader, batch: _BatchStatus) -> _BatchStatus:
    """Look up which images of a batch are withdrawn, and whether their files may stay attached."""
    state = StateView(chain.reader)
    withdrawn, stopped, by_administrators = set[int | None](), set[int | None](), set[int | None]()
    for record, (_, statement) in RelatedStatements(chain).counting_withdrawals(batch.id):
        withdrawn.add(record)
        if Retract.decode(statement.payload).reason.endswith(KEEP_ATTACHED_TAG):
            continue
        stopped.add(record)
        if state.role(Role.ADMIN, statement.author).intervals:
            by_administrators.add(record)
    entry = state.stage(batch.id)
    if entry is not None and entry.retracted_height > 0 and None not in withdrawn:  # its block is pruned
        withdrawn.add(None)
        stopped.add(None)
    return replace(
        batch,
        withdrawn=frozenset(withdrawn),
        stopped=frozenset(stopped),
        stopped_by_administrators=frozenset(by_administrators),
    )
