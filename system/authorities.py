"""Chooses the certificate authorities that an HTTPS client trusts."""

import os
import platform
import ssl


def client_context() -> ssl.SSLContext:
    """Return a TLS context that trusts the system's certificate authorities.

    If SSL_CERT_FILE or SSL_CERT_DIR is set, it trusts the authorities found there instead. On Linux, OpenSSL
    reads the system's certificates itself. macOS and Windows have their own certificate stores, which are
    accessed through the package `truststore`.
    """
    is_chosen = os.environ.get("SSL_CERT_FILE") or os.environ.get("SSL_CERT_DIR")
    if is_chosen or platform.system() not in {"Darwin", "Windows"}:
        return ssl.create_default_context()
    import truststore

    context = truststore.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_default_certs()  # those that came with Python count too
    return context
