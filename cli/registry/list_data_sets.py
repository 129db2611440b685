"""`facechain list` shows the published data sets of a node."""

from typing import TYPE_CHECKING

import click
from click.core import ParameterSource

from facechain.cli.common.options import api_option, data_dir_option, examples, is_typed, json_option
from facechain.cli.common.output import emit, say
from facechain.cli.common.trusted_network import node_client, trusted_network
from facechain.cli.output_formatting.data_set_list import data_set_lines, data_set_paragraphs, fetch_argument
from facechain.client.base.node_url import without_credentials
from facechain.media.dataset.link import is_web_address
from facechain.system.command_lines import join_words

if TYPE_CHECKING:
    from facechain.system.data_dir import DataDir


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
        say(
            "note: the URL is being used as a search term. To list the data sets on that node, run: "
            f"{_list_node(words[0])}"
        )
    with node_client(api, data_dir) as node:
        page = node.data_sets(" ".join(words), before=before, limit=limit)
    trusted = trusted_network(None, data_dir)
    # An id can be fetched only from a trusted network. A link names its own.
    with_links = trusted is None or not all(entry.link.endswith(trusted.hex()) for entry in page.data_sets)
    lines = data_set_paragraphs if verbose else data_set_lines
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
    if (example := fetch_argument(page.data_sets, with_links=with_links)) is not None:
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
    source = click.get_current_context().get_parameter_source(option.replace("-", "_"))
    return [f"--{option}", value] if source is ParameterSource.COMMANDLINE else []
