"""Signs one statement, submits it and prints its receipt, for commands such as `retract` and `role propose`."""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from functools import cache, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar

import click

from facechain.cli.errors import CommandError, changed_command
from facechain.client.base.final_blocks import check_final_blocks
from facechain.client.base.hash_parsing import hash_unless_file
from facechain.consensus.base.steps import Plan, Step
from facechain.media.dataset.link import is_web_address
from facechain.node.settings.known_network import known_network

from .hexadecimal import batch_id_of
from .key_files_and_passphrases import Passphrases, ledger_key_info, open_key, usual_key
from .options import Wait, bundle_options, signing_options, usual_key_option
from .output import emit, facts, say, say_warning, show_fitted
from .progress import bars
from .questions import can_ask, require_yes
from .submit_image_batch import SubmissionTarget, await_checkpoint

if TYPE_CHECKING:
    from facechain.client.base.admin_approval_counts import Approvals
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.base.responses import StatementStatus
    from facechain.client.submitting.outbox.statement_signing import Author
    from facechain.client.submitting.outbox.store import Outbox
    from facechain.client.submitting.removals.shared_images import LossGuard
    from facechain.client.submitting.removals.withdrawal_targets import WithdrawalTarget
    from facechain.consensus.base.signing import LedgerKey
    from facechain.consensus.enums_and_permissions import Kind
    from facechain.consensus.payloads import AnyPayload
    from facechain.system.data_dir import DataDir


@dataclass(frozen=True, slots=True, kw_only=True)
class Signing:
    """The options of a command that signs and submits a statement: which key, which node, and how long to wait."""

    key: str
    passphrase_file: Path | None
    api: str
    wait: int
    timeout: float
    data_dir: DataDir
    as_json: bool

    is_removal: ClassVar[bool] = False

    def open_key(self, name: str | None = None) -> LedgerKey:
        """Load and decrypt the signing key `name`, by default the one that `--key` names."""
        return open_key(
            self.data_dir, self.key if name is None else name, Passphrases(file=self.passphrase_file)
        )

    @property
    def outbox(self) -> Outbox:
        from facechain.client.submitting.outbox.store import Outbox

        return Outbox.of(self.data_dir)

    def author(self, opened: LedgerKey | None = None) -> Author:
        """Load the key that `--key` names, unless it is `opened`, to sign for the network of the data directory."""
        from facechain.client.submitting.outbox.statement_signing import Author

        return Author(
            key=opened or self.open_key(), network_id=known_network(self.data_dir), outbox=self.outbox.root
        )

    def ask[T](self, action: Callable[[NodeApi], Awaitable[T]]) -> T:
        """Run `action` with a client of the node that `--api` names, and return its result.

        A node that has lost final blocks is not asked, because it may lack what the statement is about.
        """
        from facechain.client.base.api_tokens import ask_node

        async def checked(client: NodeApi) -> T:
            check_final_blocks(await client.status(), is_removal=self.is_removal)
            return await action(client)

        return ask_node(self.api, self.data_dir, checked)

    def ask_and_wait[T](self, action: Callable[[NodeApi], Awaitable[T]]) -> T:
        """Run `ask`, and show on a terminal that the command waits for confirmations."""
        with bars() as progress:
            if self.wait:
                progress("wait", 0, self.wait)
            return self.ask(action)

    def read_target(self, text: str) -> WithdrawalTarget:
        """Parse the argument that says what to withdraw, erase or reinstate, which may also be a batch's link."""
        if not is_web_address(text):
            return read_target(text)
        return replace(read_target(batch_id_of(text, self.api, self.data_dir)), is_whole_batch=True)

    def submit(self, what: str, kind: Kind, payload: AnyPayload, *, author: LedgerKey | None = None) -> None:
        """Sign a statement, submit it to the node, and print its id under the label `what`.

        If the signing key is already decrypted, pass it as `author`.
        """
        from facechain.client.base.admin_approval_counts import approvals_of

        signer = self.author(author)
        status = self.ask_and_wait(
            partial(signer.say, kind=kind, payload=payload, wait=self.wait, timeout=self.timeout)
        )
        report_receipt(
            what,
            status,
            lambda client: approvals_of(client, signer.key.public, payload, status),
            api=self.api,
            data_dir=self.data_dir,
            as_json=self.as_json,
        )
        self.await_final([status.id])

    def await_final(self, statements: Iterable[bytes | None] = (), *, height: int = 0) -> None:
        """With `--wait final`, wait until the statements with these ids are final, and the block at `height` too."""
        ids = [statement for statement in statements if statement is not None]
        if self.wait is Wait.FINAL and (ids or height):
            target = SubmissionTarget.of(
                data_dir=self.data_dir, api=self.api, passphrase_file=None, timeout=self.timeout
            )
            await_checkpoint(target, ids, height=height)


class _RemovalSigning(Signing):
    """The options of `retract` and `erase`."""

    is_removal = True


def statement_options(command: Callable[..., object]) -> Callable[..., object]:
    """Add the options for signing and submitting a statement. The command receives them as `signing: Signing`."""
    return signing_options(bundle_options("signing", Signing)(command))


def removal_options(command: Callable[..., object]) -> Callable[..., object]:
    """Add `statement_options` with a `--key` that may be left out. Pass the result through `with_usual_key`."""
    return signing_options(bundle_options("signing", _RemovalSigning)(command), key=usual_key_option)


def with_usual_key(signing: Signing, action: str, *, yes: bool) -> Signing:
    """Choose the key as `submit` does if none is named, show it, and ask whether to sign `action` with it.

    Without a terminal, `--key` is required, because nobody would see the choice.
    """
    if signing.key:
        return signing
    if not can_ask() or (key := usual_key(signing.data_dir)) is None:
        context = click.get_current_context()
        raise click.MissingParameter(
            ctx=context, param=next(p for p in context.command.params if p.name == "key")
        )
    say(f"signing with the key {key} ({ledger_key_info(signing.data_dir, key).public.hex()})")
    require_yes(f"{action} with this key? This cannot be undone.", is_waived=yes, undone="signed")
    return replace(signing, key=key)


def removal_headline(word: str, noun: str, subject: str, sent: Sequence[StatementStatus]) -> str:
    """Return the first line of the answer to `retract` or `erase`. It has `word` only once all is in a block."""
    if all(status.confirmations for status in sent):
        return f"{word}: {subject}"
    return f"SUBMITTED: the {noun} of {subject}, waiting for a block"


def emit_removal(content: dict[str, Any], *, as_json: bool, lines: Iterable[str]) -> None:
    """Print the answer to `retract` or `erase`. Its text fits a terminal's width, and stays whole for a script."""
    emit(content, as_json=as_json, lines=())
    for line in () if as_json else lines:
        show_fitted(line)


force_option = click.option(
    "--force", is_flag=True, help="Continue even if other batches would lose the images too."
)
keep_shared_option = click.option(
    "--keep-shared", is_flag=True, help="Of a batch, remove only the images that no other batch uses."
)


def loss_guard(
    question: str, *, force: bool, keep_shared: bool, yes: bool, instead: Sequence[str] = ()
) -> LossGuard:
    """Return a guard that refuses a batch whose images other batches use, and asks `question` about such an image.

    `instead` has further steps that the refusal offers.
    """
    from facechain.client.submitting.removals.shared_images import LossGuard

    return LossGuard(
        force=force,
        keep_shared=keep_shared,
        on_warning=cache(say_warning),
        before_loss=partial(require_yes, question, is_waived=yes, undone="signed"),
        ways_forward=Plan(
            Step(
                "to remove only the images that no other batch uses, ",
                changed_command({"--keep-shared": None}),
            ),
            *instead,
            "to remove the shared images from every batch too, add --force",
        ),
    )


def read_target(text: str) -> WithdrawalTarget:
    """Parse the argument that says what to withdraw or erase: a statement's id, an image's hash or an image's path."""
    from facechain.client.auditing.image import bulk_inputs

    return bulk_inputs.read_target(hash_unless_file(text) or Path(text))


def receipt_json(status: StatementStatus) -> dict[str, Any]:
    """Return a submitted statement's id, status, block height and confirmations, as `--json` prints them."""
    return {
        "id": status.id.hex(),
        "receipt": status.receipt.value,
        "height": status.height,
        "confirmations": status.confirmations,
    }


def receipt_lines(what: str, status: StatementStatus, approvals: Approvals | None = None) -> list[str]:
    """Format the status of a submitted statement as text lines: its id, and the block that has it, if any.

    `what` is the label that is printed before the id.
    """
    rows: list[tuple[str, object]] = [(what, status.id.hex())]
    if status.height is None:
        rows.append(("status", f"not in a block ({status.receipt.value})"))
    else:
        rows.append(("status", f"in block {status.height} ({status.receipt.value})"))
        rows.append(("confirmations", status.confirmations))
    return facts(rows if approvals is None else [*rows, ("decision", approvals)])


def report_receipt(
    what: str,
    status: StatementStatus,
    ask_approvals: Callable[[NodeApi], Awaitable[Approvals | None]],
    *,
    api: str,
    data_dir: DataDir,
    as_json: bool,
    headline: str | None = None,
) -> None:
    """Print the id and status of a statement that was just submitted, below `headline` if there is one.

    If it is an administrator's proposal or vote, also print how many of the required approvals the decision
    has.
    """
    from facechain.client.base.api_tokens import ask_node

    try:
        approvals = ask_node(api, data_dir, ask_approvals)
    except CommandError as error:  # the statement was accepted, so the command has succeeded
        approvals = None
        say_warning(f"cannot tell whether the decision is in force: {error.diagnostics()}")
    content = receipt_json(status)
    if approvals is not None:
        content |= _approvals_json(approvals)
    lines = receipt_lines(what, status, approvals)
    emit(content, as_json=as_json, lines=lines if headline is None else [headline, *lines])


def report_decision(approvals: Approvals, *, as_json: bool) -> None:
    """Print the state of a decision for which no new statement was needed, with the JSON fields of a receipt."""
    from facechain.client.base.responses import Receipt

    content = {"id": None, "receipt": Receipt.QUEUED.value, "height": None, "confirmations": 0}
    emit(content | _approvals_json(approvals), as_json=as_json, lines=facts([("decision", approvals)]))


def _approvals_json(approvals: Approvals) -> dict[str, Any]:
    return {"approvals": approvals.count, "quorum": approvals.quorum, "in_force": approvals.in_force}
