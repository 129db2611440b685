"""Submits a batch of images to a node, reports the progress and waits for finality, for `submit` and `produce`."""

import asyncio
import signal
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace
from functools import cache, partial
from itertools import pairwise
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from facechain.cli.errors import ARGUMENTS, CommandError, UsageError, changed_command
from facechain.consensus.base.display import duration_text
from facechain.consensus.base.steps import Command, Step, StepKind
from facechain.media.dataset.published_model import RISKS, PublishedModel
from facechain.node.settings.known_network import known_network

from .key_files_and_passphrases import Passphrases, ledger_key_info, open_key
from .options import bundle_options
from .output import facts, say, say_detail, say_left_out, say_note, say_warning
from .progress import Progress, bars
from .questions import advising_commands, require_yes

if TYPE_CHECKING:
    from facechain.client.base.checkpoint_status import Checkpoints, Overdue
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.batch.batch_reader import BatchFolder
    from facechain.client.submitting.checks.submission import LikelyMistake
    from facechain.client.submitting.outbox.store import Outbox
    from facechain.client.submitting.receipts import SubmissionReceipt
    from facechain.client.submitting.request import SubmitRequest
    from facechain.client.submitting.submitter import RunBlocking, Submitter
    from facechain.consensus.base.signing import LedgerKey
    from facechain.media.dataset.folder_listing import Counted
    from facechain.system.data_dir import DataDir

ROWS_ON_SCREEN = 15
_RESUME: Final = Step("run ", Command("facechain submit --resume --wait final"), kind=StepKind.RESUMES)


@dataclass(frozen=True, slots=True, kw_only=True)
class SubmissionTarget:
    """The node, data directory, passphrase source and timeout (in seconds) with which a batch is submitted."""

    data_dir: DataDir
    api: str
    passphrases: Passphrases
    timeout: float

    @classmethod
    def of(
        cls, *, data_dir: DataDir, api: str, passphrase_file: Path | None, timeout: float
    ) -> SubmissionTarget:
        """Build an instance from the values of the command-line options."""
        return cls(data_dir=data_dir, api=api, passphrases=Passphrases(file=passphrase_file), timeout=timeout)

    @property
    def outbox(self) -> Outbox:
        from facechain.client.submitting.outbox.store import Outbox

        return Outbox.of(self.data_dir)

    def ask[T](self, action: Callable[[NodeApi], Awaitable[T]]) -> T:
        """Run `action` with a client of the node, and return its result."""
        from facechain.client.base.api_tokens import ask_node

        return ask_node(self.api, self.data_dir, action)


target_options = bundle_options("target", SubmissionTarget.of)


def for_target(request: SubmitRequest, target: SubmissionTarget) -> SubmitRequest:
    """Return a request with the data directory and the network of `target`."""
    network, data_dir = known_network(target.data_dir), target.data_dir
    return replace(request, network=network, data_dir=data_dir, node_options=_typed_node_options())


def submit_request(
    request: SubmitRequest,
    target: SubmissionTarget,
    *,
    must_ask: bool = False,
    said: Collection[str] = (),
    is_just_produced: bool = False,
    on_receipt: Callable[[SubmissionReceipt], object] = lambda _: None,
) -> SubmissionReceipt:
    """Register a batch of images with the key `request.key_name`, and return the receipt.

    A warning is printed for each likely mistake. `must_ask` is the option --ask.
    `said` has the warnings that the user has already seen, which appear only in the receipt. If the batch
    `is_just_produced`, a refusal advises `submit` instead of the running command, since its folder is written.

    `on_receipt` is called with the receipt on success. It is also called after a failure, if the node had
    already acknowledged a part of the batch. That receipt lists what is missing.

    Raises:
        BatchRejected: the batch is invalid.
        CommandError: the submission failed. The batch stays in the outbox, the local folder of signed
            batches.
    """

    def ask(folder: BatchFolder, mistakes: Sequence[LikelyMistake]) -> None:
        say_skipped(folder)
        has_model = any(PublishedModel.in_stage(stage.details) for stage in folder.stages)
        if has_model and request.upload and not request.is_private and RISKS not in said:
            say_warning(f"{RISKS}")
        new = [mistake for mistake in mistakes if mistake.warning not in said]
        warn_and_ask(new, yes=request.yes, must_ask=must_ask, folder=folder)
        reporter.note_shown(mistake.warning for mistake in new)

    author = ledger_key_info(target.data_dir, request.key_name).public
    request, run_blocking = for_target(replace(request, author=author), target), in_this_thread()

    async def send(client: NodeApi) -> SubmissionReceipt:
        submitter = reporter.submitter(client, cache(partial(open_author, target, request.key_name)))
        return await replace(submitter, ask=ask, run_blocking=run_blocking).send(request)

    arguments = _submit_arguments(request) if is_just_produced else None
    with advising_commands(arguments), bars() as progress:
        reporter = SubmissionReporter(target, progress, on_receipt)
        receipt = reporter.finish(target.ask(send))
    if reporter.failed_uploads:
        raise reporter.failed_uploads[0]
    return receipt


def _submit_arguments(request: SubmitRequest) -> list[str]:
    """Return the arguments with which `submit` registers a produced folder as `request` would."""
    flags = {"--private": request.private, "--encrypt": request.encrypt, "--no-objects": not request.upload}
    words = ["submit", "--batch", str(request.images), "--key", request.key_name, *request.node_options]
    return [*words, *(flag for flag, is_set in flags.items() if is_set)]


def in_this_thread() -> RunBlocking:
    """Return a replacement for `in_thread` whose function Ctrl-C interrupts at once. Call this outside the event loop.

    While a loop runs, Ctrl-C only cancels its task, which cannot end a long read or a question.
    """
    outside = signal.getsignal(signal.SIGINT)

    async def run[T](function: Callable[..., T], /, *given: Any) -> T:
        with ExitStack() as stack:
            with suppress(ValueError):  # only the main thread gets signals
                stack.callback(signal.signal, signal.SIGINT, signal.signal(signal.SIGINT, outside))
            return function(*given)

    return run


def _typed_node_options() -> list[str]:
    """Return the `--api` and `--data-dir` arguments of the running command.

    An `--api` URL that contains credentials is left out.
    """
    context = click.get_current_context(silent=True)
    given = () if context is None else context.meta.get(ARGUMENTS, ())
    found: list[str] = []
    for word, following in pairwise((*given, "")):
        name, equals, value = word.partition("=")
        value = value if equals else following
        if name == "--data-dir" or (name == "--api" and "@" not in value):
            found += (name, value)
    return found


def meant_command(mistakes: Sequence[LikelyMistake], folder: BatchFolder | None) -> str | None:
    """Return the advice to run the command with the options that avoid these mistakes, if there are any."""
    options: dict[str, str | None] = {}
    for name, value in (option for mistake in mistakes for option in mistake.options):
        options |= {f"{name}={value}": None} if name == "--attach" else {name: value}  # that one is repeated
    ask = {"--ask": None} if folder is not None and folder.file_list is not None else {}
    condition = next((mistake.condition for mistake in mistakes if mistake.options), "")
    return Step(f"if {condition}, ", changed_command({**ask, **options})) if options else None


def warn_and_ask(
    mistakes: Sequence[LikelyMistake],
    *,
    yes: bool,
    must_ask: bool = False,
    folder: BatchFolder | None = None,
) -> None:
    """Print a warning for each mistake and, where a question is due, list the batch `folder` and ask whether to sign.

    `must_ask` is the option --ask. With `yes`, the answer is given.

    Raises:
        RefusedError: the answer is no, or there is nobody to answer.
    """
    is_due = must_ask or (not yes and any(mistake.is_asked_about for mistake in mistakes))
    if is_due and folder is not None:
        from facechain.client.batch.batch_listing import attached_folders, registered_folders

        for line in facts(listing_rows(registered_folders(folder), attached_folders(folder))):
            say(line)
    for mistake in mistakes:
        say_warning(f"{mistake.warning}")
    if is_due and not yes:
        question = "Sign the batch as it is? This cannot be undone."
        require_yes(question, is_waived=False, undone="signed", safer=meant_command(mistakes, folder))


def listing_rows(registered: Counted, attached: Counted) -> Iterator[tuple[str, str]]:
    """Yield an output row for each registered and each attached folder, with its number of files."""
    sections = [("registered", registered), ("attached", attached)]
    if len(attached) > ROWS_ON_SCREEN:  # they would push the registered folders out of sight
        sections.reverse()
    for label, counted in sections:
        yield from ((label, f"{pattern} ({count:,})") for pattern, count in counted)


def read_predecessor(text: str | None, target: SubmissionTarget) -> bytes | None:
    """Return the id of the batch that `--replaces` names, or None without that option.

    If the node is reachable, a wrong id is rejected here, before any other work is done.
    """
    from facechain.client.submitting.versions.predecessor import replaced_id

    if text is None:
        return None
    return target.ask(lambda client: replaced_id(client, target.outbox, text))


def say_skipped(folder: BatchFolder) -> None:
    """Report on stderr which files were left out of a batch."""
    from facechain.media.files.image_finder import LeftOut

    say_left_out(LeftOut(path=folder.path, others=folder.left_out, junk_files=folder.junk_files))
    for item in folder.damaged:
        say(f"skipped: {item.diagnostics()}")


def open_author(target: SubmissionTarget, name: str) -> LedgerKey:
    """Load and decrypt the signing key `name`, with which a batch is to be signed.

    Raises UsageError if `name` is empty. That happens when resuming a batch that a program submitted through
    the Python API, because the name of its key was not saved.
    """
    if not name:
        raise UsageError(
            "this batch was submitted by a program, so its key is not known",
            advice="specify the key with --key",
        )
    return open_key(target.data_dir, name, target.passphrases)


class SubmissionReporter:
    """Tells the user how the submission of a batch went.

    It prints each warning only once. It passes the receipt to the callback `on_receipt`, even if only part of
    the batch was accepted.
    """

    def __init__(
        self, target: SubmissionTarget, progress: Progress, on_receipt: Callable[[SubmissionReceipt], object]
    ) -> None:
        self._target, self._progress, self._on_receipt = target, progress, on_receipt
        self._warned: set[str] = set()
        self.failed_uploads: list[CommandError] = []
        """The errors of failed uploads. The command ends by raising the first of them."""

    def submitter(self, client: NodeApi, open_key: Callable[[], LedgerKey]) -> Submitter:
        """Return a submitter for the data directory's outbox, which reports here."""
        from facechain.client.submitting.submitter import Submitter

        return Submitter(
            client=client.persistent_for(self._target.timeout),
            outbox=self._target.outbox,
            open_key=open_key,
            timeout_seconds=self._target.timeout,
            on_progress=self._progress,
            on_failure=self._fail,
            on_warning=self.warn,
        )

    def warn(self, warning: str) -> None:
        """Print a warning, unless it was printed before."""
        if warning not in self._warned:
            self._warned.add(warning)
            say_warning(warning)

    def note_shown(self, warnings: Iterable[str]) -> None:
        """Remember warnings that were printed elsewhere, so that they are not repeated."""
        self._warned.update(warnings)

    def _fail(self, error: CommandError, receipt: SubmissionReceipt | None) -> None:
        from facechain.client.submitting.delivering.delivery import add_resume_advice

        add_resume_advice(error)
        if receipt is not None:
            self._progress("", 1, 1)
            self._on_receipt(receipt)

    def finish(self, receipt: SubmissionReceipt) -> SubmissionReceipt:
        """Print the warnings about a submitted batch, pass its receipt to the callback, and return the receipt."""
        if (error := receipt.upload.failure()) is not None:
            self.failed_uploads.append(error)
            self._fail(error, receipt)
        for warning in receipt.warnings:
            self.warn(warning)
        if error is not None:
            return receipt
        self._on_receipt(receipt)
        upload = receipt.upload
        if upload.not_shared:
            say_note(
                f"only this node and its mirrors will serve {upload.not_shared} of the files, because those files exceed 4 MiB"
            )
        return receipt


def await_final(
    target: SubmissionTarget,
    receipts: Iterable[SubmissionReceipt],
    *,
    all_blocks: bool = False,
    is_quiet: bool = False,
) -> None:
    """Wait until the batches are final. With `all_blocks`, also wait for the chain's other recent registrations."""
    ids = [part.id for receipt in receipts for part in receipt.parts if part.id is not None]
    await_checkpoint(target, ids, all_blocks=all_blocks, is_quiet=is_quiet, resume=_RESUME)


def await_checkpoint(
    target: SubmissionTarget,
    statements: Sequence[bytes],
    *,
    height: int = 0,
    all_blocks: bool = False,
    is_quiet: bool = False,
    resume: Step | None = None,
) -> None:
    """Wait as `wait_until_final` does, and report on stderr why that may take long, and when it has ended."""
    from facechain.client.submitting.finality import wait_until_final
    from facechain.client.witnessing.overdue import explain_overdue

    if not is_quiet:
        say_detail("waiting for a checkpoint, which can take several minutes")

    def note_delay(spacing_ms: int, block: int, blocks_left: int) -> None:
        say_note(
            f"this may take a while. Witnesses will not vote early for block {block}, so it will become "
            f"final at the next regular checkpoint, in about {duration_text(blocks_left * spacing_ms / 1_000)} "
            f"({blocks_left} blocks)."
        )

    async def wait(client: NodeApi) -> int:
        async def warn(checkpoints: Checkpoints, overdue: Overdue) -> None:
            found, advice = await explain_overdue(client, target.data_dir, checkpoints, overdue)
            say_warning(f"{found}; {advice}")

        deadline = asyncio.get_running_loop().time() + target.timeout
        return await wait_until_final(
            client,
            statements,
            timeout_seconds=target.timeout,
            height=height,
            all_blocks=all_blocks,
            resume=resume,
            on_overdue=warn,
            on_delay=None
            if is_quiet
            else partial(note_delay, (await client.until(deadline).params()).spacing_ms),
        )

    final = target.ask(wait)
    if not is_quiet:
        say(f"final: proofs up to block {final} can now be verified on other machines")
