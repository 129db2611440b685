"""The option `--wait final` of `submit` and `produce`."""

from __future__ import annotations

from collections.abc import Iterable
from enum import IntEnum
from typing import TYPE_CHECKING, Any, Final

import click
from click.core import ParameterSource

from .options import DEFAULT_WAIT_SECONDS, Command, add_options
from .output import say, say_detail

if TYPE_CHECKING:
    from facechain.node.client.base.checkpoint_status import Checkpoints, Overdue
    from facechain.node.client.base.low_level_client import NodeApi
    from facechain.node.client.submitting.batch_splitting_and_receipts import SubmissionReceipt

    from .submit_image_batch import SubmissionTarget

FINAL_WAIT_SECONDS: Final = 1_200.0
"""The default of `--timeout` with `--wait final`. Under load, a standard network needs up to 15 minutes."""


class Wait(IntEnum):
    """The value of `--wait final`. The delivery waits for one confirmation, and `await_final` for the rest."""

    FINAL = 1


class _ConfirmationsOrFinal(click.IntRange):
    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        if value is Wait.FINAL or str(value).strip().lower() == "final":
            return Wait.FINAL
        try:
            return super().convert(value, param, ctx)
        except click.BadParameter:
            self.fail(f"{value!r} is neither a number of confirmations nor 'final'", param, ctx)


def _timeout(context: click.Context, _: click.Parameter, seconds: float) -> float:
    is_default = context.get_parameter_source("timeout") is ParameterSource.DEFAULT
    return FINAL_WAIT_SECONDS if is_default and context.params.get("wait") is Wait.FINAL else seconds


def final_wait_options(command: Command) -> Command:
    """Add `--wait` and `--timeout` as `options.wait_options` does. The argument `wait` may also be `Wait.FINAL`."""
    return add_options(
        command,
        click.option(
            "--wait",
            type=_ConfirmationsOrFinal(min=0),
            default=0,
            is_eager=True,  # the default of --timeout depends on it
            metavar="N|final",
            help="Wait for N confirmations, or with `final` until proofs verify on other machines. With 0, return as "
            "soon as the node has accepted it.",
        ),
        click.option(
            "--timeout",
            type=click.FloatRange(min=0, min_open=True),
            default=DEFAULT_WAIT_SECONDS,
            callback=_timeout,
            metavar="SECONDS",
            help=f"Give up --wait after this long. With `--wait final`, the default is {FINAL_WAIT_SECONDS:g}.",
        ),
    )


def await_final(
    target: SubmissionTarget,
    receipts: Iterable[SubmissionReceipt],
    *,
    all_blocks: bool = False,
    is_quiet: bool = False,
) -> None:
    """Wait until the batches are final. With `all_blocks`, also wait for the chain's other recent registrations."""
    from facechain.node.client.base.api_tokens import ask_node
    from facechain.node.client.base.node_requests import line_of
    from facechain.node.client.submitting.finality import wait_until_final
    from facechain.node.client.witnessing.overdue import explain_overdue

    ids = [part.id for receipt in receipts for part in receipt.parts if part.id is not None]
    if not is_quiet:
        say_detail("waiting for a checkpoint, which takes some minutes")

    async def wait(client: NodeApi) -> int:
        async def warn(checkpoints: Checkpoints, overdue: Overdue) -> None:
            found, advice = await explain_overdue(client, target.data_dir, checkpoints, overdue)
            say(f"warning: {found}; {advice}")

        line_of(client).has_answered = True  # in the session that sent the batches
        return await wait_until_final(
            client, ids, timeout_seconds=target.timeout, all_blocks=all_blocks, on_overdue=warn
        )

    final = ask_node(target.api, target.data_dir, wait)
    if not is_quiet:
        say(f"final: proofs verify on other machines up to block {final}")
