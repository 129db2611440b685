"""`facechain audit` finds out whether an image is registered and by whom, and verifies the node's evidence.

The command resolves its arguments, and then takes one of three routes: one image, one set, or a list. "How an audit
works" in `client/README.md` follows them into the library.
"""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from facechain.cli.common.hexadecimal import hash_or_file
from facechain.cli.common.options import (
    LongNameOption,
    api_option,
    data_dir_option,
    examples,
    file_option,
    json_option,
    network_option,
    verbose_option,
)
from facechain.cli.common.output import say_note
from facechain.cli.common.path_types import PATH_OR_TEXT
from facechain.cli.common.regeneration import (
    RegenerationOptions,
    regenerate_choice,
    regenerate_flags,
    regeneration_options,
    regeneration_policy,
)
from facechain.cli.errors import ExitCode, UsageError
from facechain.cli.help_pages import USUAL, SectionedCommand
from facechain.cli.output_formatting.audit import audit_answer
from facechain.client.auditing.data_set.subjects import (
    BatchSubject,
    DataSetSubject,
    FoundBatch,
    ImageSubject,
    SetSubject,
    is_block_hash,
)
from facechain.client.auditing.image.audit import Audit
from facechain.client.base.errors import UnreachableError
from facechain.consensus.base.steps import Step
from facechain.media.verdict.sentence_formatting import sentence

from .audit_many import STANDARD_INPUT, SubjectList, audit_list, read_subjects
from .audit_run import ONE_PROOF_ONLY, AuditRun, open_results
from .data_set_options import exact_choice, exact_option, subset_option

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.system.data_dir import DataDir


@click.command(
    cls=SectionedCommand,
    sections={
        USUAL: [
            "--regenerate",
            "--api",
            "--trust-network",
            "--subset",
            "--exact",
            "--proof",
            "--out",
            "--verbose",
        ],
        "Regenerating": [
            "--no-regenerate",
            "--generator",
            "--seed",
            "--device",
            "--trustmark-models",
        ],
    },
    epilog=examples(
        "facechain audit 3f7a…c2",
        "facechain audit batch/ --regenerate --proof batch.fcproof --trust-network genesis.json",
        "facechain audit faces/ more.zip --out answers.csv",
    ),
)
@click.argument("subject", type=PATH_OR_TEXT)
@click.argument("more", nargs=-1, type=PATH_OR_TEXT)
@file_option(
    "--proof",
    metavar="FILE",
    help="Save a proof of the result for `facechain verify`. This also works for a batch, and for an image that is not "
    "registered.",
)
@file_option(
    "--out",
    metavar="FILE",
    help="Write one line per image to a .csv or .jsonl file. Images whose exact contents are already listed there "
    "are skipped.",
)
@subset_option
@exact_option
@regenerate_flags
@regeneration_options
@network_option("--trust-network", "--network", "trust_network", cls=LongNameOption)
@verbose_option
@api_option
@data_dir_option
@json_option
def audit(
    *,
    subject: str,
    more: tuple[str, ...],
    proof: Path | None,
    out: Path | None,
    regenerate: bool,
    no_regenerate: bool = False,
    regeneration: RegenerationOptions,
    trust_network: str | None,
    api: str,
    data_dir: DataDir,
    as_json: bool,
    verbose: bool = False,
    subset: bool = False,
    exact: bool = False,
) -> int:
    """Find out who registered an image, when, and from which model.

    SUBJECT is an image file, its hash (12 digits of a pixel hash will do), the link or id of a batch, or a data
    set: a folder, a zip or tar archive, or a Parquet or Arrow file. Use `-` to read hashes, paths or `sha256sum`
    output from standard input. A folder from `produce` or `fetch` is audited as a batch. Other images are audited
    one by one, along with any labels in their tables.

    The command asks a node for evidence and verifies it locally, so you do not have to trust the node. Your trust
    anchor is the network's genesis file. You can audit a link or a fetched batch without any options; if the link's
    node is unavailable, the command tries its mirrors and your own node. A registration proves which key registered
    these pixels, and when. It does not prove the author's claim that the image is synthetic. For a public image
    from the built-in `portraits` generator, the command checks that claim by regenerating the image. Generators
    other than ONNX files need the 'producer' extra. A folder is proven as a whole only if it contains exactly what
    `fetch` writes.

    Exit codes: 0 verified, 1 not found or missing, 2 altered copy or failed check, 3 wrong usage, 4 no node
    responds, 7 withdrawn or disputed, 8 inconclusive (you have no trust anchor, the node may be missing
    registrations, or --regenerate could not check an image). The exit code is 3 if you use --regenerate on a
    private image without --seed.
    """
    choice = regenerate_choice(regenerate=regenerate, no_regenerate=no_regenerate)
    policy = regeneration_policy(regeneration, regenerate=exact_choice(choice, exact=exact))
    arguments = (subject, *more)
    with open_results(out, regenerate=bool(policy.regenerate)) as file:
        run = AuditRun(
            policy=policy,
            trust_network=trust_network,
            api=api,
            data_dir=data_dir,
            as_json=as_json,
            subset=subset,
            exact=exact,
            verbose=verbose,
            file=file,
            proof=proof,
        )
        try:
            exit_code = _audit(run, arguments)
        except UnreachableError as error:
            if commands := run.verify_commands(arguments, is_node_gone=True):
                error.advice = Step("to check without a node, run ", commands)
            raise
    if exit_code in {ExitCode.NOT_FOUND, ExitCode.UNVOUCHED}:
        _mention_fetched_batches(run, arguments)
    return exit_code


def _audit(run: AuditRun, arguments: Sequence[str]) -> int:
    """Audit what the arguments name, print the verdict, and return its exit code."""
    subject = _resolve(run, arguments)
    match subject:
        case ImageSubject():
            return _audit_one_image(run, subject)
        case DataSetSubject() | FoundBatch():
            return _audit_one_set(run, subject)
        case SubjectList():
            return audit_list(run, subject)


def _resolve(run: AuditRun, arguments: Sequence[str]) -> ImageSubject | SetSubject | SubjectList:
    """Find out whether the arguments name one image, one set, or a list."""
    is_typed_as_list = len(arguments) > 1 or arguments[0] == STANDARD_INPUT
    if is_typed_as_list and run.proof is not None:
        raise UsageError(ONE_PROOF_ONLY)
    listed = read_subjects(run, arguments)
    if len(listed.subjects) > 1:
        return listed
    (named,) = listed.subjects
    # Scripts expect the lines of a list in these cases, even for one image. The last is an id whose batch is gone.
    wants_lines = is_typed_as_list or run.file is not None or run.exact
    wants_lines |= isinstance(named, BatchSubject) and named.is_whole_id
    subject = run.ask(
        partial(run.resolver.identify, subject=named, is_alone=run.file is None, prefers_batch=wants_lines)
    )
    if isinstance(subject, ImageSubject) and wants_lines:
        return replace(listed, subjects=(subject,))
    return subject


def _audit_one_image(run: AuditRun, image: ImageSubject) -> int:
    from facechain.client.auditing.image.image_reading import open_image
    from facechain.client.auditing.image.whole_audit import audit_one

    trusted, trust_store = run.trust()
    source = str(image.source)
    named = hash_or_file(source)
    subject = named if isinstance(named, bytes) else open_image(named)

    async def check(client: NodeApi) -> tuple[Audit, bool]:
        found = await audit_one(client, subject, trusted=trusted, trust_store=trust_store, policy=run.policy)
        return found, await is_block_hash(client, found)

    found, is_block = run.ask(check)
    run.save_proof(found, source)
    answer = run.without_done_step(audit_answer(found, detect=run.commands.detect(source)))
    if is_block:
        note, step = run.commands.about_block(found.digest)
        answer = replace(answer, notes=[sentence(note), *answer.notes], step=step)
        if run.as_json:
            say_note(f"{note}; {step}")
    answer.emit(found.to_json(), as_json=run.as_json, verbose=run.verbose)
    return answer.exit_code


def _audit_one_set(run: AuditRun, subject: SetSubject) -> int:
    output = run.output(is_list=False)
    run.audit_set(subject, output)
    return output.finish()


def _mention_fetched_batches(run: AuditRun, arguments: Sequence[str]) -> None:
    """Name the command that checks images which the audit could not confirm, if a fetched batch has them."""
    if commands := run.verify_commands(arguments, is_node_gone=False):
        say_note(
            "a batch that you fetched earlier contains matching images. Its proof does not "
            f"cover later withdrawals unless you fetch the batch again. To check the images, run {commands}"
        )
