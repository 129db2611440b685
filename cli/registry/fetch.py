"""`facechain fetch` gets a published batch as a data set, from a node or from its proof file."""

from pathlib import Path
from typing import TYPE_CHECKING

import click

from facechain.cli.common.options import (
    ListOption,
    LongNameOption,
    api_option,
    data_dir_option,
    examples,
    file_option,
    folder_option,
    is_typed,
    json_option,
    trust_network_option,
)
from facechain.cli.common.output import say, say_warning
from facechain.cli.common.progress import bars
from facechain.cli.common.trusted_network import is_api_named, named_network, node_client
from facechain.cli.errors import UsageError
from facechain.cli.terminal_text import next_lines
from facechain.client.base.node_url import without_credentials
from facechain.media.dataset.link import is_web_address

if TYPE_CHECKING:
    from facechain.system.data_dir import DataDir


@click.command(
    epilog=examples(
        'facechain fetch "https://node.example/statement/9c1e…47?network=5b02…e8"',
        "facechain fetch 9c1e04b7d2a3 --out faces/ --api https://node.example --trust-network genesis.json",
        "facechain fetch --from faces.fcproof --out faces/ --trust-network genesis.json",
    )
)
@click.argument("batch_id", metavar="[LINK|ID]", required=False)
@folder_option(
    "--out",
    cls=LongNameOption,
    metavar="FOLDER",
    help="Folder for the data set.  [default: a new folder named after the title]",
)
@click.option(
    "--count",
    type=click.IntRange(min=1),
    metavar="N",
    help="Fetch only the first N images, plus any other images of the same people.",
)
@click.option(
    "--only",
    cls=ListOption,
    metavar="PATTERN",
    help="Fetch only the paths that match a pattern such as '*.csv'. Repeatable.",
)
@click.option(
    "--include-model",
    is_flag=True,
    help="Also download the generator, if it was published, and check its hash without running it.",
)
@file_option(
    "--from",
    "proof",
    cls=LongNameOption,
    exists=True,
    metavar="FILE",
    help="Regenerate a public batch of portraits offline, from its proof file or an archive that contains it.",
)
@click.option(
    "--verbose", "-v", is_flag=True, help="Also show the ids, the labels and where the images came from."
)
@trust_network_option
@api_option
@data_dir_option
@json_option
def fetch(
    *,
    batch_id: str | None,
    out: Path | None,
    trust_network: str | None,
    api: str,
    data_dir: DataDir,
    as_json: bool,
    count: int | None = None,
    proof: Path | None = None,
    verbose: bool = False,
    include_model: bool = False,
    only: tuple[str, ...] = (),
) -> int:
    """Download a published batch as a data set, with its labels and card.

    LINK is the URL of the batch's page. The link's node and network are remembered for this batch only. If that node
    is unavailable or is missing files, the command tries the link's mirrors and your own node. ID is at least the
    first 12 digits of a batch or part id.

    Each file is checked against the chain, and a proof file is saved in the folder. Missing portraits are
    regenerated from their seed. Withdrawn and erased images are left out. To resume a download or update the
    folder, run the command again.

    A published folder keeps its author's layout. If --out already contains those files, only the facechain.* files
    are added. Your own files are never replaced or deleted.

    The exit code is 1 if the batch or some of its files were not found, 2 if a check failed, 7 if the batch is withdrawn
    or disputed, and 8 if you have no trust anchor for the node's chain.
    """
    from facechain.cli.output_formatting.fetched_batch import fetch_answer
    from facechain.client.base.links import read_link
    from facechain.client.fetching.fetch import restore_batch

    if (include_model or only) and proof is not None:
        option = "--include-model" if include_model else "--only"
        raise UsageError(
            f"{option} needs a node, so it cannot be used with --from", advice="fetch the batch by its link"
        )
    with bars() as progress:
        if batch_id is not None and proof is None:
            batch = read_link(batch_id) if is_web_address(batch_id) else batch_id
            with node_client(api, data_dir, trust_network) as node:
                fetched = node.fetch(
                    batch, out, count=count, only=only, include_model=include_model, on_progress=progress
                )
            check = ["audit", str(fetched.path), *["--api", without_credentials(api)] * is_api_named(api)]
        elif batch_id is None and proof is not None:
            network = named_network(trust_network, data_dir)
            fetched = restore_batch(
                proof, out, count=count, network=network, data_dir=data_dir.root, on_progress=progress
            )
            check = ["verify", str(fetched.path)]
        else:
            raise UsageError("specify either a batch's link or id, or its proof file with --from")
    trust = [] if trust_network is None else ["--trust-network", trust_network]
    trust += ["--data-dir", str(data_dir.root)] * (not trust and is_typed("data_dir"))
    for warning in fetched.warnings:
        say_warning(warning)
    answer = fetch_answer(
        fetched, [*check, *trust], is_offline=proof is not None, is_sample=count is not None and not only
    )
    answer.emit(fetched.to_json(), as_json=as_json, verbose=verbose)
    for line in next_lines(answer.step) if as_json and not fetched.is_complete else ():
        say(line)
    return answer.exit_code
