"""Keeps definitions from earlier releases that facechain itself no longer uses.

Programs can still import them by their old paths, which are listed in `facechain.moves`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from facechain.cli.common.key_files_and_passphrases import Passphrases, open_key
from facechain.cli.common.options import file_option, path_option, trust_network_option
from facechain.cli.common.submit_image_batch import (
    SubmissionReporter,
    open_author,
    say_skipped,
    submit_request,
)
from facechain.cli.common.submit_statement import Signing
from facechain.client.base.hash_parsing import HASH_DIGITS
from facechain.client.submitting.outbox.store import Outbox
from facechain.client.submitting.request import SubmitRequest

if TYPE_CHECKING:
    from facechain.cli.common.options import Command
    from facechain.cli.common.progress import Progress
    from facechain.cli.common.regeneration import RegenerationOptions
    from facechain.cli.common.submit_image_batch import SubmissionTarget
    from facechain.cli.output_formatting.answer import Answer
    from facechain.client.auditing.image.audit import Audit
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.batch.batch_reader import BatchFolder
    from facechain.client.detecting import Detected
    from facechain.client.submitting.outbox.store import OutboxBatch
    from facechain.client.submitting.receipts import SubmissionReceipt
    from facechain.consensus.audit.extract_provenance import Provenance
    from facechain.consensus.audit.verify_absence import JudgedAbsence
    from facechain.consensus.base.signing import LedgerKey
    from facechain.consensus.enums_and_permissions import Kind
    from facechain.consensus.payloads import AnyPayload
    from facechain.media.watermark.trustmark_reader import TrustMarkReader
    from facechain.node.settings.data_dir import DataDir

checkpoint_option = path_option(
    "--checkpoint",
    exists=True,
    default=None,
    help="Generator file or run folder. [default: the built-in generator]",
)
HASH_BYTES: Final = HASH_DIGITS // 2
PUBLIC_KEY_DIGITS: Final = 64


def detect_each(
    given: Iterable[Path],
    tell: Callable[[Detected], None],
    *,
    roots: bytes,
    trustmarks: TrustMarkReader,
    trust_network: str | None,
    api: str,
    data_dir: DataDir,
) -> None:
    """Check each image for signs that it is AI-generated, and pass each result to the callback `tell`."""
    from facechain.cli.common.trusted_network import node_client

    with node_client(api, data_dir, trust_network) as node:
        for item in node.detect_many(given, roots=roots, trustmarks=trustmarks):
            tell(item)


def images_of_batch(found: Audit, *, api: str, data_dir: DataDir) -> tuple[str, ...]:
    """Return the pixel hashes, in hex, of the images in an audited batch.

    `found` is the result of auditing a batch's id. If it is not about a batch, the tuple is empty.
    """
    from facechain.client._compat import pixel_hashes
    from facechain.client.base.api_tokens import ask_node

    if found.image is not None:
        return ()
    hashes = ask_node(api, data_dir, lambda client: pixel_hashes(client, Outbox.of(data_dir), found.digest))
    return tuple(digest.hex() for digest in hashes)


def trust_options(command: Command) -> Command:
    """Add `--trust` and `--trust-network`, which name the trusted certificate authorities and network."""
    command = trust_network_option(command)
    return file_option(
        "--trust",
        exists=True,
        metavar="FILE",
        help="PEM certificates of the authorities whose signers you trust.",
    )(command)


def story_json(story: Provenance) -> dict[str, Any]:
    """Return an image's provenance as JSON."""
    from facechain.cli.output_formatting.audit import provenance_json

    return provenance_json(story)


def regenerates_identically(
    story: Provenance, means: RegenerationOptions, *, api: str, data_dir: DataDir
) -> bool:
    """Regenerate a registered image, and return whether its pixels match the registered pixel hash."""
    from facechain.cli.common.regeneration import regenerate_registered

    return regenerate_registered(story, None, means, api=api, data_dir=data_dir).is_exact


def deliver(
    target: SubmissionTarget,
    outbox: Outbox,
    group: OutboxBatch,
    *,
    key: str,
    wait: int,
    folder: BatchFolder | None,
    with_objects: bool | None,
    progress: Progress,
    on_receipt: Callable[[SubmissionReceipt], object],
    author: LedgerKey | None = None,
) -> SubmissionReceipt:
    """Send a batch that is waiting in the outbox, the local folder of signed batches, to the node."""
    reporter = SubmissionReporter(target, progress, on_receipt)

    async def send(client: NodeApi) -> SubmissionReceipt:
        submitter = reporter.submitter(client, lambda: author or open_author(target, key))
        return await replace(submitter, outbox=outbox).deliver(
            group, wait=wait, folder=folder, upload=with_objects
        )

    return reporter.finish(target.ask(send))


def submit_batch_folder(
    path: Path,
    *,
    key: str,
    target: SubmissionTarget,
    with_objects: bool = True,
    on_receipt: Callable[[SubmissionReceipt], object] = lambda _: None,
    **choices: Any,
) -> SubmissionReceipt:
    """Register the batch of images at `path`, and return the receipt. `choices` are fields of `SubmitRequest`."""
    request = SubmitRequest(images=path, key_name=key, upload=with_objects, **choices)
    return submit_request(request, target, on_receipt=on_receipt)


def read_folder(path: Path, progress: Progress, **choices: Any) -> BatchFolder:
    """Read a batch's images, and report on stderr which files were skipped."""
    from facechain.client.submitting.planning import read_request

    say_skipped(folder := read_request(SubmitRequest(images=path, **choices), progress))
    return folder


def audit_many(
    subjects: Sequence[str],
    *,
    out: Path | None,
    trust_network: str | None,
    api: str,
    data_dir: DataDir,
    as_json: bool,
) -> int:
    """Audit every image that `subjects` name, print or save the results, and return the most severe exit code.

    Raises:
        CommandError: a request failed, or the output file `out` already contains something other than audit
            results. Results already written are kept.
    """
    from facechain.cli.registry.audit_many import audit_list, read_subjects
    from facechain.cli.registry.audit_run import AuditRun, open_results
    from facechain.client.auditing.image.regenerator import RegenerationPolicy

    with open_results(out, regenerate=False) as file:
        run = AuditRun(
            policy=RegenerationPolicy(),
            trust_network=trust_network,
            api=api,
            data_dir=data_dir,
            as_json=as_json,
            file=file,
        )
        return audit_list(run, read_subjects(run, subjects))


def say_and_report(
    what: str,
    kind: Kind,
    payload: AnyPayload,
    *,
    passphrases: Passphrases,
    author: LedgerKey | None = None,
    **options: Any,
) -> None:
    """Sign a statement, submit it to a node, and print its id and status. `options` are fields of `Signing`."""
    signing = Signing(passphrase_file=None, **options)
    signing.submit(what, kind, payload, author=author or open_key(signing.data_dir, signing.key, passphrases))


def is_many(subjects: Sequence[str]) -> bool:
    """Return whether the arguments of `facechain audit` can name several images."""
    from facechain.cli.registry.audit_many import STANDARD_INPUT
    from facechain.client.auditing.data_set.subjects import DataSetSubject, listed_subject

    is_list = len(subjects) > 1 or subjects[0] == STANDARD_INPUT
    return is_list or isinstance(listed_subject(subjects[0]), DataSetSubject)


def audit_lines(audit: Audit, *, trust_option: str = "--trust-network") -> list[str]:
    """Return the whole answer about an image, as `--verbose` prints it."""
    from facechain.cli.output_formatting.audit import audit_answer

    return _verbose_lines(audit_answer(audit, trust_option=trust_option))


def absence_lines(found: JudgedAbsence) -> list[str]:
    """Return the whole answer about a proof of absence, as `--verbose` prints it."""
    from facechain.cli.output_formatting.absence_proof import absence_answer

    return _verbose_lines(absence_answer(found, is_trusted=True))


def detection_lines(item: Detected) -> list[str]:
    """Return the whole answer of `facechain detect` about one image, as `--verbose` prints it."""
    from facechain.cli.output_formatting.detection import detection_answer

    return _verbose_lines(detection_answer(item))


def _verbose_lines(answer: Answer) -> list[str]:
    from facechain.cli.terminal_text import next_lines

    return [*answer.lines(verbose=True), *next_lines(answer.step)]


def detection_summary(items: Sequence[Detected]) -> tuple[str, int]:
    """Return a line with the number of images for each result, and the most severe exit code."""
    from facechain.cli.output_formatting.detection import DetectedSet

    detected = DetectedSet()
    for item in items:
        detected.add(item)
    return detected.headline, detected.exit_code
