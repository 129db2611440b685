"""Resolves the text in the explorer's search field: a height, a title, the name of a key or model, or a hash."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import islice
from typing import Final

from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.handlers.server_config_and_context import ApiContext
from facechain.node.api.views.accounts import role_entries
from facechain.node.api.views.data_sets import DataSetQuery, batch_ids, find_data_sets, pixel_hashes
from facechain.node.index.batch_groups import PREFIX_DIGITS_MIN
from facechain.node.index.catalogue import Catalogue
from facechain.node.index.search_text import search_form
from facechain.node.index.stage_index import shown_label
from facechain.node.proofs.key_names import names_of
from facechain.node.store.schema import Table

FOUND_MAX: Final = 20
DIGITS: Final = 64
DIGITS_MIN: Final = 6
"""Minimum number of hex digits that count as an abbreviated hash in a search."""

_HEIGHT: Final = re.compile(r"#?\d{1,3}([ ,.'’\u00a0\u202f]?\d{3})*|#?\d{1,19}")
_HASH: Final = re.compile(rf"(0x)?([0-9a-f]{{{DIGITS_MIN},{DIGITS}}})(…|\.\.\.)?")


@dataclass(frozen=True, slots=True, kw_only=True)
class SearchResult:
    """One search result: a block, statement, image, account or model."""

    kind: str
    """The type of result, which is also its page's URL prefix: `block`, `statement`, `image`, `account` or `model`."""
    name: str
    """The result's identifier: a block height, or a hash or key of 64 hex digits."""
    label: str = ""
    """A model's name and version, or a data set's title."""
    author: str = ""
    """The key that registered a model or data set. Anyone may use any name, so it tells those of one name apart."""

    @property
    def page(self) -> str:
        """The URL of the result's page, relative to the site root."""
        return f"{self.kind}/{self.name}"


async def find(context: ApiContext, text: str) -> list[SearchResult]:
    """Return the blocks, statements, images and accounts that match the text in the explorer's search field.

    The text is tried as a block height, then as the name of an account, and last as the beginning of a hash
    or key, or of the id of a batch's group.
    """
    wanted = " ".join(text.split())
    if _HEIGHT.fullmatch(wanted):
        height = int(re.sub(r"\D", "", wanted))
        if await context.reader.view(lambda snapshot: height <= snapshot.height):
            return [SearchResult(kind="block", name=str(height))]
    found = await context.reader.view(lambda snapshot: list(_named(snapshot, wanted)))
    digits = _HASH.fullmatch(wanted.lower().replace(" ", ""))
    if found or digits is None:
        return found
    start = digits[2]
    pool = context.node.pool
    if len(start) == DIGITS:
        digest = bytes.fromhex(start)
        if pool.get_by_id(digest) is not None or pool.dropped(digest) is not None:
            return [SearchResult(kind="statement", name=start)]
    found = await context.reader.view(lambda snapshot: list(islice(_with_prefix(snapshot, start), FOUND_MAX)))
    if found or len(start) < PREFIX_DIGITS_MIN:
        return found
    groups = await context.reader.view(lambda snapshot: batch_ids(snapshot, start))
    return [SearchResult(kind="statement", name=group.hex()) for group in groups]


def is_short_hash(text: str) -> bool:
    """Return whether a search text is an abbreviated hash.

    If such a search finds nothing, that does not show that an image is unregistered.
    """
    digits = _HASH.fullmatch(text.lower().replace(" ", ""))
    return digits is not None and len(digits[2]) < DIGITS


def find_titles(snapshot: ChainSnapshot, text: str) -> list[SearchResult]:
    """Return the newest data sets that match the text and have one of its words in their title."""
    if _names_a_hash(text):
        return []
    names, words = names_of(snapshot.chain, snapshot.state), search_form(text).split()
    found = find_data_sets(snapshot, names, DataSetQuery(words=text, limit=FOUND_MAX))
    return [
        SearchResult(
            kind="statement", name=entry.id.hex(), label=entry.title, author=entry.parts[0].author.hex()
        )
        for entry in found.entries
        if entry.title and any(word in search_form(entry.title) for word in words)
    ]


def find_authors(snapshot: ChainSnapshot, text: str) -> list[SearchResult]:
    """Return the accounts whose name has every word of the text. `find` returns those with exactly that name."""
    if _names_a_hash(text) or not (words := search_form(text).split()):
        return []
    names = ((key, search_form(name)) for key, name in names_of(snapshot.chain, snapshot.state).items())
    keys = (key for key, name in names if name != search_form(text) and all(word in name for word in words))
    return [SearchResult(kind="account", name=key.hex()) for key in islice(keys, FOUND_MAX)]


def _names_a_hash(text: str) -> bool:
    """Return whether a text is a long hash. A title or name that quotes it must not hide that nothing has this hash."""
    digits = _HASH.fullmatch(text.lower())
    return digits is not None and len(digits[2]) >= PREFIX_DIGITS_MIN


def find_models(snapshot: ChainSnapshot, catalogue: Catalogue, text: str) -> list[SearchResult]:
    """Return the models whose name has every word of the text. Shorter names come first."""
    words = search_form(text).split()
    if not words:
        return []
    if len(text) >= DIGITS and _HASH.fullmatch(text.lower()):
        return []  # a model named after an image's hash must not hide that the image is not registered
    found = [
        SearchResult(kind="model", name=entry.id.hex(), label=label, author=entry.author.hex())
        for entry, label in catalogue.models(snapshot)
        if all(word in search_form(label) for word in words)
        and snapshot.text.model_name(entry.id, label) is not None
    ]
    shortest = sorted(found, key=lambda result: len(result.label))[:FOUND_MAX]
    return [
        replace(item, label=shown_label(snapshot.chain, bytes.fromhex(item.name), item.label))
        for item in shortest
    ]


def _named(snapshot: ChainSnapshot, wanted: str) -> Iterator[SearchResult]:
    """Yield the accounts whose name equals the search text, ignoring accents and letter case."""
    for key, name in names_of(snapshot.chain, snapshot.state).items():
        if search_form(name) == search_form(wanted):
            yield SearchResult(kind="account", name=key.hex())


def _with_prefix(snapshot: ChainSnapshot, digits: str) -> Iterator[SearchResult]:
    """Yield the blocks, statements, images and keys whose hash or key starts with these hex digits.

    An image is found by its file hash only if all 64 digits are given.
    """
    chain = snapshot.chain
    first = bytes.fromhex(digits.ljust(DIGITS, "0"))
    last = bytes.fromhex(digits.ljust(DIGITS, "f"))
    for kind, table in (("block", Table.HEADERS), ("statement", Table.STATEMENTS)):
        for key, _ in chain.reader.scan(table, start=first, limit=FOUND_MAX):
            if key > last:
                break
            yield SearchResult(kind=kind, name=key.hex())
    for digest in pixel_hashes(snapshot, digits, FOUND_MAX):
        yield SearchResult(kind="image", name=digest.hex())
    if len(digits) == DIGITS and chain.claims_of_file(first, limit=1):
        yield SearchResult(kind="image", name=digits)
    keys = {key for _, key, _ in role_entries(snapshot) if first <= key <= last}
    if len(digits) == DIGITS and snapshot.state.next_sequence(first):
        keys.add(first)
    for key in sorted(keys):
        yield SearchResult(kind="account", name=key.hex())
