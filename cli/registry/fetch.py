"""`facechain fetch` gets a published batch as a data set, from a node or from its proof file."""

from __future__ import annotations

from collections.abc import Iterator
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
from facechain.cli.common.output import emit, facts, plain, say, say_command
from facechain.cli.common.progress import bars
from facechain.cli.common.trusted_network import is_api_named, named_network, node_client
from facechain.cli.errors import UsageError
from facechain.cli.output_formatting.short_texts import author_text, newer_version_lines
from facechain.cli.terminal_text import wrapped
from facechain.media.system.command_lines import join_words

if TYPE_CHECKING:
    from facechain.node.client.fetching.results import FetchedBatch
    from facechain.node.settings.data_dir import DataDir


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
    help="Folder for the data set.  [default: a new one, named after the title]",
)
@click.option(
    "--count",
    type=click.IntRange(min=1),
    metavar="N",
    help="Take only the first N images, and the remaining ones of their people.",
)
@click.option(
    "--only",
    cls=ListOption,
    metavar="PATTERN",
    help="Take only the matching paths, such as '*.csv'. Repeatable.",
)
@click.option(
    "--include-model",
    is_flag=True,
    help="Also get the generator's file, if its author has published it, and check its hash. It is not run.",
)
@file_option(
    "--from",
    "proof",
    cls=LongNameOption,
    exists=True,
    metavar="FILE",
    help="Ask no node, and generate a public batch of portraits again from its proof file, or an archive with it.",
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

    LINK is the address of the batch's page. Its node and network are remembered for this batch alone. If that node is
    gone or lacks files, the link's mirrors and your own node are asked. ID is at least 12 digits of a batch's or part's id.

    Each file is checked against the chain, and the folder gets a proof file. Missing portraits are generated from their
    seed. Withdrawn and erased images are left out. To continue or to update the folder, run the command again.

    A published folder arrives with its author's paths. If --out has those files already, only facechain.* is added.
    None of your files is replaced or deleted.

    The exit code is 1 if the batch or some of its files were not found, 2 if a check failed, 7 if the batch is withdrawn
    or disputed, and 8 if you have no trust anchor for the node's chain.
    """
    from facechain.media.dataset.link import is_web_address
    from facechain.node.client.base.links import read_link
    from facechain.node.client.base.node_url import without_credentials
    from facechain.node.client.fetching.fetch import restore_batch

    if (include_model or only) and proof is not None:
        option = "--include-model" if include_model else "--only"
        raise UsageError(f"{option} needs a node, and --from asks none", advice="fetch the batch by its link")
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
            raise UsageError("name either the link or the id of a batch, or its proof file with --from")
    is_sample = count is not None and not only
    _report(fetched, as_json=as_json, verbose=verbose, is_offline=proof is not None, is_sample=is_sample)
    if fetched.is_complete and not as_json:
        trust = [] if trust_network is None else ["--trust-network", trust_network]
        trust += ["--data-dir", str(data_dir.root)] * (not trust and is_typed("data_dir"))
        _suggest_check(fetched, [*check, *trust])
    return fetched.exit_code


def _report(
    fetched: FetchedBatch, *, as_json: bool, verbose: bool, is_offline: bool, is_sample: bool
) -> None:
    for warning in fetched.warnings:
        say(f"warning: {warning}")
    lines = _lines(fetched, is_offline=is_offline, verbose=verbose)
    emit(fetched.to_json(), as_json=as_json, lines=lines + newer_version_lines(fetched.newer_version))
    _say_limits(fetched, is_offline=is_offline)
    _say_how_to_complete(fetched)
    if is_sample and fetched.attachments:
        say(
            "--count limits only the images. To leave the attachments out, add --only with the folder or a pattern of the images."
        )


def _suggest_check(fetched: FetchedBatch, check: list[str]) -> None:
    options = ["--regenerate"] * fetched.names_portraits + ["--subset"] * bool(
        fetched.not_requested or fetched.attachments_not_requested
    )
    if fetched.model_file is not None:
        options += ["--regenerate", "--generator", str(fetched.path / fetched.model_file)]
    elif fetched.is_model_published:
        say("The author has published the model. To get it too, add --include-model.")
    command = join_words(["facechain", *check[:2], *options, *check[2:]])
    say_command(f"Fetching does not prove that the images are synthetic. Next: {command}")


def _say_how_to_complete(fetched: FetchedBatch) -> None:
    if fetched.unsupported_paths:
        say(
            "To get every file, fetch on Linux or into WSL's home folder. To verify this folder, add --subset."
        )
    if fetched.lacks_only_shards:  # a warning says where to get them
        return
    if fetched.attachments is not None and (fetched.missing or fetched.missing_attachments):
        say(
            "To get the missing files, try again later or with the author's node. If the author hands them out elsewhere, name their folder with --out."
        )
    elif fetched.missing:
        say("To get the missing images, run this command again later, or with another node.")


def _say_limits(fetched: FetchedBatch, *, is_offline: bool) -> None:
    """Say what the folder's proof file cannot show."""
    if is_offline:
        say("No node was asked, so nothing is known of withdrawals after the proof file was saved.")
    elif fetched.awaits_checkpoint:
        say("No checkpoint covers this batch yet. Fetch it again later, so that its proof works offline.")


def _lines(fetched: FetchedBatch, *, is_offline: bool, verbose: bool) -> list[str]:
    from facechain.cli.output_formatting.data_set_statements import ONLY_FROM_LINK

    absent = list(_absent_images(fetched, is_offline=is_offline))
    if fetched.model_file is not None:
        absent.insert(0, ("model file", f"{fetched.path / fetched.model_file}, with the registered hash"))
    if fetched.is_from_further_node or (verbose and fetched.nodes):
        absent.insert(0, ("answered by", ", ".join(fetched.nodes)))
    if verbose:
        rows = (*_facts(fetched, is_offline=is_offline), *absent, *_labels(fetched))
        caveat = ["", *wrapped(ONLY_FROM_LINK)] if fetched.network_from_link else []
        return [_headline(fetched), "", *facts(rows), *caveat]
    author = author_text(fetched.author, fetched.author_name)
    if fetched.network_from_link:
        author += ", on a network that is known only from the link"
    title = [("title", fetched.title)] if fetched.title else []
    return [
        _headline(fetched),
        *facts((*title, ("author", author), ("terms", fetched.terms or "not stated"), *absent)),
    ]


def _headline(fetched: FetchedBatch) -> str:
    from facechain.consensus.audit.combine_registrations import Result

    state = "FETCHED" if fetched.is_complete else "INCOMPLETE"
    if fetched.failed or fetched.registration is not Result.VERIFIED:
        state = "FAILED" if fetched.failed else fetched.registration.upper()
    elif len(fetched.withdrawn) == fetched.registered:
        state = "WITHDRAWN"
    count = fetched.attachments
    attached = f", with {count:,} attachment{'' if count == 1 else 's'}" if count else ""
    return f"{state}: {fetched.images:,} of {fetched.registered:,} registered images are in {fetched.path}{attached}"


def _facts(fetched: FetchedBatch, *, is_offline: bool) -> Iterator[tuple[str, object]]:
    yield "batch", fetched.batch.hex()
    if fetched.title:
        yield "title", fetched.title
    yield "author", " ".join(filter(None, (fetched.author_name, fetched.author.hex())))
    yield "network", fetched.network_id.hex()
    yield "model", fetched.model or "not recorded"
    yield "terms", fetched.terms or "not stated"
    if not is_offline:
        yield "downloaded", f"{fetched.downloaded:,}"
    for name, count, meaning in (
        (
            "generated",
            fetched.generated,
            "from the seed" + ", because the node did not send them" * (not is_offline),
        ),
        ("left out", fetched.not_requested, "that --count or --only did not choose"),
        ("left out", fetched.attachments_not_requested, "of the attachments, which --only did not choose"),
        (
            "kept",
            fetched.kept,
            "from an earlier run" if fetched.attachments is None else "that were there already",
        ),
        ("other bytes", fetched.matched_by_pixels, "with the registered pixels, but not the registered file"),
        (
            "file hash only",
            fetched.matched_by_file,
            "in lossy formats, whose pixels could not be confirmed here",
        ),
    ):
        if count:
            yield name, f"{count:,} {meaning}"


def _absent_images(fetched: FetchedBatch, *, is_offline: bool) -> Iterator[tuple[str, object]]:
    from facechain.media.files.image_finder import join_names

    for name, images in (("withdrawn", fetched.withdrawn), ("erased", fetched.erased)):
        if images:
            yield (
                name,
                f"{len(images):,}, according to the {'proof file' if is_offline else 'node'}: {join_names(images)}",
            )
    for missing in filter(None, (fetched.missing, fetched.missing_attachments)):
        yield "missing", f"{len(missing):,}: {join_names(missing)}"
    for row, reasons in (("not written", fetched.unsupported_paths), ("failed", fetched.failed)):
        for reason in dict.fromkeys(reasons.values()):
            yield row, f"{join_names([name for name, why in reasons.items() if why == reason])}: {reason}"


def _labels(fetched: FetchedBatch) -> Iterator[tuple[str, object]]:
    if fetched.attachments is not None:  # they are in the author's own files
        return
    yield "labels", plain(fetched.labels)
    if fetched.missing_labels:
        yield "missing labels", f"{plain(fetched.missing_labels)}, which only the author has"
    elif set(fetched.labels) <= {"cluster"}:
        yield "missing labels", "any others, which only the author would have"
