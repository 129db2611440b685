"""The proof of a key's role: asked of a node, or read from a file. What it proves is for `consensus` to say."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ..base.access import ask_node
from ..base.errors import CheckFailedError

if TYPE_CHECKING:
    from pathlib import Path

    from ....consensus.audit.light import LightClient
    from ....consensus.audit.proof_files import RoleFile
    from ...settings.data_dir import DataDir
    from ..base.api import NodeApi
    from .trust_store import Keeper


async def role_file(node: NodeApi, role: str, key: bytes) -> RoleFile:
    """Ask a node for a role proof; CheckFailedError when it is one of something else."""
    from ....consensus.audit.proof_files import RoleFile
    from ....consensus.audit.state_proof import RoleProof
    from ....consensus.base.errors import DecodeError

    genesis = await node.genesis()
    try:
        proof = RoleProof.decode(await node.role_proof(role, key))
    except DecodeError as error:
        raise CheckFailedError(f"role proof: {error.message}") from error
    if (proof.role.label, proof.key) != (role, key):
        raise CheckFailedError(
            "role proof", expected=f"{role} {key.hex()}", got=f"{proof.role.label} {proof.key.hex()}"
        )
    return RoleFile(genesis=genesis.encode(), proof=proof)


def fetch(role: str, key: bytes, *, api: str, data_dir: DataDir) -> RoleFile:
    """Ask the node at `api` for a role proof; see `role_file`."""
    return ask_node(api, data_dir, lambda node: role_file(node, role, key))


def fetch_with_headers(
    role: str, key: bytes, keeper: Keeper | None, *, api: str, data_dir: DataDir
) -> tuple[RoleFile, LightClient | None]:
    """Return a role proof, and the auditor's own headers, brought up to it; None for another network, or none named."""
    from ....consensus.params import Genesis

    async def ask(node: NodeApi) -> tuple[RoleFile, LightClient | None]:
        file = await role_file(node, role, key)
        genesis = Genesis.decode(file.genesis)
        if keeper is None or genesis.network_id != keeper.network_id:
            return file, None
        return file, (await keeper.follow(node, None, genesis)).headers

    return ask_node(api, data_dir, ask)


def read_role_file(path: Path) -> RoleFile | None:
    """Read a role file; None when the file is something else. Raises DecodeError when it is malformed."""
    from ....consensus.audit.proof_files import MAX_ROLE_FILE_BYTES, ROLE_MAGIC, RoleFile

    with path.open("rb") as file:
        data = file.read(MAX_ROLE_FILE_BYTES + 1)
    return RoleFile.decode(data) if data.startswith(ROLE_MAGIC) else None
