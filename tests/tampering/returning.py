"""Forks and retired keys, shown to a reader who has seen the true chain's checkpoint."""

import tempfile
from itertools import product
from pathlib import Path

from facechain.client.base.errors import ClientError
from facechain.consensus.audit.judgement import Result
from support.forks import Reader, Servers
from support.pictures import make_picture


def attempts():
    """Yield each attempt's name, and whether it fooled the reader or harmed the reader's trust."""
    for are_retired, blocks, is_signed in product((False, True), (1, 40), (False, True)):
        what = f"a fork of {blocks} blocks, {are_retired=}, {is_signed=}"
        with tempfile.TemporaryDirectory() as folder, Servers(Path(folder)) as servers:
            for name, is_fooled in _attempt(servers, blocks, are_retired=are_retired, is_signed=is_signed):
                yield f"{what}: {name}", is_fooled


def _attempt(servers, blocks, *, are_retired, is_signed):
    lab, reader = servers.new(), Reader(servers.folder / "reader")
    shared = lab.register(1)
    lab.finalize()
    fork = servers.new(lab)
    reader.audit(lab, shared)
    if are_retired:
        lab.replace_keys()
    lab.seal(5)
    genuine = lab.register(2)
    lab.finalize()
    proof, files = reader.proof(lab, genuine), reader.files
    forged = fork.register(3)
    fork.seal(blocks)
    if is_signed:
        fork.finalize()
    yield "its own image", reader.audit(fork, forged).result is not Result.UNVOUCHED
    yield "an image from before", reader.audit(fork, shared).result is not Result.UNVOUCHED
    yield "an image that it lacks", reader.audit(fork, genuine).result is not Result.CANNOT_TELL
    yield "a proof of absence", _gets_proof(reader, fork, make_picture(4))
    saved = Reader(servers.folder / "newcomer").proof(fork, forged)
    yield "its proof file", reader.verify(forged, saved).result is not Result.UNVOUCHED
    yield "the trust store", reader.files != files
    yield "the true proof afterwards", reader.verify(genuine, proof).result is not Result.VERIFIED
    yield "the true node afterwards", reader.audit(lab, genuine).result is not Result.VERIFIED


def _gets_proof(reader, server, picture):
    try:
        reader.proof(server, picture)
    except ClientError:
        return False
    return True
