"""Resolves the text in the explorer's search field: a height, a title, the name of a key or model, or a hash."""

import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import partial
from itertools import islice
from typing import Final

from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.payloads import Stage
from facechain.consensus.statement import ABSENT
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.handlers.server_config_and_context import ApiContext
from facechain.node.api.views.accounts import role_entries
from facechain.node.api.views.batch_parts import group_parts
from facechain.node.api.views.data_sets import DataSetQuery, batch_ids, find_data_sets, pixel_hashes
from facechain.node.index.batch_groups import PREFIX_DIGITS_MIN
from facechain.node.index.catalogue import DIGITS_MIN, Catalogue
from facechain.node.index.search_text import search_form
from facechain.node.index.stage_index import shown_label
from facechain.node.proofs.key_names import names_of
from facechain.node.store.schema import Table

from .revocation_status import ImageStatuses

FOUND_MAX: Final = 20
WEIGHTS_SEARCHED_MAX: Final = 1_000
"""The hashes of weights are not indexed, so only this many of the newest models are compared."""
DIGITS: Final = 64

_HEIGHT: Final = re.compile(r"#?\d{1,3}([ ,.'’\u00a0\u202f]?\d{3})*|#?\d{1,19}")
_HASH: Final = re.compile(
    r"\(?(0x|sha-?256[:=]|(?:key|batch|block|image|model|network|statement):?)?"
    rf"([0-9a-f]{{{DIGITS_MIN},{DIGITS}}})(…|\.\.\.)?\)?"
)
_ADDRESS: Final = re.compile(
    rf"(?:\S*/)?(?:(?:account|block|gallery|image|model|statement|thumbnail|v1/\w+)/([0-9a-f]{{{DIGITS}}})"
    r"|(?:block|v1/blocks)/(\d+))(?:[/?#.]\S*)?"
)
_PASTED_HASH: Final = re.compile(rf"(?<![0-9a-f])[0-9a-f]{{{DIGITS}}}(?![0-9a-f])")


@dataclass(frozen=True, slots=True, kw_only=True)
class SearchResult:
    """One search result: a block, statement, image, account or model."""

    kind: str
    """The type of result: `block`, `statement`, `image`, `account`, `model` or `network`."""
    name: str
    """The result's identifier: a block height, or a hash or key of 64 hex digits."""
    label: str = ""
    """A model's name and version, or a batch's title."""
    is_published: bool = True
    author: str = ""
    """The key that registered a model or data set. Anyone may use any name, so it tells those of one name apart."""
    result: Result = Result.VERIFIED
    """Whether a model or data set is withdrawn or disputed."""

    @property
    def page(self) -> str:
        """The URL of the result's page, relative to the site root."""
        return "about" if self.kind == "network" else f"{self.kind}/{self.name}"


async def find(context: ApiContext, text: str) -> list[SearchResult]:
    """Return all that the text in the search field could mean: as a height, as a hash or its start, and as a name."""
    wanted, pool = " ".join(text.split()), context.node.pool
    if is_full_hash(wanted):
        digest = bytes.fromhex(hash_digits(wanted) or "")
        if pool.get_by_id(digest) is not None or pool.dropped(digest) is not None:
            return [SearchResult(kind="statement", name=digest.hex())]
    return await context.reader.view(lambda snapshot: _find_on_chain(snapshot, wanted))


def _find_on_chain(snapshot: ChainSnapshot, text: str) -> list[SearchResult]:
    digits, height = hash_digits(text), wanted_height(text)
    found = [] if digits is None else _find_hashes(snapshot, digits)
    if height is not None and height <= snapshot.height:
        same_block = snapshot.header_at(height).hash.hex()
        found = [
            SearchResult(kind="block", name=str(height)),
            *(item for item in found if item.name != same_block),
        ]
    if not (found and _names_a_hash(text)):
        found += _named(snapshot, text)
        found += (
            find_models(snapshot, snapshot.catalogue, text)
            + find_titles(snapshot, text)
            + find_authors(snapshot, text)
        )
    statuses = ImageStatuses(snapshot)
    return [_with_status(snapshot, statuses, item) for item in {item.page: item for item in found}.values()]


def _with_status(snapshot: ChainSnapshot, statuses: ImageStatuses, item: SearchResult) -> SearchResult:
    if item.kind not in {"model", "statement"}:
        return item
    named = bytes.fromhex(item.name)
    parts = group_parts(snapshot, named)
    return replace(item, result=statuses.summaries.of(parts).result if parts else statuses.of_batch(named))


def _find_hashes(snapshot: ChainSnapshot, digits: str) -> list[SearchResult]:
    found = list(islice(_with_prefix(snapshot, digits), FOUND_MAX))
    if not found and (network := snapshot.genesis.network_id.hex()).startswith(digits):
        return [SearchResult(kind="network", name=network)]
    if found or len(digits) < PREFIX_DIGITS_MIN:
        return found
    groups = [SearchResult(kind="statement", name=group.hex()) for group in batch_ids(snapshot, digits)]
    return groups or list(islice(_with_weights(snapshot, digits), FOUND_MAX))


def _with_weights(snapshot: ChainSnapshot, digits: str) -> Iterator[SearchResult]:
    """Yield the models whose weights have a SHA-256 that starts with these digits."""
    chain = snapshot.chain

    def weights_of(model: bytes) -> bytes:
        stored = chain.statement(model)
        return ABSENT if stored is None else Stage.decode(stored[1].payload).artifact

    for entry, label in snapshot.catalogue.models(snapshot)[-WEIGHTS_SEARCHED_MAX:]:
        weights = chain.cached(("weights", entry.id), partial(weights_of, entry.id), len)
        if weights != ABSENT and weights.hex().startswith(digits) and not snapshot.text.hides(entry.id):
            shown = shown_label(chain, entry.id, label)
            yield SearchResult(kind="model", name=entry.id.hex(), label=shown, author=entry.author.hex())


def pasted_name(text: str, network: bytes) -> str | None:
    """Return the hash or height in one of the explorer's addresses, or the hash in the output of a tool like `sha256sum`.

    An address that names another `network` gives None, because the same id means something else here.
    """
    if address := _ADDRESS.fullmatch(text.strip().strip("\"'<>").lower()):
        is_foreign = set(re.findall(r"[?&]network=(\w*)", address[0])) - {network.hex()}
        return None if is_foreign else address[1] or f"block {address[2]}"
    found = [] if "://" in text else _PASTED_HASH.findall(text.lower())
    if not found:
        return None
    # A file's name may be a hash too. It follows the hash, except in `SHA256 (FILE) = HASH`.
    return str(found[-1] if text.rstrip().lower().endswith(f"= {found[-1]}") else found[0])


def hash_digits(text: str) -> str | None:
    """Return the digits of a text that is a hash or the start of one, and otherwise None."""
    found = _HASH.fullmatch(text.lower().replace(" ", ""))
    return None if found is None else found[2]


def is_full_hash(text: str) -> bool:
    """Return whether a text is a whole hash. Only then can an empty result show that an image is not registered."""
    return len(hash_digits(text) or "") == DIGITS


def wanted_height(text: str) -> int | None:
    """Return the height that a text could mean, such as `1,067`, `#45` or `block 45`."""
    number = text.lower().removeprefix("block ")
    return int(re.sub(r"\D", "", number)) if _HEIGHT.fullmatch(number) else None


def find_titles(snapshot: ChainSnapshot, text: str) -> list[SearchResult]:
    """Return the newest data sets that match the text and have one of its words in their title.

    They are followed by the private and unpublished batches whose title has all the words.
    """
    if _names_a_hash(text):
        return []
    names, words = names_of(snapshot.chain, snapshot.state), search_form(text).split()
    found = find_data_sets(snapshot, names, DataSetQuery(words=text, limit=FOUND_MAX))
    result = partial(SearchResult, kind="statement")
    return [
        result(name=entry.id.hex(), label=entry.title, author=entry.parts[0].author.hex())
        for entry in found.entries
        if entry.title and any(word in search_form(entry.title) for word in words)
    ] + [
        result(name=part.id.hex(), label=title, author=part.author.hex(), is_published=False)
        for part, title in snapshot.catalogue.withheld_titled(
            snapshot, text, limit=FOUND_MAX, text=snapshot.text
        )
    ]


def find_authors(snapshot: ChainSnapshot, text: str) -> list[SearchResult]:
    """Return the accounts whose name has every word of the text. `_named` yields those with exactly that name."""
    if _names_a_hash(text) or not (words := search_form(text).split()):
        return []
    names = ((key, search_form(name)) for key, name in names_of(snapshot.chain, snapshot.state).items())
    keys = (key for key, name in names if name != search_form(text) and all(word in name for word in words))
    return [SearchResult(kind="account", name=key.hex()) for key in islice(keys, FOUND_MAX)]


def _names_a_hash(text: str) -> bool:
    """Return whether a text is a long hash. A title or name that quotes it must not hide that nothing has this hash."""
    return len(hash_digits(text) or "") >= PREFIX_DIGITS_MIN


def find_models(snapshot: ChainSnapshot, catalogue: Catalogue, text: str) -> list[SearchResult]:
    """Return the models whose name has every word of the text. Shorter names come first."""
    words = search_form(text).split()
    if not words:
        return []
    if is_full_hash(text):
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
