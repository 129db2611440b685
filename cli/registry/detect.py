"""`facechain detect` checks whether an image is marked or registered as AI-generated, and who claims so."""

import sys
from pathlib import Path
from typing import TYPE_CHECKING

import click

from facechain.cli.common.certificate_options import trust_lists_option
from facechain.cli.common.options import (
    api_option,
    data_dir_option,
    examples,
    json_option,
    trust_network_option,
    verbose_option,
)
from facechain.cli.common.output import notes_at_end, say, say_left_out, show, show_fitted
from facechain.cli.common.path_types import PathType
from facechain.cli.common.progress import bars
from facechain.cli.common.regeneration import regenerate_choice, regenerate_flags
from facechain.cli.common.trusted_network import node_client, trusted_network
from facechain.cli.common.watermark_options import trustmark_models_option
from facechain.cli.help_pages import USUAL, SectionedCommand
from facechain.media.watermark.trustmark_reader import TrustMarkReader
from facechain.system.install_advice import install_advice

if TYPE_CHECKING:
    from facechain.media.marks.facts.trust_lists import TrustLists
    from facechain.system.data_dir import DataDir


@click.command(
    cls=SectionedCommand,
    sections={
        USUAL: ["--api", "--trust-network", "--trust", "--upload", "--verbose"],
        "Further checks": ["--regenerate", "--no-regenerate", "--tsa-trust", "--trustmark-models"],
    },
    epilog=examples(
        "facechain detect photo.jpg",
        "facechain detect downloads/ --json",
        "facechain detect copy.jpg --upload",
        "facechain detect photo.jpg --api https://node.example --trust root.pem --trust-network genesis.json",
    ),
)
@click.argument(
    "pictures",
    metavar="FILE|FOLDER...",
    nargs=-1,
    required=True,
    type=PathType(exists=True),
)
@click.option(
    "--upload",
    is_flag=True,
    help="Upload an image if it matches an unpublished one, so that the author's own node can compare the two.",
)
@regenerate_flags
@trust_lists_option
@trust_network_option
@trustmark_models_option
@verbose_option
@api_option
@data_dir_option
@json_option
def detect(
    *,
    pictures: tuple[Path, ...],
    upload: bool = False,
    regenerate: bool = False,
    no_regenerate: bool = False,
    trust_lists: TrustLists,
    trust_network: str | None,
    trustmark_models: Path | None,
    api: str,
    data_dir: DataDir,
    as_json: bool,
    verbose: bool = False,
) -> int:
    """Check whether an image is marked or registered as AI-generated.

    The result shows who makes that claim, and gives a confidence level. Five signals are checked: Content
    Credentials, unsigned metadata, the watermark, and exact and visual matches in a node's registry. You can also
    pass a folder or zip archive. Without --upload, the node receives only hashes. Links in an image are never
    followed. Public images from the built-in `portraits` generator are regenerated and compared.

    Exit codes: 0 claimed to be AI-generated, 1 no mark found (which does not prove that a camera took it), 2 the
    image copies, contains or resembles an AI-generated one, or its registered model does not reproduce it, 3 wrong
    usage, 4 the file has no mark and no node responds, 7 withdrawn or disputed, 8 inconclusive.
    """
    from facechain.cli.output_formatting.answer import cut_off_lines
    from facechain.cli.output_formatting.bulk_audit_lines import RegenerationCounts
    from facechain.cli.output_formatting.detection import (
        DetectedSet,
        detection_answer,
        detection_row,
    )
    from facechain.media.files.image_finder import is_folder_or_archive
    from facechain.media.verdict.combine_signals import SIGNATURE_NOT_CHECKED

    is_one = len(pictures) == 1 and not is_folder_or_archive(pictures[0])
    is_trusted = trusted_network(trust_network, data_dir) is not None
    is_list = len(pictures) > 1 or as_json or verbose
    found, counts = DetectedSet(is_trusted=is_trusted), RegenerationCounts()
    done, cut_off, lacks_extra = 0, None, False
    with (
        node_client(api, data_dir, trust_network) as node,
        bars(quiet=is_one or (is_list and sys.stdout.isatty())) as progress,
    ):
        for item in node.detect_many(
            pictures,
            roots=trust_lists.signers,
            tsa_roots=trust_lists.time_stamps,
            trustmarks=TrustMarkReader(trustmark_models, notes_at_end(), is_optional=True),
            upload=upload,
            regenerate=regenerate_choice(regenerate=regenerate, no_regenerate=no_regenerate),
            on_left_out=say_left_out,
        ):
            found.add(item)
            done, cut_off = done + 1, cut_off or item.cut_off
            progress("detect", done, None)
            if item.found is not None and item.found.lookup is not None:
                counts.add(item.reproduction, item.found.lookup.provenance)
            lacks_extra |= item.found is not None and SIGNATURE_NOT_CHECKED in item.found.not_checked
            if is_one:
                answer = detection_answer(item, is_trusted=is_trusted)
                answer.emit(item.to_json(), as_json=as_json, verbose=verbose)
            elif is_list:
                (show if as_json else show_fitted)(detection_row(item, as_json=as_json))
    if lacks_extra:
        notes_at_end()(f"to check the signatures of Content Credentials, {install_advice('c2pa')}")
    if not is_one:
        notes = (*cut_off_lines(cut_off), *counts.lines())
        if is_list:
            for text in (*notes, found.headline):
                say(text)
        else:
            found.answer(notes).emit(verbose=False)
    return found.exit_code
