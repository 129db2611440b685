"""`NodeApi`, the low-level client, with one typed method for each route of a node's HTTP API (docs/routes.md).

Responses are parsed but not verified. Audits use them only to locate evidence, which they then verify.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import cached_property, partial
from itertools import count
from typing import TYPE_CHECKING, Any, Final, Self
from urllib.parse import quote

from .errors import CheckFailedError, ClientError, NotFoundError, RefusedError, UnreachableError
from .failures import Failure, failure_of
from .listing_responses import (
    BatchImage,
    ImageStatus,
    PerceptualMatch,
    PerceptualSearch,
    RegisteredStep,
    Registration,
    statuses_of,
)
from .node_requests import (
    MAX_ANSWER_BYTES,
    OCTETS,
    STATUS_PATH,
    NodeSession,
    NotANode,
)
from .responses import (
    Account,
    AnswerError,
    BlockName,
    Fields,
    NodeStatus,
    NoProgressError,
    Proposals,
    Receipt,
    Roles,
    StatementStatus,
    Upgrades,
)
from .retries import PROGRESS_BYTES, Download

if TYPE_CHECKING:
    from facechain.consensus.base.signing import LedgerKey
    from facechain.consensus.params import Genesis, Params
    from facechain.consensus.statement import Statement
    from facechain.media.dataset.attachments import RecordedFile

    from .checkpoint_status import Checkpoints

POLL_SECONDS: Final = 0.5
LOOK_UPS_PER_REQUEST: Final = 1_000
HASHES_PER_REQUEST: Final = 2**13
HASHES_MIN: Final = 16
JSON_HASH_BYTES: Final = 68
"""The size of a hash in a JSON list, with its quotation marks and separator."""


class NodeApi(NodeSession):
    """Low-level asynchronous client, with one method for each route of a node's HTTP API.

    Use it in an `async with` block.
    """

    @cached_property
    def last_accepted(self) -> dict[bytes, tuple[int, bytes]]:
        """For each author, the sequence number and id of the last statement that the node accepted from this client."""
        return {}

    def persistent(self) -> Self:
        """Return a view of this open client that retries a request after a dropped or stalled connection.

        Uploads of statements and files are not retried, because the caller must first ask the node what has
        arrived.
        """
        view = super().persistent()
        view.last_accepted = self.last_accepted
        return view

    async def status(self) -> NodeStatus:
        """Return the node's network, tip and synchronisation state."""
        answer = await self.get(STATUS_PATH)
        self._note_version(answer)
        return NodeStatus.of(answer)

    async def params(self) -> Params:
        """Return the network's parameters."""
        from facechain.node.settings.genesis_file import params_from_json

        answer = await self.get("/v1/params")
        if isinstance(answer, dict) and isinstance(answer.get("pow_limit_bits"), int):
            answer["pow_limit_bits"] = f"{answer['pow_limit_bits']:#010x}"
        with _decoding("params"):
            return params_from_json(answer)

    async def account(self, public: bytes) -> Account:
        """Return the roles of the public key `public`, and the sequence number for its next statement."""
        return Account.of(await self.get(f"/v1/accounts/{public.hex()}"))

    async def roles(self, height: int | None = None) -> Roles:
        """Return the roles of all keys, and whether each role is held at `height` (default: the next block's)."""
        query = {} if height is None else {"height": str(height)}
        return Roles.of(await self.get("/v1/roles", query))

    async def proposals(self) -> Proposals:
        """Return the administrators' proposals to grant or revoke roles, both the pending and the accepted ones."""
        return Proposals.of(await self.get("/v1/proposals"))

    async def checkpoint(self) -> BlockName | None:
        """Return the newest block that enough administrators have signed to make it final; None if there is none."""
        fields = Fields.of("checkpoint", await self.get("/v1/checkpoint"))
        return None if fields.is_null("checkpoint") else BlockName.of(fields.content["checkpoint"])

    async def checkpoints(self, at: Iterable[int] = ()) -> Checkpoints:
        """Return the newest final block (checkpoint), and the administrators' votes for the blocks after it.

        `at` lists block heights whose hashes the response should also include. They are read together with
        the votes, so both describe the same chain.
        """
        from .checkpoint_status import Checkpoints

        return Checkpoints.of(await self.get("/v1/checkpoints", {"at": ",".join(map(str, at))}))

    async def upgrades(self) -> Upgrades:
        """Return the protocol versions: the current one, those the node supports, and any scheduled or proposed."""
        return Upgrades.of(await self.get("/v1/upgrade"))

    async def block(self, reference: int | bytes) -> BlockName:
        """Fetch the height, hash and other details of a block, given its height or its hash.

        Raises NotFoundError if the node has no such block.
        """
        name = reference.hex() if isinstance(reference, bytes) else str(reference)
        return BlockName.of(await self.get(f"/v1/blocks/{name}"))

    async def submit(self, statement: Statement) -> StatementStatus:
        """Send a signed statement to the node. If it breaks a rule, raise NodeRefused with that rule's code."""
        answer = await self._upload("POST", "/v1/statements", statement.encode())
        return self._accepted(statement, answer)

    async def put_statement_piece(self, statement_id: bytes, offset: int, data: bytes) -> int:
        """Upload the next piece of an encoded statement, and return how many bytes the node has received.

        If `data` is empty, nothing is uploaded, and the call only asks for that number.
        """
        path, query = f"/v1/statements/{statement_id.hex()}", {"offset": str(offset)}
        answer = await self._request(
            "PUT", path, query=query, body=data, content_type=OCTETS, is_repeated=not data
        )
        return Fields.of("statement", answer).number("received_bytes")

    async def submit_uploaded(self, statement: Statement) -> StatementStatus:
        """Submit a statement that was already uploaded in pieces. The result is the same as for `submit`."""
        return self._accepted(
            statement, await self._upload("POST", "/v1/statements", b"", {"uploaded": statement.id.hex()})
        )

    def _accepted(self, statement: Statement, answer: Any) -> StatementStatus:
        status = StatementStatus.of(answer)
        if status.id != statement.id:
            raise AnswerError("statement: id", expected=statement.id.hex(), got=status.id.hex())
        self.last_accepted[statement.author] = statement.sequence, statement.id
        return status

    async def statement(self, statement_id: bytes) -> StatementStatus:
        """Return whether a statement is still waiting or is in a block. Raise NotFoundError if it is unknown."""
        return StatementStatus.of(await self.get(f"/v1/statements/{statement_id.hex()}"))

    async def statement_bytes(self, statement_id: bytes) -> bytes:
        """Return an encoded statement, unverified. Raise NotFoundError if the node does not have it."""
        return await self._download(f"/v1/statements/{statement_id.hex()}")

    async def encryption_key(self, public: bytes) -> bytes | None:
        """Return the public encryption key of a viewer, a user who may be given access to private images.

        `public` is that user's public signing key. Returns None if that key does not have the viewer role.
        """
        fields = Fields.of("account", await self.get(f"/v1/accounts/{public.hex()}"))
        found = [entry for entry in fields.objects("entries") if entry.text("role") == "viewer"]
        held = [entry for entry in found if entry.flag("held")]
        return held[0].hash("encryption_key") if held else None

    async def record_count(self, statement_id: bytes) -> int:
        """Return the number of images in a batch, or 0 if the statement is not a batch."""
        fields = Fields.of("statement", await self.get(f"/v1/statements/{statement_id.hex()}"))
        if fields.is_null("batch"):
            return 0
        return Fields.of("batch", fields.content["batch"]).number("record_count")

    async def wait(
        self,
        statement_id: bytes,
        *,
        confirmations: int,
        timeout_seconds: float,
        poll_seconds: float = POLL_SECONDS,
        progress: Callable[[StatementStatus], None] | None = None,
    ) -> StatementStatus:
        """Poll until the statement has `confirmations` confirmations, and return its status.

        The wait goes on while the node restarts.

        Raises:
            UnreachableError: the node was still away when the timeout expired.
            RefusedError: the node dropped the statement.
            CheckFailedError: the timeout expired.
        """
        loop = asyncio.get_running_loop()
        deadline = loop.time() + timeout_seconds
        while True:
            found = await self.until(deadline).statement(statement_id)
            if progress is not None:
                progress(found)
            if found.confirmations >= confirmations:
                return found
            if found.receipt is Receipt.REFUSED:
                raise RefusedError(f"statement {statement_id.hex()} was dropped: {found.refusal}")
            if loop.time() + poll_seconds > deadline:
                raise CheckFailedError(
                    f"statement {statement_id.hex()} has only {found.confirmations} of {confirmations} "
                    f"confirmations after {timeout_seconds:g} s",
                    advice="the node still has the statement; check again later",
                )
            await asyncio.sleep(poll_seconds)

    async def genesis(self) -> Genesis:
        """Download the genesis, the signed document that defines the network, and verify its signatures."""
        from facechain.consensus.params import Genesis

        with _decoding("genesis"):
            return Genesis.decode(await self._download("/v1/genesis"))

    async def batches_by_root(self, author: bytes, root: bytes) -> tuple[bytes, ...]:
        """Return the ids of the batches in which `author` has already submitted exactly this list of images.

        `root` is the Merkle root of the images' records. Both the chain and the mempool are searched.
        """
        answer = await self.get(f"/v1/batches/by-root/{author.hex()}/{root.hex()}")
        return Fields.of("batches", answer).hashes("ids")

    async def batch_ids(self, prefix: str) -> list[bytes]:
        """Return the batch, part and group ids that start with `prefix`, which must have at least 12 hex digits.

        Raises RefusedError if the node only checks images.
        """
        with needs_full_node(self.api, "complete a short id", advice="pass all 64 digits of the id"):
            answer = await self.get("/v1/batch-ids", {"prefix": prefix})
        ids = list(dict.fromkeys(Fields.of("batch ids", answer).hashes("ids")))
        if others := [found.hex() for found in ids if not found.hex().startswith(prefix.lower())]:
            raise AnswerError("batch ids", expected=f"ids that start with {prefix}", got=others[0])
        return ids

    async def registrations(self, digest: bytes) -> tuple[Registration, ...]:
        """Return every registration of a pixel hash or file hash, oldest first."""
        return tuple(Registration.of(item) for item in await self._claims(digest))

    async def claims(self, digest: bytes) -> int:
        """Return how many times a pixel hash or file hash is registered, or 0 if it is not registered."""
        return len(await self._claims(digest))

    async def file_registrations(self, file_hash: bytes) -> tuple[Registration, ...]:
        """Return the registrations of the image file with this SHA-256, oldest first.

        Only file hashes are searched, whereas the `registrations` method also searches pixel hashes.
        """
        await self._blame_version()
        return tuple(map(Registration.of, await self._claims(file_hash, {"file_only": "true"})))

    async def _claims(self, digest: bytes, query: dict[str, str] | None = None) -> list[Fields]:
        try:
            return Fields.of("image", await self.get(f"/v1/images/{digest.hex()}", query)).objects("claims")
        except NotFoundError:
            return []

    async def steps(
        self, step: str | None = None, *, author: bytes | None = None, pages_max: int | None = None
    ) -> AsyncGenerator[RegisteredStep]:
        """Yield the registered image batches and provenance stages (such as a model's training), newest first.

        `step` selects one type, such as `image-batch` or `training`. `author` selects one signing key.

        Raises:
            CheckFailedError: a page does not lead to older blocks, or there are more than `pages_max` pages.
        """
        query = {} if step is None else {"step": step}
        if author is not None:
            query["author"] = author.hex()
        no_progress = partial(NoProgressError, self.api, "batches and stages")
        seen: set[bytes] = set()
        before = None
        for number in count(1):
            page = Fields.of("stages", await self.get("/v1/stages", query))
            items = [RegisteredStep.of(item) for item in page.objects("stages")]
            following = page.optional_number("next_before")
            if before is not None and any(item.height >= before for item in items):
                raise no_progress(expected=f"entries below block {before}", got="later ones")
            # After a reorganisation, an entry can come again in a lower block. A whole page of them is no progress.
            if following is not None and all(item.id in seen for item in items):
                raise no_progress(expected="new entries or the end of the list", got="neither")
            for item in items:
                seen.add(item.id)
                yield item
            if following is None:
                return
            if following > (lowest := min(item.height for item in items)):
                raise no_progress(expected=f"a next page below block {lowest}", got=f"one below {following}")
            if number == pages_max:
                raise no_progress(expected=f"at most {pages_max:,} pages", got="more")
            before, query["before"] = following, str(following)

    async def batch_images(
        self, batch: bytes, *, cluster: int | None = None, record_count: int | None = None
    ) -> AsyncGenerator[BatchImage]:
        """Yield the images of a registered batch. With `cluster`, yield only those in that group of similar faces.

        Pass `record_count` if the size of the batch is known. Otherwise, the size reported on the first page
        is used.

        Raises:
            CheckFailedError: the node repeats images, or lists more than the batch has.
        """
        from facechain.consensus.payloads import MAX_BATCH_RECORDS

        query = {} if cluster is None else {"cluster": str(cluster)}
        no_progress = partial(NoProgressError, self.api, f"the images of batch {batch.hex()}")
        first = 0
        while True:
            page = Fields.of("images", await self.get(f"/v1/batches/{batch.hex()}/images", query))
            if record_count is None:
                record_count = min(
                    page.optional_number("record_count") or MAX_BATCH_RECORDS, MAX_BATCH_RECORDS
                )
            images = [BatchImage.of(item) for item in page.objects("images")]
            for image in images:
                if not first <= image.index < record_count:
                    expected = f"a record from {first} on, of {record_count} in all"
                    raise no_progress(expected=expected, got=f"record {image.index}")
                first = image.index + 1
                yield image
            if (following := page.optional_number("next_first")) is None:
                return
            if not images:
                raise no_progress(expected="images or the end of the list", got="neither")
            if not first <= following < record_count:
                expected = f"a next page from record {first} on, of {record_count} in all"
                raise no_progress(expected=expected, got=f"one from {following} on")
            first, query["first"] = following, str(following)

    async def find(self, digests: Sequence[bytes]) -> tuple[ImageStatus, ...]:
        """Look up many pixel hashes or file hashes at once, and return the registration status of each."""
        await self._blame_version()

        async def ask(some: Sequence[bytes]) -> Iterable[ImageStatus]:
            content = {"hashes": [digest.hex() for digest in some]}
            answer = await self.call("POST", "/v1/look-ups", query={"brief": "true"}, content=content)
            if len(statuses := statuses_of(some, Fields.of("images", answer))) != len(some):
                raise CheckFailedError(f"the node answered {len(statuses)} of {len(some)} look-ups")
            return statuses

        if not digests:  # the caller learns whether the node has the route
            await ask(())
        return tuple(await self._ask_about(digests, ask, LOOK_UPS_PER_REQUEST, JSON_HASH_BYTES))

    async def _ask_about[T](
        self,
        digests: Sequence[bytes],
        ask: Callable[[Sequence[bytes]], Awaitable[Iterable[T]]],
        most: int,
        hash_bytes: int,
    ) -> list[T]:
        """Ask about at most `most` hashes at a time, or fewer if a proxy or a breaking connection calls for that."""
        answers, start = list[T](), 0
        while some := digests[start : start + min(most, self.upload_size.most // hash_bytes)]:
            try:
                answers += await ask(some)
                start += len(some)
            except NotANode as error:
                if not self.upload_size.shrinks_after(error, len(some) * hash_bytes):
                    raise
            except UnreachableError as error:
                if failure_of(error) is not Failure.DROPPED or len(some) <= HASHES_MIN:
                    raise
                most = max(len(some) // 8, HASHES_MIN)
        return answers

    async def evidence(self, digest: bytes, claim: int) -> bytes:
        """Return a proof, based on the chain's tip, that the image with the hash `digest` is registered.

        An image can be registered several times. `claim` selects the registration; 0 is the oldest.
        """
        return await self._download(f"/v1/evidence/{digest.hex()}", {"claim": str(claim)})

    async def all_evidence(self, digests: Sequence[bytes]) -> tuple[tuple[bytes, ...] | None, ...]:
        """Fetch the proof files of up to 64 image hashes in one request, one file for each registration.

        The result has one entry for each hash. An entry is None if the caller must request that hash's proofs
        separately. If the request is refused, for example by a proxy that allows only GET, every entry is None.
        """
        from facechain.consensus.audit.proof_lists import decode_proof_lists

        query, body = {"pieces": "true"}, b"".join(digests)
        try:
            content = await self._request(
                "POST", "/v1/evidence", query=query, body=body, content_type=OCTETS, octets=True
            )
        except NotFoundError, RefusedError:
            return (None,) * len(digests)
        with _decoding("evidence"):
            return decode_proof_lists(content, images=len(digests), max_bytes=MAX_ANSWER_BYTES)

    async def linked_evidence(self, digest: bytes, claim: int) -> bytes:
        """Download a proof that the image with the hash `digest` is registered, based on the newest final block.

        A block is final once enough administrators have voted for it. If the image was registered after that
        block, the proof is based on the chain's tip instead, as with the `evidence` method.

        An image can be registered several times. `claim` selects the registration; 0 is the oldest.
        """
        from facechain.consensus.audit.proof_file_format import VERSION

        query = {"claim": str(claim), "version": str(VERSION)}
        return await self._download(f"/v1/evidence/{digest.hex()}", query)

    async def absence(self, pixel_hash: bytes) -> bytes:
        """Return a proof file that a pixel hash is not registered. Raise RefusedError if no such proof exists."""
        return await self._download(f"/v1/absence/{pixel_hash.hex()}")

    async def looks(self, look: bytes, *, max_distance: int, limit: int) -> tuple[PerceptualMatch, ...]:
        """Return the registered images whose perceptual hash is within `max_distance` bits of `look`."""
        return await self.alike([(look, max_distance)], limit=limit)

    async def alike(self, asked: Sequence[tuple[bytes, int]], *, limit: int) -> tuple[PerceptualMatch, ...]:
        """Return the registered images whose perceptual hash is close to any of the given hashes.

        Each pair in `asked` is a perceptual hash and the number of bits by which a match may differ from it.
        """
        return (await self.search_looks(asked, limit=limit)).matches

    async def search_looks(self, asked: Sequence[tuple[bytes, int]], *, limit: int) -> PerceptualSearch:
        """Search for registered images that look like an image, given one or more of its perceptual hashes.

        Each pair in `asked` is a perceptual hash and the number of bits by which a match may differ from it.
        A request has room for only two such limits, so the second pair's limit also applies to all later
        pairs.
        """
        (first, distance), *others = asked
        query = {"max_distance": str(distance), "limit": str(limit)}
        if others:
            query |= {
                "also": ",".join(phash.hex() for phash, _ in others),
                "also_distance": str(others[0][1]),
            }
        answer = Fields.of("looks", await self.get(f"/v1/looks/{first.hex()}", query))
        return PerceptualSearch.of(answer, first)

    async def watermarked(self, code: bytes) -> tuple[Registration, ...]:
        """Return the registrations made under an 8-byte watermark code, oldest first.

        Anyone can embed the code in another image, so compare the images before relying on the result.
        """
        answer = Fields.of("watermark", await self.get(f"/v1/watermarks/{code.hex()}"))
        return tuple(Registration.of(item) for item in answer.objects("claims"))

    async def image_object(self, digest: bytes) -> bytes | None:
        """Download an image file by its file hash. Return None if the node does not have it."""
        try:
            return await self._download(f"/v1/objects/{digest.hex()}")
        except NotFoundError:
            return None

    async def image_objects(self, digests: Sequence[bytes]) -> list[bytes]:
        """Download up to 256 image files by their file hashes, unverified.

        A file that the node does not have is returned as empty bytes. The list may end early, in which case
        you should request the rest again. An empty list means that the request was refused, for example by a
        proxy that allows only GET. In that case, use `image_object`.
        """
        try:
            return await self._download_files("/v1/objects", digests)
        except RefusedError, NotFoundError, NotANode:
            return []

    async def _download_files(
        self, path: str, digests: Sequence[bytes], query: Mapping[str, str] | None = None
    ) -> list[bytes]:
        """Download several files in one request.

        If the connection drops, return only the files that arrived in full. If none did, download the rest of
        the first file in a separate request, and return that file.
        """
        from facechain.node.wire.length_prefixed_files import split_cut_objects, split_objects

        retries, download = self.retries(), Download()
        ask = partial(self._request, "POST", f"{path}/download", content_type=OCTETS, octets=True)
        while not download.has_advanced():
            try:
                content = await ask(body=b"".join(digests), download=download, is_repeated=False)
            except ClientError as error:
                if len(download.content) >= PROGRESS_BYTES:
                    retries.reset()
                await retries.pause_or_raise(error)
            else:
                with _decoding(path.rpartition("/")[2]):
                    return split_objects(content, max_objects=len(digests), max_bytes=MAX_ANSWER_BYTES)
        files, start = split_cut_objects(bytes(download.content), max_objects=len(digests))
        if files:
            return files
        name = digests[0].hex()
        rest = Download(start, f'"{name}"')
        return [await self._request("GET", f"{path}/{name}", query=query, octets=True, download=rest)]

    async def batch_labels(self, batch: bytes) -> bytes:
        """Download the labels file that a batch's author has published, unverified. `batch` is a part's id.

        Raises NotFoundError if the node does not have the file, and RefusedError after an erasure or a
        withdrawal.
        """
        return await self._download(f"/v1/batches/{batch.hex()}/labels")

    async def check_batch_labels(self, batch: bytes) -> None:
        """Raise a ClientError unless the node serves a batch's labels. The labels are not downloaded."""
        await self._request("HEAD", f"/v1/batches/{batch.hex()}/labels", octets=True)

    async def put_batch_labels(self, batch: bytes, data: bytes) -> None:
        """Upload the labels file that a batch's clustering stage records. `batch` is the id of its first part."""
        await self._request("PUT", f"/v1/batches/{batch.hex()}/labels", body=data, content_type=OCTETS)

    async def attachment_piece(self, batch: bytes, digest: bytes, offset: int) -> bytes:
        """Download up to 4 MiB of a batch's file list or of an attachment, without verifying the data.

        Raises the same errors as `batch_labels`.
        """
        return await self._download(
            f"/v1/batches/{batch.hex()}/attachments/{digest.hex()}", {"offset": str(offset)}
        )

    async def attachments(self, batch: bytes, digests: Sequence[bytes]) -> list[bytes]:
        """Download up to 1,024 attachments with a total size of up to 4 MiB, without verifying them.

        An attachment that the node does not have is returned as empty bytes.
        """
        path, files = f"/v1/batches/{batch.hex()}/attachments", list[bytes]()
        with suppress(NotANode):  # a proxy may allow only GET
            while rest := digests[len(files) :]:
                files += (sent := await self._download_files(path, rest, {"offset": "0"}))
                if not sent or sum(map(len, files)) > MAX_ANSWER_BYTES:
                    break
        for digest in digests[len(files) :]:
            try:
                files.append(await self.attachment_piece(batch, digest, 0))
            except NotFoundError:
                files.append(b"")
        return files

    async def missing_attachments(
        self, batch: bytes, files: Sequence[RecordedFile]
    ) -> dict[bytes, int | None]:
        """Ask which of a batch's files the node is missing. Return a map from each hash to its upload offset.

        Resume each upload at that offset. The offset is None if the node withholds images with that hash, in
        which case it refuses the file if it is an image.
        """
        path, body = (
            f"/v1/batches/{batch.hex()}/attachments/missing",
            b"".join(file.packed() for file in files),
        )
        answer = Fields.of("attachments", await self._request("POST", path, body=body, content_type=OCTETS))
        withheld = set(answer.hashes("withheld"))
        missing = Fields.of("missing", answer.content.get("missing"))
        return {
            file.digest: None if file.digest in withheld else missing.number(name)
            for file in files
            if (name := file.digest.hex()) in missing.content
        }

    async def put_attachments(self, batch: bytes, files: Sequence[bytes]) -> tuple[bytes, ...]:
        """Upload small attachments, and return the hashes of any images among them that the node refuses.

        `batch` is the id of the batch's first part.
        """
        from facechain.node.wire.length_prefixed_files import join_objects

        path = f"/v1/batches/{batch.hex()}/attachments"
        answer = await self._upload("POST", path, join_objects(files))
        return Fields.of("attachments", answer).hashes("refused")

    async def put_attachment_piece(self, batch: bytes, file: RecordedFile, offset: int, data: bytes) -> None:
        """Upload the next piece of a file list or an attachment for a batch's first part."""
        path = f"/v1/batches/{batch.hex()}/attachments/{file.digest.hex()}"
        query = {"offset": str(offset), "size": str(file.size_bytes)}
        await self._upload("PUT", path, data, query)

    async def manifests_of(self, picture: bytes) -> tuple[str, ...]:
        """Upload an image, and return the C2PA manifest ids of the registered images that it matches, best first."""
        from facechain.media.formats.identification import format_of

        found = format_of(picture)
        media = "image/*" if found is None else found.media_type
        answer = await self._request("POST", "/v1/matches/byContent", body=picture, content_type=media)
        return tuple(item.text("manifestId") for item in Fields.of("manifests", answer).objects("matches"))

    async def detection_answer(self, picture: bytes) -> dict[str, Any]:
        """Upload an image to the node's detector, and return its JSON response, which includes the signed result."""
        answer = await self._request("POST", "/v1/detect", body=picture, content_type=OCTETS)
        return dict(Fields.of("detection", answer).content)

    async def manifest(self, name: str) -> bytes:
        """Download the C2PA manifests of an image, as one block of bytes (a "manifest store").

        `name` is the id of the image's newest manifest. Raise NotFoundError if the node does not have it.
        """
        return await self._download(f"/v1/manifests/{quote(name, safe=':')}")

    async def put_object(self, digest: bytes, data: bytes) -> None:
        """Upload one image file of a public batch. `digest` is its file hash."""
        await self._upload("PUT", f"/v1/objects/{digest.hex()}", data)

    async def put_object_piece(self, file: RecordedFile, offset: int, data: bytes) -> None:
        """Upload the next piece of an image file. Call `received_object_bytes` first to find the offset."""
        query = {"offset": str(offset), "size": str(file.size_bytes)}
        await self._upload("PUT", f"/v1/objects/{file.digest.hex()}", data, query)

    async def received_object_bytes(self, file: RecordedFile) -> int:
        """Return how many bytes of an image file the node has received."""
        path, query = f"/v1/objects/{file.digest.hex()}", {"offset": "0", "size": str(file.size_bytes)}
        answer = await self._request("PUT", path, query=query, body=b"", content_type=OCTETS)
        return Fields.of("object", answer).number("received_bytes")

    async def missing_objects(self, digests: Sequence[bytes]) -> frozenset[bytes]:
        """Return the hashes, from those given, of the image files that the node does not have.

        Raises NotFoundError if the node stores no images.
        """
        from facechain.consensus.base.hashing import HASH_BYTES

        async def ask(some: Sequence[bytes]) -> Iterable[bytes]:
            content: bytes = await self._request(
                "POST", "/v1/objects/missing", body=b"".join(some), content_type=OCTETS, octets=True
            )
            return (content[at : at + HASH_BYTES] for at in range(0, len(content), HASH_BYTES))

        return frozenset(await self._ask_about(digests, ask, HASHES_PER_REQUEST, HASH_BYTES))

    async def put_objects(self, files: Sequence[bytes]) -> None:
        """Upload several image files of public batches. If one is refused, the node keeps the earlier files."""
        from facechain.node.wire.length_prefixed_files import join_objects

        await self._upload("POST", "/v1/objects", join_objects(files))

    async def put_references(self, key: LedgerKey, references: Mapping[bytes, bytes]) -> int:
        """Upload thumbnails of images whose files stay unpublished, so that the node can confirm visual matches.

        `references` maps each image's file hash to its thumbnail; see
        `media.matching.private_image_thumbnail.make_reference`. `key` must be the first key that registered the
        images. Return how many of the thumbnails the node now has.
        """
        from facechain.node.wire.thumbnail_upload_body import REFERENCES_MAX, sign_references

        await self.check_version()
        items, held, network_id = list(references.items()), 0, (await self.status()).network_id
        for start in range(0, len(items), REFERENCES_MAX):
            some = dict(items[start : start + REFERENCES_MAX])
            # Sign in a thread, because a signing command may be slow.
            body = await asyncio.to_thread(sign_references, key, network_id, some)
            answer = await self._upload("POST", "/v1/references", body)
            held += Fields.of("references", answer).number("held")
        return held

    async def role_proof(self, role: str, key: bytes) -> bytes:
        """Download an unverified proof of the block heights at which `key` held a role, such as producer."""
        return await self._download(f"/v1/proofs/roles/{role}/{key.hex()}")

    async def checkpoint_proofs(self) -> bytes:
        """Download the checkpoint chain that the node includes in proof files, without verifying it."""
        return await self._download("/v1/proofs/checkpoints")

    async def checkpoint_descent(self, height: int) -> bytes:
        """Download `checkpoint_proofs` plus a proof of the block at `height`."""
        return await self._download("/v1/proofs/checkpoints", {"height": str(height)})

    async def header_proofs(self, first: int, limit: int) -> bytes:
        """Download up to `limit` block headers starting at height `first`, for a light client.

        Each header comes with the proofs needed to validate it, and is preceded by its length.
        """
        query = {"first": str(first), "limit": str(limit)}
        return await self._download("/v1/proofs/headers", query)

    async def sealed_header(self, block_hash: bytes) -> bytes:
        """Return the 224-byte signed header of a block."""
        return await self._download(f"/v1/headers/{block_hash.hex()}")

    async def _upload(
        self, method: str, path: str, body: bytes, query: Mapping[str, str] | None = None
    ) -> Any:
        return await self._request(
            method, path, query=query, body=body, content_type=OCTETS, is_repeated=False
        )

    async def _download(self, path: str, query: Mapping[str, str] | None = None) -> bytes:
        content: bytes = await self._request("GET", path, query=query, octets=True)
        return content


@contextmanager
def needs_full_node(api: str, task: str, *, advice: str) -> Iterator[None]:
    """Turn the error for an unknown route into a RefusedError that names the cause."""
    try:
        yield
    except NotFoundError as error:
        message = f"the node at {api} cannot {task}: it only checks images, or a proxy blocks the request"
        refusal = RefusedError(message, advice=advice)
        refusal.names_node = True
        raise refusal from error


@contextmanager
def _decoding(what: str) -> Iterator[None]:
    """Convert a DecodeError to an AnswerError, which says that the node's response `what` is malformed."""
    from facechain.consensus.base.errors import DecodeError

    try:
        yield
    except DecodeError as error:
        raise AnswerError(f"{what}: {error.what}", expected=str(error.expected), got=error.got) from error
