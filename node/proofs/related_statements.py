"""Finds the statements that refer to a batch or model: withdrawals, erasures, attestations and measurements.

If there are too many to report, each author gets a quota, which is filled with that author's oldest
statements. Later statements thus cannot push out earlier ones, and an unfavourable measurement cannot be
hidden by flooding. The newest measurement of a model's own author is added, because it may correct the others.
`RelatedStatements.was_cut` says whether any were left out.

A proof file has room for 32 statements besides the batch, and is filled in this order:

1. The stages that the batch names, and withdrawals of the image or batch. These always fit.
2. The stages that those were made from, such as the training data, nearest first.
3. Measurements by the model's own author.
4. Attestations of the image by others, and then that of the batch's author.
5. Measurements by others.

A stage is included together with its withdrawals or not at all. Withdrawals that administrators have undone,
and attestations by disputed keys, are left out everywhere.
"""

from collections.abc import Iterable, Iterator, Mapping
from itertools import islice
from typing import Final

from facechain.consensus.audit.counting_statements import disputed_since
from facechain.consensus.audit.evidence_verification import WITHDRAWALS_SHOWN_MAX
from facechain.consensus.audit.extract_provenance import MEASUREMENTS_EACH, THIRD_PARTY_MEASUREMENTS_REPORTED
from facechain.consensus.enums_and_permissions import Kind, Role
from facechain.consensus.payloads import Attestation, Retract
from facechain.consensus.state import StateView, withdrawn_key
from facechain.consensus.statement import ABSENT, Statement
from facechain.node.index.chain_index import DECODED_BYTES, ChainReader, Place, pick_statement
from facechain.node.index.stage_index import measurements_of
from facechain.node.store.schema import Table, prefix_stop

ATTESTATIONS_REPORTED: Final = 8
"""Maximum number of third-party attestations reported for an image. Each author gets at most one.

An attestation is a statement that its author generated the same pixels again.
"""

BLOCKS_OPENED_MAX: Final = 1_024
"""Maximum number of blocks that are read, oldest first, to find the attestations of one batch."""

MANY_REFERENCES: Final = 8

_RECORD_BYTES: Final = 4
_PLACE_BYTES: Final = 128

PlacedStatement = tuple[Place, Statement]
_Statements = tuple[PlacedStatement, ...]


class RelatedStatements:
    """Finds the statements that refer to a batch or a model, in one chain snapshot. Caches the last block read."""

    def __init__(self, chain: ChainReader) -> None:
        """`chain` is a snapshot of the chain, and must stay open while this object is used."""
        self._chain = chain
        self._state = StateView(chain.reader)
        self._height = -1
        self._statements: tuple[Statement | None, ...] = ()
        self._measured: dict[tuple[bytes, bytes], tuple[_Statements, _Statements]] = {}
        self._cut: set[bytes] = set()

    def counting_withdrawals(self, target: bytes) -> Iterator[tuple[int | None, PlacedStatement]]:
        """Yield the withdrawals of a statement and of its images that were not undone, oldest first.

        Each comes with the image's index in the batch, or with None if it withdraws the whole statement.
        """
        entry, since = self._state.stage(target), 0
        if entry is not None and entry.kind is Kind.STAGE:
            # Every round of a producer refers to its model, so the search starts where the state points.
            if not entry.retracted_height:
                return
            since = entry.retracted_height
        for place, statement in self._naming(target, Kind.RETRACT, blocks_max=None, since=since):
            record = Retract.decode(statement.payload).record
            if place.height >= self._state.reinstated_height(target, record):
                yield record, (place, statement)

    def retractions(self, target: bytes, record: int | None = None) -> tuple[PlacedStatement, ...]:
        """Return the withdrawals of the statement with the id `target`, keeping only the oldest from each author.

        With `record`, return the withdrawals of the image at that index in the batch `target` instead.
        """
        return self.placed_withdrawals(target).get(record, ())

    def withdrawals(self, batch: bytes) -> dict[int | None, tuple[Statement, ...]]:
        """Return the statements that withdraw a batch or any of its images.

        They are keyed by the image's index in the batch. The key None means the whole batch.
        """
        found = self.placed_withdrawals(batch)
        return {record: tuple(item for _, item in placed) for record, placed in found.items()}

    def placed_withdrawals(self, target: bytes) -> Mapping[int | None, _Statements]:
        """Return `withdrawals` with their places. They are read once for each tip, and not for each image."""

        def read() -> dict[int | None, _Statements]:
            found: dict[int | None, dict[bytes, PlacedStatement]] = {}
            for record, placed in self.counting_withdrawals(target):
                of_record = found.setdefault(record, {})
                if len(of_record) < WITHDRAWALS_SHOWN_MAX:
                    of_record.setdefault(placed[1].author, placed)
            if len(found) >= MANY_REFERENCES and (place := self._chain.place_of(target)) is not None:
                self._chain.share_body(
                    place.height
                )  # the proof of each withdrawn image reads the whole batch
            return {record: tuple(by_author.values()) for record, by_author in found.items()}

        if not self._has_many_references(target):
            return read()
        key = "withdrawals", self._chain.tip_hash(), target
        return self._chain.cached(key, read, lambda found: DECODED_BYTES * sum(map(len, found.values())))

    def _has_many_references(self, target: bytes) -> bool:
        """Return whether so many statements name a batch that it pays to cache them."""
        rows = self._chain.reader.scan(
            Table.REFERENCES, start=target, stop=prefix_stop(target), limit=MANY_REFERENCES
        )
        if sum(1 for _ in rows) < MANY_REFERENCES:
            return False
        entry = self._state.stage(target)
        return entry is not None and entry.kind is Kind.IMAGE_BATCH

    def erasures(self, batch: bytes, record: int) -> tuple[PlacedStatement, ...]:
        """Return the requests to erase the file of image number `record` in `batch`, or all files of that batch."""
        asked = self._chain.erasures_of(batch)
        found = (self._chain.statement(asked[scope].statement) for scope in (record, None) if scope in asked)
        return tuple(item for item in found if item is not None)

    def attestations(self, batch: Statement, record: int, pixel_hash: bytes) -> tuple[PlacedStatement, ...]:
        """Return the statements in which somebody attests to having generated an image again with the same pixels.

        `record` is the image's index in `batch`. An attestation by the batch's own author comes last.
        """
        found: dict[bytes, PlacedStatement] = {}
        own: dict[bytes, PlacedStatement] = {}
        for place, statement in self._naming(batch.id, Kind.ATTESTATION, blocks_max=BLOCKS_OPENED_MAX):
            payload = statement.decode_payload()
            if (
                not isinstance(payload, Attestation)
                or payload.record != record
                or payload.pixel_hash != pixel_hash
                or self._is_disputed(statement.author, place.height)
            ):
                continue
            by_author = own if statement.author == batch.author else found
            by_author.setdefault(statement.author, (place, statement))
            if own and len(found) > ATTESTATIONS_REPORTED:
                break
        if len(found) > ATTESTATIONS_REPORTED:
            self._cut.add(batch.id)
        return (*islice(found.values(), ATTESTATIONS_REPORTED), *own.values())

    def records(self, batch: bytes) -> frozenset[int]:
        """Return the positions in a batch of the images that other statements refer to individually.

        Such a statement withdraws the image, asks to erase its file, or attests to having generated it again.
        """
        named = {record for record in self._chain.erasures_of(batch) if record is not None}
        for kind, blocks_max in ((Kind.RETRACT, None), (Kind.ATTESTATION, BLOCKS_OPENED_MAX)):
            for _, statement in self._naming(batch, kind, blocks_max=blocks_max):
                payload = statement.decode_payload()
                if isinstance(payload, Retract | Attestation) and payload.record is not None:
                    named.add(payload.record)
        # The rules also allow reinstating an image that no statement has withdrawn.
        prefix = withdrawn_key(batch, 0)[:-_RECORD_BYTES]
        for key, _ in self._chain.reader.scan(Table.STAGES, start=prefix, stop=prefix_stop(prefix)):
            named.add(int.from_bytes(key[len(prefix) :][:_RECORD_BYTES], "big"))
        return frozenset(named)

    def measurements(
        self, model: bytes, author: bytes
    ) -> tuple[tuple[PlacedStatement, ...], tuple[PlacedStatement, ...]]:
        """Return the published evaluations and privacy reports of a model, as (those by `author`, those by others).

        `model` is the id of the statement that records the model's training.
        """
        if (model, author) not in self._measured:
            found = [] if model == ABSENT else measurements_of(self._chain, model, each=MEASUREMENTS_EACH)
            of_author = [series for series in found if series.author == author]
            own = sorted({place for series in of_author for place in (*series.oldest, series.newest)})
            others = sorted(place for series in found if series.author != author for place in series.oldest)
            del others[THIRD_PARTY_MEASUREMENTS_REPORTED:]
            if sum(series.count for series in found) > len(own) + len(others):
                self._cut.add(model)
            self._measured[model, author] = tuple(self._read(own)), tuple(self._read(others))
        return self._measured[model, author]

    def was_cut(self, target: bytes) -> bool:
        """Return whether a limit has cut the measurements of a model, or the attestations of a batch, so far."""
        return target in self._cut

    def _read(self, places: Iterable[Place]) -> Iterator[PlacedStatement]:
        for place in places:
            if (statement := self._chain.statement_at(place)) is not None:
                yield place, statement

    def _is_disputed(self, key: bytes, height: int) -> bool:
        return disputed_since((self._state.role(role, key) for role in Role), height) is not None

    def _places(self, target: bytes, kind: Kind, since: int) -> Iterable[Place]:
        chain = self._chain
        if kind is Kind.RETRACT or not self._has_many_references(target):
            return chain.naming(target, kind, since)
        # A search for another kind would pass all withdrawals of the batch, for each of its images.
        return chain.cached(
            (kind, chain.tip_hash(), target, since),
            lambda: tuple(chain.naming(target, kind, since)),
            lambda places: _PLACE_BYTES * len(places),
        )

    def _naming(
        self, target: bytes, kind: Kind, *, blocks_max: int | None, since: int = 0
    ) -> Iterator[PlacedStatement]:
        opened = 0
        for place in self._places(target, kind, since):
            if place.height != self._height:
                if opened == blocks_max:
                    self._cut.add(target)
                    return
                opened += 1
                self._height, self._statements = place.height, self._chain.statements_at(place.height)
            statement = pick_statement(self._statements, place)
            if statement is not None:
                yield place, statement
