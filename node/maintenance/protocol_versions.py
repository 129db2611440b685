"""Keeps the `db` commands away from blocks of a protocol version that this release does not know.

After a downgrade, a store can have such blocks. They are not damaged, although no check of this release would
pass, and a repair would delete them.
"""

from facechain.consensus.base.exit_codes import CodedError, ExitCode
from facechain.consensus.base.hashing import sha256
from facechain.consensus.block import HEADER_BYTES, unpack_header
from facechain.consensus.upgrade import SUPPORTED_VERSIONS
from facechain.node.store.interface import Reader
from facechain.node.store.schema import Table


class NewerReleaseNeeded(CodedError):
    """A store or a snapshot has blocks of an unknown protocol version. The command has changed nothing."""

    code = "upgrade-needed"
    exit_code = ExitCode.OUTDATED

    def __init__(self, source: object, *, version: int, height: int) -> None:
        super().__init__(
            f"nothing was changed, because {source} uses protocol version {version} from block {height} "
            "onwards, but this release supports only "
            f"{', '.join(map(str, sorted(SUPPORTED_VERSIONS)))}",
            advice="install a newer release",
        )


def check_known_versions(reader: Reader, source: object, *, below: int | None = None) -> None:
    """Raise NewerReleaseNeeded if the store `source` has a header of a later protocol version.

    `below` limits the check to lower blocks. A header that does not match its hash is damaged, and does not count.
    """
    later = []
    for block_hash, row in reader.scan(Table.HEADERS):
        if len(row) >= HEADER_BYTES:
            version, height, *_ = unpack_header(row[:HEADER_BYTES])
            is_later = version > max(SUPPORTED_VERSIONS) and (below is None or height < below)
            if is_later and sha256(row[:HEADER_BYTES]) == block_hash:
                later.append((height, version))
    if later:
        height, version = min(later)
        raise NewerReleaseNeeded(source, version=version, height=height)
