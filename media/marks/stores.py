"""Manifests as C2PA's own library reads them, without a network.

Owns the library's settings: whatever a picture names, be it a manifest elsewhere, a certificate's status or an
identity, is never fetched.
"""

from __future__ import annotations

import io
import json
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Final
from urllib.parse import urlsplit

from ..errors import MarkError
from ..files.formats import AVIF, GIF, HEIC, JPEG, PNG, TIFF, WEBP, describe_bytes, format_of

READABLE: Final = (PNG, JPEG, WEBP, TIFF, AVIF, HEIC, GIF)
"""Pictures that may hold a manifest."""

NOWHERE: Final = "nowhere.invalid"
"""The only host that may be asked; there is none of this name (RFC 6761, section 6.4)."""

_REMOTE: Final = "Remote: "
"""How the library's error begins when the manifest lies elsewhere."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Store:
    """What a picture holds: manifests, or the word that there is one elsewhere."""

    content: dict[str, Any]
    """As the library describes it; empty when the manifest lies elsewhere."""
    elsewhere: str | None = None
    """The address that the picture names."""

    @property
    def active(self) -> dict[str, Any]:
        """The newest manifest, which speaks for the picture."""
        found: dict[str, Any] = self.content.get("manifests", {}).get(self.content.get("active_manifest"), {})
        return found

    def says(self, label: str) -> Iterator[dict[str, Any]]:
        """Yield what the active manifest's assertions of a kind say; later versions of a kind have an ending."""
        for item in self.active.get("assertions") or ():
            if str(item.get("label")).startswith(label) and isinstance(item.get("data"), dict):
                yield item["data"]

    @property
    def problems(self) -> tuple[str, ...]:
        """C2PA's codes of what does not hold."""
        return tuple(str(item.get("code")) for item in self.content.get("validation_status") or ())

    @property
    def state(self) -> str:
        """`trusted`; `valid` by an unknown signer; `invalid`; or `elsewhere`."""
        return (
            "elsewhere" if not self.content else str(self.content.get("validation_state", "invalid")).lower()
        )


def open_context(*, roots: bytes = b"", time_stamp_url: str | None = None) -> Any:
    """Return the library's settings; `roots` are certificates, in PEM, of authorities to trust."""
    import c2pa

    host = NOWHERE
    if time_stamp_url is not None:
        parts = urlsplit(time_stamp_url)
        host = f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}"
    settings: dict[str, Any] = {
        "verify": {"remote_manifest_fetch": False, "ocsp_fetch": False},
        "core": {"allowed_network_hosts": [host], "decode_identity_assertions": False},
        "builder": {"thumbnail": {"enabled": False}},
    }
    if roots:
        settings["trust"] = {"trust_anchors": roots.decode()}
    return c2pa.Context.from_dict(settings)


def read_store(data: bytes, context: Any) -> Store | None:
    """Return what a picture holds, None when it holds no manifest.

    Raises:
        MarkError: the bytes are no picture, or the manifest is damaged beyond reading.
    """
    found = format_of(data)
    if found not in READABLE:
        raise MarkError(
            "the file",
            expected=f"one of {', '.join(item.name for item in READABLE)}",
            got=describe_bytes(data) if found is None else found.name,
        )
    return _read(found.media_type, data, context)


def read_bare_store(store: bytes, context: Any) -> Store:
    """Return what a manifest store without its image holds; MarkError when it is damaged beyond reading."""
    found = _read("application/c2pa", store, context)
    if found is None:
        raise MarkError("the manifest store is empty")
    return found


def _read(media_type: str, data: bytes, context: Any) -> Store | None:
    import c2pa

    try:
        with c2pa.Reader(media_type, io.BytesIO(data), context=context) as reader:
            return Store(content=json.loads(reader.json()))
    except c2pa.C2paError.ManifestNotFound:
        return None
    except c2pa.C2paError as error:
        if str(error).startswith(_REMOTE):
            return Store(content={}, elsewhere=str(error).rpartition(" ")[2])
        raise MarkError("the image's manifest is damaged", got=str(error)) from error
