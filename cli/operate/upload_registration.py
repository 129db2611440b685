"""Registers images that are uploaded to a node's API, and can first mark them as AI-generated.

The work is done by the client library. It talks to this same node, so an image is treated as if a program had
submitted it. This module limits uploaded archives, decides how long the signing key attached to an API token
stays in memory, and converts the client's errors to HTTP responses.

It needs both the client and the node's internals, so it lives above them, with the commands. The API cannot import
it: `node start` passes the API the function `register` and a `MarkingClients`.
"""

import asyncio
import logging
import time
from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager, closing, suppress
from dataclasses import dataclass
from functools import partial
from io import BytesIO
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NoReturn

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.checkpoint_status import MARGIN_BLOCKS
from facechain.client.base.errors import (
    CheckFailedError,
    ClientError,
    NotFoundError,
    NoWatermarkError,
    UsageError,
)
from facechain.client.base.final_blocks import FinalBlocksLost
from facechain.client.base.low_level_client import NodeApi
from facechain.client.base.node_requests import NodeRefused
from facechain.client.batch.secret_checks import SheetRefusedError
from facechain.client.marking.asynchronous import AsyncMarkingClient
from facechain.client.marking.idempotency_cache import IdempotencyKeyReusedError
from facechain.client.marking.queue import (
    BacklogFullError,
    ImageQueue,
    keys_with_backlog,
    open_queues,
    queue_folder,
)
from facechain.client.marking.queue_delivery import QueueKey, QueueSender
from facechain.client.submitting.gate.refusal import DisclosureRefusedError, NotConfirmedError
from facechain.client.submitting.outbox.store import Outbox
from facechain.client.submitting.request import SubmitRequest
from facechain.client.submitting.submitter import Submitter
from facechain.consensus.base.exit_codes import advice_of
from facechain.consensus.base.steps import Command, Step, joined
from facechain.consensus.withhold_or_erase_requests import FileState
from facechain.media.errors import CertificateError, SigningError, WatermarkSizeError
from facechain.media.option_advice import Interface
from facechain.node.api.base.error_responses import RULE_STATUS, ApiProblem
from facechain.node.api.base.limits import RECEIPT_WAIT_SECONDS, RETRY_AFTER_SECONDS
from facechain.node.api.base.marking_interface import MarkingStatus
from facechain.node.api.base.upload_decoding_queue import UploadDecoder
from facechain.node.keys.external_signer_key import KeySigningError
from facechain.node.keys.owner_only_files import UnsafePermissions
from facechain.node.settings.signing_certificates import CertificateWatch, certificate_files
from facechain.system.data_dir import DataDir
from facechain.system.files.temporary import temporary_folder
from facechain.system.files.zip_archive import (
    ARCHIVE_STARTS,
    ARCHIVE_SUFFIX,
    ArchiveUnreadable,
    is_archive_name,
    list_members,
    open_zip,
)
from facechain.system.install_advice import install_advice

if TYPE_CHECKING:
    from facechain.consensus.base.signing import LedgerKey
    from facechain.node.api.base.marking_interface import MarkChoices, MarkedUpload, RegistrationCredentials
    from facechain.node.image_store.storage.comparison_thumbnails import References
    from facechain.node.settings.config import NodeConfig

_log = logging.getLogger(__name__)

FILES_MAX: Final = 16_384
UNPACKED_BYTES_MAX: Final = 2**28
"""Largest total unpacked size of an uploaded zip archive."""

TIMEOUT_SECONDS: Final = 60.0
KEY_IDLE_SECONDS: Final = 60.0
"""A signing key is dropped from memory after this long without a request, if none of its images is queued."""
CERTIFICATE_CHECK_SECONDS: Final = 60.0
_STOPPING: Final = "this node is stopping; try again"


async def register(
    content: bytes,
    *,
    key: LedgerKey,
    api: str,
    token: str,
    disclose: frozenset[str] = frozenset(),
    yes: bool = False,
    data_dir: DataDir | None = None,
) -> dict[str, Any]:
    """Register an uploaded image, or all images in an uploaded zip archive, and return the receipt as JSON.

    `key` signs the registration. `api` is the URL of the node's API, and `token` gives access to it. The gate
    also looks for withheld images in the outbox of the node's `data_dir`.

    Raises:
        ApiProblem: the upload is invalid, the node refuses it, or the caller should retry later.
    """
    with temporary_folder() as folder:
        file = folder / f"images{ARCHIVE_SUFFIX}"
        is_archive = content.startswith(ARCHIVE_STARTS)
        try:
            if is_archive:
                await in_thread(_write_archive, content, file)
            request = SubmitRequest(
                images=file if is_archive else [content],
                author=key.public,
                data_dir=data_dir,
                disclose=disclose,
                yes=yes,
            )
            async with NodeApi(api, token=token, patience_seconds=0) as client:
                submitter = Submitter(
                    client=client.persistent_for(TIMEOUT_SECONDS),
                    outbox=Outbox.of(DataDir(root=folder)),
                    open_key=lambda: key,
                    timeout_seconds=TIMEOUT_SECONDS,
                    must_upload=True,
                )
                receipt = await submitter.send(request)
        except ClientError as error:
            raise _problem(error, str(folder)) from error
        except KeySigningError as error:
            raise _signing_problem(error) from error
    return receipt.to_json()


@dataclass(slots=True, kw_only=True)
class _OpenClient:
    """The client that marks uploads as AI-generated and registers them under one key, with counters of its use.

    The counters show when the client is idle and can be closed.
    """

    client: AsyncMarkingClient
    requests: int = 0
    """The number of requests that are using the client now."""
    was_used: bool = False
    """Whether any request has finished using this client since the node last checked if the client is idle."""


class MarkingClients:
    """Marks and registers the images that programs upload to the node's API, with one client for each signing key.

    The node stores such a key encrypted, and can decrypt it only with the API token that a request brings. So
    registrations are signed in advance, and those left from before a restart are delivered without the key.
    """

    def __init__(self, config: NodeConfig, network_id: bytes) -> None:
        self._config = config
        self._network_id = network_id
        self._opened: dict[bytes, _OpenClient] = {}
        self._opening = asyncio.Lock()
        self._closing = asyncio.Event()
        self._tasks: set[asyncio.Task[None]] = set()
        self._leftovers: dict[bytes, asyncio.Task[None]] = {}
        self._certificate = CertificateWatch.of_marking(config)
        self._detector_certificate = CertificateWatch.of_detector(config)
        self._asking = asyncio.Lock()
        self._uploads = UploadDecoder()
        """Limits how many uploads are decoded at once for being labelled as AI-generated.

        The node's detector has a separate limit, so that it keeps working while labelling waits for a slow
        signer.
        """

    def check_certificate(self) -> None:
        """Raise CertificateError, UnsafePermissions or OSError unless the certificate and its key can sign images."""
        certificate_files(self._config).read()

    async def status(self) -> MarkingStatus:
        """Return how many labelled images await registration, for how long, and when the signing certificates expire."""
        async with self._asking:
            return await in_thread(self._status)

    def _status(self) -> MarkingStatus:
        status = partial(
            MarkingStatus,
            certificate_expiry=self._certificate.check(),
            detector_certificate_expiry=self._detector_certificate.check(),
        )
        try:
            queues = [(queue.count(), queue.oldest_ms()) for _, queue in open_queues(self._config.data_dir)]
        except OSError, ClientError:
            return status(backlog=None, backlog_age_seconds=None)
        ages = (time.time() - oldest / 1_000 for _, oldest in queues if oldest is not None)
        return status(backlog=sum(count for count, _ in queues), backlog_age_seconds=max((0.0, *ages)))

    async def _watch_certificate(self) -> None:
        """Check the node's signing certificates every minute, and log if one is unusable or expires soon."""
        while not self._closing.is_set():
            await in_thread(self._certificate.check)
            await in_thread(self._detector_certificate.check)
            with suppress(TimeoutError):
                await asyncio.wait_for(self._closing.wait(), CERTIFICATE_CHECK_SECONDS)

    async def resume(self, api: str, token: str, references: References | None) -> None:
        """Register the images that were still queued when the node last stopped, and watch the certificates.

        `api` and `token` give access to the node's own API. `references` is where the node keeps thumbnails.
        """
        self._tasks.add(asyncio.create_task(self._watch_certificate(), name="marking certificate"))
        try:
            keys = await in_thread(keys_with_backlog, self._config.data_dir)
        except (OSError, ClientError) as error:
            _log.error("cannot read the queues of marked images: %s", error)
            return
        for public in keys:
            _log.info(
                "marked images of key %s are not confirmed yet; resuming their registration", public.hex()
            )
            delivery = self._deliver_leftovers(public, NodeApi(api, token=token), references)
            self._leftovers[public] = asyncio.create_task(delivery, name="leftover marked images")

    async def _deliver_leftovers(self, public: bytes, api: NodeApi, references: References | None) -> None:
        """Register the images that are still queued for the public key `public`, until none is left.

        The private key is not available, so only statements that were signed before the node's restart can be
        sent.
        """

        async def store(thumbnails: Mapping[bytes, bytes]) -> None:
            found = await api.find(list(thumbnails))
            erased = {item.hash for item in found if item.file_state is FileState.ERASED}
            kept = {digest: content for digest, content in thumbnails.items() if digest not in erased}
            if references is not None:
                await in_thread(references.keep, kept, int(time.time()))

        key = QueueKey(public=public, network_id=self._network_id, open=_no_key, store_references=store)
        folder = queue_folder(self._config.data_dir, public)
        with closing(ImageQueue.open(folder, issues_numbers=False)) as queue:
            async with api:
                await QueueSender(queue, api, key, confirmations=MARGIN_BLOCKS).run(until_empty=True)

    async def _stop_leftovers(self, keys: list[bytes]) -> None:
        tasks = [self._leftovers.pop(public) for public in keys if public in self._leftovers]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    async def mark(
        self, content: bytes, choices: MarkChoices, sender: RegistrationCredentials
    ) -> MarkedUpload:
        """Mark an uploaded image as AI-generated, and queue its registration under the sender's key.

        Return the marked file once the registration is safely queued on disk.
        """
        async with self._uploads.turn(content), self._client_of(sender) as client:
            return await client.mark(
                content,
                choices.model,
                publish=choices.publish,
                perceptual_hash=choices.perceptual_hash,
                watermark=choices.watermark,
                options=choices.options,
                idempotency_key=choices.idempotency_key,
                disclose=choices.disclose,
            )

    async def receipt(
        self, file_hash: bytes, sender: RegistrationCredentials, *, wait: int
    ) -> dict[str, Any]:
        """Return as JSON the registration status of a file that the method `mark` returned.

        First wait until the registration has `wait` confirmations, but for at most `RECEIPT_WAIT_SECONDS`.
        """
        async with self._client_of(sender) as client:
            try:
                found = await client.receipt(file_hash.hex(), wait=wait, timeout_seconds=RECEIPT_WAIT_SECONDS)
            except CheckFailedError:
                found = await client.receipt(file_hash.hex())
            return found.to_json()

    async def close(self) -> None:
        """Close the client of every signing key, and drop the keys from memory.

        Each client first tries to submit its queued registrations.
        """
        async with self._opening:
            self._closing.set()
        await self._stop_leftovers(list(self._leftovers))
        await asyncio.gather(*self._tasks, return_exceptions=True)
        self._uploads.close()

    @asynccontextmanager
    async def _client_of(self, sender: RegistrationCredentials) -> AsyncIterator[AsyncMarkingClient]:
        """Yield the client that marks and registers images with the sender's key. Its errors become `ApiProblem`s."""
        async with self._opening:
            if self._closing.is_set():
                raise _retry_later(503, "busy", _STOPPING)
            opened = self._opened.get(sender.key.public) or await self._open(sender)
        opened.requests += 1
        try:
            yield opened.client
        except ClientError as error:
            if isinstance(error.__cause__, SigningError | CertificateError):
                raise _signing_problem(error.__cause__) from error
            raise _problem(error, str(self._config.data_dir)) from error
        except KeySigningError as error:
            raise _signing_problem(error) from error
        except OSError as error:
            _log.error("a marked image could not be registered: %s", error)
            raise _retry_later(503, "store-unavailable", "this node cannot write to its disk") from error
        except RuntimeError as error:  # raised by a closed client
            if not self._closing.is_set():
                raise
            raise _retry_later(503, "busy", _STOPPING) from error
        finally:
            opened.requests -= 1
            opened.was_used = True

    async def _open(self, sender: RegistrationCredentials) -> _OpenClient:
        certificate, key = self._config.certificate_files
        client = AsyncMarkingClient(
            sender.api,
            key=sender.key,
            certificate=certificate,
            certificate_key=None if self._config.mark_sign_command else key,
            sign_command=self._config.mark_sign_command,
            time_stamp_url=self._config.mark_time_stamp or None,
            data_dir=self._config.data_dir,
            token=sender.token,
            network=self._network_id.hex(),
            keep_references=True,
            sign_in_advance=True,
        )
        stack = AsyncExitStack()
        try:
            await in_thread(self.check_certificate)
            await stack.enter_async_context(client)
        except (ModuleNotFoundError, OSError, CertificateError, UnsafePermissions, ClientError) as error:
            if _has_expired(error):
                raise _signing_problem(error) from error
            _log.error("this node cannot mark images: %s", error)
            raise ApiProblem(501, "marking-unavailable", _why_unavailable(error)) from error
        await self._stop_leftovers([sender.key.public])
        opened = self._opened[sender.key.public] = _OpenClient(client=client)
        task = asyncio.create_task(self._close_when_idle(sender.key.public, stack), name="marking client")
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return opened

    async def _close_when_idle(self, public: bytes, stack: AsyncExitStack) -> None:
        opened = self._opened[public]
        async with stack:
            try:
                while not self._closing.is_set():
                    opened.was_used = False
                    with suppress(TimeoutError):
                        await asyncio.wait_for(self._closing.wait(), KEY_IDLE_SECONDS)
                    if not (await opened.client.backlog() or opened.requests or opened.was_used):
                        break
            finally:
                del self._opened[public]


def _no_key() -> NoReturn:
    raise UsageError(
        "they must be signed again, and this node has no key until it receives a request with that key's "
        "token",
        advice=Step(
            "send any request to /v1/marked-images with that token, or run ",
            Command("facechain submit --resume --key KEY"),
        ),
    )


def _why_unavailable(error: Exception) -> str:
    """Explain why the node cannot mark images as AI-generated, in words that are safe to send to the HTTP caller."""
    if isinstance(error, ModuleNotFoundError):
        return f"this node cannot mark images; its operator must {install_advice('c2pa', for_others=True)}"
    if isinstance(error, FileNotFoundError):
        return (
            "this node has no certificate to sign images with; its operator must set mark_certificate and "
            "mark_certificate_key, or create a test certificate with: facechain certificate new NAME"
        )
    return "this node cannot mark images; see its log for details"


def _has_expired(error: Exception) -> bool:
    from facechain.media.marks.certificates import CertificateExpiredError

    return isinstance(error, CertificateExpiredError)


def _signing_problem(error: Exception) -> ApiProblem:
    """Log why the node could not sign an image, and return the HTTP error for the caller.

    The HTTP error reveals neither local paths nor the output of an external signing command.
    """
    from facechain.media.marks.signatures.time_stamps import TimeStampError

    _log.error("an image was not signed: %s", error)
    if isinstance(error, TimeStampError):
        return _retry_later(503, "time-stamp-unavailable", f"{error.message}; try again")
    if _has_expired(error):
        text = "this node's signing certificate has expired; its operator must renew it"
        return _retry_later(503, "certificate-expired", text)
    return _retry_later(503, "signing-failed", "this node could not sign the image; see its log for details")


def _retry_later(status: int, code: str, message: str) -> ApiProblem:
    return ApiProblem(status, code, message, headers={"Retry-After": str(RETRY_AFTER_SECONDS)})


def _write_archive(content: bytes, file: Path) -> None:
    """Check an uploaded zip archive against the limits for one request, and write it to `file`."""
    try:
        with open_zip(BytesIO(content), max_members=FILES_MAX) as archive:
            members = list_members(archive)
    except ArchiveUnreadable as error:
        raise UsageError("archive").because(error) from error
    if any(is_archive_name(path) for path, _ in members):
        raise UsageError(
            "the archive contains another archive", advice="put the images directly in the outer archive"
        ).with_values(expected="images", got="an archive in it")
    if sum(member.file_size for _, member in members) > UNPACKED_BYTES_MAX:
        raise UsageError(
            f"the archive unpacks to more than {UNPACKED_BYTES_MAX} bytes",
            advice="split it into smaller archives",
        ).with_values(expected=f"at most {UNPACKED_BYTES_MAX} bytes unpacked", got="more")
    file.write_bytes(content)


def _problem(error: ClientError, folder: str) -> ApiProblem:
    """Convert a client error to an HTTP error, removing the local path `folder` from its message."""
    query = Interface(language="http", arguments={"--disclose": "disclose"})
    if isinstance(error, DisclosureRefusedError):
        error.advice = error.ways_forward(query.spell)
    message = joined("; ", error.without_advice(), query.translate(advice_of(error))).replace(
        f"{folder}/", ""
    )
    if isinstance(error, NodeRefused):
        seconds = error.retry_after_seconds
        if seconds is None:
            return ApiProblem(RULE_STATUS.get(error.code, 422), error.code, message)
        return ApiProblem(429, error.code, message, headers={"Retry-After": f"{seconds:.0f}"})
    if isinstance(error, DisclosureRefusedError | NotConfirmedError | SheetRefusedError):
        return ApiProblem(422, error.code, message)
    if isinstance(error, BacklogFullError):
        return _retry_later(429, "backlog-full", message)
    if isinstance(error, IdempotencyKeyReusedError):
        return ApiProblem(422, "idempotency-key-reused", message)
    if isinstance(error, NotFoundError):
        return ApiProblem(404, "not-marked", message)
    if isinstance(error, UsageError):
        # An image of an unsuitable size gets the code `image-refused`.
        is_unreadable = isinstance(error, NoWatermarkError) and not isinstance(
            error.__cause__, WatermarkSizeError
        )
        code = "watermark-impossible" if is_unreadable else "image-refused"
        return ApiProblem(400, code, message, expected=error.expected, got=error.got)
    return _retry_later(503, error.code if isinstance(error, FinalBlocksLost) else "busy", message)
