"""Lets one fetch download from several nodes, while honouring the withdrawals that any of them reports.

Every file is checked against the chain, so it may come from any node. A mirror can lag behind, however, and
miss withdrawals. The fetch therefore leaves out an image if any contacted node, or the folder's earlier
proof, shows it as withdrawn or erased. An existing file is deleted only if the current node proves the
withdrawal or erasure.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from facechain.client.auditing.data_set.batch_download import portable_batch
from facechain.client.auditing.data_set.earlier_proof import (
    earlier_removals,
    proof_to_keep,
    removed_in,
    with_removals_of,
)
from facechain.client.auditing.data_set.member_audit import is_proven_gone, repeats_erased_image
from facechain.client.auditing.image.audit import audit_hash
from facechain.client.auditing.image.bulk_audit import GROUP_MAX
from facechain.client.auditing.trust.batch_nodes import NO_ANSWER, BatchNodes
from facechain.client.auditing.trust.cut_off import cut_off_warning
from facechain.client.base.errors import (
    CheckFailedError,
    ClientError,
    ExitCode,
    NotFoundError,
    RefusedError,
    UnreachableError,
)
from facechain.client.base.node_requests import NotANode
from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.withhold_or_erase_requests import FileState

if TYPE_CHECKING:
    from pathlib import Path

    from facechain.client.auditing.trust.node_and_network import NodeAndNetwork
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.audit.batch_evidence import BatchMember, BatchPart, RegisteredBatch


_GONE: Final = frozenset({FileState.WITHDRAWN, FileState.ERASED})


class _NewWithdrawals(Exception):
    """Raised to restart a fetch when another node reports withdrawals that were not known yet."""


class UnprovenErasure(CheckFailedError):
    """A node obeys an erasure that it cannot prove. An honest one does so after its chain has lost that block."""

    exit_code = ExitCode.UNVOUCHED


class PrunedWithdrawal(CheckFailedError):
    """A node knows that an image is withdrawn, but has pruned the registration that would prove it."""

    exit_code = ExitCode.UNVOUCHED


class FetchNodes:
    """The nodes of one fetch, and the batch's registration as they report it. `run` sets the attributes."""

    batch: RegisteredBatch
    """The verified registration, with every withdrawal that is known so far."""
    _prover: NodeAndNetwork
    """The node that is asked for proofs."""
    _proven: RegisteredBatch
    """The registration as `_prover` reports it."""

    def __init__(
        self, nodes: BatchNodes, read: Callable[[NodeAndNetwork], Awaitable[RegisteredBatch]]
    ) -> None:
        """`read` gets and verifies the registration at one node."""
        self._nodes, self._read = nodes, read
        self._shown: list[RegisteredBatch] = []
        self._earlier: list[RegisteredBatch] = []
        self._asked: dict[str, None] = {}
        self._lacking: dict[str, None] = {}
        self._is_exhausted = False
        self._cut_off: str | None = None
        self.stopped: set[bytes] = set()
        """The hashes of files that a node withholds because they were withdrawn or erased in another batch.

        No other node is asked for them.
        """

    @property
    def client(self) -> NodeApi:
        """The node that has proven the registration."""
        return self._prover.node.persistent()

    @property
    def answered(self) -> tuple[str, ...]:
        """The addresses of the nodes that were used, in order."""
        return tuple(self._asked)

    async def run[ResultT](self, fetch: Callable[[], Awaitable[ResultT]]) -> ResultT:
        """Verify the registration, call `fetch`, and return its result.

        `fetch` is called again if the current node becomes unreachable, or if another node reports new
        withdrawals.
        """
        await self._adopt(*await self._nodes.first(self._read))
        while True:
            try:
                return await fetch()
            except _NewWithdrawals:
                continue
            except UnreachableError as error:
                if self._is_exhausted:
                    raise
                self._nodes.drop(self._prover, error)
            await self._adopt(*await self._nodes.first(self._read))

    async def _adopt(self, there: NodeAndNetwork, found: RegisteredBatch) -> None:
        self._prover, self._proven = there, found
        self._asked[there.node.api] = None
        self._cut_off = await cut_off_warning(there.node, there.trust_store)
        self._add(found)

    def _add(self, shown: RegisteredBatch) -> None:
        self._shown.append(shown)
        self.batch = with_removals_of(self._proven, self._shown)

    async def add_earlier_proof(self, folder: Path) -> None:
        """Add the withdrawals and erasures from the proof that an earlier fetch left in `folder`.

        A withdrawal is left out only if the node proves that administrators have undone it since.
        """
        self._earlier = await earlier_removals(self._prover, self._proven, folder)
        for shown in self._earlier:
            self._add(shown)

    async def proof_to_save(self) -> RegisteredBatch:
        """Return the batch with the evidence for the folder's proof file."""
        for earlier in self._earlier:
            if (kept := proof_to_keep(earlier, self._proven, self.batch)) is not None:
                return kept
        return await portable_batch(self.client, self.batch)

    async def gather(self, get: Callable[[NodeApi], Awaitable[Collection[bytes]]]) -> None:
        """Call `get` with one node after another, until no file is missing.

        `get` returns the hashes of the files that are still missing.
        """
        has_finished = False
        async for there in self._nodes.each():
            try:
                if not await self._is_usable(there):
                    continue
                lacking = set(await get(there.node.persistent())) - self.stopped
            except UnreachableError as error:
                self._nodes.drop(there, error)
                continue
            has_finished = True
            if not lacking or not self._nodes.has_more_after(there):
                break
            self.stopped |= await _stopped_at(there.node, lacking)
            if lacking <= self.stopped:
                break
            self._lacking[there.node.api] = None
        if not has_finished:
            self._is_exhausted = True
            raise self._nodes.failure()

    async def download(
        self, digest: bytes, get: Callable[[NodeApi], Awaitable[bytes]]
    ) -> bytes | ClientError:
        """Download one file from the first node that has it. If no node has it, return the last error.

        No further node is asked after an error which says that the file was withdrawn or erased.
        """
        answers: list[bytes | ClientError] = []

        async def ask(client: NodeApi) -> list[bytes]:
            try:
                answers.append(await get(client))
            except (NotFoundError, RefusedError, NotANode) as error:
                answers.append(error)
                return [] if is_gone(error) else [digest]
            return []

        await self.gather(ask)
        return answers[-1]

    async def _is_usable(self, there: NodeAndNetwork) -> bool:
        """Return whether a node may be asked for the batch's files.

        The node must answer. If its chain is longer than that of the current proof, it must prove the batch too.
        Raise `_NewWithdrawals` if the node shows withdrawals or erasures that are not known yet.
        """
        if there.node.api in self._asked:
            return True
        try:
            is_ahead = (await there.node.status()).height > self._proven.provenance.tip_height
            found = await self._read(there) if is_ahead else None
        except NO_ANSWER as error:
            self._nodes.drop(there, error)
            return False
        if found is not None and removed_in(found) - removed_in(self.batch):
            await self._adopt(there, found)
            raise _NewWithdrawals
        self._asked[there.node.api] = None
        return True

    def on_wrong_file(self) -> None:
        """Note that a node has sent a wrong file. The fetch fails then, and turns to no further node."""
        self._nodes.contact_no_more()

    async def confirm_each_gone(
        self, images: Sequence[BatchMember]
    ) -> AsyncIterator[tuple[BatchMember, bool]]:
        """Yield each image with the result of `confirm_gone`. One request gets the proofs of many images."""
        for start in range(0, len(images), GROUP_MAX):
            group = images[start : start + GROUP_MAX]
            wanted = [image.record.pixel_hash for image in group if self._needs_own_proof(image)]
            proofs = {}
            if len(wanted) > 1:
                with suppress(NotANode):  # a proxy may refuse POST
                    proofs = dict(zip(wanted, await self.client.all_evidence(wanted), strict=False))
            for image in group:
                yield image, await self.confirm_gone(image, proofs.get(image.record.pixel_hash))

    def _proven_part(self, image: BatchMember) -> BatchPart:
        return next(part for part in self._proven.parts if part.id == image.part.id)

    def _needs_own_proof(self, image: BatchMember) -> bool:
        own = self._proven_part(image)
        if own.claim.result is Result.WITHDRAWN:
            return False
        return image.index in own.withdrawn or image.index in own.erased

    async def confirm_gone(self, image: BatchMember, proofs: tuple[bytes, ...] | None = None) -> bool:
        """Return whether the current node proves that an image was withdrawn or erased.

        A file is never deleted on an unproven claim. Return False if the node knows of no withdrawal or
        erasure. Raise CheckFailedError if the node claims one without a proof. `proofs` are the image's proof
        files, if they were downloaded already.
        """
        own = self._proven_part(image)
        if not self._needs_own_proof(image):
            return own.claim.result is Result.WITHDRAWN
        client, store = self.client, self._prover.trust_store
        found = await audit_hash(
            client,
            image.record.pixel_hash,
            trusted=own.provenance.network_id,
            trust_store=store,
            ready=proofs,
        )
        if not await is_proven_gone(client, replace(image, part=own), found, store):
            if await repeats_erased_image(client, replace(image, part=own), found):
                return False
            if image.index not in own.withdrawn:
                raise UnprovenErasure(
                    f"the fetch stopped because the node reports that image {image.stem} was erased, but "
                    "did not prove it. A restore or a fork can remove an erasure from the chain",
                    advice="ask another node, or fetch into a new folder to continue without the image",
                )
            if any(claim.batch is None for claim in await client.registrations(image.record.pixel_hash)):
                raise PrunedWithdrawal(
                    f"the fetch stopped because the node reports that image {image.stem} was withdrawn, but "
                    "has pruned the proof",
                    advice="ask a node that keeps all blocks, or fetch into a new folder to continue without the image",
                )
            raise CheckFailedError(
                f"the node reports that image {image.stem} was withdrawn or erased, but did not prove it",
                advice="ask another node",
            )
        return True

    def warnings(self) -> list[str]:
        """Return warnings that say why other nodes were asked, and whether the result may be out of date."""
        found = [
            *self._nodes.passed_over(),
            *(f"the node at {node} is missing some files" for node in self._lacking),
        ]
        return [*found, *filter(None, (self.disagreement(), self._cut_off))]

    def disagreement(self) -> str | None:
        """Return a sentence on what counts against the batch although the current node does not show it."""
        if unknown := removed_in(self.batch) - removed_in(self._proven):
            what = (
                "withdrawals or erasures shown by another node or by the folder's earlier proof; those "
                "images were left out"
            )
            if any(unknown & removed_in(earlier) for earlier in self._earlier):
                what += ". If the author confirms that the images may be used, fetch into a new folder"
        elif self.batch.result is Result.DISPUTED and self._proven.result is not Result.DISPUTED:
            what = (
                "the dispute shown by another node or by the folder's earlier proof. If an administrator "
                "confirms that the dispute no longer applies, fetch into a new folder"
            )
        else:
            return None
        return f"the node at {self._prover.node.api} does not know about {what}"


def is_gone(error: ClientError) -> bool:
    """Return whether a node refused a file because it was withdrawn or erased."""
    return error.code in _GONE


async def _stopped_at(client: NodeApi, digests: Collection[bytes]) -> set[bytes]:
    """Return the hashes among `digests` that a node reports as withdrawn or erased."""
    asked = list(digests)
    with suppress(ClientError):
        states = await client.find(asked)
        return {digest for digest, found in zip(asked, states, strict=False) if found.file_state in _GONE}
    return set()
