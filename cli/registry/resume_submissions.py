"""Implements `facechain submit --resume`, which sends the registrations that are still waiting on this machine."""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import asdict, replace
from functools import cache, partial
from typing import Any

from facechain.cli.common.key_files_and_passphrases import ledger_key_info
from facechain.cli.common.options import Wait, is_default
from facechain.cli.common.output import emit, say, say_detail, say_error, say_warning
from facechain.cli.common.progress import bars
from facechain.cli.common.questions import spell_options
from facechain.cli.common.submit_image_batch import (
    SubmissionReporter,
    SubmissionTarget,
    await_final,
    open_author,
)
from facechain.cli.errors import CommandError, UnreachableError, UsageError, describe
from facechain.cli.output_formatting.submission import receipt_lines
from facechain.client.administering.lost_decisions import LostDecision, find_lost_decisions
from facechain.client.base.low_level_client import NodeApi
from facechain.client.marking.manage_queued_images import Backlog, backlogs, deliver_backlog
from facechain.client.marking.queue_delivery import QueueKey
from facechain.client.submitting.gate.refusal import DisclosureRefusedError
from facechain.client.submitting.lookups.key_rotation_lookup import successors
from facechain.client.submitting.outbox.store import Draft, drop_command
from facechain.client.submitting.receipts import SubmissionReceipt
from facechain.client.submitting.resending import resume_batches
from facechain.consensus.base.display import counted
from facechain.consensus.base.signing import LedgerKey
from facechain.consensus.base.steps import Step
from facechain.node.keys.keystore import Keystore, KeystoreError
from facechain.node.settings.known_network import known_network


def resume_all(
    target: SubmissionTarget,
    *,
    wait: int,
    key: str | None,
    as_json: bool,
    disclose: frozenset[str] = frozenset(),
    verbose: bool = False,
) -> None:
    """Send all registrations that are still waiting in the data directory to the node.

    These are batches whose submission was interrupted, and images that a program marked as AI-generated and
    queued for registration. If one fails, the rest are still tried, and then the first error is raised.
    """
    is_final, wait = wait is Wait.FINAL, int(wait)
    receipts: list[SubmissionReceipt] = []
    marked: list[dict[str, Any]] = []
    failures: list[CommandError] = []
    lost: list[LostDecision] = []
    opened = cache(partial(open_author, target))
    names = Keystore(target.data_dir.keys).names_by_key()

    def key_of(draft: Draft) -> LedgerKey:
        return opened(key or (names.get(draft.author, "") if draft.is_from_marking_client else draft.key))

    async def run(client: NodeApi) -> None:
        submitter = replace(reporter.submitter(client, partial(opened, key or "")), disclose=disclose)
        async for batch in resume_batches(
            submitter, wait=wait, signer=_public_key(target, key), key_of=key_of
        ):
            if batch.error is not None:
                failures.append(_with_commands(batch.error, target))
            elif batch.receipt is not None:
                receipt = reporter.finish(batch.receipt)
                say_detail(f"{receipt.images} images of {batch.source}: {receipt.level}")
        for backlog in backlogs(target.data_dir.root):
            try:
                marked.append(await _send_marked(client, target, backlog, key, opened, wait=wait))
            except CommandError as error:
                failures.append(error)
        lost.extend(await _lost_decisions(client, target))

    with bars() as progress:
        reporter = SubmissionReporter(target, progress, receipts.append)
        target.ask(run)
    failures += reporter.failed_uploads
    _report(receipts, marked, lost, failures=len(failures), as_json=as_json, verbose=verbose)
    for other in list(dict.fromkeys(failures))[1:]:  # one error may have stopped several batches
        say_error(describe(other))
    if failures:
        raise failures[0]
    if is_final:  # marked images, and batches that an earlier run delivered, have no receipt here
        await_final(target, receipts, all_blocks=True)


def _with_commands(error: CommandError, target: SubmissionTarget) -> CommandError:
    """Give the gate's refusal of a waiting draft its ways forward."""
    if isinstance(error, DisclosureRefusedError) and error.saved_as is not None:
        drop = Step("to discard the draft, run ", drop_command(error.saved_as, target.outbox.data_dir))
        error.advice = error.ways_forward(spell_options, first=drop)
    return error


def _report(
    receipts: list[SubmissionReceipt],
    marked: list[dict[str, Any]],
    lost: list[LostDecision],
    *,
    failures: int,
    as_json: bool,
    verbose: bool,
) -> None:
    receipts.sort(key=lambda receipt: receipt.upload.transfer_error is None)
    content = {
        "receipts": [receipt.to_json() for receipt in receipts],
        "marked": marked,
        "failures": failures,
    }
    if lost:
        content["lost_decisions"] = [asdict(item) for item in lost]
    lines = [line for receipt in receipts for line in ("", *receipt_lines(receipt, verbose=verbose))][1:]
    lines += [
        f"The node has {counted(item['images'], 'marked image')} under key {item['key']}." for item in marked
    ]
    emit(content, as_json=as_json, lines=lines or ([] if failures or lost else ["nothing to resume"]))
    for found, advice in (item.describe() for item in lost):
        say_warning(f"{found}")
        say(advice)


async def _lost_decisions(client: NodeApi, target: SubmissionTarget) -> list[LostDecision]:
    if not target.outbox.root.exists():
        return []
    options = () if is_default("api") else ("--api", client.api)
    try:
        if blocks := (await client.status()).content.get("lost_final_blocks"):
            say_warning(
                f"the node has lost final blocks up to {blocks['height']}; run `facechain doctor` on that node to "
                "find out what to do first"
            )
        return await find_lost_decisions(client, target.data_dir, api_options=options)
    except UnreachableError:  # the batches report that, if there are any
        return []
    except CommandError as error:
        say_warning(f"could not check for lost withdrawals and role changes: {describe(error)}")
        return []


async def _send_marked(
    client: NodeApi,
    target: SubmissionTarget,
    backlog: Backlog,
    key: str | None,
    opened: Callable[[str], LedgerKey],
    *,
    wait: int,
) -> dict[str, Any]:
    """Register the images that a program marked as AI-generated and queued for the signing key `backlog.key`.

    If that key has been replaced by a newer one, the newer key signs. The private key comes from `--key` or
    else from the data directory, and is decrypted only if something must be signed. Returns the public key
    and the number of images, as JSON.
    """
    names = {
        _public_key(target, name): name
        for name in ((key,) if key else Keystore(target.data_dir.keys).names())
    }
    newest = (backlog.key, *await successors(client, backlog.key))[-1]
    public, images = newest if newest in names else backlog.key, backlog.unsent + backlog.unconfirmed

    def open_key() -> LedgerKey:
        if newest not in names:
            rotated = "" if newest == backlog.key else f", which was rotated to {newest.hex()}"
            raise UsageError(
                f"cannot register {counted(images, 'marked image')} without the signing key {backlog.key.hex()}{rotated}",
                advice="specify that key with --key",
            )
        return opened(names[newest])

    signer = QueueKey(public=public, network_id=known_network(target.data_dir), open=open_key)
    await deliver_backlog(client, target.data_dir.root, signer, wait=wait, timeout_seconds=target.timeout)
    return {"key": public.hex(), "images": images}


def _public_key(target: SubmissionTarget, name: str | None) -> bytes | None:
    """Return the public key of the signing key with this name or path, or None if it cannot be read."""
    with suppress(KeystoreError):
        return None if name is None else ledger_key_info(target.data_dir, name).public
    return None
