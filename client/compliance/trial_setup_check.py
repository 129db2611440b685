"""Recognises signs that an installation is only a trial, and not meant for production.

The signs are a self-made certificate, and a node address that the public cannot reach. Both checks are
offline: no name is resolved and no server is contacted.
"""

from contextlib import suppress
from ipaddress import IPv6Address, ip_address
from typing import Final
from urllib.parse import urlsplit

from cryptography import x509

LOCAL_DOMAINS: Final = (".localhost", ".local", ".internal", ".home.arpa", ".lan", ".test", ".svc")
"""Domain suffixes that are not in the public DNS."""

REVOCATION_EXTENSIONS: Final = frozenset(
    {x509.AuthorityInformationAccess.oid, x509.CRLDistributionPoints.oid}
)


def is_self_made(certificate: x509.Certificate) -> bool:
    """Return whether a certificate seems self-made rather than issued by a public authority.

    Public authorities say where to check for revocation (an OCSP responder or a revocation list). A
    certificate that names neither is taken to be self-made.
    """
    try:
        return REVOCATION_EXTENSIONS.isdisjoint(extension.oid for extension in certificate.extensions)
    except ValueError, x509.DuplicateExtension, x509.UnsupportedGeneralNameType:
        return True


def is_local_address(url: str) -> bool:
    """Return whether a URL names this machine, a private network, or a host without a public domain."""
    host = (urlsplit(url).hostname or "").rstrip(".")
    with suppress(ValueError):
        address = ip_address(host)
        mapped = address.ipv4_mapped if isinstance(address, IPv6Address) else None
        return not (mapped or address).is_global
    return "." not in host or host.endswith(LOCAL_DOMAINS)
