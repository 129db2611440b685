"""Defines which authors' published sets a node mirrors, and the limits on their size."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Self

from facechain.node.index.chain_index import ChainReader
from facechain.node.proofs.key_successors import with_successors
from facechain.node.settings.config import IMAGE_MIB_MAX, UPLOADED_IMAGES_MIB, NodeConfig


@dataclass(frozen=True, slots=True, kw_only=True)
class MirrorPolicy:
    """The settings for the files of published sets. The defaults describe a node that is not a mirror."""

    is_mirror: bool = False
    authors: tuple[bytes, ...] = ()
    """If not empty, a mirror keeps only the sets of these keys and their successors."""
    quota_bytes: int = UPLOADED_IMAGES_MIB << 20
    image_bytes_max: int = IMAGE_MIB_MAX << 20
    """The most that any node accepts as an upload. This node's own limit for uploads does not apply to a mirror."""

    @classmethod
    def of(cls, config: NodeConfig) -> Self:
        return cls(
            is_mirror=config.mirror,
            authors=tuple(map(bytes.fromhex, config.mirror_authors)),
            quota_bytes=config.uploaded_images_mib << 20,
            image_bytes_max=IMAGE_MIB_MAX << 20,
        )

    def kept_authors(self, chain: ChainReader) -> Callable[[bytes], bool]:
        """Return a function that says whether this node mirrors the sets of a key."""
        if not self.is_mirror or not self.authors:
            return lambda _author: self.is_mirror
        return {key for author in self.authors for key in with_successors(chain, author)}.__contains__
