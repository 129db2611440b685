"""Fetches and verifies proofs that a public key had a role, such as administrator, at a given block height."""

from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING

from facechain.client.base.api_tokens import ask_node
from facechain.client.base.errors import CheckFailedError, UsageError

from .header_chain import HeaderChain, read_trusted_headers
from .untrusted_chain import other_network_error, refuse_conflict

if TYPE_CHECKING:
    from pathlib import Path

    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.audit.light_client import LightClient
    from facechain.consensus.audit.role_and_header_files import RoleFile, RoleVerdict
    from facechain.system.data_dir import DataDir

    from .trust_store import TrustStore


@dataclass(frozen=True, slots=True, kw_only=True)
class JudgedRole:
    """The result of verifying a proof of a key's role (such as producer): whether the key had it at block `height`."""

    file: RoleFile
    verdict: RoleVerdict
    height: int
    held: bool
    network_trusted: bool
    vouched: bool = True
    """Whether the proof's block is among the block headers that the auditor trusts.

    It is also True if the caller did not ask for that check.
    """


async def role_file(node: NodeApi, role: str, key: bytes) -> RoleFile:
    """Fetch from a node a proof of the block heights at which the public key `key` had a role, such as producer.

    Raises CheckFailedError if the proof is malformed, or is about another role or key.
    """
    from facechain.consensus.audit.role_and_header_files import RoleFile
    from facechain.consensus.audit.state_proof import RoleProof
    from facechain.consensus.base.errors import DecodeError

    genesis = await node.genesis()
    try:
        proof = RoleProof.decode(await node.role_proof(role, key))
    except DecodeError as error:
        raise CheckFailedError(f"cannot read the role proof: {error.message}") from error
    if (proof.role.label, proof.key) != (role, key):
        raise CheckFailedError(
            f"the node sent a role proof for {proof.role.label} {proof.key.hex()} instead of {role} {key.hex()}"
        )
    return RoleFile(genesis=genesis.encode(), proof=proof)


def fetch(role: str, key: bytes, *, api: str, data_dir: DataDir) -> RoleFile:
    """Ask the node at `api` for a proof of when `key` held a role, such as producer. This call blocks."""
    return ask_node(api, data_dir, lambda node: role_file(node, role, key))


def fetch_with_headers(
    role: str, key: bytes, trust_store: TrustStore | None, *, api: str, data_dir: DataDir
) -> tuple[RoleFile, LightClient | None]:
    """Fetch a proof of when `key` held a role, together with the block headers against which to check it.

    The headers come from the auditor's local store of verified headers, passed as `trust_store`. That store is
    first brought up to date from the node. None is returned in place of the headers if there is no such
    store, or if the node is on another network.
    """
    from facechain.consensus.params import Genesis

    async def ask(node: NodeApi) -> tuple[RoleFile, LightClient | None]:
        file = await role_file(node, role, key)
        genesis = Genesis.decode(file.genesis)
        if trust_store is None or genesis.network_id != trust_store.network_id:
            return file, None
        own, anchor = await trust_store.follow(node, genesis), file.proof.anchor
        refuse_conflict(own)
        return file, own.saved_headers if own.final_hash(anchor.height) == anchor.hash else own.usable_headers

    return ask_node(api, data_dir, ask)


def read_role_file(path: Path) -> RoleFile | None:
    """Read a saved proof of a key's role. Return None for another kind of file, and raise DecodeError if malformed."""
    from facechain.consensus.audit.role_and_header_files import MAX_ROLE_FILE_BYTES, ROLE_MAGIC, RoleFile

    with path.open("rb") as file:
        data = file.read(MAX_ROLE_FILE_BYTES + 1)
    return RoleFile.decode(data) if data.startswith(ROLE_MAGIC) else None


def judge_role(
    file: RoleFile,
    *,
    height: int | None,
    trusted: bytes | None,
    headers: HeaderChain | LightClient | None,
    must_vouch: bool = False,
) -> JudgedRole:
    """Verify a proof of a key's role, and find out whether the key held that role at the block height `height`.

    If `height` is None, the height of the block for which the proof was made is used. `trusted` is the id of
    the network that the auditor expects, if any.

    If `must_vouch` is true, the result's field `vouched` says whether that block is among `headers`, the
    block headers that the auditor trusts.

    Raises:
        CheckFailedError: the proof is invalid, or does not cover the height.
    """
    from facechain.consensus.audit.judgement import other_network
    from facechain.consensus.audit.light_client import LightClient
    from facechain.consensus.audit.role_and_header_files import verify_role_file
    from facechain.consensus.base.errors import ConsensusError

    anchor = file.proof.anchor
    checked_height = anchor.height if height is None else height
    client = headers if headers is None or isinstance(headers, LightClient) else headers.client
    if must_vouch and client is not None:
        found = client.at(anchor.height)
        # A file of headers that the user names must have the block. Stored ones may be of a later branch.
        if found is None or (found.hash != anchor.hash and client is headers):
            client = None
    try:
        verdict = verify_role_file(file, network_id=trusted, headers=client)
        held = file.proof.held_at(checked_height)
    except ConsensusError as error:
        networks = other_network(
            file.genesis, trusted, lambda named: bool(verify_role_file(file, network_id=named))
        )
        if networks is not None:
            raise other_network_error("the role proof", networks) from error
        raise CheckFailedError(f"the role proof is not valid: {error.message}") from error
    return JudgedRole(
        file=file,
        verdict=verdict,
        height=checked_height,
        held=held,
        network_trusted=trusted is not None,
        vouched=client is not None or not must_vouch,
    )


def verify_role_proof(
    path: Path,
    *,
    height: int | None,
    trusted: bytes | None,
    headers: Path | None,
    trust_store: TrustStore | None,
) -> JudgedRole:
    """Verify a saved proof of a key's role, without a node.

    The proof is checked against the block headers in the file `headers`. Without that file, the headers that
    the auditor has saved in `trust_store` are used.
    """
    from facechain.consensus.audit.chain_choice import TrustAnchors
    from facechain.consensus.base.errors import DecodeError
    from facechain.consensus.params import Genesis

    try:
        file = read_role_file(path)
        if file is None:
            raise UsageError(
                f"{path} is not a role proof",
                advice="to verify an image, pass both the image and its proof file",
            )
        own = TrustAnchors() if trust_store is None else trust_store.own(Genesis.decode(file.genesis))
    except DecodeError as error:
        raise UsageError(f"{path}: {error.what}", expected=error.expected, got=error.got) from error
    judge = partial(judge_role, file, height=height, trusted=trusted, must_vouch=True)
    chain = (
        None
        if headers is None
        else read_trusted_headers(headers, trusted, check_alone=partial(judge, headers=None))
    )
    own = own if chain is None else replace(own, headers=chain.client)
    usable = chain if chain is not None and own.usable_headers is chain.client else own.usable_headers
    return judge(headers=usable)
