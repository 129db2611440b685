"""`facechain report` writes an HTML page about a training run or a batch.

The page reproduces the tables and figures of the PPSA-GAN paper, which this project implements.
"""

import time
from pathlib import Path
from typing import TYPE_CHECKING

import click

from facechain.cli.common.generator_options import load_faces
from facechain.cli.common.options import examples, file_option, folder_option, json_option, path_option
from facechain.cli.common.output import emit, facts
from facechain.cli.common.path_types import PathType
from facechain.cli.common.unused_names import unused_name
from facechain.cli.errors import UsageError, changed_command
from facechain.consensus.base.steps import Step

from .next_steps import say_next

if TYPE_CHECKING:
    from facechain.gan.real_faces.datasets import Pixels
    from facechain.gan.research.report.mining_benchmark import MinedBlocks

DEFAULT_OUT = Path("report.html")
DEFAULT_WATTS = 100.0
MINING_BLOCKS_MAX = 10_000
"""The largest value of `--mining-blocks`, the number of blocks mined as a benchmark: about five minutes on one core."""
CHUNK = 2**20
"""The most nonces that the mining benchmark tries in one call of its search function."""
SEARCHER = "facechain.node.mining.hashlib_nonce_search on one core"


@click.command(
    epilog=examples(
        "facechain report run/ --out report.html",
        "facechain report celeba-32",
        "facechain report batch/",
        "facechain report run/ --evaluation measured/ --batch batch/ --receipt receipt.json --out report.html",
        "facechain report run/ --faces faces.zip --ablation ablation/ --mining-blocks 256 --out report.html",
    )
)
@click.argument("run", type=PathType(file_okay=False), required=False)
@file_option("--out", help="HTML file to write. [default: report.html, unless that exists]")
@folder_option(
    "--evaluation", exists=True, help="Output folder of 'evaluate --out'. [default: the run folder]"
)
@folder_option("--batch", exists=True, help="A batch folder produced with this generator.")
@file_option(
    "--receipt",
    exists=True,
    help="File with the output of 'submit --json' or 'produce --json', used to find the stages on the chain.",
)
@folder_option("--ablation", exists=True, help="Output folder of 'ablation --out'.")
@path_option(
    "--faces",
    exists=True,
    help="The real faces used in the training run, labelled by identity. Shows 64 photographs of held-out "
    "people next to the generated faces, which makes the page subject to the data set's terms.",
)
@click.option(
    "--mining-blocks",
    type=click.IntRange(0, MINING_BLOCKS_MAX),
    default=64,
    help="Number of block headers to mine at the paper's difficulty, to measure the mining time.",
)
@click.option(
    "--watts",
    type=click.FloatRange(0, min_open=True),
    default=DEFAULT_WATTS,
    help="Power draw of the whole machine, for the energy estimate.",
)
@json_option
def report(
    *,
    run: Path | None,
    out: Path | None,
    evaluation: Path | None,
    batch: Path | None,
    receipt: Path | None,
    ablation: Path | None,
    faces: Path | None,
    mining_blocks: int,
    watts: float,
    as_json: bool,
) -> None:
    """Write a page with the paper's tables and figures for a run or a batch.

    RUN is a run folder, or celeba-32 for the built-in generator. It can also be any batch folder from `produce`,
    and the page then leaves out the parts that need a training run. The result is one self-contained HTML file.
    For anything that was not measured, the page shows the command that measures it.
    """
    from facechain.gan.research.report.collect import Sources, check_out, find_subject, gather
    from facechain.gan.research.report.missing_parts import first_command_of
    from facechain.gan.research.report.page import render
    from facechain.system.files.atomic_write import write_atomically

    run, batch = find_subject(run, batch)
    if out is None and DEFAULT_OUT.exists():
        raise UsageError(
            f"{DEFAULT_OUT} already exists",
            advice=changed_command({"--out": unused_name(DEFAULT_OUT.stem, DEFAULT_OUT.suffix)}),
        )
    out = out or DEFAULT_OUT
    check_out(out, batch)
    sources = Sources(
        run=run,
        evaluation=evaluation,
        batch=batch,
        receipt=receipt,
        ablation=ablation,
        real=None if faces is None or run is None else _held_out_faces(run, faces),
        mined=mine_blocks(mining_blocks) if mining_blocks else None,
        watts=watts,
        faces=faces,
        out=out,
    )
    gathered = gather(sources)
    page = render(gathered).encode()
    write_atomically(out, lambda path: path.write_bytes(page))
    missing = [Step(line) for line in gathered.missing]
    rows = [("report", out), ("bytes", len(page)), *(("missing", line) for line in missing)]
    emit({"report": str(out), "bytes": len(page), "missing": missing}, as_json=as_json, lines=facts(rows))
    if first := next((step for step in missing if step.commands), None):
        say_next(Step("add ", first_command_of(first)))
    else:
        say_next(f"open {out} in a browser")


def _held_out_faces(run: Path, faces: Path) -> Pixels:
    """Return photographs of the people who were held out from training, each of a different person if possible."""
    from facechain.gan.models.generators.load_generator import open_generator, rules_of_generator
    from facechain.gan.research.report.held_out_faces import pick_held_out_faces

    return pick_held_out_faces(
        run, lambda side: load_faces(faces, side, rules=rules_of_generator(open_generator(run)[0]))
    )


def mine_blocks(count: int) -> MinedBlocks:
    """Mine `count` block headers as a benchmark, to compare the time with the one in the PPSA-GAN paper.

    The difficulty is the paper's: a hash with four leading hex zeros. The blocks have no bodies and are not
    signed.
    """
    from facechain.client.submitting.outbox.batch_splitting import records_per_part
    from facechain.consensus.block import HEADER_VERSION, Header
    from facechain.consensus.params import Params
    from facechain.consensus.proof_of_work import target_to_bits
    from facechain.gan.research.report.mining_benchmark import HEX, PAPER_ZERO_DIGITS, MinedBlocks

    target = HEX ** (64 - PAPER_ZERO_DIGITS)
    previous, hashes, seconds, processor = bytes(32), 0, [], time.process_time()
    for height in range(count):
        header = Header(
            version=HEADER_VERSION,
            height=height,
            previous=previous,
            body_root=bytes(32),
            state_root=bytes(32),
            time_ms=height,
            bits=target_to_bits(target),
            producer=bytes(32),
            nonce=0,
        )
        started = time.perf_counter()
        nonce = _find_nonce(header.midstate_prefix(), target)
        seconds.append(time.perf_counter() - started)
        hashes += nonce + 1
        previous = header.with_nonce(nonce).hash
    return MinedBlocks(
        zero_digits=PAPER_ZERO_DIGITS,
        hashes=hashes,
        block_seconds=tuple(seconds),
        processor_seconds=time.process_time() - processor,
        images_per_statement=records_per_part(Params(), public=True),
        searcher=SEARCHER,
    )


def _find_nonce(prefix: bytes, target: int) -> int:
    from facechain.node.mining.hashlib_nonce_search import search

    start = 0
    while True:
        nonce = search(prefix, target, start, CHUNK)
        if nonce is not None:
            return nonce
        start += CHUNK
