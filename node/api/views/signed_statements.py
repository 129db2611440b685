"""Builds the JSON that lists what a key has signed and what is withdrawn, for the recovery from a stolen key.

The store has no index by author, so the blocks are searched, a limited number for each request.
"""

from collections import defaultdict
from collections.abc import Iterable
from typing import Final

from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.payloads import KeyRotate, Retract
from facechain.consensus.statement import Statement
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.error_responses import STATEMENT_NOT_FOUND, not_found
from facechain.node.api.base.hidden_text import HiddenText
from facechain.node.index.chain_index import ChainReader, Place
from facechain.node.proofs.related_statements import RelatedStatements
from facechain.node.store.schema import Table

from .blocks import JsonObject
from .statements import payload_view

SEARCHED_BLOCKS_MAX: Final = 10_000
SEARCHED_BYTES_MAX: Final = 16 * 2**20
LISTED_MAX: Final = 1_000
LISTED_BYTES_MAX: Final = 2**20
"""A response ends once the payloads of its statements have this size."""


def signed_statements_view(snapshot: ChainSnapshot, key: bytes, start: Place) -> JsonObject:
    """Return the statements by `key` from the position `start` on, and the position at which to continue."""
    chain, page, searched_bytes = snapshot.chain, _Page(snapshot.chain, snapshot.text), 0
    for height in range(start.height, snapshot.height + 1):
        if height - start.height == SEARCHED_BLOCKS_MAX or searched_bytes > SEARCHED_BYTES_MAX:
            return page.view(Place(height, 0))
        block_hash = chain.block_hash(height) or b""
        stored = (
            chain.reader.get(Table.BODIES, block_hash) or chain.reader.get(Table.PRUNED, block_hash) or b""
        )
        searched_bytes += len(stored)
        if key not in stored:  # avoids decoding nearly every block
            continue
        for index in range(start.index if height == start.height else 0, len(chain.statements_at(height))):
            if page.is_full:
                return page.view(Place(height, index))
            page.add_if_signed(Place(height, index), key)
    return page.view(None)


def pending_rotation(pooled: Iterable[Statement]) -> str | None:
    """Return the new key of the first rotation among an author's pooled statements. Later ones move no roles."""
    rotations = (KeyRotate.decode(item.payload) for item in pooled if item.kind is Kind.KEY_ROTATE)
    return next((item.new_key.hex() for item in rotations), None)


def withdrawals_view(snapshot: ChainSnapshot, target: bytes, record: int | None) -> JsonObject:
    """Return the first withdrawals that count against a stage, a batch or its image `record`.

    Raises:
        ApiProblem: 404 `statement-not-found`.
    """
    if (entry := snapshot.state.stage(target)) is None:
        raise not_found(
            STATEMENT_NOT_FOUND, f"{target.hex()} is not a batch or stage on this chain", got=target.hex()
        )
    related = RelatedStatements(snapshot.chain)
    shown = related.retractions(target, record)
    authors = {item.author for scope, (_, item) in related.counting_withdrawals(target) if scope == record}
    return {
        **({"truncated": True} if len(authors) > len(shown) else {}),
        "author": entry.author.hex(),
        "withdrawals": [
            {"id": statement.id.hex(), "author": statement.author.hex(), "height": place.height}
            for place, statement in shown
        ],
        "reinstated_height": snapshot.state.reinstated_height(target, record) or None,
    }


class _Page:
    """The statements of one response."""

    def __init__(self, chain: ChainReader, text: HiddenText) -> None:
        self._chain, self._text = chain, text
        self._rows: list[JsonObject] = []
        self._size_bytes = 0
        self._withdrawals: dict[bytes, dict[int | None, dict[bytes, int]]] = {}
        """By target and record, the keys whose withdrawals count, each with the height of its first."""

    @property
    def is_full(self) -> bool:
        return len(self._rows) >= LISTED_MAX or self._size_bytes >= LISTED_BYTES_MAX

    def view(self, following: Place | None) -> JsonObject:
        position = None if following is None else {"since": following.height, "index": following.index}
        return {"statements": self._rows, "next": position}

    def add_if_signed(self, place: Place, key: bytes) -> None:
        statement_id, header = self._chain.header_at(place)
        if header.author != key:
            return
        row: JsonObject = {
            "id": statement_id.hex(),
            "author": key.hex(),
            "height": place.height,
            "kind": header.kind.label,
        }
        if header.batch is not None:
            row["payload"] = {"records": header.batch.record_count}
        elif (statement := self._chain.statement_at(place)) is not None:
            payload = self._text.payload(statement_id, statement.decode_payload())
            row["payload"] = payload_view(payload)
            self._size_bytes += len(statement.payload)
            if isinstance(payload, Retract):
                row["withdrawn_by"] = self._withdrawn_by(payload)
        self._rows.append(row)

    def _withdrawn_by(self, payload: Retract) -> list[JsonObject]:
        if payload.target not in self._withdrawals:
            found = self._withdrawals[payload.target] = defaultdict(dict)
            for record, (place, item) in RelatedStatements(self._chain).counting_withdrawals(payload.target):
                found[record].setdefault(item.author, place.height)
        heights = self._withdrawals[payload.target][payload.record]
        return [{"author": author.hex(), "height": height} for author, height in heights.items()]
