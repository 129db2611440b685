"""Remembers, in the data directory, from which node and network each batch was fetched.

Source: ``docs/formats.md``, section "Fetched batches".
"""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from facechain.client.base.errors import UsageError
from facechain.client.base.hash_parsing import parse_hash
from facechain.client.base.node_url import base_url, without_credentials
from facechain.consensus.base.bounded_json import parse_json
from facechain.media.dataset.link import usable_mirrors
from facechain.system.files.atomic_write import write_durably

FORMAT: Final = "facechain-fetched-1"


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchSource:
    """The node that is asked about one batch, and the network that is trusted for that batch alone."""

    batch: bytes
    node: str
    network: bytes | None
    is_from_link: bool = False
    """Whether only a link names the network. Anybody can make a network, and give its keys any names."""
    folder: Path | None = None
    """Where the batch was last fetched to, if that is known. The folder may have been moved since."""
    mirrors: tuple[str, ...] = ()
    """The further nodes that the batch's link names."""


class FetchedBatches:
    """A folder with one file for each fetched batch. Batches on different networks can have the same id."""

    def __init__(self, folder: Path | None) -> None:
        """Without a `folder`, nothing is remembered."""
        self._folder = folder

    def remember(self, source: BatchSource) -> None:
        """Store where a batch came from, without any password in the node's address."""
        if source.network is not None and self._folder is not None:
            node = without_credentials(source.node)
            content = {"format": FORMAT, "node": node, "network_from_link": source.is_from_link}
            content |= {} if source.folder is None else {"folder": str(source.folder.absolute())}
            content |= {"mirrors": list(source.mirrors)} if source.mirrors else {}
            write_durably(
                self._folder / _file_name(source.batch, source.network), f"{json.dumps(content)}\n".encode()
            )

    def find(self, batch: bytes, network: bytes | None) -> BatchSource | None:
        """Return where a batch of `network` came from. Without a network, the batch must have come from only one.

        A file that cannot be understood counts as none, and the next fetch replaces it.
        """
        if self._folder is None:
            return None
        try:
            if network is None:
                (path,) = self._folder.glob(f"{batch.hex()}-*.json")
                if (network := parse_hash(path.stem.partition("-")[2])) is None:
                    return None
            content = parse_json((self._folder / _file_name(batch, network)).read_bytes())
            node, is_from_link = base_url(str(content["node"])), content["network_from_link"] is not False
            is_known, folder = content["format"] == FORMAT, content.get("folder")
            mirrors = usable_mirrors(content.get("mirrors", ()))
        except OSError, ValueError, KeyError, TypeError, UsageError:
            return None
        source = BatchSource(
            batch=batch,
            node=node,
            network=network,
            is_from_link=is_from_link,
            folder=Path(folder) if isinstance(folder, str) else None,
            mirrors=mirrors,
        )
        return source if is_known else None

    def __iter__(self) -> Iterator[BatchSource]:
        for path in () if self._folder is None else sorted(self._folder.glob("*-*.json")):
            batch, network = map(parse_hash, path.stem.split("-", 1))
            if batch and network and (source := self.find(batch, network)) is not None:
                yield source

    def complete(self, start: str, network: bytes | None) -> bytes | None:
        """Return the id of the only fetched batch, of `network` if given, that starts with these hex digits."""
        pattern = f"{start}*-{'*' if network is None else network.hex()}.json"
        paths = [] if self._folder is None else list(self._folder.glob(pattern))
        return parse_hash(paths[0].name.partition("-")[0]) if len(paths) == 1 else None


def _file_name(batch: bytes, network: bytes) -> str:
    return f"{batch.hex()}-{network.hex()}.json"
