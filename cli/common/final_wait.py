"""Waits for `--wait final`, after a command's statements have been mined."""

import asyncio
from collections.abc import Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final

from facechain.consensus.base.display import duration_text
from facechain.consensus.base.steps import Command, Step, StepKind

from .output import say, say_detail, say_warning

if TYPE_CHECKING:
    from facechain.client.base.checkpoint_status import Checkpoints, Overdue
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.submitting.receipts import SubmissionReceipt

    from .submit_image_batch import SubmissionTarget

_RESUME: Final = Step("run ", Command("facechain submit --resume --wait final"), kind=StepKind.RESUMES)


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
        say(
            f"note: this may take a while. Witnesses will not vote early for block {block}, so it will become "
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
