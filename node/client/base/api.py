"""What a node can be asked: a method for every route of its HTTP API that programs need (docs/api.md).

Owns paths and types. Nothing that is answered here is believed by an audit: it tells where to look, and what is found
is verified.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Final
from urllib.parse import quote

from .answers import (
    Account,
    AnswerError,
    BlockName,
    Fields,
    NodeStatus,
    Proposals,
    Receipt,
    Roles,
    StatementStatus,
    Upgrades,
)
from .errors import CheckFailedError, NotFoundError, RefusedError
from .http import MAX_ANSWER_BYTES, OCTETS, Connection, NodeRefused
from .images import LookMatch, LookSearch, Registration
from .registry import FoundImage, RegisteredImage, RegisteredStep

if TYPE_CHECKING:
    from collections.abc import Mapping

    from ....consensus.base.signing import LedgerKey
    from ....consensus.params import Genesis, Params
    from ....consensus.statement import Statement
    from .checkpoints import Checkpoints

POLL_SECONDS: Final = 0.5
LOOK_UPS_PER_REQUEST: Final = 1_000
HASHES_PER_REQUEST: Final = 2**18


class NodeApi(Connection):
    """All of one node's API; an asynchronous context manager."""

    async def status(self) -> NodeStatus:
        """Return the node's view of network and tip."""
        return NodeStatus.of(await self.get("/v1/status"))

    async def params(self) -> Params:
        """Return the network's parameters."""
        from ....consensus.base.errors import DecodeError
        from ...settings.genesis_file import params_from_json

        answer = await self.get("/v1/params")
        if isinstance(answer, dict) and isinstance(answer.get("pow_limit_bits"), int):
            answer["pow_limit_bits"] = f"{answer['pow_limit_bits']:#010x}"
        try:
            return params_from_json(answer)
        except DecodeError as error:
            raise AnswerError(f"params: {error.what}", expected=str(error.expected), got=error.got) from error

    async def account(self, public: bytes) -> Account:
        """Return roles and next sequence number of a ledger key."""
        return Account.of(await self.get(f"/v1/accounts/{public.hex()}"))

    async def roles(self, height: int | None = None) -> Roles:
        """Return every role entry; `held` is about `height` (default: the next one)."""
        query = {} if height is None else {"height": str(height)}
        return Roles.of(await self.get("/v1/roles", query))

    async def proposals(self) -> Proposals:
        """Return open and effective role proposals."""
        return Proposals.of(await self.get("/v1/proposals"))

    async def checkpoint(self) -> BlockName | None:
        """Return the highest checkpoint with a quorum, None when there is none yet."""
        fields = Fields.of("checkpoint", await self.get("/v1/checkpoint"))
        return None if fields.is_null("checkpoint") else BlockName.of(fields.content["checkpoint"])

    async def checkpoints(self, at: Iterable[int] = ()) -> Checkpoints:
        """Return the blocks that administrators vouched for, from the newest checkpoint on.

        `at`: heights whose block hashes are wanted, as of the same moment.
        """
        from .checkpoints import Checkpoints

        return Checkpoints.of(await self.get("/v1/checkpoints", {"at": ",".join(map(str, at))}))

    async def upgrades(self) -> Upgrades:
        """Return the protocol versions: in force, known, scheduled, asked for."""
        return Upgrades.of(await self.get("/v1/upgrade"))

    async def block(self, reference: int | bytes) -> BlockName:
        """Return a block by height or hash; NotFoundError when the node has none."""
        name = reference.hex() if isinstance(reference, bytes) else str(reference)
        return BlockName.of(await self.get(f"/v1/blocks/{name}"))

    async def submit(self, statement: Statement) -> StatementStatus:
        """Hand in a signed statement; NodeRefused names the rule that it breaks."""
        answer = await self._request("POST", "/v1/statements", body=statement.encode(), content_type=OCTETS)
        status = StatementStatus.of(answer)
        if status.id != statement.id:
            raise AnswerError("statement: id", expected=statement.id.hex(), got=status.id.hex())
        return status

    async def statement(self, statement_id: bytes) -> StatementStatus:
        """Return how far a statement has come; NotFoundError when the node does not know it."""
        return StatementStatus.of(await self.get(f"/v1/statements/{statement_id.hex()}"))

    async def statement_bytes(self, statement_id: bytes) -> bytes:
        """Return an encoded statement, by the node's word; NotFoundError without one."""
        content: bytes = await self._request("GET", f"/v1/statements/{statement_id.hex()}", octets=True)
        return content

    async def encryption_key(self, public: bytes) -> bytes | None:
        """Return the encryption key of a viewer, None for a key without that role."""
        fields = Fields.of("account", await self.get(f"/v1/accounts/{public.hex()}"))
        found = [entry for entry in fields.objects("entries") if entry.text("role") == "viewer"]
        held = [entry for entry in found if entry.flag("held")]
        return held[0].hash("encryption_key") if held else None

    async def record_count(self, statement_id: bytes) -> int:
        """Return how many images a batch has, 0 for another statement."""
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
        """Return once `confirmations` blocks confirm the statement.

        Raises:
            RefusedError: the node dropped it.
            CheckFailedError: time is up.
        """
        loop = asyncio.get_running_loop()
        deadline = loop.time() + timeout_seconds
        while True:
            found = await self.statement(statement_id)
            if progress is not None:
                progress(found)
            if found.confirmations >= confirmations:
                return found
            if found.receipt is Receipt.REFUSED:
                raise RefusedError(f"statement {statement_id.hex()} was dropped: {found.refusal}")
            if loop.time() + poll_seconds > deadline:
                raise CheckFailedError(
                    f"statement {statement_id.hex()}",
                    expected=f"{confirmations} confirmations within {timeout_seconds:g} s",
                    got=f"{found.confirmations}, {found.receipt}",
                    advice="the node still has the statement; check again later",
                )
            await asyncio.sleep(poll_seconds)

    async def genesis(self) -> Genesis:
        """Return the network's genesis, its signatures checked."""
        from ....consensus.base.errors import DecodeError
        from ....consensus.params import Genesis

        content = await self._request("GET", "/v1/genesis", octets=True)
        try:
            return Genesis.decode(content)
        except DecodeError as error:
            raise AnswerError(
                f"genesis: {error.what}", expected=str(error.expected), got=error.got
            ) from error

    async def batches_by_root(self, author: bytes, root: bytes) -> tuple[bytes, ...]:
        """Return the ids of an author's batches with a records root, on the chain or waiting."""
        answer = await self.get(f"/v1/batches/by-root/{author.hex()}/{root.hex()}")
        return Fields.of("batches", answer).hashes("ids")

    async def registrations(self, digest: bytes) -> tuple[Registration, ...]:
        """Return every registration of a pixel hash or file hash, the oldest first; none when there is none."""
        return tuple(Registration.of(item) for item in await self._claims(digest))

    async def claims(self, digest: bytes) -> int:
        """Return how often a pixel hash or file hash is registered, 0 when it is not."""
        return len(await self._claims(digest))

    async def file_registrations(self, file_hash: bytes) -> tuple[Registration, ...]:
        """Return the registrations of a file, the oldest first, even if somebody registered its hash as a pixel hash."""
        found = map(Registration.of, await self._claims(file_hash, {"file_only": "true"}))
        return tuple(
            item for item in found if item.file_hash in {file_hash, None}
        )  # older nodes ignore the parameter

    async def _claims(self, digest: bytes, query: dict[str, str] | None = None) -> list[Fields]:
        try:
            return Fields.of("image", await self.get(f"/v1/images/{digest.hex()}", query)).objects("claims")
        except NotFoundError:
            return []

    async def steps(
        self, step: str | None = None, *, author: bytes | None = None
    ) -> AsyncGenerator[RegisteredStep, None]:
        """Yield batches (`image-batch`), models (`training`) and the other stages, newest first, page after page."""
        query = {} if step is None else {"step": step}
        if author is not None:
            query["author"] = author.hex()
        while True:
            page = Fields.of("stages", await self.get("/v1/stages", query))
            for item in page.objects("stages"):
                yield RegisteredStep.of(item)
            if page.is_null("next_before"):
                return
            query["before"] = str(page.number("next_before"))

    async def batch_images(
        self, batch: bytes, *, cluster: int | None = None
    ) -> AsyncGenerator[RegisteredImage, None]:
        """Yield the images of a batch, or of one of its clusters, page after page."""
        query = {} if cluster is None else {"cluster": str(cluster)}
        while True:
            page = Fields.of("images", await self.get(f"/v1/batches/{batch.hex()}/images", query))
            for item in page.objects("images"):
                yield RegisteredImage.of(item)
            if page.is_null("next_first"):
                return
            query["first"] = str(page.number("next_first"))

    async def find(self, digests: Sequence[bytes]) -> tuple[FoundImage, ...]:
        """Return how images stand, by pixel hash or file hash."""
        found: list[FoundImage] = []
        for start in range(0, max(len(digests), 1), LOOK_UPS_PER_REQUEST):
            content = {"hashes": [digest.hex() for digest in digests[start : start + LOOK_UPS_PER_REQUEST]]}
            answer = Fields.of("images", await self.call("POST", "/v1/look-ups", content=content))
            found += map(FoundImage.of, answer.objects("images"))
        return tuple(found)

    async def evidence(self, digest: bytes, claim: int) -> bytes:
        """Return the proof file of one claim of a pixel hash or file hash, under the tip; NotFoundError without one."""
        return await self._evidence(digest, {"claim": str(claim)})

    async def all_evidence(self, digests: Sequence[bytes]) -> tuple[tuple[bytes, ...] | None, ...]:
        """Return the proof files of all claims of up to 64 hashes; None for each that is to be asked about alone.

        That is all of them where the node is of release 0.1.0.
        """
        from ....consensus.base.encoding import as_bytes, as_list, unpack
        from ....consensus.base.errors import DecodeError

        try:
            content = await self._request(
                "POST", "/v1/evidence", body=b"".join(digests), content_type=OCTETS, octets=True
            )
        except (NotFoundError, RefusedError):
            return (None,) * len(digests)
        try:
            found = as_list(unpack(content, max_bytes=MAX_ANSWER_BYTES), "evidence", max_items=len(digests))
            proofs = [None if item is None else as_list(item, "proofs", max_items=16) for item in found]
            return tuple(
                None if item is None else tuple(as_bytes(proof, "proof") for proof in item) for item in proofs
            )
        except DecodeError as error:
            raise AnswerError(
                f"evidence: {error.what}", expected=str(error.expected), got=error.got
            ) from error

    async def linked_evidence(self, digest: bytes, claim: int) -> bytes:
        """Return the same under the newest block that administrators vouched for, if there is one that covers it."""
        from ....consensus.audit.evidence import VERSION

        return await self._evidence(digest, {"claim": str(claim), "version": str(VERSION)})

    async def _evidence(self, digest: bytes, query: dict[str, str]) -> bytes:
        content: bytes = await self._request("GET", f"/v1/evidence/{digest.hex()}", query=query, octets=True)
        return content

    async def absence(self, pixel_hash: bytes) -> bytes:
        """Return the proof file that no image has a pixel hash; RefusedError when there is none."""
        content: bytes = await self._request("GET", f"/v1/absence/{pixel_hash.hex()}", octets=True)
        return content

    async def looks(self, look: bytes, *, max_distance: int, limit: int) -> tuple[LookMatch, ...]:
        """Return the matches of `search_looks` for one perceptual hash."""
        return await self.alike([(look, max_distance)], limit=limit)

    async def alike(self, asked: Sequence[tuple[bytes, int]], *, limit: int) -> tuple[LookMatch, ...]:
        """Return the matches of `search_looks`, which do not tell whether the search was complete."""
        return (await self.search_looks(asked, limit=limit)).matches

    async def search_looks(self, asked: Sequence[tuple[bytes, int]], *, limit: int) -> LookSearch:
        """Search for registered images near any of some perceptual hashes, each with its greatest distance.

        All but the first have the second one's distance. A node of commit 7d22a30 is asked about one after another.
        """
        (first, distance), *others = asked
        query = {"max_distance": str(distance), "limit": str(limit)}
        if others:
            query |= {
                "also": ",".join(look.hex() for look, _ in others),
                "also_distance": str(others[0][1]),
            }
        answer = Fields.of("looks", await self.get(f"/v1/looks/{first.hex()}", query))
        found = LookSearch.of(answer, first)
        if "also" not in answer.content:
            for item in others:
                found = found.joined(await self.search_looks([item], limit=limit))
        return found

    async def watermarked(self, code: bytes) -> tuple[Registration, ...]:
        """Return the registrations that the 8 bytes of a watermark name, oldest first.

        Anybody can set them into another picture, so the look of what was registered tells whether it is the one.
        """
        answer = Fields.of("watermark", await self.get(f"/v1/watermarks/{code.hex()}"))
        return tuple(Registration.of(item) for item in answer.objects("claims"))

    async def image_object(self, digest: bytes) -> bytes | None:
        """Return an image that the node holds, None when it does not."""
        try:
            content: bytes = await self._request("GET", f"/v1/objects/{digest.hex()}", octets=True)
        except NotFoundError:
            return None
        return content

    async def manifests_of(self, picture: bytes) -> tuple[str, ...]:
        """Return the names of the C2PA manifests of the registered images that a picture is a copy of, likeliest first."""
        from ....media.files.formats import format_of

        found = format_of(picture)
        media = "image/*" if found is None else found.media_type
        answer = await self._request("POST", "/v1/matches/byContent", body=picture, content_type=media)
        return tuple(item.text("manifestId") for item in Fields.of("manifests", answer).objects("matches"))

    async def manifest(self, name: str) -> bytes:
        """Return a C2PA manifest store by the name of its newest manifest; NotFoundError without one."""
        content: bytes = await self._request("GET", f"/v1/manifests/{quote(name, safe=':')}", octets=True)
        return content

    async def put_object(self, digest: bytes, data: bytes) -> None:
        """Hand in an image of a public batch; the refusals are those of the node."""
        await self._request("PUT", f"/v1/objects/{digest.hex()}", body=data, content_type=OCTETS)

    async def missing_objects(self, digests: Sequence[bytes]) -> frozenset[bytes] | None:
        """Return which images the node does not hold; None when it is too old to take many at once."""
        from ....consensus.base.hashing import HASH_BYTES

        missing: set[bytes] = set()
        for start in range(0, len(digests), HASHES_PER_REQUEST):
            body = b"".join(digests[start : start + HASHES_PER_REQUEST])
            try:
                content: bytes = await self._request(
                    "POST", "/v1/objects/missing", body=body, content_type=OCTETS, octets=True
                )
            except NodeRefused as error:
                if error.code == "method-not-allowed":
                    return None
                raise
            missing.update(content[at : at + HASH_BYTES] for at in range(0, len(content), HASH_BYTES))
        return frozenset(missing)

    async def put_objects(self, files: Sequence[bytes]) -> None:
        """Hand in images of public batches; those before one that is refused are kept."""
        from ...wire.object_frames import join_objects

        await self._request("POST", "/v1/objects", body=join_objects(files), content_type=OCTETS)

    async def put_references(self, key: LedgerKey, references: Mapping[bytes, bytes]) -> int:
        """Hand in references by file hash, of images that `key` registered first; return how many the node holds.

        See `media.matching.reference.make_reference`. A node of commit a9bab1c holds none.
        """
        from ...wire.reference_frames import REFERENCES_MAX, sign_references

        items, held, network_id = list(references.items()), 0, (await self.status()).network_id
        for start in range(0, len(items), REFERENCES_MAX):
            body = sign_references(key, network_id, dict(items[start : start + REFERENCES_MAX]))
            try:
                answer = await self._request("POST", "/v1/references", body=body, content_type=OCTETS)
            except NotFoundError:
                return 0
            held += Fields.of("references", answer).number("held")
        return held

    async def role_proof(self, role: str, key: bytes) -> bytes:
        """Return the encoded proof of a key's role."""
        content: bytes = await self._request("GET", f"/v1/proofs/roles/{role}/{key.hex()}", octets=True)
        return content

    async def header_proofs(self, first: int, limit: int) -> bytes:
        """Return proven headers from a height on, each behind its length."""
        query = {"first": str(first), "limit": str(limit)}
        content: bytes = await self._request("GET", "/v1/proofs/headers", query=query, octets=True)
        return content

    async def sealed_header(self, block_hash: bytes) -> bytes:
        """Return the 224 bytes of a header that the node knows."""
        content: bytes = await self._request("GET", f"/v1/headers/{block_hash.hex()}", octets=True)
        return content
