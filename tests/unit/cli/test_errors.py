"""Every error ends as its cause and next step on stderr, and the exit code that the documentation promises."""

import errno
import os
import re
from importlib import import_module
from pathlib import Path

import aiohttp
import click
import pytest

from facechain.cli.errors import (
    CommandError,
    ExitCode,
    NotFoundError,
    RefusedError,
    UnreachableError,
    UsageError,
    changed_command,
    report,
)
from facechain.consensus.base.errors import DecodeError
from facechain.node.store.errors import StoreLocked


def os_error(number: int, filename: str | None = None) -> OSError:
    return OSError(number, os.strerror(number), filename)


class Tagged(Exception):
    """An error of another package that brings its own exit code and line."""

    exit_code = 4

    def diagnostics(self) -> str:
        return "node: expected an answer,\n got silence"


CASES = [
    (NotFoundError("no image abc"), 1, "error: no image abc"),
    (UsageError("--peers", expected="HOST:PORT", got="x"), 3, "error: --peers: expected HOST:PORT, got x"),
    (UnreachableError("no node", advice="start one"), 4, "error: no node\nnext: start one"),
    (RefusedError("not allowed"), 5, "error: not allowed"),
    (CommandError("checked", got="other bytes"), 2, "error: checked: got other bytes"),
    (Tagged(), 4, "error: node: expected an answer, got silence"),
    (DecodeError("header", expected=160, got=3), 2, "error: decode-error: header: expected 160, got 3"),
    (os_error(errno.ENOENT, "a.png"), 3, "error: a.png: No such file or directory\nnext: check the path"),
    (
        ConnectionRefusedError(errno.ECONNREFUSED, "Connection refused"),
        4,
        "error: Connection refused\nnext: start the node",
    ),
    (
        os_error(errno.EADDRINUSE),
        5,
        "error: Address already in use\nnext: another program is using that port",
    ),
    (TimeoutError("no answer\nin 5 s"), 4, "error: no answer in 5 s"),
    (ModuleNotFoundError("no", name="torch.nn"), 5, "'producer' extra with `"),
    (ModuleNotFoundError("no", name="cv2"), 5, "pip install opencv-python-headless=="),
    (ModuleNotFoundError("no module x", name="facechain.x"), 70, "error: unexpected ModuleNotFoundError"),
    (ModuleNotFoundError("no", name="sklearn"), 5, "install the 'generate' extra"),
    (
        RuntimeError("CUDA error: out of memory\nCUDA kernel errors might"),
        5,
        "the GPU is out of memory (CUDA",
    ),
    (RuntimeError("CUDA error: CUBLAS_STATUS_ALLOC_FAILED when calling"), 5, "next: lower --micro-batch"),
    (RuntimeError("CUDA error: device-side assert triggered"), 70, "this is a bug"),
    (ZeroDivisionError("division"), 70, "error: unexpected ZeroDivisionError: division; this is a bug in"),
    (aiohttp.ServerDisconnectedError(), 4, "error: Server disconnected"),
    (StoreLocked(Path("s"), holder="process 7"), 5, "process 7\nnext: stop that node first"),
    (RefusedError("a node says; run this"), 5, "error: a node says; run this\n"),
    (click.Abort(), 130, "interrupted"),
    (KeyboardInterrupt(), 130, "interrupted"),
    (click.BadParameter("must be whole"), 3, "must be whole"),
]


@pytest.mark.parametrize("error,code,line", CASES, ids=lambda value: type(value).__name__)
def test_error_becomes_a_message_and_a_code(
    error: BaseException, code: int, line: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert report(error) == code
    out, err = capsys.readouterr()
    assert line in err
    assert out == ""
    assert re.fullmatch(r".*\n(next: .*\n)?", err)


@pytest.mark.parametrize(
    "name,code",
    [
        ("facechain.consensus.upgrade.UpgradeNeeded", 6),
        ("facechain.media.pixels.limits.ImageRejected", 3),
        ("facechain.node.settings.config.SettingsError", 3),
        ("facechain.node.store.errors.StoreLocked", 5),
        ("facechain.node.store.errors.StoreCorrupt", 2),
        ("facechain.node.chain.active_chain.ChainMismatch", 5),
        ("facechain.node.wire.errors.PeerTimeout", 4),
        ("facechain.node.wire.errors.WrongNetwork", 5),
        ("facechain.node.keys.keystore.KeyNotFound", 1),
    ],
)
def test_exception_declares_its_exit_code(name: str, code: int) -> None:
    module, _, attribute = name.rpartition(".")
    assert getattr(import_module(module), attribute).exit_code == code


class Purposeful(Exception):
    """Listed nowhere, but raised on purpose."""

    def diagnostics(self) -> str:
        return "pool: expected room, got none"


def test_unlisted_refusal_is_no_fault_of_facechain(capsys: pytest.CaptureFixture[str]) -> None:
    assert report(Purposeful()) == ExitCode.REFUSED
    assert capsys.readouterr().err == "error: pool: expected room, got none\n"


def test_group_reports_the_leaf_that_is_understood(capsys: pytest.CaptureFixture[str]) -> None:
    group = ExceptionGroup("tasks", [ValueError("odd"), ExceptionGroup("inner", [NotFoundError("gone")])])
    assert report(group) == ExitCode.NOT_FOUND
    assert capsys.readouterr().err == "error: gone\n"


def test_traceback_is_shown_on_request_only(capsys: pytest.CaptureFixture[str]) -> None:
    report(ValueError("odd"), debug=True)
    assert "Traceback" not in capsys.readouterr().out
    report(ValueError("odd"))
    assert "ValueError: odd" in capsys.readouterr().err


@pytest.mark.parametrize(
    "arguments, advice",
    [
        (["submit", "--key", "a", "--title", "$(x) y"], "run `facechain submit --title '$(x) y' --key b`"),
        (["submit", "--key=a"], "run `facechain submit --key b`"),
        (["produce", "--seed", "secret"], "run the command again with --key b"),
        (["submit", "--api", "https://me:secret@node.example"], "run the command again with --key b"),
    ],
)
def test_advice_repeats_the_command_but_no_secret(arguments: list[str], advice: str) -> None:
    assert changed_command({"--key": "b"}, arguments) == advice


def test_broken_pipe_is_silent(capsys: pytest.CaptureFixture[str]) -> None:
    assert report(os_error(errno.EPIPE)) == ExitCode.BROKEN_PIPE
    assert capsys.readouterr() == ("", "")
