"""`AsyncNodeClient`, the high-level client for asyncio programs.

Its methods are whole tasks, such as auditing an image or submitting a batch, and may send many requests.
`NodeApi` has the single HTTP routes, and `NodeClient` is the blocking version of this class.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncGenerator, Callable, Iterable, Sequence
from contextlib import AsyncExitStack
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final, Self

from facechain.client.auditing.data_set.results import BatchAudit, BatchShare, DataSetAudit
from facechain.client.auditing.image.audit import Audit
from facechain.client.auditing.image.bulk_inputs import AuditSource, each_input, read_target
from facechain.client.auditing.image.given_image import ImageInput, each_source, read_given
from facechain.client.auditing.image.image_reading import (
    AuditedImage,
    read_image,
)
from facechain.client.auditing.image.regenerator import RegenerationPolicy
from facechain.client.auditing.image.whole_audit import audit_many, audit_one
from facechain.client.auditing.trust.trust_store import TrustStore, read_network
from facechain.client.base.api_tokens import client_for
from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.default_node import address_and_data_dir, is_read_only_default
from facechain.client.base.errors import CheckFailedError, UsageError, reading_input
from facechain.client.base.events import Event, follow
from facechain.client.base.hash_parsing import read_digest
from facechain.client.base.low_level_client import NodeApi
from facechain.client.submitting.outbox.statement_signing import Author
from facechain.client.submitting.outbox.store import Outbox
from facechain.client.submitting.removals.shared_images import LossGuard
from facechain.client.submitting.request import SubmitRequest
from facechain.client.submitting.wait_argument import FINAL, DefaultTimeout, WaitFor, confirmations_of
from facechain.consensus.enums_and_permissions import Kind
from facechain.media.disclosure import read_disclosures
from facechain.media.option_advice import Interface
from facechain.system.data_dir import DataDir, default_data_dir
from facechain.system.files.temporary import temporary_folder
from facechain.system.resources import open_files_max

from .compliance import SAMPLE_IMAGES
from .detecting import Detected, MarkDetector

if TYPE_CHECKING:
    from facechain.client.auditing.data_set.auditor import Auditor
    from facechain.client.auditing.image.bulk_audit import Audited
    from facechain.client.auditing.image.proof_files import Proof
    from facechain.client.auditing.trust.node_and_network import NodeAndNetwork
    from facechain.client.base.data_set_listing import DataSetPage
    from facechain.client.base.listing_responses import Registration
    from facechain.client.base.responses import NodeStatus, StatementStatus
    from facechain.client.compliance.report import Compliance
    from facechain.client.fetching.results import FetchedBatch
    from facechain.client.submitting.preparing.batch_plan import BatchPlan
    from facechain.client.submitting.receipts import SubmissionReceipt
    from facechain.client.submitting.removals.erasure import ErasureReceipt
    from facechain.client.submitting.request import Progress
    from facechain.client.submitting.resending import ResumedBatch
    from facechain.client.submitting.submitter import Submitter
    from facechain.client.submitting.uploads.copy_upload import UploadedCopy
    from facechain.consensus.base.signing import LedgerKey
    from facechain.media.dataset.link import BatchLink
    from facechain.media.files.image_finder import LeftOut
    from facechain.media.marks.generator_model import Model
    from facechain.media.watermark.trustmark_reader import TrustMarkReader

    from .decrypting import DecryptionKey, SavedImages

PATIENCE_SECONDS: Final = 60.0
WAIT_SECONDS: Final = DefaultTimeout(300)
FILES_PER_SUBMISSION: Final = 5
"""A submission keeps two lock files open until it has its confirmations. The rest is left to the program."""

type Image = Path | bytes | str
"""An image: its path, its bytes, or its pixel hash or file hash in hex.

A string is never treated as a path, because in a web service it may be untrusted input.
"""

type Id = bytes | str
"""The id of a statement, a hash or a public key: 32 bytes, or 64 hex digits."""

type Images = os.PathLike[str] | bytes | Iterable[Path | bytes]
"""A folder or zip archive of images, or one or several images given as paths or bytes."""


class AsyncNodeClient:
    """Asynchronous client for one node. Use it in an `async with` block.

    Tasks may share a client, and may be cancelled.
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
        """Configure the client. Omitted arguments default to the environment variables that the commands read.

        Args:
            address: the URL of the node's HTTP API. Default: FACECHAIN_API, else the data directory's node, else
                port 7441 of this machine.
            token: the node's API token, needed for writes. Default: FACECHAIN_API_TOKEN, else the data
                directory's.
            network: the network that audits trust, as its genesis file or its id in hex. Default: the data
                directory's.
            data_dir: where unconfirmed batches are stored, so that `facechain submit --resume --key NAME` can
                continue after a crash. Default: FACECHAIN_DATA_DIR, else the platform's data directory if the
                node runs in it, else a temporary folder that is deleted when the client closes.
            patience_seconds: how long to retry while the node is busy, or to wait for a node that went away.
        """
        self.address, self._data_dir = address_and_data_dir(address, data_dir)
        self._is_address_named = bool(address)
        self._token = token
        self._network = network
        self._patience_seconds = patience_seconds
        self._exit_stack = AsyncExitStack()
        self._api: NodeApi | None = None
        self._trusted: bytes | None = None
        self._scratch: Path | None = None

    async def __aenter__(self) -> Self:
        with reading_input():
            self._trusted = await in_thread(read_network, self._network, self._data_dir)
        api = client_for(
            self.address, self._data_dir, token=self._token, patience_seconds=self._patience_seconds
        )
        self._api = await self._exit_stack.enter_async_context(api)
        self._submissions = asyncio.Semaphore(max(open_files_max() // FILES_PER_SUBMISSION, 1))
        return self

    async def __aexit__(self, *_: object) -> None:
        self._api = self._scratch = None
        await self._exit_stack.aclose()

    @property
    def api(self) -> NodeApi:
        """The low-level client, with one method for each route of the node's HTTP API."""
        if self._api is None:
            raise RuntimeError("the client is not open; use it in an `async with` block")
        return self._api

    async def status(self) -> NodeStatus:
        """Return the node's network, tip and synchronisation state."""
        return await self.api.status()

    async def look_up(self, image: Image | ImageInput) -> tuple[Registration, ...]:
        """Return an image's registrations as the node reports them, oldest first. Use `audit` to verify them."""
        if isinstance(image, str):
            return await self.api.registrations(read_digest(image))
        found = await _read(self.api, image)
        return await self.api.registrations(found.pixel_hash or found.file_hash)

    async def audit(self, image: Image | ImageInput, *, regenerate: bool | None = None) -> Audit:
        """Trace an image to its origin. The node's evidence is verified locally, so the node need not be trusted.

        `image` is a path, the bytes of a file, an open binary file, a Pillow image, or a hash in a string. A Pillow
        image is judged by its pixels alone, and the result's `is_file_examined` is then False. It is first turned
        upright, unless it was opened from a PNG or WebP file that is registered as it is stored.

        A public image from the built-in `portraits` generator is also regenerated, and the audit fails if the
        result differs. Pass `regenerate=True` to raise a `ClientError` if regeneration is not possible, or
        `regenerate=False` to skip it.
        """
        subject = read_digest(image) if isinstance(image, str) else await _read(self.api, image)
        policy = RegenerationPolicy(regenerate=regenerate)
        return await audit_one(
            self.api, subject, trusted=self._trusted, trust_store=self._trust_store(), policy=policy
        )

    def audit_many(
        self, images: AuditSource | Iterable[AuditSource], *, regenerate: bool | None = None
    ) -> AsyncGenerator[Audited]:
        """Audit folders, zip archives, files, bytes and hashes, and yield one result for each image, in order.

        An unreadable image yields a result with an error. Images are read ahead in the background. See
        `audit_batch` for the meaning of `regenerate`. Use that method if you also want to check that a batch
        folder is complete.
        """
        policy = RegenerationPolicy(regenerate=regenerate)
        return audit_many(
            self.api,
            each_input(each_source(images)),
            trusted=self._trusted,
            trust_store=self._trust_store(),
            policy=policy,
        )

    async def audit_batch(
        self,
        batch: os.PathLike[str] | BatchLink | Id,
        *,
        regenerate: bool | None = None,
        on_image: Callable[[Audited], object] | None = None,
        on_progress: Callable[[str, int, int], object] | None = None,
    ) -> BatchAudit:
        """Audit an entire batch. For a folder, report missing, foreign or misplaced images and changed labels.

        Args:
            batch: a folder from `produce` or `fetch`, or a link or id that `fetch` accepts.
            regenerate: how many images from the built-in `portraits` generator to regenerate. True
                regenerates all of them, and fails any image for which that is not possible. False regenerates
                none. The default is a random sample.
            on_image: called with the result for each image.
            on_progress: called with the step's name, the number of items done and the total.

        Raises:
            NotFoundError: the batch is not on the node's chain.
            CheckFailedError: the node's responses about the batch fail verification.
        """
        auditor = self._auditor(on_image, on_progress, regenerate=regenerate)
        if isinstance(batch, os.PathLike):
            return await auditor.audit_folder(Path(batch))
        return await auditor.audit_named(batch)

    async def audit_data_set(
        self,
        path: Path,
        *,
        regenerate: bool | None = None,
        subset: bool = False,
        on_image: Callable[[Audited], object] | None = None,
        on_progress: Callable[[str, int, int], object] | None = None,
    ) -> DataSetAudit:
        """Audit a data set, checking its batch folders as `audit_batch` does and other images by their pixels.

        Args:
            path: a folder, a zip or tar archive, or a Parquet or Arrow file. Parquet and Arrow require the
                `parquet` extra.
            regenerate: see `audit_batch`.
            subset: allow images in a batch folder to be missing or moved.
            on_image: called with the result for each image.
            on_progress: called with the step's name, the number of items done and the total.

        Raises:
            UsageError: `path` cannot be read, exceeds a limit, or contains no images.
            CheckFailedError: the node's responses about a batch fail verification.
        """
        auditor = self._auditor(on_image, on_progress, regenerate=regenerate, subset=subset)
        return await auditor.audit_data_set(Path(path))

    def _node_and_network(self) -> NodeAndNetwork:
        from facechain.client.auditing.trust.node_and_network import NodeAndNetwork

        return NodeAndNetwork(
            client=self.api,
            trusted=self._trusted,
            data_dir=self._kept_files(),
            is_node_named=self._is_address_named,
            is_network_named=self._network is not None,
        )

    def _auditor(
        self,
        on_image: Callable[[Audited], object] | None,
        on_progress: Callable[[str, int, int], object] | None,
        *,
        regenerate: bool | None,
        subset: bool = False,
    ) -> Auditor:
        from facechain.client.auditing.data_set.audit_options import AuditListener
        from facechain.client.auditing.data_set.auditor import Auditor

        return Auditor(
            trust=self._node_and_network(),
            policy=RegenerationPolicy(regenerate=regenerate),
            subset=subset,
            listener=AuditListener(on_image, on_progress),
        )

    async def detect(
        self,
        image: ImageInput,
        *,
        roots: bytes = b"",
        tsa_roots: bytes = b"",
        trustmarks: TrustMarkReader | None = None,
        upload: bool = False,
        regenerate: bool | None = None,
    ) -> Detected:
        """Check whether an image is marked or registered as AI-generated, and by whom.

        By default, only hashes are sent to the node.

        Args:
            image: a path, the bytes of a file, an open binary file, or a Pillow image; see `audit`.
            roots: PEM certificates of the authorities whose C2PA signers you trust.
            tsa_roots: PEM certificates of authorities that you trust for timestamps only.
            trustmarks: a reader for Adobe's TrustMark watermark. Without one, that watermark is not checked.
            upload: send the image to the node if it matches an unpublished one, so that the author's own node can
                compare the two.
            regenerate: whether to regenerate a registered portrait; see `audit_batch`.
        """
        detector = self._detector(roots, tsa_roots, trustmarks, upload=upload, regenerate=regenerate)
        given = await read_given(self.api, image)
        return await detector.detect(given.data, given.name, is_file=given.is_file)

    def detect_many(
        self,
        images: Path | bytes | Iterable[Path | bytes],
        *,
        roots: bytes = b"",
        tsa_roots: bytes = b"",
        trustmarks: TrustMarkReader | None = None,
        on_left_out: Callable[[LeftOut], object] | None = None,
        upload: bool = False,
        regenerate: bool | None = None,
    ) -> AsyncGenerator[Detected]:
        """Check many images for signs of AI generation, as `detect` does, and yield a result for each.

        `images` may include folders, zip archives, files and bytes. `on_left_out` is called for each folder
        or archive in which files were skipped, with the paths of the skipped files.
        """
        given = (Path(item) if isinstance(item, str) else item for item in each_source(images))
        detector = self._detector(roots, tsa_roots, trustmarks, upload=upload, regenerate=regenerate)
        return detector.detect_each(given, on_left_out)

    def _detector(
        self,
        roots: bytes,
        tsa_roots: bytes,
        trustmarks: TrustMarkReader | None,
        *,
        upload: bool,
        regenerate: bool | None,
    ) -> MarkDetector:
        from facechain.media.marks.facts.trust_lists import TrustLists

        return MarkDetector(
            client=self.api,
            trust=TrustLists(signers=roots, time_stamps=tsa_roots),
            trustmarks=trustmarks,
            network_id=self._trusted,
            trust_store=self._trust_store(),
            upload=upload,
            regenerate=regenerate,
        )

    async def proof(self, image: Image | Audit | BatchAudit | DataSetAudit) -> Proof:
        """Return a proof file that lets others verify that an image is registered, or that it is not.

        To get the proof for a batch, pass the result of `audit_batch`, or of `audit_data_set` for a single
        batch.

        Raises:
            NotFoundError: no proof is available, or the audit failed in a way that no proof can show.
        """
        from facechain.client.auditing.data_set.batch_proofs import fetch_batch_proof
        from facechain.client.auditing.image.proof_files import fetch_proof

        if isinstance(image, BatchAudit | DataSetAudit):
            audits: tuple[BatchAudit | BatchShare, ...] = (
                (image,) if isinstance(image, BatchAudit) else image.batches
            )
            if isinstance(image, DataSetAudit) and image.loose is not None:
                audits += image.loose.shares
            async with self._node_and_network().of(audits[0].source if audits else None) as there:
                return await fetch_batch_proof(there.node, image)
        found = image if isinstance(image, Audit) else await self.audit(image)
        return await fetch_proof(self.api, found, trusted=self._trusted, trust_store=self._trust_store())

    async def data_sets(self, words: str = "", *, before: int | None = None, limit: int = 20) -> DataSetPage:
        """Return a page of the node's published data sets, newest first. The list is unverified.

        Args:
            words: search words. Each must appear in the title or in the name of the model or author.
            before: the `next_before` value from the previous page.
            limit: the number of data sets per page, at most 100.

        Raises:
            RefusedError: the node only checks images.
        """
        from facechain.client.base.data_set_listing import list_data_sets

        return await list_data_sets(self.api, words, before=before, limit=limit)

    async def fetch(
        self,
        batch: BatchLink | Id,
        folder: Path | None = None,
        *,
        count: int | None = None,
        on_progress: Progress = lambda _step, _done, _total: None,
        include_model: bool = False,
        only: Iterable[str] = (),
    ) -> FetchedBatch:
        """Download a published batch as a data set, and check each file against the chain.

        Check the result's `is_complete` to see whether everything arrived.

        Portraits that the node does not have are generated from the seed, and withdrawn and erased images are
        left out. The batch's proof file is saved in the folder for use with `verify_data_set` and
        `restore_batch`. The node and the network are recorded in the data directory, and are used only for
        later audits of this batch.

        Args:
            batch: the id of a batch, group or part (the first 12 or more digits are enough), or a link from
                `read_link`. A link's node and mirrors are used unless the client was given an `address`. A
                string is never treated as a link, because in a web service it may be untrusted input.
            folder: a new or empty folder, or the folder of an earlier fetch to resume and update. The default
                is a folder in the current directory, named after the batch's title.
            count: fetch only the first `count` images, plus any remaining images of the last person among
                them.
            include_model: also download the generator's file, if its author has published it. The model is
                not run.
            only: for a published folder, fetch only the files or folders that match these patterns, such as
                `*.csv`.
            on_progress: called from other threads with the step's name, the number of items done and the
                total.

        Raises:
            NotFoundError: the batch is not on the node's chain.
            CheckFailedError: the node's evidence is invalid, or the client does not trust its network.
            RefusedError: the batch is unpublished, withdrawn or pruned, or the folder contains unrelated
                files.
        """
        from facechain.client.fetching.fetch import fetch_and_remember

        return await fetch_and_remember(
            self._node_and_network(),
            batch,
            folder,
            count=count,
            records=None if self._data_dir is not None else DataDir(root=default_data_dir()).fetched,
            include_model=include_model,
            only=(only,) if isinstance(only, str) else tuple(only),
            on_progress=on_progress,
        )

    async def compliance(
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
        """Report which requirements of the EU's Code of Practice on marking AI content a registered batch meets.

        This requires the optional C2PA library (the `c2pa` extra).

        Args:
            batch: the batch's id.
            images: a folder or zip archive with the batch's images. Default: the files that the node holds.
            sample: how many images to examine, spread evenly over the batch.
            roots: PEM certificates of the authorities whose C2PA signers you trust.
            tsa_roots: PEM certificates of authorities that you trust for timestamps only.
            trustmarks: a reader for Adobe's TrustMark watermark. Default: one that uses the models of Adobe's
                package, if installed.
            originals: a folder or archive with the files as they were before marking, named as in `images`.
        """
        from facechain.client.compliance.report import check_compliance
        from facechain.media.marks.facts.trust_lists import TrustLists

        return await check_compliance(
            self.api,
            _read_id(batch),
            images=Path(images) if isinstance(images, os.PathLike) else images,
            sample=sample,
            originals=originals,
            trust=TrustLists(signers=roots, time_stamps=tsa_roots),
            trustmarks=trustmarks,
            trusted=self._trusted,
            trust_store=self._trust_store(),
        )

    def _trust_store(self) -> TrustStore | None:
        """Return the store of block headers and checkpoints that earlier audits verified.

        It is kept in the data directory, or else in a temporary folder. Return None if the client was not
        configured with a network to trust.
        """
        if self._trusted is None:
            return None
        return TrustStore(self._kept_files().audits, self._trusted)

    def _kept_files(self) -> DataDir:
        """Return the data directory, or else a temporary one."""
        return self._data_dir or DataDir(root=self._temporary_folder())

    def _temporary_folder(self) -> Path:
        """Return a temporary folder that is deleted when the client closes."""
        if self._scratch is None:
            self._scratch = self._exit_stack.enter_context(temporary_folder())
        return self._scratch

    async def submit(
        self,
        images: Images,
        *,
        key: LedgerKey,
        wait: WaitFor = 0,
        timeout_seconds: float = WAIT_SECONDS,
        private: bool = False,
        encrypt: bool = False,
        unpublished: bool = False,
        upload: bool = True,
        skip_damaged: bool = False,
        model: Model | str | None = None,
        title: str | None = None,
        replaces: BatchLink | Id | None = None,
        terms: str | None = None,
        publish_folder: bool = False,
        attach: Sequence[str] = (),
        register: Sequence[str] = (),
        disclose: Iterable[str] = (),
        publish_labels: bool = False,
        keep_references: bool = False,
        yes: bool = False,
        on_progress: Progress = lambda _step, _done, _total: None,
    ) -> SubmissionReceipt:
        """Register images under a key. Return once the node has stored them, or once `wait` blocks confirm them.

        The call is idempotent: repeating it with the same images resumes an interrupted submission, or
        returns the receipt of a finished one.

        Args:
            images: the images to register. For a folder from `facechain produce`, the model and data are
                registered too.
            key: the signing key, which needs the submitter or producer role. See `read_key`.
            wait: the number of confirmations to wait for, or `"final"` to wait until a checkpoint covers the batch.
            timeout_seconds: how long to wait for the node and the confirmations, and then again for finality.
                By default, finality may take up to 20 minutes from when a vote is due.
            private: publish only exact hashes, so only identical images can be found. The files, the seed and
                the perceptual hashes stay with you.
            encrypt: like `private`, but upload the images encrypted, for viewers that you choose.
            unpublished: withhold the files but publish their perceptual hashes, so edited copies can be found
                too.
            upload: send the files to the node. With `unpublished`, send only small copies, which the node
                uses for comparisons and never serves.
            skip_damaged: skip any images in a folder that cannot be registered; the receipt lists them.
            model: the model that generated the images, or its name. Default: the model named in their
                manifests.
            title: a name for the batch, of at most 100 characters. Titles are permanently public, even for a
                private batch. Default: the title from `facechain produce`, if there is one.
            replaces: the link or id of an earlier batch of yours that this one replaces. Its title, terms and choice
                of attachments apply unless you state others.
            terms: the images' terms of use, in one line.
            publish_folder: also publish the folder's paths and its non-image files.
            attach: with `publish_folder`, patterns for the images that are published without being registered.
            register: with `publish_folder`, register only the images that match these patterns, and attach
                the others.
            disclose: the kinds of private things that you mean to make public, such as `["prompts"]`. They are
                those of `facechain submit --disclose`. With `["withheld"]`, a private batch from `produce` is published.
            publish_labels: when such a batch is published, let the node serve your own labels too.
            keep_references: with `unpublished`, send the small copies even if the node is not the data directory's
                own. Its operator can see them. This is the same as disclosing `previews`.
            yes: sign the batch even if it looks like a mistake, such as a folder with `fake/` and `real/`. This
                discloses nothing.
            on_progress: called with the step's name, the number of items done and the total. While images are
                being read, it is called from another thread.

        Raises:
            DisclosureRefusedError: the batch would make something private public that `disclose` does not name.
            RefusedError: the batch looks like a mistake, and `yes` is not set. Or the node does not accept one of
                the files. Any other failed upload raises a `ClientError` too.
        """
        confirmations = confirmations_of(wait, timeout_seconds)
        request = SubmitRequest(
            disclose=read_disclosures(disclose, UsageError)
            | read_disclosures("previews" if keep_references else ()),
            publish_labels=publish_labels,
            yes=yes,
            images=Path(images) if isinstance(images, os.PathLike) else images,
            is_named=True,
            private=private,
            encrypt=encrypt,
            unpublished=unpublished,
            upload=upload,
            skip_damaged=skip_damaged,
            model=model,
            title=title,
            replaces=await self._replaced_id(replaces),
            terms=terms,
            publish_folder=publish_folder,
            attach=attach,
            register=register,
            network=self._trusted,
            data_dir=self._kept_files(),
            author=key.public,
            wait=confirmations,
        )
        submitter = self._submitter(key, timeout_seconds, on_progress)
        async with self._submissions:
            with _SUBMIT.errors():
                receipt = await submitter.send(request)
        await self._wait_if_final(wait, (part.id for part in receipt.parts), timeout_seconds)
        return receipt

    async def dry_run(
        self,
        images: Images,
        *,
        private: bool = False,
        encrypt: bool = False,
        unpublished: bool = False,
        upload: bool = True,
        skip_damaged: bool = False,
        model: Model | str | None = None,
        title: str | None = None,
        replaces: BatchLink | Id | None = None,
        terms: str | None = None,
        publish_folder: bool = False,
        attach: Sequence[str] = (),
        register: Sequence[str] = (),
        disclose: Iterable[str] = (),
        publish_labels: bool = False,
        author: bytes | None = None,
    ) -> BatchPlan:
        """Check images as `submit` does, and return what it would register, without registering anything.

        It raises the errors of `submit`, and lists the questions in the plan. Pass the public key that will sign as
        `author`, or the plan names the checks that need it as `unchecked`. The images' hashes are sent to the node,
        which knows about earlier registrations and erasures.
        """
        from facechain.client.submitting.preparing.batch_plan import plan_of
        from facechain.client.submitting.preparing.planning import read_request
        from facechain.client.submitting.preparing.prepare import prepare

        request = SubmitRequest(
            images=Path(images) if isinstance(images, os.PathLike) else images,
            is_named=True,
            private=private,
            encrypt=encrypt,
            unpublished=unpublished,
            upload=upload,
            skip_damaged=skip_damaged,
            model=model,
            title=title,
            replaces=await self._replaced_id(replaces),
            terms=terms,
            publish_folder=publish_folder,
            attach=attach,
            register=register,
            network=self._trusted,
            data_dir=self._kept_files(),
            author=author or b"",
            is_dry_run=True,
            publish_labels=publish_labels,
            disclose=read_disclosures(disclose, UsageError),
        )
        with _SUBMIT.errors():
            prepared = await prepare(
                self.api,
                self._outbox(),
                request,
                lambda given: in_thread(read_request, given, lambda *_: None),
            )
        return await plan_of(prepared, await self.api.genesis())

    async def resume(
        self,
        *,
        key: LedgerKey,
        wait: WaitFor = 0,
        timeout_seconds: float = WAIT_SECONDS,
        disclose: Iterable[str] = (),
    ) -> list[ResumedBatch]:
        """Continue the interrupted submissions that `key` signed, and return a receipt or an error for each batch.

        The arguments are those of `submit`; the timeout and `disclose` apply to each batch.
        """
        from facechain.client.submitting.resending import resume_batches

        confirmations = confirmations_of(wait, timeout_seconds)
        submitter = replace(
            self._submitter(key, timeout_seconds), disclose=read_disclosures(disclose, UsageError)
        )
        batches = resume_batches(submitter, wait=confirmations, author=key.public)
        resumed = [batch async for batch in batches]
        receipts = [batch.receipt for batch in resumed if batch.receipt is not None and batch.error is None]
        ids = (part.id for receipt in receipts for part in receipt.parts)
        await self._wait_if_final(wait, ids, timeout_seconds, all_blocks=len(receipts) == len(resumed))
        return resumed

    async def upload(
        self,
        copy: Path,
        *,
        attach: Sequence[str] = (),
        register: Sequence[str] = (),
        dry_run: bool = False,
        disclose: Iterable[str] = (),
        yes: bool = False,
        on_progress: Progress = lambda _step, _done, _total: None,
    ) -> UploadedCopy:
        """Upload the missing files of an already registered batch to the node.

        This requires the node's API token, but does not sign anything. `copy` is a fetched folder or zip
        archive, or the author's own folder. `attach` and `register` are the patterns with which the folder
        was published. They are needed only if some attached images are identical to registered images.

        Check the result's `exit_code`, because no error is raised for files that are also missing from the
        copy.

        Raises:
            NotFoundError: no batch on the node's chain has these images.
            RefusedError: the batch that contains the images does not publish its files. Or its files were kept
                off the node until now, and you did not pass `yes`, or they have private content that `disclose` does
                not name.
        """
        from facechain.client.submitting.gate.checks import check_first_upload
        from facechain.client.submitting.uploads.copy_upload import upload_copy

        client, outbox = self.api.persistent(), self._outbox()
        request = SubmitRequest(
            attach=attach, register=register, disclose=read_disclosures(disclose, UsageError), yes=yes
        )
        return await upload_copy(
            client,
            outbox,
            Path(copy),
            request,
            gate=check_first_upload,
            dry_run=dry_run,
            on_progress=on_progress,
        )

    def _submitter(
        self, key: LedgerKey, timeout_seconds: float, on_progress: Progress = lambda *_: None
    ) -> Submitter:
        from facechain.client.submitting.submitter import Submitter

        return Submitter(
            client=self.api.persistent_for(timeout_seconds),
            outbox=self._outbox(),
            open_key=lambda: key,
            timeout_seconds=timeout_seconds,
            on_progress=on_progress,
            must_upload=True,
        )

    async def _wait_if_final(
        self, wait: WaitFor, ids: Iterable[bytes | None], timeout_seconds: float, *, all_blocks: bool = False
    ) -> None:
        from facechain.client.submitting.finality import wait_until_final

        if wait == FINAL:
            statements = [each for each in ids if each is not None]
            await wait_until_final(
                self.api, statements, timeout_seconds=timeout_seconds, all_blocks=all_blocks
            )

    def _author(self, key: LedgerKey) -> Author:
        return Author(key=key, network_id=self._trusted, outbox=self._outbox().root)

    async def _replaced_id(self, given: BatchLink | Id | None) -> bytes | None:
        from facechain.client.submitting.versions.predecessor import replaced_id

        return None if given is None else await replaced_id(self.api, self._outbox(), given)

    def _outbox(self) -> Outbox:
        """Return the folder (outbox) that saves submitted batches. Without a data directory, it is a temporary one."""
        folder = self._kept_files()
        return Outbox.of(DataDir(root=self._temporary_folder()) if is_read_only_default(folder) else folder)

    async def wait(
        self, receipt: SubmissionReceipt, *, confirmations: WaitFor = 1, timeout_seconds: float = WAIT_SECONDS
    ) -> SubmissionReceipt:
        """Wait until a submitted batch has `confirmations` confirmations, or is `"final"`. Return the updated receipt.

        The wait goes on while the node restarts.

        Raises:
            UnreachableError: the node was still away when the timeout expired.
            RefusedError: the node dropped one of the batch's statements.
            CheckFailedError: the timeout expired, or one of the statements never reached a node.
        """
        count, clock = confirmations_of(confirmations, timeout_seconds), asyncio.get_running_loop().time
        deadline = clock() + timeout_seconds
        parts = []
        for part in receipt.parts:
            if part.id is None:
                raise CheckFailedError(
                    f"{part.label} is {part.level}, so no node has it", advice="submit the images again"
                )
            found = await self.api.wait(part.id, confirmations=count, timeout_seconds=deadline - clock())
            parts.append(
                replace(part, level=found.receipt, height=found.height, confirmations=found.confirmations)
            )
        if not isinstance(timeout_seconds, DefaultTimeout):
            timeout_seconds = max(deadline - clock(), 0)
        await self._wait_if_final(confirmations, (part.id for part in parts), timeout_seconds)
        return replace(receipt, parts=tuple(parts))

    async def retract(
        self,
        target: Id | Image | Iterable[Image],
        *,
        key: LedgerKey,
        reason: str,
        record: int | None = None,
        keep_shared: bool = False,
        force: bool = False,
        yes: bool = False,
        keep_attached: bool = False,
        wait: WaitFor = 0,
        timeout_seconds: float = WAIT_SECONDS,
    ) -> StatementStatus:
        """Withdraw a registration. It stays visible on the chain, marked as withdrawn.

        `target` is an image (a path, bytes or a hash), a batch, or a stage such as a registered model. With
        `record`, only the image at that position in the batch is withdrawn. `key` must be the author's or an
        administrator's. A batch with several parts needs one statement for each part, and the status of the
        last statement is returned.

        `target` may also be a folder or a list of images. Any that are not registered, or are already withdrawn, are
        then skipped with a warning in the log.

        If other batches of the author would lose images, this raises `RefusedError`. For an image, pass `yes` to go
        on. For a batch, pass `keep_shared` to remove only the images that no other batch uses, or `force`. If an
        image stays valid through another key's registration, the method withdraws what `key` is allowed to,
        and then raises `RefusedError`.

        With `keep_attached`, only the claim that the image is AI-generated is withdrawn. Any of the author's
        batches that include the file as an attachment keep it.
        """
        from facechain.client.submitting.removals.retraction import (
            plan_image_retractions,
            plan_retractions,
            send_retractions,
        )

        confirmations = confirmations_of(wait, timeout_seconds)
        outbox, given = self._outbox(), _each_target(target)
        if isinstance(target, str | bytes) or (
            isinstance(target, Path) and not await in_thread(target.is_dir)
        ):
            make_plan = partial(plan_retractions, target=await in_thread(read_target, target), record=record)
        elif record is None:
            images = [
                item if isinstance(item, Path) else await in_thread(read_target, item) for item in given
            ]
            make_plan = partial(plan_image_retractions, given=images)
        else:
            raise UsageError("record can only be used with a batch, not with several images")
        plan = await make_plan(
            self.api,
            outbox,
            key=key.public,
            reason=reason,
            keep_attached=keep_attached,
            guard=LossGuard.for_program(force=force, yes=yes, keep_shared=keep_shared),
        )
        author = self._author(key)
        sent = await send_retractions(
            self.api, outbox, author, plan.payloads, wait=confirmations, timeout_seconds=timeout_seconds
        )
        await plan.confirm(self.api, is_mined=confirmations > 0)
        await self._wait_if_final(wait, (status.id for status in sent), timeout_seconds)
        return sent[-1]

    async def erase(
        self,
        target: Id | Image | Iterable[Image],
        *,
        key: LedgerKey,
        keep_shared: bool = False,
        force: bool = False,
        yes: bool = False,
        wait: WaitFor = 0,
        timeout_seconds: float = WAIT_SECONDS,
    ) -> ErasureReceipt:
        """Make every node permanently delete an image's file or a batch's files. The registration stays valid.

        `key` must be the key that registered the files first, or an administrator's. Specify an image as a
        path, bytes or a hash. You can also pass a list of images, and no request is sent if one of them is unknown.

        If other batches of the author would lose images, this raises `RefusedError`. For an image, pass `yes` to go
        on. For a batch, pass `keep_shared` to remove only the images that no other batch uses, or `force`.
        """
        from facechain.client.marking.manage_queued_images import queued_images
        from facechain.client.submitting.removals.erasure import erase

        confirmations = confirmations_of(wait, timeout_seconds)
        author, wanted = (
            self._author(key),
            [await in_thread(read_target, item) for item in _each_target(target)],
        )
        receipt = await erase(
            self.api,
            self._outbox(),
            author,
            wanted,
            wait=confirmations,
            timeout_seconds=timeout_seconds,
            queued=queued_images,
            guard=LossGuard.for_program(force=force, yes=yes, keep_shared=keep_shared),
        )
        await self._wait_if_final(wait, (status.id for status in receipt.statements), timeout_seconds)
        return receipt

    async def erase_attachments(
        self, batch: Id, *, key: LedgerKey, wait: WaitFor = 0, timeout_seconds: float = WAIT_SECONDS
    ) -> StatementStatus:
        """Make nodes permanently delete a batch's file list, attachments and published labels. Its images stay.

        `key` must be the key that registered the batch, or an administrator's.
        """
        from facechain.client.submitting.removals.attachment_erasure import erase_attachments

        author, confirmations = self._author(key), confirmations_of(wait, timeout_seconds)
        status = await erase_attachments(
            self.api,
            self._outbox(),
            author,
            read_target(batch),
            wait=confirmations,
            timeout_seconds=timeout_seconds,
        )
        await self._wait_if_final(wait, [status.id], timeout_seconds)
        return status

    async def grant_view(
        self,
        batch: Id,
        viewer: Id,
        *,
        key: LedgerKey,
        until_height: int | None = None,
        wait: WaitFor = 0,
        timeout_seconds: float = WAIT_SECONDS,
    ) -> StatementStatus:
        """Allow another person to decrypt the images of a batch that `key` submitted with `encrypt`.

        `viewer` is that person's public signing key.
        """
        from .decrypting import draft_grant

        confirmations = confirmations_of(wait, timeout_seconds)
        payload = await draft_grant(
            self.api,
            _read_id(batch),
            _read_id(viewer),
            key=key,
            until_height=until_height,
            trusted=self._trusted,
        )
        author = self._author(key)
        status = await author.say(
            self.api, Kind.VIEW_GRANT, payload, wait=confirmations, timeout=timeout_seconds
        )
        await self._wait_if_final(wait, [status.id], timeout_seconds)
        return status

    async def save_images(self, subject: Id | Path, folder: Path, *, key: DecryptionKey) -> SavedImages:
        """Decrypt a private batch into a folder, and check each image against its record on the chain.

        Args:
            subject: the batch's id or, to save a single image, that image's hash or path.
            folder: the output folder. Existing files are never overwritten.
            key: a viewer's key (`read_view_key`), the author's signing key, or the batch's symmetric key.
        """
        from .decrypting import save_images

        wanted = subject if isinstance(subject, Path) else _read_id(subject)
        return await save_images(self.api, wanted, key, folder, trusted=self._trusted)

    def events(self, *, statement: Id | None = None, from_height: int | None = None) -> AsyncGenerator[Event]:
        """Yield a `TipEvent` for each block, a `ReceiptEvent` for each of its statements, and the node's other events.

        The client reconnects if the connection breaks, and then reports the blocks and reorganisations that it has
        missed. Other events of that time, such as alarms and dropped statements, are lost.

        Args:
            statement: the id of the only statement whose receipts are wanted.
            from_height: the first block to report, unless a reorganisation replaces earlier ones. By default, the events begin with the current tip.

        Raises:
            UnreachableError: the node cannot be reached at first, or stays away for `patience_seconds`.
            RefusedError: the node has pruned a block that was not yet reported.
        """
        if from_height is not None and not (type(from_height) is int and from_height >= 0):
            raise UsageError(f"from_height must be a whole number that is not negative, not {from_height!r}")
        wanted = None if statement is None else _read_id(statement)
        return follow(
            self.api, statement=wanted, from_height=from_height, patience_seconds=self._patience_seconds
        )


def _each_target(target: Id | Image | Iterable[Image]) -> list[Image]:
    given = [target] if isinstance(target, str | bytes) or not isinstance(target, Iterable) else list(target)
    if not given:
        raise UsageError("the list of images is empty")
    for item in given:
        if not isinstance(item, str | bytes | Path):
            raise UsageError(f"an image must be a Path, bytes or a hash, not {type(item).__name__}")
    return given


def _read_id(given: Id) -> bytes:
    if not isinstance(given, str | bytes | bytearray | memoryview):
        raise UsageError(f"an id must be bytes or a string of hex digits, not {given!r}")
    return read_digest(given if isinstance(given, str) else given.hex())


async def _read(node: NodeApi, image: ImageInput) -> AuditedImage:
    given = await read_given(node, image)
    return replace(await in_thread(read_image, given.data, given.name), is_file=given.is_file)


_SUBMIT = Interface.of(AsyncNodeClient.submit, {"--no-objects": "upload=False"})
