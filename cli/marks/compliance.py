"""`facechain compliance`: which measures of the Code of Practice hold for a registered batch?"""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import click

from ...media.marks.marker_files import read_pem
from ...media.marks.trustmark_reader import TrustMarkReader
from ..common.hexadecimal import read_hash
from ..common.options import api_option, data_dir_option, examples, json_option, trust_options
from ..common.output import columns, emit, say
from ..common.watermarking import trustmark_models_option
from ..errors import ExitCode, NotFoundError

if TYPE_CHECKING:
    from ...consensus.audit.provenance import Story
    from ...consensus.payloads import ImageBatch
    from ...consensus.statement import BatchHeader
    from ...node.client.auditing.trust_store import Keeper
    from ...node.client.base.api import NodeApi
    from ...node.settings.data_dir import DataDir
    from ..common.measures import Batch


@click.command(
    short_help="Tell which measures of the EU's Code of Practice hold for a batch.",
    epilog=examples(
        "facechain compliance 3f7a…c2",
        "facechain compliance 3f7a…c2 --images batch/ --trust root.pem --json",
    ),
)
@click.argument("batch")
@click.option(
    "--images",
    type=click.Path(path_type=Path, exists=True),
    metavar="FOLDER",
    help="Folder or zip archive with the images.  [default: those that the node holds]",
)
@click.option(
    "--look-at",
    type=click.IntRange(min=1),
    default=20,
    metavar="N",
    help="How many images to look at, evenly over the batch.",
)
@trust_options
@trustmark_models_option
@api_option
@data_dir_option
@json_option
def compliance(
    *,
    batch: str,
    images: Path | None,
    look_at: int,
    trust: Path | None,
    trust_network: str | None,
    trustmark_models: Path | None,
    api: str,
    data_dir: DataDir,
    as_json: bool,
) -> int:
    """Tell, for each measure of the Code of Practice, whether it is done for BATCH, by what, and which command shows it.

    BATCH is an id as `facechain submit` prints it. The registration is verified; of the images some are looked at.

    Exit codes: 0 all measures hold that are not optional, 1 there is no such batch, 2 something is missing, 4 no node
    answers. What the Code leaves to you is in docs/compliance.md.
    """
    import c2pa  # noqa: F401 - named as missing before anything is asked

    from ...media.marks.certificates import read_roots
    from ...node.client.base.access import ask_node
    from ..common.auditing import trusted_and_kept
    from ..common.looked_at import look_at_images
    from ..common.measures import Batch, State, judge_measures

    digest = read_hash("batch", batch)
    roots = b"" if trust is None else read_roots(read_pem(trust), str(trust))
    trusted, keeper = trusted_and_kept(trust_network, data_dir)

    async def ask(client: NodeApi) -> Batch:
        payload, header = await _open_batch(client, digest)
        story, against = await _verify(client, digest, payload, trusted, keeper)
        records, count = payload.records, len(payload.records)
        chosen = (
            [records[number * count // look_at] for number in range(look_at)] if count > look_at else records
        )
        found = look_at_images(
            client,
            list(chosen),
            header,
            folder=images,
            roots=roots,
            trustmarks=TrustMarkReader(trustmark_models, say),
        )
        return Batch(story=story, against=against, images=[item async for item in found], api=client.api)

    rows = list(judge_measures(ask_node(api, data_dir, ask)))
    missing = [row for row in rows if not row.is_optional and row.state not in {State.DONE, State.YOURS}]
    content = {"batch": digest.hex(), "complete": not missing, "measures": [row.as_json() for row in rows]}
    table = [
        (row.number, f"{row.name}{' (optional)' * row.is_optional}", row.state, row.by, row.command)
        for row in rows
    ]
    lines = columns(("MEASURE", "", "STATE", "BY", "SHOWN BY"), table)
    emit(content, as_json=as_json, lines=lines)
    return ExitCode.FAILED if missing else ExitCode.OK


async def _open_batch(client: NodeApi, digest: bytes) -> tuple[ImageBatch, BatchHeader]:
    """Return a batch by its id; NotFoundError without one."""
    from ...consensus.payloads import ImageBatch
    from ...consensus.statement import Statement

    statement = Statement.decode(await client.statement_bytes(digest))
    payload = statement.decode_payload()
    if statement.id != digest or not isinstance(payload, ImageBatch) or statement.header.batch is None:
        raise NotFoundError(
            "batch", expected="the id of a batch, as 'facechain submit' prints it", got="another one"
        )
    return payload, statement.header.batch


async def _verify(
    client: NodeApi, digest: bytes, payload: ImageBatch, trusted: bytes | None, keeper: Keeper | None
) -> tuple[Story, str]:
    """Return what verified evidence says of the batch, and what speaks against it."""
    from ...node.client.auditing.audit import Result, audit_hash

    found = await audit_hash(client, payload.records[0].pixel_hash, trusted=trusted, keeper=keeper)
    for claim in found.claims:
        if claim.story is not None and claim.story.batch == digest and claim.judged is not None:
            reasons = claim.judged.reasons if claim.judged.result.value != Result.VERIFIED else ()
            return claim.story, "; ".join(reason.text for reason in reasons)
    raise NotFoundError(
        "batch", expected="one on the chain", got="one that waits, or that the node cannot prove"
    )
