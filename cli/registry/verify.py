"""`facechain verify`: check a proof file, without a node and without a network."""

from __future__ import annotations

import time
from pathlib import Path
from typing import TYPE_CHECKING

import click

from ...node.client.auditing.audit import Result, audit_proof
from ...node.client.auditing.trust_store import Keeper
from ..common.options import LongNameOption, data_dir_option, examples, json_option
from ..common.output import emit
from ..common.trusted_network import trusted_network
from ..errors import UsageError
from ..printed.absence import absence_json, absence_lines
from ..printed.audit import audit_lines, claim_json, judgement_json

if TYPE_CHECKING:
    from ...node.client.auditing.header_chain import HeaderChain
    from ...node.settings.data_dir import DataDir


@click.command(
    short_help="Check a proof file without a node.",
    epilog=examples(
        "facechain verify face.png face.fcproof --network genesis.json",
        "facechain verify face.png face.fcproof --headers chain.fcheaders --json",
        "facechain verify key.fcrole --height 1200 --headers chain.fcheaders",
    ),
)
@click.argument(
    "image", metavar="IMAGE|ROLE_PROOF", type=click.Path(path_type=Path, dir_okay=False, exists=True)
)
@click.argument("proof", required=False, type=click.Path(path_type=Path, dir_okay=False, exists=True))
@click.option(
    "--headers",
    type=click.Path(path_type=Path, dir_okay=False, exists=True),
    metavar="FILE",
    help="Chain of headers (facechain headers sync) that the proof's tip must be on.",
)
@click.option(
    "--height",
    type=click.IntRange(min=0),
    metavar="HEIGHT",
    help="Of a role proof: the height that is asked about.  [default: that of the proof]",
)
@click.option(
    "--network",
    "--trust-network",
    "network",
    cls=LongNameOption,
    metavar="ID|FILE",
    help="Network that counts: its id or its genesis file.  [default: that of the data directory]",
)
@data_dir_option
@json_option
def verify(
    *,
    image: Path,
    proof: Path | None,
    headers: Path | None,
    height: int | None,
    network: str | None,
    data_dir: DataDir,
    as_json: bool,
) -> int:
    """Check that PROOF proves the registration of IMAGE, or that there is none, or what a ROLE_PROOF says.

    It asks no node and uses no network.

    A chain counts when administrators of the named network vouch for it, or headers of your own. Exit codes: 0 verified
    (the key had the role), 1 proven not to be registered (the key had not the role), 2 the proof does not hold, 3
    usage, 7 withdrawn or disputed, 8 nothing of yours vouches for the chain.
    """
    from ...consensus.base.errors import DecodeError

    trusted = trusted_network(network, data_dir)
    chain = None if headers is None else _headers(headers, trusted)
    try:
        keeper = None if trusted is None else Keeper(data_dir.audits, trusted)
        if proof is None:
            return _verify_role(image, height, trusted, chain, keeper, as_json=as_json)
        if height is not None:
            raise UsageError("option --height", expected="a role proof", got="the proof of an image")
        return _verify_image(image, proof, trusted, chain, keeper, as_json=as_json)
    except DecodeError as error:
        raise UsageError(f"{proof or image}: {error.what}", expected=error.expected, got=error.got) from error


def _headers(path: Path, trusted: bytes | None) -> HeaderChain:
    from ...node.client.auditing.header_chain import HeaderChain, check_network

    chain = HeaderChain.read(path, now_ms=time.time_ns() // 1_000_000)
    check_network(chain, trusted, str(path))
    return chain


def _verify_role(
    path: Path,
    height: int | None,
    trusted: bytes | None,
    chain: HeaderChain | None,
    keeper: Keeper | None,
    *,
    as_json: bool,
) -> int:
    from ...consensus.params import Genesis
    from ...node.client.auditing.role_proof import read_role_file
    from ..printed.role_proof import judge

    file = read_role_file(path)
    if file is None:
        raise UsageError(
            str(path), expected="a role proof, or an image and its proof", got="something else alone"
        )
    kept = None if keeper is None else keeper.own(Genesis.decode(file.genesis)).headers
    answer = judge(file, height=height, trusted=trusted, headers=chain or kept, must_vouch=True)
    emit(answer.json(), as_json=as_json, lines=answer.lines())
    return answer.exit_code


def _verify_image(
    image: Path,
    proof: Path,
    trusted: bytes | None,
    chain: HeaderChain | None,
    keeper: Keeper | None,
    *,
    as_json: bool,
) -> int:
    from ...consensus.audit.absence_file import MAX_FILE_BYTES, is_absence_file
    from ...node.client.auditing.absence import judge_absence_file
    from ...node.client.auditing.audited_image import open_image

    own = open_image(image)
    with proof.open("rb") as file:
        data = file.read(MAX_FILE_BYTES + 1)
    if is_absence_file(data):
        absent = judge_absence_file(
            data,
            own.pixel_hash,
            trusted=trusted,
            headers=None if chain is None else chain.client,
            keeper=keeper,
        )
        content = {**absence_json(absent), "network_trusted": trusted is not None}
        emit(content, as_json=as_json, lines=absence_lines(absent))
        return Result(absent.result.value).exit_code
    found = audit_proof(
        own, data, trusted=trusted, headers=None if chain is None else chain.client, keeper=keeper
    )
    (claim,) = found.claims
    content = {**judgement_json(found), "network_trusted": found.network_trusted, **claim_json(claim)}
    emit(content, as_json=as_json, lines=audit_lines(found, trust_option="--network"))
    return found.result.exit_code
