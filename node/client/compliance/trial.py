"""What shows that a set-up is only a trial: a certificate of one's own making, or an address that the public cannot reach.

Both are judged by their text. No name is resolved and no server is asked.
"""

from __future__ import annotations

from contextlib import suppress
from ipaddress import IPv6Address, ip_address
from typing import Final
from urllib.parse import urlsplit

from cryptography import x509

LOCAL_DOMAINS: Final = (".localhost", ".local", ".internal", ".home.arpa", ".lan", ".test", ".svc")
"""Endings of names that are not in the public DNS."""

REVOCATION_EXTENSIONS: Final = frozenset(
    {x509.AuthorityInformationAccess.oid, x509.CRLDistributionPoints.oid}
)


def is_self_made(certificate: x509.Certificate) -> bool:
    """Tell whether a signer's certificate names no OCSP responder or revocation list, as those of public authorities do."""
    try:
        return REVOCATION_EXTENSIONS.isdisjoint(extension.oid for extension in certificate.extensions)
    except (ValueError, x509.DuplicateExtension, x509.UnsupportedGeneralNameType):
        return True


def is_local_address(url: str) -> bool:
    """Tell whether a URL names this machine, a private network, or a host without a public domain."""
    host = (urlsplit(url).hostname or "").rstrip(".")
    with suppress(ValueError):
        address = ip_address(host)
        mapped = address.ipv4_mapped if isinstance(address, IPv6Address) else None
        return not (mapped or address).is_global
    return "." not in host or host.endswith(LOCAL_DOMAINS)
