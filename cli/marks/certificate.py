"""`facechain certificate` creates trial certificates, and checks whether a certificate can sign C2PA manifests."""

from pathlib import Path

import click

from facechain.cli.common.certificate_options import write_trial_certificate
from facechain.cli.common.options import data_dir_option, examples, json_option
from facechain.cli.common.output import emit, facts, say, say_warning
from facechain.cli.common.path_types import PathType
from facechain.media.marks.signatures.certificate_files import read_pem
from facechain.system.data_dir import CHAIN_FILE, ROOT_FILE, DataDir


@click.group()
def certificate() -> None:
    """Create and check certificates for Content Credentials.

    Content Credentials identify the owner of the certificate that signed them. Software that reads them trusts the
    signer only if it knows the authority that issued the certificate.
    """


@certificate.command(epilog=examples('facechain certificate new "Example GmbH"'))
@click.argument("name")
@click.option(
    "--days", type=click.IntRange(1, 3_650), default=365, help="Number of days the certificate is valid for."
)
@data_dir_option
@json_option
def new(*, name: str, days: int, data_dir: DataDir, as_json: bool) -> None:
    """Create a trial certificate for the organisation NAME.

    The certificate signs the Content Credentials (C2PA manifests) of your images. Other people's software
    will report the credentials as valid, but their signer as unknown. For real use, get a certificate from an authority
    on the C2PA trust list.
    """
    from facechain.media.marks.trial_certificates import make_trial_chain

    folder = data_dir.certificate
    if (folder / CHAIN_FILE).exists():
        raise FileExistsError(17, "a certificate already exists", str(folder / CHAIN_FILE))
    try:
        trial_chain = make_trial_chain(name, days=days)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="NAME") from error
    write_trial_certificate(data_dir, trial_chain)
    content = {"certificate": str(folder / CHAIN_FILE), "root": str(folder / ROOT_FILE)}
    emit(content, as_json=as_json, lines=facts(content.items()))
    say(
        "the signer is reported as unknown unless this root certificate is trusted, as in: facechain read --trust "
        f"{folder / ROOT_FILE}"
    )


@certificate.command(epilog=examples("facechain certificate check chain.pem"))
@click.argument("file", type=PathType(exists=True, dir_okay=False))
@json_option
def check(*, file: Path, as_json: bool) -> None:
    """Check whether the certificates in FILE can sign manifests, and list what is missing."""
    from facechain.media.marks.certificates import name_of, read_certificates

    certificates = read_certificates(read_pem(file), str(file))
    content = {
        "signer": certificates.name,
        "issuers": [name_of(item) for item in certificates.chain[1:]],
        "algorithm": certificates.algorithm,
        "valid_until": certificates.own.not_valid_after_utc.isoformat(),
    }
    shown = {**content, "issuers": ", ".join(content["issuers"]) or "not in the file"}
    emit(
        content | {"warnings": list(certificates.warnings)},
        as_json=as_json,
        lines=facts((name.replace("_", " "), text) for name, text in shown.items()),
    )
    for text in certificates.warnings:
        say_warning(text)
