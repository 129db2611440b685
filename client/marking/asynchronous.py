"""`AsyncMarkingClient`, which marks images and registers them in the background, for asyncio programs.

Marking adds a watermark and a signed C2PA manifest to an image. Every returned file is eventually registered,
because `mark` reserves a watermark number, marks the file and syncs its record to disk before it returns.
None of these steps needs a node.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Iterator, Sequence
from contextlib import AsyncExitStack, closing, contextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Self

from facechain.client.auditing.trust.trust_store import read_network
from facechain.client.base.api_tokens import client_for
from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.checkpoint_status import MARGIN_BLOCKS
from facechain.client.base.default_node import default_address
from facechain.client.base.errors import (
    CheckFailedError,
    ClientError,
    NotFoundError,
    NoWatermarkError,
    RefusedError,
    UnreachableError,
    UsageError,
)
from facechain.client.base.hash_parsing import read_digest
from facechain.client.base.low_level_client import POLL_SECONDS, NodeApi
from facechain.client.submitting.finality import wait_until_final
from facechain.client.submitting.lookups.key_rotation_lookup import successors
from facechain.client.submitting.outbox.sequence_numbers import status_if_held
from facechain.client.submitting.outbox.statement_signing import Author
from facechain.client.submitting.outbox.store import Outbox
from facechain.client.submitting.wait_argument import FINAL, DefaultTimeout, WaitFor, confirmations_of
from facechain.consensus.base.exit_codes import advice_of
from facechain.consensus.base.steps import Step
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.disclosure import read_disclosures
from facechain.media.errors import (
    CertificateError,
    MarkError,
    SigningError,
    WatermarkImpossibleError,
)
from facechain.media.marks.generator_model import Model
from facechain.media.option_advice import OPTIONAL_WATERMARK, Interface
from facechain.media.pixels.pixel_hashing import ImageRejected
from facechain.system.data_dir import DATA_DIR_VARIABLE, DataDir
from facechain.system.resources import usable_cores

from .gate_for_images import NodeQuestions, check_marked
from .mark_and_queue_image import Markable as Markable  # noqa: PLC0414 - exported
from .mark_and_queue_image import MarkRequest, UnqueuedImage, mark_image
from .queue import BacklogLimits, ImageQueue, queue_folder
from .queue_delivery import QueueKey, QueueSender
from .recognize_own_images import ASK_SECONDS, OwnImageFinder
from .results import ImageReceipt, MarkedImage

if TYPE_CHECKING:
    from facechain.consensus.base.signing import LedgerKey
    from facechain.media.marks.marker import Marker, MarkOptions

BACKLOG_MAX: Final = 250_000
BACKLOG_BYTES_MAX: Final = 8 * 2**30
WAIT_SECONDS: Final = DefaultTimeout(900)
CLOSING_SECONDS: Final = 5.0


@dataclass(frozen=True, slots=True, kw_only=True)
class _Resources:
    """The objects that an `AsyncMarkingClient` holds while it is open, such as its queue and its node connection."""

    marker: Marker
    queue: ImageQueue
    api: NodeApi
    questions: NodeQuestions
    author: Author
    courier: QueueSender
    turns: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(min(usable_cores() + 3, 31)))
    """Leaves one thread of asyncio's pool free, or questions for the node would time out behind a burst of images."""


def _named_data_dir(data_dir: Path | str | None) -> DataDir:
    folder = data_dir or os.environ.get(DATA_DIR_VARIABLE)
    if not folder:
        raise UsageError(
            "A folder is needed to store registrations until they are sent",
            advice=f"pass data_dir or set {DATA_DIR_VARIABLE}",
        )
    return DataDir(root=Path(folder).expanduser().absolute())


class AsyncMarkingClient:
    """Marks and registers images under one key. Use it with `async with`; any number of tasks may share it.

    Several clients and processes may use one data directory. Clients with the same key share a queue there,
    so each open client also sends the others' images to the node.
    """

    def __init__(
        self,
        address: str | None = None,
        *,
        key: LedgerKey,
        certificate: Path | str,
        certificate_key: Path | str | None = None,
        sign_command: Sequence[str] = (),
        time_stamp_url: str | None = None,
        data_dir: Path | str | None = None,
        token: str | None = None,
        network: Path | str | None = None,
        keep_references: bool = False,
        backlog_max: int = BACKLOG_MAX,
        backlog_bytes_max: int = BACKLOG_BYTES_MAX,
        confirmations: int = MARGIN_BLOCKS,
        sign_in_advance: bool = False,
    ) -> None:
        """Configure the client. Nothing is opened until it is entered.

        Args:
            address: the URL of the node's HTTP API. Default: FACECHAIN_API, else the data directory's node, else
                port 7441 of this machine.
            key: the key from `read_key` that registers the images. It needs the role submitter or producer.
            certificate: a PEM file with the certificate chain that signs the C2PA manifests, the signer's
                first.
            certificate_key: the file with that signer's private key; None if `sign_command` signs.
            sign_command: a program and its arguments. It reads bytes and writes their signature.
            time_stamp_url: an RFC 3161 authority that time-stamps each image, and any fallbacks after spaces.
            data_dir: where pending registrations are stored, on a persistent local disk. Default:
                FACECHAIN_DATA_DIR.
            token: the node's API token. Default: FACECHAIN_API_TOKEN, else the data directory's.
            network: the network's genesis file or its id in hex. Default: the data directory's, else the
                node's.
            keep_references: send the node a small copy of each unpublished image, with which it confirms
                matches. The node never serves the copy, but its operator can read it.
            backlog_max: the number of pending images at which `mark` raises `BacklogFullError`.
            backlog_bytes_max: the same limit for the total size of the files that await upload.
            confirmations: the number of confirmations after which an image leaves the queue on disk.
            sign_in_advance: sign each registration before `mark` returns, so that it can be delivered after a
                crash without the key. `mark` then waits for the node, for a few seconds at most.

        Raises:
            UsageError: there is no data directory or no way to sign, or a limit is below 1.
        """
        self._data_dir = _named_data_dir(data_dir)
        if (certificate_key is None) == (not sign_command):
            raise UsageError("Pass either certificate_key or sign_command")
        if min(backlog_max, backlog_bytes_max, confirmations) < 1:
            raise UsageError("backlog_max, backlog_bytes_max and confirmations must be at least 1")
        self.address = address or default_address(self._data_dir)
        self._key = key
        self._certificate, self._certificate_key = certificate, certificate_key
        self._sign_command, self._time_stamp_url = sign_command, time_stamp_url
        self._token, self._network = token, network
        self._keep_references = keep_references
        self._limits = BacklogLimits(images=backlog_max, file_bytes=backlog_bytes_max)
        self._confirmations, self._sign_in_advance = confirmations, sign_in_advance
        self._stack = AsyncExitStack()
        self._parts: _Resources | None = None
        self._marking: set[asyncio.Task[MarkedImage]] = set()

    async def __aenter__(self) -> Self:
        from facechain.media.marks.marker_from_certificate import open_marker

        async with AsyncExitStack() as stack:
            signing = open_marker(
                self._certificate,
                self._certificate_key,
                sign_command=self._sign_command,
                time_stamp_url=self._time_stamp_url,
            )
            try:
                marker = await in_thread(stack.enter_context, signing)
            except MarkError as error:
                raise _converted(UsageError, error) from error
            author = Author(
                key=self._key, network_id=await in_thread(read_network, self._network, self._data_dir)
            )
            api = await stack.enter_async_context(client_for(self.address, self._data_dir, token=self._token))
            folder = queue_folder(self._data_dir.root, self._key.public)
            queue = await in_thread(lambda: stack.enter_context(closing(ImageQueue.open(folder))))
            key = QueueKey(public=self._key.public, network_id=author.network_id, open=lambda: self._key)
            courier = QueueSender(
                queue, api, key, confirmations=self._confirmations, sign_in_advance=self._sign_in_advance
            )
            self._parts = _Resources(
                marker=marker,
                queue=queue,
                api=api,
                questions=NodeQuestions(api),
                author=author,
                courier=courier,
            )
            stack.push_async_callback(self._finish, self._parts, asyncio.create_task(courier.run()))
            self._stack = stack.pop_all()
        return self

    async def __aexit__(self, *_: object) -> None:
        self._parts = None
        await self._stack.aclose()

    async def _finish(self, parts: _Resources, delivering: asyncio.Task[None]) -> None:
        """Shut down: wait for running `mark` calls, then try for a few seconds to send the queued registrations."""
        delivering.cancel()
        await asyncio.wait([delivering, *self._marking])
        try:
            async with asyncio.timeout(CLOSING_SECONDS):
                with suppress(UnreachableError):
                    await parts.courier.take_over()
                newest = await in_thread(parts.queue.newest)
                while newest and await parts.courier.deliver(up_to=newest) is None:
                    pass
        except Exception as error:  # noqa: BLE001 - nothing is lost, so closing does not fail
            parts.courier.report(str(error) or "the node did not respond in time")

    @property
    def _open(self) -> _Resources:
        if self._parts is None:
            raise RuntimeError("the client is not open; use it in an `async with` block")
        return self._parts

    async def mark(
        self,
        image: Markable,
        model: Model | str,
        *,
        format: str | None = None,  # noqa: A002 - as in Pillow
        quality: int | None = None,
        publish: bool = False,
        perceptual_hash: bool = True,
        watermark: bool = True,
        options: MarkOptions | None = None,
        idempotency_key: str | None = None,
        disclose: Iterable[str] = (),
    ) -> MarkedImage:
        """Add a watermark and a signed manifest to an image. Return the file once its registration is queued on disk.

        If the image is an edit of one that this key or a predecessor marked, the new watermark replaces the
        old one. An edited composite remains a composite. If the image has another provider's watermark, that
        watermark is kept and recorded as the source, but an upright, uncropped image is only accepted with
        the `keep_other_watermark` option. A marked file that has not changed is returned as it is, and is not
        registered again.

        Args:
            image: a PIL image; an array or tensor of uint8 or of floats from 0 to 1, with its channels first
                or last; a batch that contains one such image; or the bytes of a file, in which case the
                format, quality and metadata are preserved.
            model: the generator's name, or a `Model` with its version and the hash of its weights. These
                details become public.
            format: `png` (the default), `jpeg` or `webp`. This does not apply if `image` is the bytes of a
                file.
            quality: 1 to 100; by default 75 for JPEG and 80 for WebP.
            publish: upload the file, so that anyone can download it.
            perceptual_hash: pass False to keep the perceptual hash off the chain. An edited copy can then be
                found only by its watermark.
            watermark: pass False for images that cannot carry a watermark, such as those smaller than 256
                pixels on a side.
            options: a `MarkOptions`, with which you can declare the image only partly generated, remove
                prompts from a file's metadata, set the watermark's strength, omit the watermark if the image
                cannot carry one, or accept another provider's watermark.
            idempotency_key: any unique string. For one day, repeating the call with the same idempotency key,
                image and arguments returns the same file without registering it again. An empty key is
                ignored.
            disclose: the kinds of private things to allow, as in `AsyncNodeClient.submit`.

        Raises:
            DisclosureRefusedError: the image is a crop or a sheet of real faces, or would publish private metadata or
                pixels that you withheld before. Nothing was queued.
            NoWatermarkError: the image cannot carry a watermark.
            UsageError: the image cannot be marked for another reason, or an argument is invalid.
            BacklogFullError: too many images are waiting for the node.
            RefusedError: the manifest could not be signed.
            OSError: the registration could not be written.
        """
        parts = self._open
        with _client_errors():
            request = MarkRequest(
                model=Model.of(model),
                format=format,
                quality=quality,
                publication=_publication(publish=publish, perceptual_hash=perceptual_hash),
                watermark=watermark,
                options=options,
                idempotency_key=idempotency_key,
                disclose=read_disclosures(disclose, UsageError),
            )
        task = asyncio.create_task(self._mark(parts, image, request))
        self._marking.add(task)
        task.add_done_callback(self._marking.discard)
        return await task

    async def _mark(self, parts: _Resources, image: Markable, request: MarkRequest) -> MarkedImage:
        loop = asyncio.get_running_loop()

        def ask_node(question: Callable[[NodeApi], Coroutine[Any, Any, bool]]) -> bool:
            return asyncio.run_coroutine_threadsafe(question(parts.api), loop).result(2 * ASK_SECONDS)

        def work() -> UnqueuedImage | MarkedImage:
            from facechain.media.marks.manifest_builder import Origin

            with _client_errors():
                origin = Origin(network=parts.author.network_id, author=self._key.public, model=request.model)
                own = OwnImageFinder(parts.queue.folder, self._key.public, ask_node, parts.queue)
                marker = parts.marker.using(origin, request.options).recognizing(own)
                return mark_image(
                    image,
                    request,
                    marker,
                    parts.queue,
                    limits=self._limits,
                    keep_references=self._keep_references,
                )

        async with parts.turns:
            marked = await in_thread(work)
        if isinstance(marked, UnqueuedImage):
            with _client_errors():
                await check_marked(
                    parts.questions,
                    Outbox.of(self._data_dir),
                    parts.author,
                    image,
                    marked.marked,
                    kind=marked.entry.kind,
                    disclose=request.disclose,
                )
            marked = await in_thread(marked.enqueue, parts.queue, self._limits)
        await parts.courier.sign_in_advance()
        if reason := parts.courier.missing_role or parts.courier.withdrawal_of(request.model):
            return replace(marked, notes=(*marked.notes, f"Its registration is on hold: {reason}."))
        return marked

    async def receipt(
        self, image: MarkedImage | str, *, wait: WaitFor = 0, timeout_seconds: float = WAIT_SECONDS
    ) -> ImageReceipt:
        """Return the registration status of a marked image, after waiting for `wait` confirmations.

        `image` is the result of `mark`, or its `handle` string.

        Raises:
            NotFoundError: this key has not marked that file.
            UnreachableError: the status has to come from the node, which does not respond. With `wait`, the
                request is retried instead.
            CheckFailedError: the timeout expired.
        """
        digest = read_digest(image) if isinstance(image, str) else image.file_hash
        if not (blocks := confirmations_of(wait, timeout_seconds)):
            return await self._receipt(digest)

        async def confirmed() -> ImageReceipt | None:
            found = await self._receipt(digest)
            return found if found.confirmations >= blocks else None

        failure = f"Image {digest.hex()} has not reached {blocks} confirmations"
        receipt = await self._poll(confirmed, failure, timeout_seconds)
        if wait == FINAL and receipt.batch is not None:
            await wait_until_final(self._open.api, [receipt.batch], timeout_seconds=timeout_seconds)
        return receipt

    async def _receipt(self, digest: bytes) -> ImageReceipt:
        parts, pending = self._open, ImageReceipt(handle=digest.hex())
        place = await in_thread(parts.queue.find, digest)
        if place is None:
            await parts.courier.take_over()
            place = await in_thread(parts.queue.find, digest)
        if place is None:
            claims = [item for item in await parts.api.file_registrations(digest) if item.file_hash == digest]
            keys = {self._key.public}
            if any(item.author not in keys for item in claims):  # the key may have been rotated
                keys.update(
                    await parts.courier.lineage.learn(), await successors(parts.api, self._key.public)
                )
            claim = next((item for item in claims if item.author in keys), None)
            if claim is None:
                raise NotFoundError(f"This key has not marked a file with the hash {digest.hex()}")
            place = (claim.batch, claim.record)
        batch, record = place
        if batch is None or (status := await status_if_held(parts.api, batch)) is None:
            return pending
        return replace(
            pending,
            level=status.receipt.value,
            batch=batch,
            record=record,
            height=status.height,
            confirmations=status.confirmations,
        )

    async def flush(self, *, wait: WaitFor = 0, timeout_seconds: float = WAIT_SECONDS) -> None:
        """Send all images that were marked so far, and return once the node has them or `wait` blocks confirm them.

        `wait` may also be `"final"`. Do not call this after each image, because it closes the current batches early.

        Raises:
            UsageError: `wait` is more than the client's `confirmations`.
            RefusedError: the node refuses the key or the token, the daily quota is used up, or a model was
                withdrawn. The images stay on disk.
            CheckFailedError: the timeout expired.
        """
        parts, blocks = self._open, confirmations_of(wait, timeout_seconds)
        if blocks > self._confirmations:
            raise UsageError(
                f"wait is {wait}, but images are tracked for only {self._confirmations} confirmations"
            )
        newest: int | None = None

        async def delivered() -> bool | None:
            nonlocal newest
            if newest is None:
                await parts.courier.take_over()
                newest = await in_thread(parts.queue.newest)
            least = await parts.courier.deliver(up_to=newest) if newest else blocks
            return True if least is not None and least >= blocks else None

        goal = f"{blocks} confirmations" if blocks else "the node"
        await self._poll(delivered, f"The marked images have not reached {goal}", timeout_seconds)
        if wait == FINAL:
            await wait_until_final(parts.api, [], timeout_seconds=timeout_seconds, all_blocks=True)

    async def _poll[Found](
        self, ask: Callable[[], Awaitable[Found | None]], failure: str, seconds: float
    ) -> Found:
        """Call `ask` repeatedly until it returns something other than None, ignoring connection errors.

        After `seconds`, raise CheckFailedError with the message `failure`.
        """
        problem = None
        try:
            async with asyncio.timeout(seconds):
                while True:
                    try:
                        found, problem = await ask(), self._open.courier.problem
                        if found is not None:
                            return found
                    except UnreachableError as error:
                        problem = error
                    await asyncio.sleep(POLL_SECONDS)
        except TimeoutError:
            reason = "" if problem is None else f" ({problem})"
            raise CheckFailedError(
                f"{failure} within {seconds:g} s{reason}", advice="delivery continues in the background"
            ) from problem

    async def backlog(self) -> int:
        """Return how many images are still queued on disk, unsent or not yet confirmed.

        The count includes images queued under earlier keys that were rotated to this client's key, once a
        node has reported those keys.
        """
        parts = self._open
        with suppress(ClientError, TimeoutError):
            async with asyncio.timeout(CLOSING_SECONDS):
                await parts.courier.take_over()
        return await in_thread(parts.queue.count)


def _publication(*, publish: bool, perceptual_hash: bool) -> Publication:
    if publish and not perceptual_hash:
        raise UsageError("A published image cannot be registered without its perceptual hash")
    if publish:
        return Publication.PUBLISHED
    return Publication.UNPUBLISHED if perceptual_hash else Publication.PRIVATE


@contextmanager
def _client_errors() -> Iterator[None]:
    """Convert errors from marking an image: signing failures to RefusedError, and invalid input to UsageError."""
    try:
        yield
    except (SigningError, CertificateError) as error:
        raise _converted(RefusedError, error) from error
    except WatermarkImpossibleError as error:
        advice = Step(advice_of(error) or "", ", or ", OPTIONAL_WATERMARK)
        raise NoWatermarkError(error.message, advice=advice).with_values_of(error) from error
    except MarkError as error:
        raise _converted(UsageError, error) from error
    except ImageRejected as error:
        raise UsageError("The image cannot be registered").because(error) from error


def _converted(kind: type[UsageError | RefusedError], error: MarkError) -> UsageError | RefusedError:
    return kind(error.message, advice=Interface().translate(advice_of(error)) or None).with_values_of(error)
