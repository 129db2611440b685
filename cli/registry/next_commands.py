"""Builds the commands that `audit` and `verify` suggest, with the user's own options, so that they work as they stand."""

import os
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.cli.common.options import is_typed
from facechain.cli.common.trusted_network import is_api_named, trusted_network
from facechain.cli.common.unused_names import unused_name
from facechain.client.base.hash_parsing import hash_unless_file
from facechain.client.base.node_url import base_url, without_credentials
from facechain.consensus.base.steps import Command, Step
from facechain.media.dataset.link import BatchLink
from facechain.system.command_lines import in_turn, join_words

if TYPE_CHECKING:
    from facechain.client.auditing.image.bulk_audit import Audited
    from facechain.client.auditing.trust.fetched_batches import BatchSource
    from facechain.consensus.audit.batch_evidence import RegisteredBatch
    from facechain.system.data_dir import DataDir

PROOF_SUFFIX: Final = ".fcproof"


@dataclass(slots=True, kw_only=True)
class NextCommands:
    """The options of the running command, and what it has learned about the audited batches."""

    api: str | None
    """None for `verify`."""
    trust_network: str | None
    data_dir: DataDir
    _proofs: dict[bytes, tuple[int, str]] = field(default_factory=dict)
    _suggested: set[str] = field(default_factory=set)
    _marked: set[bytes] = field(default_factory=set)

    def note_proof(self, batch: RegisteredBatch, name: str) -> None:
        """Remember the proof file of a batch that knows of the most withdrawals."""
        known = (sum(len(part.withdrawn | part.erased) for part in batch.parts), name)
        self._proofs[batch.id] = max(self._proofs.get(batch.id, known), known)

    def note_image(self, item: Audited) -> None:
        """Remember the batches whose registered files hold more than pixels."""
        image = None if item.audit is None else item.audit.image
        if item.audit is not None and image is not None and not image.is_bare_png:
            provenances = (claim.provenance for claim in item.audit.claims if claim.provenance is not None)
            self._marked.update(
                provenance.batch
                for provenance in provenances
                if provenance.record.file_hash == image.file_hash
            )

    def fetch_exact(self, batch: RegisteredBatch, source: BatchSource | None, path: Path) -> Step | None:
        """Return the step that gets an exact folder of the batch in `path`, or None if none can."""
        command = self._fetch_command(batch, source, path)
        return (
            None
            if command is None
            else Step("to get an exact folder, which is proven as a whole, run ", command)
        )

    def _fetch_command(
        self, batch: RegisteredBatch, source: BatchSource | None, path: Path
    ) -> Command | None:
        from facechain.consensus.withhold_or_erase_requests import Publication
        from facechain.media.dataset.chain_labels import ChainLabels

        if any(
            part.provenance.publication is not Publication.PUBLISHED or not part.seed for part in batch.parts
        ):
            return None
        name = f"{path.resolve().name.partition('.')[0] or 'faces'}-exact"
        out, options = ["--out", self._unused(name)], self._options(source)
        if self.api is None:
            proof = Path(self._proofs[batch.id][1])
            file = next(item for item in (proof, *proof.parents) if item.exists())  # it may be in an archive
            return _command("fetch", "--from", _argument(file), *out, *options)
        node = without_credentials(base_url(self.api) if source is None else source.node)
        link = str(BatchLink(node=node, batch=batch.id, network=batch.provenance.network_id))
        api = ["--api", node] if is_api_named(self.api) else []
        is_marked = any(part.id in self._marked for part in batch.parts)
        if not is_marked and ChainLabels(batch).published is None:
            return _command("fetch", link, *out, *api, *options)
        # A node would send the marked files and the published labels again. The proof file gives neither.
        proof_file = self._unused(name, PROOF_SUFFIX)
        save = _command("audit", link, "--no-regenerate", "--proof", proof_file, *api, *options)
        return Command(in_turn(save, _command("fetch", "--from", proof_file, *out, *options)))

    def verify(self, subject: str, flags: Sequence[str], *, is_node_gone: bool) -> Command | None:
        """Return the command that checks an argument of `audit` without a node, or None if no proof is at hand.

        While a node answers, only the proofs of batches that were fetched from other networks can tell more.
        """
        from facechain.client.auditing.data_set.fetched_proofs import proofs_for
        from facechain.client.auditing.trust.fetched_batches import FetchedBatches

        fetched, path = FetchedBatches(self.data_dir.fetched), Path(subject)
        own = None if is_node_gone else trusted_network(self.trust_network, self.data_dir)
        sources = [source for source in fetched if source.network != own]
        if not is_node_gone and (not sources or self.trust_network is not None):
            return None
        if not os.path.exists(subject):  # noqa: PTH110 - never raises
            path = next(
                (item.folder for item in sources if item.folder and item.batch.hex() in subject), path
            )
        proofs = proofs_for(path, fetched, but_network=own) if os.path.exists(path) else None  # noqa: PTH110
        if proofs is None or not (proofs or is_node_gone):
            return None
        if proofs and path.is_dir() and "--subset" not in flags:
            flags = [*flags, "--subset"]
        return _command("verify", *map(_argument, (path, *proofs)), *flags, *self._options())

    def verify_with(self, image: Path, proof: Path) -> Step:
        """Return the step that checks an image with its proof file."""
        return Step("run ", _command("verify", _argument(image), _argument(proof), *self._options()))

    def find_proof(self, image: Path) -> Step:
        """Return what to do about an image that `verify` got without its proof file."""
        beside = (image.with_suffix(PROOF_SUFFIX), image.with_name(image.name + PROOF_SUFFIX))
        if proof := next((path for path in beside if path.is_file()), None):
            return self.verify_with(image, proof)
        if fetched := self.verify(str(image), (), is_node_gone=True):
            return Step("run ", fetched)
        audit = _command("audit", _argument(image), *self._options())
        return Step("pass the proof file as the second argument or, to ask a node instead, run ", audit)

    def detect(self, image: str) -> Command:
        """Return the command that looks for the marks of an image's file. For a hash, it has a placeholder."""
        file = _argument(Path(image)) if hash_unless_file(image) is None else "FILE"
        return _command("detect", file, *self._typed_api(), *self._options())

    def about_block(self, block_hash: bytes) -> tuple[str, Step]:
        """Return a note on a block's hash that was audited as an image's, and the step that shows the block."""
        command = _command("node", "blocks", block_hash.hex(), *self._typed_api(), *self._typed_data_dir())
        note = "according to the node, this is the hash of a block, not of an image"
        return note, Step("to see that block, run ", command)

    def _typed_api(self) -> list[str]:
        return ["--api", without_credentials(self.api)] if self.api is not None and is_typed("api") else []

    def _typed_data_dir(self) -> list[str]:
        return ["--data-dir", str(self.data_dir.root)] if is_typed("data_dir") else []

    def _options(self, source: BatchSource | None = None) -> list[str]:
        network = self.trust_network
        if network is None and source is not None and source.network and not source.is_from_link:
            network = source.network.hex()
        options = [] if network is None else ["--trust-network", network]
        return [*options, *self._typed_data_dir()]

    def _unused(self, name: str, suffix: str = "") -> str:
        """Return a name that nothing in the current folder has, and that no earlier suggestion uses."""
        found = unused_name(name, suffix, taken=self._suggested)
        self._suggested.add(found)
        return found


def _argument(path: Path) -> str:
    return f"./{path}" if str(path).startswith("-") else str(path)


def _command(*words: str) -> Command:
    return Command(join_words(["facechain", *words]))
