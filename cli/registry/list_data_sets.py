"""`facechain list` shows the published data sets of a node.

No text from the node starts a line, so none can pose as an entry.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Final

import click

from facechain.cli.common.options import api_option, data_dir_option, examples, is_typed, json_option
from facechain.cli.common.output import columns, emit, say, say_note
from facechain.cli.common.trusted_network import node_client, trusted_network
from facechain.cli.output_formatting.short_texts import author_text
from facechain.cli.terminal_text import wrapped
from facechain.client.base.node_url import without_credentials
from facechain.consensus.base.display import counted, date_text, short_batch_id, size_text, time_text
from facechain.media.dataset.link import is_web_address
from facechain.system.command_lines import join_words

if TYPE_CHECKING:
    from facechain.client.base.data_set_listing import ListedDataSet
    from facechain.system.data_dir import DataDir

_TERMS_CHARACTERS_MAX: Final = 30


@click.command(
    name="list",
    epilog=examples(
        "facechain list", "facechain list test people", "facechain list --api https://node.example --json"
    ),
)
@click.argument("words", nargs=-1)
@click.option(
    "--limit", type=click.IntRange(1, 100), default=10, metavar="N", help="Number of data sets per page."
)
@click.option(
    "--before",
    type=click.IntRange(1, 2**63 - 1),
    metavar="NUMBER",
    help="Show the next page. The number to use is printed at the end of each page.",
)
@click.option("--verbose", "-v", is_flag=True, help="Show each data set's model, size and full terms.")
@api_option
@data_dir_option
@json_option
def list_command(
    *,
    words: tuple[str, ...],
    limit: int,
    before: int | None,
    api: str,
    data_dir: DataDir,
    as_json: bool,
    verbose: bool = False,
) -> None:
    """List a node's published data sets, newest first.

    With WORDS, list only the data sets whose title, model or author contains every word. Any author can use any
    title. The list comes from the node and is not verified; use `facechain fetch` to check a data set against the
    chain.
    """
    if len(words) == 1 and is_web_address(words[0]) and not is_typed("api"):
        say_note(
            "the URL is being used as a search term. To list the data sets on that node, run: "
            f"{_list_node(words[0])}"
        )
    with node_client(api, data_dir) as node:
        page = node.data_sets(" ".join(words), before=before, limit=limit)
    trusted = trusted_network(None, data_dir)
    # An id can be fetched only from a trusted network. A link names its own.
    with_links = trusted is None or not all(entry.link.endswith(trusted.hex()) for entry in page.data_sets)
    lines = _data_set_paragraphs if verbose else _data_set_lines
    emit(page.to_json(), as_json=as_json, lines=lines(page.data_sets, with_links=with_links))
    if as_json:
        return
    if page.truncated:
        say("The node is still indexing its chain, so this list may be incomplete. Try again in a minute.")
    if not page.data_sets:
        older, matching = " older" * bool(page.total), " that match these words" * bool(words)
        say(f"The node lists no{older} published data sets{matching}.")
        return
    say("This list comes from the node and has not been verified.")
    same_node = [*_if_typed("api", without_credentials(api)), *_if_typed("data-dir", str(data_dir.root))]
    if (example := _fetch_argument(page.data_sets, with_links=with_links)) is not None:
        say(f"To download and check one: {join_words(['facechain', 'fetch', example, *same_node])}")
    if page.next_before is not None:
        options = ["--before", str(page.next_before), *_if_typed("limit", str(limit)), *same_node]
        options += ["--verbose"] if verbose else []
        end = ["--"] * any(word.startswith("-") for word in words)
        say(
            f"{len(page.data_sets):,} of {page.total:,} shown. Next page: {join_words(['facechain', 'list', *options, *end, *words])}"
        )


def _list_node(address: str) -> str:
    return join_words(
        ["facechain", "list", "--api", without_credentials(address).partition("/statement/")[0]]
    )


def _if_typed(option: str, value: str) -> list[str]:
    """Return an option for a suggested command, if the user gave it on the command line."""
    return [f"--{option}", value] if is_typed(option.replace("-", "_")) else []


def _data_set_lines(entries: Sequence[ListedDataSet], *, with_links: bool) -> list[str]:
    """Return a line for each data set. It ends with the link if the id is not enough to fetch the data set."""
    rows = [
        (
            entry.short_id,
            date_text(entry.time_ms),
            _images(entry),
            " ".join(author_text(entry.author, entry.author_name).split()),
            _short_terms(entry.terms),
            _marked_title(entry) + (" (pruned on this node)" if entry.pruned else ""),
            entry.link if with_links or _is_repeated(entry) else "",
        )
        for entry in entries
    ]
    return columns(rows[0], rows[1:]) if rows else []


def _fetch_argument(entries: Iterable[ListedDataSet], *, with_links: bool) -> str | None:
    """Return the link or id of the first data set that can be fetched."""
    for entry in entries:
        if entry.result == "verified" and not entry.pruned:
            return entry.link if with_links or _is_repeated(entry) else entry.short_id
    return None


def _images(entry: ListedDataSet) -> str:
    left = entry.images - entry.removed_images if entry.available_images is None else entry.available_images
    is_partial = left < entry.images and entry.result != "withdrawn"
    return (f"{left:,} of " if is_partial else "") + counted(entry.images, "image")


def _short_terms(terms: str | None) -> str:
    """Return the first clause of the terms. An ellipsis shows that they go on."""
    whole = " ".join((terms or "no terms stated").split())
    start = re.split(r"[:;,] ", whole)[0][:_TERMS_CHARACTERS_MAX]
    return whole if start == whole else f"{start}…"


def _marked_title(entry: ListedDataSet) -> str:
    title = "(no title)" if entry.title is None else f'"{entry.title}"'
    if entry.replaced_by is not None:
        title = f"REPLACED by {short_batch_id(entry.replaced_by)}: {title}"
    return title if entry.result == "verified" else f"{entry.result.upper()}: {title}"


def _data_set_paragraphs(entries: Iterable[ListedDataSet], *, with_links: bool) -> Iterator[str]:
    """Yield a paragraph for each data set."""
    for number, entry in enumerate(entries):
        if number:
            yield ""
        yield from wrapped(f"{entry.short_id}  {_marked_title(entry)}")
        for name, value in _facts(entry):
            yield from wrapped(f"  {name:<10}  {' '.join(value.split())}")
        if with_links or _is_repeated(entry):
            yield f"  {'link':<10}  {entry.link}"


def _is_repeated(entry: ListedDataSet) -> bool:
    return len(entry.parts) > 1 and entry.id in entry.parts and entry.version is None


def _facts(entry: ListedDataSet) -> Iterator[tuple[str, str]]:
    yield "author", author_text(entry.author, entry.author_name)
    yield "date", time_text(entry.time_ms)
    yield "model", entry.model or "not stated"
    pixels = "various sizes" if entry.width is None else f"{entry.width}x{entry.height_pixels} pixels"
    size = (
        "download size unknown"
        if entry.download_bytes is None
        else f"about {size_text(entry.download_bytes)}"
    )
    yield "images", f"{entry.images:,} ({pixels}), {size}"
    yield "terms", entry.terms or "not stated"
    if entry.removed_images and entry.result != "withdrawn":
        yield "note", f"withdrawn or erased: {entry.removed_images:,} of {entry.images:,} images"
    if entry.available_images not in {None, entry.images - entry.removed_images}:
        yield "note", f"this node serves {_images(entry)}"
    if entry.pruned:
        yield "note", "this node has pruned its records; fetch it from another node"
    if _is_repeated(entry):
        yield (
            "note",
            (
                "these images were registered before, so this id fetches only part 1; use the link to fetch "
                "all parts"
            ),
        )
