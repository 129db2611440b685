"""Options that name the certificates for C2PA manifests: the signer's, and those of trusted authorities.

The signer's key is in a file, or is held by an external signing command. The default is the self-issued trial
certificate that `facechain certificate new` saves in the data directory, or else the one that the node's
settings name.
"""

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import wraps
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from facechain.cli.errors import UsageError
from facechain.consensus.base.steps import Command, Step
from facechain.system.command_lines import split_words
from facechain.system.data_dir import CHAIN_FILE, KEY_FILE, ROOT_FILE, DataDir

from .options import ListOption, add_options, bundle_options, file_option, list_option

if TYPE_CHECKING:
    from facechain.media.marks.manifest_builder import Origin
    from facechain.media.marks.marker import Marker, MarkOptions
    from facechain.media.marks.trial_certificates import TrialChain
    from facechain.media.watermark.interface import Watermarks


@dataclass(frozen=True, slots=True, kw_only=True)
class MarkSigner:
    """The values of the options that choose how C2PA manifests are signed and time-stamped."""

    certificate: Path | None
    certificate_key: Path | None
    sign_command: str | None
    time_stamp: str | None


def mark_signer_options(command: Callable[..., object]) -> Callable[..., object]:
    """Add the options for signing C2PA manifests: certificate, key or signing command, and time stamp server.

    The command receives their values together, as `mark_signer: MarkSigner`.
    """
    return add_options(
        bundle_options("mark_signer", MarkSigner)(command),
        file_option(
            "--certificate",
            exists=True,
            help="PEM certificate chain, starting with the signer's certificate.  [default: the one from "
            "'certificate new']",
        ),
        file_option("--certificate-key", exists=True, help="The certificate's private key, in PEM format."),
        click.option(
            "--sign-command",
            metavar="COMMAND",
            help="Sign with this program instead of a key file. It must read the data from standard input and "
            "write the signature to standard output.",
        ),
        list_option(
            "--time-stamp",
            separator=" ",
            metavar="URL",
            help="URL of an RFC 3161 authority that timestamps each manifest. Repeat the option to add fallbacks, "
            "which are tried in order.  [default: no timestamp]",
        ),
    )


@contextmanager
def open_marker(
    options: MarkSigner,
    origin: Origin,
    data_dir: DataDir,
    watermarks: Watermarks | None = None,
    marking: MarkOptions | None = None,
) -> Iterator[Marker]:
    """Yield a `Marker`, which adds signed C2PA manifests to images, using the certificate that `options` names.

    It also embeds watermarks if `watermarks` is given.

    Raises:
        CertificateError: the certificate or its key cannot be used for signing.
    """
    from facechain.media.marks import marker_from_certificate
    from facechain.media.marks.signatures.certificate_files import FILE_BYTES_MAX
    from facechain.node.keys.owner_only_files import read_private_file

    chain, key_file, read_key = _moved_files(options, data_dir) or (
        *_files(options, data_dir),
        read_private_file,
    )
    try:
        command = split_words(options.sign_command or "")
    except ValueError as error:
        raise UsageError(
            f"cannot split --sign-command into arguments: {error}", advice="check its quoting"
        ) from error
    with marker_from_certificate.open_marker(
        chain,
        key_file,
        sign_command=command,
        time_stamp_url=options.time_stamp,
        origin=origin,
        watermarks=watermarks,
        options=marking,
        read_key_file=lambda path: read_key(path, max_bytes=FILE_BYTES_MAX),
    ) as marker:
        yield marker


def write_trial_certificate(data_dir: DataDir, made: TrialChain) -> None:
    """Save a self-issued certificate for trying out C2PA signing, with its key, in the data directory.

    Commands then sign with that certificate unless another is named.
    """
    from facechain.node.keys.owner_only_files import create_private_file, make_private_directory

    make_private_directory(data_dir.certificate)
    for file, content in ((KEY_FILE, made.key), (ROOT_FILE, made.root), (CHAIN_FILE, made.certificates)):
        create_private_file(data_dir.certificate / file, content)


def _moved_files(options: MarkSigner, data_dir: DataDir) -> tuple[Path, Path, Callable[..., bytes]] | None:
    """Return the certificate chain and the key that config.toml names, and the function that reads that key.

    The settings apply only if neither the options nor the data directory provide a certificate with its key. A
    `mark_sign_command` is never run from there.
    """
    from facechain.node.settings.configured_files import ConfiguredFiles

    usual_chain, usual_key = data_dir.certificate / CHAIN_FILE, data_dir.certificate / KEY_FILE
    is_chosen = options.certificate or options.certificate_key or options.sign_command is not None
    if is_chosen or (usual_chain.exists() and usual_key.exists()):
        return None
    if (files := ConfiguredFiles.of(data_dir)) is None:
        return None
    chain, key = (
        files.path("mark_certificate") or usual_chain,
        files.path("mark_certificate_key") or usual_key,
    )
    try:
        for path in (chain, key):
            files.read(path, max_bytes=1)
    except OSError:
        return None
    return chain, key, files.read_private


def _files(options: MarkSigner, data_dir: DataDir) -> tuple[Path, Path | None]:
    """Return the paths of the certificate chain and of its key. The key is None if --sign-command is used."""
    if options.sign_command is not None and options.certificate_key is not None:
        raise UsageError("use either --certificate-key or --sign-command, not both")
    if options.certificate is not None:
        if options.sign_command is None and options.certificate_key is None:
            raise UsageError(
                "--certificate also needs a signing key", advice="pass --certificate-key or --sign-command"
            )
        return options.certificate, options.certificate_key
    folder = data_dir.certificate
    if options.sign_command is not None or options.certificate_key is not None:
        raise UsageError(
            "a signing key cannot be used without its certificate chain",
            advice="pass the chain with --certificate",
        )
    if not (folder / CHAIN_FILE).exists():
        raise UsageError(
            "there is no certificate for signing Content Credentials",
            advice=(
                Step(
                    "pass --certificate and its key, or create a trial certificate with ",
                    Command("facechain certificate new NAME"),
                )
            ),
        )
    return folder / CHAIN_FILE, folder / KEY_FILE


def trust_lists_option(command: Callable[..., object]) -> Callable[..., object]:
    """Add the options that name the certificate authorities trusted for C2PA manifests.

    `--trust` is for signatures, and `--tsa-trust` for time stamps. The command receives both as `trust_lists:
    TrustLists`. It must also have `--data-dir`, because the defaults come from the data directory's settings.
    """

    @wraps(command)
    def run(*, trust: tuple[Path, ...], tsa_trust: tuple[Path, ...], **given: Any) -> object:
        from facechain.media.marks.facts.trust_lists import load_trust_lists
        from facechain.node.settings.config import trust_list_files

        signers, time_stamps = trust_list_files(given["data_dir"], os.environ)
        return command(**given, trust_lists=load_trust_lists(trust or signers, tsa_trust or time_stamps))

    with_time_stamps = file_option(
        "--tsa-trust",
        cls=ListOption,
        exists=True,
        metavar="FILE",
        help="PEM certificates of the authorities that you trust for timestamps only. Repeatable.  [default: the "
        "c2pa_tsa_trust setting]",
    )(run)
    return file_option(
        "--trust",
        cls=ListOption,
        exists=True,
        metavar="FILE",
        help="PEM certificates of the authorities whose signers you trust. Repeatable.  [default: the c2pa_trust "
        "setting]",
    )(with_time_stamps)
