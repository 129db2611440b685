"""`facechain retract` lets an author or an administrator withdraw a registration.

It can withdraw a batch, one of its images, or a provenance stage (a recorded step, such as training).
"""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from facechain.cli.common.key_files_and_passphrases import ledger_key_info
from facechain.cli.common.options import LongNameOption, examples
from facechain.cli.common.output import say, say_warning
from facechain.cli.common.path_types import PATH_OR_TEXT, PathType
from facechain.cli.common.questions import yes_option
from facechain.cli.common.submit_statement import (
    Signing,
    emit_removal,
    force_option,
    keep_shared_option,
    loss_guard,
    read_target,
    receipt_json,
    receipt_lines,
    removal_headline,
    removal_options,
    with_usual_key,
)
from facechain.cli.errors import UsageError
from facechain.cli.help_pages import USUAL, SectionedCommand
from facechain.client.base.hash_parsing import parse_hash, parse_short_id
from facechain.media.files.image_finder import join_names

if TYPE_CHECKING:
    from facechain.client.submitting.removals.retraction import RetractionPlan
    from facechain.client.submitting.removals.shared_images import LossGuard
    from facechain.client.submitting.removals.withdrawal_targets import WithdrawalTarget


@click.command(
    cls=SectionedCommand,
    sections={
        USUAL: ["--reason", "--key", "--wait", "--record"],
        "Images that other batches use": ["--keep-attached", "--keep-shared", "--force", "--yes"],
        "Node and key": ["--api", "--timeout", "--passphrase-file"],
    },
    epilog=examples(
        "facechain retract image.png --reason 'shows a person' --key alice --wait 1",
        "facechain retract our-faces/real --keep-attached --reason 'photographs' --key alice",
        "facechain retract 9d3e…01 --reason 'the model leaked its training data' --key alice",
    ),
)
@click.argument("target", type=PATH_OR_TEXT)
@click.argument("more", nargs=-1, metavar="[IMAGE]...", type=PathType())
@click.option(
    "--record",
    cls=LongNameOption,
    type=click.IntRange(min=0, max=2**32 - 1),
    metavar="N",
    help="Withdraw only record N, counting from 0 (an audit's 'image 8' is record 7).  [default: all]",
)
@click.option("--reason", required=True, help="Reason, which is public on the chain.")
@click.option(
    "--keep-attached",
    is_flag=True,
    help="Withdraw only the claim that the images are AI-generated. Versions of your batch that include the files "
    "as attachments keep them.",
)
@keep_shared_option
@force_option
@yes_option
@removal_options
def retract(
    *,
    target: str,
    record: int | None,
    reason: str,
    signing: Signing,
    keep_shared: bool = False,
    force: bool = False,
    yes: bool = False,
    more: tuple[Path, ...] = (),
    keep_attached: bool = False,
) -> None:
    """Withdraw the registration of an image, a batch or a stage.

    TARGET is an image file, its hash, a batch's link, or the id of a batch or stage (a step such as training). The
    first 12 digits of a batch id are enough. You can also pass several files, a folder, or part of a shard, such as
    train.parquet/mask.

    Only the author or an administrator can withdraw a registration. Audits then report the withdrawal and its
    reason, and nodes stop serving the file. To delete a file but keep its registration valid, use `facechain
    erase`.

    Later batches with these images lose them too. If the same author has any, a batch is refused unless you pass
    --keep-shared or --force, and an image needs confirmation. Scripts need --key, and confirm with --yes. The exit code is 5 if an older batch keeps one of the images valid.
    """
    from facechain.client.submitting.removals.retraction import send_retractions

    subject = join_names([target, *map(str, more)]) if record is None else f"record {record} of {target}"
    subject = f"the unshared images of {subject}" if keep_shared else subject
    signing = with_usual_key(signing, f"Withdraw {subject}", yes=yes)
    guard = loss_guard("Withdraw it anyway?", force=force, keep_shared=keep_shared, yes=yes)
    plan = _plan(target, more, signing, guard, record=record, reason=reason, keep_attached=keep_attached)
    send = partial(send_retractions, outbox=signing.outbox, author=signing.author(), payloads=plan.payloads)
    sent = signing.ask_and_wait(partial(send, wait=signing.wait, timeout_seconds=signing.timeout))
    content = receipt_json(sent[-1]) | {"statements": [receipt_json(status) for status in sent]}
    content["still_valid"] = [
        {"pixel_hash": digest.hex(), "batch": batch.hex()} for digest, batch in plan.still_valid.items()
    ]
    headline = removal_headline("WITHDRAWN", "withdrawal", subject, sent)
    if plan.unfinished is not None:
        headline = f"INCOMPLETE: this key's withdrawals were sent, but they do not cover all of {subject}"
    lines = [headline, *(line for status in sent for line in receipt_lines("withdrawal", status))]
    emit_removal(content, as_json=signing.as_json, lines=lines)
    signing.ask(partial(plan.confirm, is_mined=signing.wait > 0))
    signing.await_final(status.id for status in sent)


def _plan(
    target: str,
    more: Sequence[Path],
    signing: Signing,
    guard: LossGuard,
    *,
    record: int | None,
    reason: str,
    keep_attached: bool,
) -> RetractionPlan:
    """Plan the withdrawals of the targets in the arguments, and print any warnings."""
    from facechain.client.submitting.removals.attachment_erasure import attachment_warnings
    from facechain.client.submitting.removals.retraction import plan_image_retractions, plan_retractions
    from facechain.client.submitting.removals.withdrawal_targets import WithdrawalTarget
    from facechain.media.dataset.shards import shard_around

    outbox = signing.outbox
    if more or (parse_hash(target) is None and (Path(target).is_dir() or shard_around(Path(target)))):
        if record is not None:
            raise UsageError("--record can only be used with a batch id, not with images")
        wanted, plan = None, partial(plan_image_retractions, outbox=outbox, given=[Path(target), *more])
    else:
        wanted = _read_target(target, signing)
        plan = partial(plan_retractions, outbox=outbox, target=wanted, record=record)
    key = ledger_key_info(signing.data_dir, signing.key).public
    planned = signing.ask(partial(plan, key=key, reason=reason, guard=guard, keep_attached=keep_attached))
    if not keep_attached:  # with that option, the author wants the lists to go on naming the files
        named, first = (
            [(item.target, item.record) for item in planned.payloads],
            WithdrawalTarget(digest=planned.payloads[0].target),
        )
        for warning in signing.ask(
            lambda client: attachment_warnings(client, [wanted or first], named, is_erasure=False)
        ):
            say_warning(warning)
    return planned


def _read_target(text: str, signing: Signing) -> WithdrawalTarget:
    """Read TARGET. The node completes the start of a batch's id."""
    from facechain.client.base.links import read_batch_id

    if parse_hash(text) is not None or parse_short_id(text) is None or Path(text).exists():
        return signing.read_target(text)
    batch = signing.ask(lambda client: read_batch_id(client, text)).hex()
    say(f"{text} is batch {batch}")
    return replace(read_target(batch), is_whole_batch=True)
