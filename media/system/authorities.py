"""Chooses the certificate authorities that an HTTPS client trusts."""

from __future__ import annotations

import os
import platform
import ssl


def client_context() -> ssl.SSLContext:
    """Return a context that trusts the system's authorities, or those in SSL_CERT_FILE and SSL_CERT_DIR.

    On Linux, OpenSSL's files are the system's store. macOS and Windows have their own, which truststore asks.
    """
    is_chosen = os.environ.get("SSL_CERT_FILE") or os.environ.get("SSL_CERT_DIR")
    if is_chosen or platform.system() not in {"Darwin", "Windows"}:
        return ssl.create_default_context()
    import truststore

    context = truststore.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_default_certs()  # those that came with Python count too
    return context
