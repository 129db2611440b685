"""`facechain verify` checks a proof file or a signed detection result offline."""

from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from facechain.cli.common.hexadecimal import read_hash
from facechain.cli.common.options import (
    ListOption,
    LongNameOption,
    data_dir_option,
    examples,
    file_option,
    json_option,
    network_option,
    verbose_option,
)
from facechain.cli.common.output import emit_report
from facechain.cli.common.path_types import PathType
from facechain.cli.common.regeneration import (
    RegenerationOptions,
    regenerate_choice,
    regenerate_flags,
    regeneration_options,
    regeneration_policy,
)
from facechain.cli.common.trusted_network import trusted_network
from facechain.cli.errors import UsageError
from facechain.cli.help_pages import USUAL, SectionedCommand
from facechain.cli.output_formatting.answer import (
    USUAL_STEPS,
    Answer,
    explain_other_network,
    remedy,
    verdict_lines,
)
from facechain.cli.output_formatting.audit import audit_answer, other_image_answer
from facechain.client.auditing.image.audit import Audit
from facechain.client.auditing.image.evidence_json import checks_json, reasons_json
from facechain.client.auditing.image.image_reading import open_image
from facechain.client.auditing.trust.trust_store import trust_store
from facechain.client.base.asyncio_bridge import run_offline
from facechain.client.base.hash_parsing import hash_unless_file
from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.audit.revocation import Cause
from facechain.consensus.base.display import date_text
from facechain.consensus.base.steps import Command, Step
from facechain.media.verdict.sentence_formatting import sentence

from .data_set_options import exact_choice, exact_option, expected_batch, subset_option
from .next_commands import PROOF_SUFFIX, NextCommands

if TYPE_CHECKING:
    from facechain.client.auditing.data_set.auditor import Auditor
    from facechain.consensus.audit.verify_absence import JudgedAbsence
    from facechain.system.data_dir import DataDir

    from .audit_output import AuditOutput

_HEIGHT_OF_ROLES: Final = "--height applies only to role proofs, but this is an image proof"


def _path_or_hash(context: click.Context, argument: click.Parameter, path: Path | None) -> Path | None:
    if path is not None and not context.resilient_parsing and hash_unless_file(str(path)) is None:
        PathType(exists=True).convert(path, argument, context)
    return path


@click.command(
    cls=SectionedCommand,
    sections={
        USUAL: [
            "--network",
            "--batch",
            "--regenerate",
            "--no-regenerate",
            "--subset",
            "--exact",
            "--headers",
            "--verbose",
        ],
        "Regenerating": ["--generator", "--seed", "--device", "--trustmark-models"],
        "Role proofs and detection results": ["--height", "--signer", "--trust"],
    },
    epilog=examples(
        "facechain verify face.png face.fcproof --network genesis.json",
        "facechain verify faces/ --regenerate --network genesis.json",
        "facechain verify photo.jpg detection.json --trust root.pem",
    ),
)
@click.argument("image", metavar="IMAGE|HASH|DATA_SET|ROLE_PROOF", type=PathType(), callback=_path_or_hash)
@click.argument("proof", required=False, type=PathType(dir_okay=False, exists=True))
@click.argument("more", nargs=-1, metavar="[PROOF]...", type=PathType(dir_okay=False, exists=True))
@file_option(
    "--headers",
    exists=True,
    metavar="FILE",
    help="File from `facechain headers sync`. The proof must match those headers.",
)
@click.option(
    "--height",
    type=click.IntRange(min=0),
    metavar="HEIGHT",
    help="For a role proof: the height to check.  [default: the proof's height]",
)
@click.option(
    "--signer",
    multiple=True,
    metavar="KEY",
    help="For a detection result: a node key that you trust, in hex. Repeatable.",
)
@file_option(
    "--trust",
    cls=ListOption,
    exists=True,
    metavar="FILE",
    help="For a detection result: PEM certificates of the authorities whose signers you trust. Repeatable.",
)
@click.option(
    "--batch",
    metavar="LINK",
    help="For a data set: fail unless it is exactly the batch and version that this link points to. The link's "
    "network is trusted unless you specify another.",
)
@subset_option
@exact_option
@regenerate_flags
@regeneration_options
@network_option("--network", "--trust-network", "network", cls=LongNameOption)
@verbose_option
@data_dir_option
@json_option
def verify(
    *,
    image: Path,
    proof: Path | None,
    headers: Path | None,
    height: int | None,
    signer: tuple[str, ...],
    trust: tuple[Path, ...],
    network: str | None,
    data_dir: DataDir,
    as_json: bool,
    verbose: bool = False,
    regenerate: bool = False,
    no_regenerate: bool = False,
    more: tuple[Path, ...] = (),
    subset: bool = False,
    exact: bool = False,
    regeneration: RegenerationOptions | None = None,
    batch: str | None = None,
) -> int:
    """Check a proof file or a signed result offline.

    PROOF is a file from `facechain audit --proof`, which proves that IMAGE is registered or that it is not. If you
    audited a HASH, pass that instead of the image. A proof of absence covers only pixel hashes, so check it against
    the image file.

    A DATA_SET is checked against its batches' proofs, as in `audit`. Images are regenerated only for a DATA_SET. A
    folder from `fetch` already contains its proof, which also works for copies of its images. If it is another batch
    than the link in --network names, that link's node is asked for the title, but need not answer.

    ROLE_PROOF is a file from `facechain role prove`.

    To check a proof, you need a trust anchor: the network's genesis file, and either a checkpoint in the proof or
    headers of your own.

    Exit codes: 0 verified (or: the key had the role), 1 proven not to be registered (or: the key did not have
    the role), 2 the proof is invalid or for another batch, 3 wrong usage, 7 withdrawn or disputed, 8 you have no trust anchor, or
    --regenerate could not check an image.

    PROOF may also be a signed result from a node's /detect page or from POST /v1/detect; IMAGE is then optional.
    The exit code then describes the signature, whatever the result says: 0 valid and from a signer that you trust,
    2 invalid or about another file, 8 valid, but not from a signer that you have specified as trusted.
    """
    choice = exact_choice(regenerate_choice(regenerate=regenerate, no_regenerate=no_regenerate), exact=exact)
    digest = hash_unless_file(str(image))
    if digest is not None and proof is None:
        raise UsageError("the proof file is missing", advice="pass it after the hash")
    is_data_set = _is_data_set(image, proof)
    if not (digest or is_data_set or choice or more or batch) and (files := _result_and_image(image, proof)):
        return _verify_result(*files, signer, trust, as_json=as_json)
    trusted = trusted_network(network, data_dir)
    named = None if trusted is None else trusted.hex()
    if height is not None and (is_data_set or proof is not None):
        raise UsageError(_HEIGHT_OF_ROLES, advice="leave it out")
    commands = NextCommands(api=None, trust_network=network, data_dir=data_dir)
    if is_data_set:
        from facechain.client.auditing.data_set.auditor import offline_auditor

        auditor = partial(
            offline_auditor,
            [] if proof is None else [proof, *more],
            regenerate=choice,
            policy=None if regeneration is None else regeneration_policy(regeneration, regenerate=choice),
            subset=subset,
            expected=expected_batch(batch, network),
            network=None if network is None else named,
            headers=headers,
            data_dir=data_dir.root,
        )
        from .audit_output import AuditOutput, OutputOptions

        output = AuditOutput(OutputOptions(as_json=as_json, exact=exact, verbose=verbose), commands)
        return _verify_data_set(image, auditor, output)
    _check_single_proof(regenerate=bool(choice), exact=exact, has_more=bool(more), batch=batch)
    _refuse_near_miss(image, proof, commands)
    if proof is None:
        return _verify_role(image, height, trusted, headers, data_dir, as_json=as_json)
    return _verify_image(image, proof, named, headers, commands, verbose=verbose, as_json=as_json)


def _is_data_set(image: Path, proof: Path | None) -> bool:
    from facechain.consensus.audit.batch_evidence import is_batch_proof
    from facechain.media.dataset.forms import head_of, holds_many

    return holds_many(image) or (proof is not None and is_batch_proof(head_of(proof)))


def _result_and_image(first: Path, second: Path | None) -> tuple[Path, Path | None] | None:
    """Return the signed detection result among the arguments and the other argument, or None if there is none."""
    from facechain.client.auditing.image.detection_result_file import is_result_file

    if second is not None and is_result_file(second):
        return second, first
    return (first, second) if is_result_file(first) else None


def _check_single_proof(*, regenerate: bool, exact: bool, has_more: bool, batch: str | None) -> None:
    """Refuse the options that only a data set can use."""
    advice = Step("save it with ", Command("facechain audit FOLDER --proof FILE"))
    if regenerate:
        option = "--exact" if exact else "--regenerate"
        raise UsageError(f"{option} needs a data set and the proof of its batch", advice=advice)
    if batch is not None:
        raise UsageError("--batch needs a data set and the proof of its batch", advice=advice)
    if has_more:
        raise UsageError(
            "several proofs can only be used to check a data set against its batches", advice=advice
        )


def _refuse_near_miss(first: Path, second: Path | None, commands: NextCommands) -> None:
    """Raise UsageError for an image without its proof file, and for an image that is named after it."""
    if second is None and _is_image(first):
        raise UsageError(
            f"{first} is an image, but its proof file is missing", advice=commands.find_proof(first)
        )
    if second is not None and first.suffix == PROOF_SUFFIX and _is_image(second):
        raise UsageError(
            "the image must come before its proof file", advice=commands.verify_with(second, first)
        )


def _is_image(file: Path) -> bool:

    try:
        open_image(file)
    except UsageError:
        return False
    return True


def _verify_role(
    proof: Path,
    height: int | None,
    trusted: bytes | None,
    headers: Path | None,
    data_dir: DataDir,
    *,
    as_json: bool,
) -> int:
    from facechain.cli.output_formatting.role_proof import RoleProofReport
    from facechain.client.auditing.trust.role_proof import verify_role_proof

    store = trust_store(trusted, data_dir)
    answer = RoleProofReport.of(
        verify_role_proof(proof, height=height, trusted=trusted, headers=headers, trust_store=store)
    )
    emit_report(answer.json(), as_json=as_json, lines=answer.lines())
    return answer.exit_code


def _verify_data_set(path: Path, make_auditor: Callable[..., Auditor], output: AuditOutput) -> int:
    digest = hash_unless_file(str(path))
    from .audit_set import SetOptions, follow_set

    with follow_set(output, SetOptions(lists_loose_files=False)) as listener:
        auditor = make_auditor(listener=listener)
        if digest is None:
            verdict = listener.verdict(run_offline(auditor.audit_data_set(path)))
        else:
            verdict = listener.verdict(run_offline(auditor.audit_proven_batch(digest)))
    output.report(verdict)
    return output.finish()


def _verify_image(
    image: Path,
    proof: Path,
    named: str | None,
    headers: Path | None,
    commands: NextCommands,
    *,
    verbose: bool,
    as_json: bool,
) -> int:
    from facechain.client.auditing.image.proof_files import verify_proof

    subject = image if hash_unless_file(str(image)) is None else str(image)
    result = verify_proof(subject, proof, network=named, headers=headers, data_dir=commands.data_dir.root)
    if isinstance(result, Audit):
        (claim,) = result.claims
        content = {**result.judgement_json(), "network_trusted": result.network_trusted, **claim.to_json()}
        answer, verdict = audit_answer(result, is_offline=True), claim.verdict
    else:
        content = {**_absence_json(result), "network_trusted": named is not None}
        answer, verdict = _absence_answer(result, is_trusted=named is not None), result.verdict
    # A bare hash that does not fit a proof of absence may be the SHA-256 of the very image that the proof is about.
    if isinstance(result, Audit) or isinstance(subject, Path):
        is_hash = isinstance(subject, str)
        answer = other_image_answer(verdict, commands.detect(str(image)), is_hash=is_hash) or answer
    answer.emit(content, as_json=as_json, verbose=verbose)
    return answer.exit_code


def _verify_result(
    saved: Path, image: Path | None, signers: tuple[str, ...], trust: tuple[Path, ...], *, as_json: bool
) -> int:
    from facechain.cli.output_formatting.signed_detection_result import result_answer, result_json
    from facechain.client.auditing.image.detection_result_file import check_result_file
    from facechain.media.marks.facts.trust_lists import load_trust_lists

    node_keys = [read_hash("--signer", text) for text in signers]
    checked = check_result_file(
        saved, image, node_keys=node_keys, roots=load_trust_lists(trust, None).signers
    )
    answer = result_answer(checked)
    answer.emit(result_json(checked), as_json=as_json, verbose=False)
    return answer.exit_code


def _absence_json(found: JudgedAbsence) -> dict[str, Any]:
    """Return the result of checking a proof that an image is not registered, as the object that --json prints."""
    return {
        "result": found.result.value,
        "headline": found.headline,
        "reasons": reasons_json(found.reasons),
        "pixel_hash": found.pixel_hash.hex(),
        "height": found.height,
        "block": found.block_hash.hex(),
        "as_of_ms": found.time_ms,
        "vouched_by": None if found.voucher is None else found.voucher.value,
        **checks_json(found.verdict),
    }


def _absence_text(absence: JudgedAbsence) -> str:
    """Say for people what a proof of absence shows. The JSON keeps the released wording of `headline`."""
    is_bare_hash = any(reason.cause is Cause.PIXEL_HASH_ONLY for reason in absence.reasons)
    if absence.result is not Result.NOT_FOUND or is_bare_hash:
        return absence.headline
    return f"the proof shows that these pixels are not registered up to block {absence.height}"


def _absence_answer(found: JudgedAbsence, *, is_trusted: bool) -> Answer:
    """Return the answer about a checked proof that an image is not registered."""
    as_of = f"The proof is as of {date_text(found.time_ms)}. It does not cover later registrations."
    answer = Answer(
        result=found.result,
        headline=_absence_text(found),
        notes=[*(sentence(reason.text) for reason in found.reasons), as_of],
        step=remedy(found.reasons, is_trusted=is_trusted) or USUAL_STEPS.get(found.result),
        details=verdict_lines(found.verdict),
    )
    return explain_other_network(answer, found.other_network)
