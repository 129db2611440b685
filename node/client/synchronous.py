"""`NodeClient`, the blocking client for scripts, notebooks and threaded web services.

Each method runs the method of the same name of `AsyncNodeClient` on an event loop in a background thread.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Iterable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self, TypeVar

from .asynchronous import PATIENCE_SECONDS, WAIT_SECONDS, AsyncNodeClient, Id, Image, Images
from .base.asyncio_bridge import LoopThread
from .compliance import SAMPLE_IMAGES

if TYPE_CHECKING:
    from ...consensus.base.signing import LedgerKey
    from ...media.files.image_finder import LeftOut
    from ...media.marks.generator_model import Model
    from ...media.watermark.trustmark_reader import TrustMarkReader
    from .auditing.audit import Audit
    from .auditing.bulk import Audited
    from .auditing.bulk_inputs import AuditSource
    from .auditing.proof_files import Proof
    from .base.events import Event
    from .base.image_responses import Registration
    from .base.low_level_client import NodeApi
    from .base.responses import NodeStatus, StatementStatus
    from .compliance.report import Compliance
    from .decrypting import DecryptionKey, SavedImages
    from .detecting import Detected
    from .submitting.delivery import Progress
    from .submitting.erasure import ErasureReceipt
    from .submitting.parts_and_receipts import SubmissionReceipt
    from .submitting.planning import BatchPlan
    from .submitting.submitter import ResumedBatch

ResultT = TypeVar("ResultT")


class NodeClient:
    """Blocking client of one node. Use it with `with`, or call `open` and `close`. Threads may share it.

    It also works in a thread that runs an event loop, as in a notebook, but blocks that loop during each
    call. Coroutines should use `AsyncNodeClient`.
    """

    def __init__(
        self,
        address: str | None = None,
        *,
        token: str | None = None,
        network: Path | str | None = None,
        data_dir: Path | None = None,
        patience_seconds: float = PATIENCE_SECONDS,
    ) -> None:
        """Configure the client; see `AsyncNodeClient` for the arguments."""
        self._client = AsyncNodeClient(
            address, token=token, network=network, data_dir=data_dir, patience_seconds=patience_seconds
        )
        self._thread: LoopThread | None = None

    def open(self) -> Self:
        """Start the client's background thread. Use this where `with` is impractical, as across notebook cells."""
        if self._thread is None:
            self._thread = LoopThread(self._client)
        return self

    def close(self) -> None:
        """Close all connections and end the thread."""
        thread, self._thread = self._thread, None
        if thread is not None:
            thread.close()

    def __enter__(self) -> Self:
        return self.open()

    def __exit__(self, *_: object) -> None:
        self.close()

    def _run(self, work: Coroutine[Any, Any, ResultT]) -> ResultT:
        if self._thread is None:
            work.close()
            raise RuntimeError("the client is not open; use `with NodeClient(…) as node`, or call `open()`")
        return self._thread.run(work)

    def ask(self, question: Callable[[NodeApi], Awaitable[ResultT]]) -> ResultT:
        """Call a method of the low-level `NodeApi` and wait for it, as in `node.ask(lambda api: api.roles())`."""

        async def run() -> ResultT:
            return await question(self._client.api)

        return self._run(run())

    def status(self) -> NodeStatus:
        """Return the node's network, tip and synchronisation state."""
        return self._run(self._client.status())

    def look_up(self, image: Image) -> tuple[Registration, ...]:
        """Return an image's registrations as the node reports them, unverified; see `AsyncNodeClient.look_up`."""
        return self._run(self._client.look_up(image))

    def audit(self, image: Image) -> Audit:
        """Trace an image to its origin and verify the evidence locally; see `AsyncNodeClient.audit`."""
        return self._run(self._client.audit(image))

    def audit_many(self, images: AuditSource | Iterable[AuditSource]) -> Iterator[Audited]:
        """Audit many images and yield one result for each; see `AsyncNodeClient.audit_many`."""
        yield from self._iterate(self._client.audit_many(images))

    def detect(
        self,
        image: Path | bytes,
        *,
        roots: bytes = b"",
        tsa_roots: bytes = b"",
        trustmarks: TrustMarkReader | None = None,
    ) -> Detected:
        """Check whether an image is marked or registered as AI-generated; see `AsyncNodeClient.detect`."""
        return self._run(self._client.detect(image, roots=roots, tsa_roots=tsa_roots, trustmarks=trustmarks))

    def detect_many(
        self,
        images: Path | bytes | Iterable[Path | bytes],
        *,
        roots: bytes = b"",
        tsa_roots: bytes = b"",
        trustmarks: TrustMarkReader | None = None,
        on_left_out: Callable[[LeftOut], object] | None = None,
    ) -> Iterator[Detected]:
        """Run `detect` on many images and yield one result for each; see `AsyncNodeClient.detect_many`."""
        yield from self._iterate(
            self._client.detect_many(
                images, roots=roots, tsa_roots=tsa_roots, trustmarks=trustmarks, on_left_out=on_left_out
            )
        )

    def proof(self, image: Image | Audit) -> Proof:
        """Return a file that proves that an image is, or is not, registered; see `AsyncNodeClient.proof`."""
        return self._run(self._client.proof(image))

    def compliance(
        self,
        batch: Id,
        *,
        images: Path | None = None,
        sample: int = SAMPLE_IMAGES,
        roots: bytes = b"",
        tsa_roots: bytes = b"",
        trustmarks: TrustMarkReader | None = None,
        originals: Path | None = None,
    ) -> Compliance:
        """Check a batch against the EU's Code of Practice on marking AI content; see `AsyncNodeClient.compliance`."""
        return self._run(
            self._client.compliance(
                batch,
                images=images,
                originals=originals,
                sample=sample,
                roots=roots,
                tsa_roots=tsa_roots,
                trustmarks=trustmarks,
            )
        )

    def submit(
        self,
        images: Images,
        *,
        key: LedgerKey,
        wait: int = 0,
        timeout_seconds: float = WAIT_SECONDS,
        private: bool = False,
        encrypt: bool = False,
        unpublished: bool = False,
        upload: bool = True,
        skip_damaged: bool = False,
        model: Model | str | None = None,
        on_progress: Progress = lambda _step, _done, _total: None,
    ) -> SubmissionReceipt:
        """Register images under a key; see `AsyncNodeClient.submit`. `on_progress` is called in other threads."""
        return self._run(
            self._client.submit(
                images,
                key=key,
                wait=wait,
                timeout_seconds=timeout_seconds,
                private=private,
                encrypt=encrypt,
                unpublished=unpublished,
                upload=upload,
                skip_damaged=skip_damaged,
                model=model,
                on_progress=on_progress,
            )
        )

    def dry_run(
        self,
        images: Images,
        *,
        private: bool = False,
        encrypt: bool = False,
        unpublished: bool = False,
        upload: bool = True,
        skip_damaged: bool = False,
        model: Model | str | None = None,
    ) -> BatchPlan:
        """Return what `submit` would register, without signing or sending it; see `AsyncNodeClient.dry_run`."""
        return self._run(
            self._client.dry_run(
                images,
                private=private,
                encrypt=encrypt,
                unpublished=unpublished,
                upload=upload,
                skip_damaged=skip_damaged,
                model=model,
            )
        )

    def resume(
        self, *, key: LedgerKey, wait: int = 0, timeout_seconds: float = WAIT_SECONDS
    ) -> list[ResumedBatch]:
        """Continue the interrupted submissions that `key` signed; see `AsyncNodeClient.resume`."""
        return self._run(self._client.resume(key=key, wait=wait, timeout_seconds=timeout_seconds))

    def wait(
        self, receipt: SubmissionReceipt, *, confirmations: int = 1, timeout_seconds: float = WAIT_SECONDS
    ) -> SubmissionReceipt:
        """Wait until enough blocks confirm a submitted batch; see `AsyncNodeClient.wait`."""
        return self._run(
            self._client.wait(receipt, confirmations=confirmations, timeout_seconds=timeout_seconds)
        )

    def retract(
        self,
        target: Id | Image,
        *,
        key: LedgerKey,
        reason: str,
        record: int | None = None,
        wait: int = 0,
        timeout_seconds: float = WAIT_SECONDS,
    ) -> StatementStatus:
        """Withdraw the registration of an image, a batch or a provenance stage; see `AsyncNodeClient.retract`."""
        return self._run(
            self._client.retract(
                target, key=key, reason=reason, record=record, wait=wait, timeout_seconds=timeout_seconds
            )
        )

    def erase(
        self, target: Id | Image, *, key: LedgerKey, wait: int = 0, timeout_seconds: float = WAIT_SECONDS
    ) -> ErasureReceipt:
        """Have every node delete the files of an image or a batch; see `AsyncNodeClient.erase`."""
        return self._run(self._client.erase(target, key=key, wait=wait, timeout_seconds=timeout_seconds))

    def grant_view(
        self,
        batch: Id,
        viewer: Id,
        *,
        key: LedgerKey,
        until_height: int | None = None,
        wait: int = 0,
        timeout_seconds: float = WAIT_SECONDS,
    ) -> StatementStatus:
        """Let a viewer open an encrypted batch; see `AsyncNodeClient.grant_view`."""
        return self._run(
            self._client.grant_view(
                batch, viewer, key=key, until_height=until_height, wait=wait, timeout_seconds=timeout_seconds
            )
        )

    def save_images(self, subject: Id | Path, folder: Path, *, key: DecryptionKey) -> SavedImages:
        """Decrypt a private batch into a folder; see `AsyncNodeClient.save_images`."""
        return self._run(self._client.save_images(subject, folder, key=key))

    def events(self, *, statement: bytes | None = None) -> Iterator[Event]:
        """Yield events, such as new blocks and changes in a statement's status, forever; see `AsyncNodeClient.events`."""
        yield from self._iterate(self._client.events(statement=statement))

    def _iterate(self, items: AsyncGenerator[ResultT, None]) -> Iterator[ResultT]:
        """Iterate over an asynchronous generator from blocking code, by running it in the client's thread."""

        async def next_item() -> tuple[ResultT] | None:
            async for item in items:
                return (item,)
            return None

        try:
            while (found := self._run(next_item())) is not None:
                yield found[0]
        except GeneratorExit:
            if self._thread is not None and self._thread.is_open:
                self._run(items.aclose())
            raise
