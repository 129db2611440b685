"""Reads manifests with the official C2PA library, configured so that it makes no network requests.

Remote manifests, certificate status (OCSP) and identities that an image refers to are never fetched.
"""

import io
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Final

from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.exit_codes import GOT_CHARACTERS_MAX
from facechain.media.errors import MarkError
from facechain.media.formats.identification import (
    AVIF,
    GIF,
    HEIC,
    JPEG,
    PNG,
    TIFF,
    WEBP,
    describe_non_image,
    format_of,
)

READABLE: Final = (PNG, JPEG, WEBP, TIFF, AVIF, HEIC, GIF)
"""The image formats from which the C2PA library can read a manifest."""

UNRESOLVABLE_HOST: Final = "nowhere.invalid"
"""A host name that never resolves (RFC 6761, section 6.4).

Making it the C2PA library's only allowed host keeps the library off the network.
"""

_REMOTE: Final = "Remote: "
"""The prefix of the C2PA library's error for an image that only links to a remote manifest."""


@dataclass(frozen=True, slots=True, kw_only=True)
class C2paStore:
    """The C2PA manifests (signed records of origin) in one image, as the C2PA library reports them.

    If the image only links to a manifest on the web, this holds the link instead.
    """

    content: dict[str, Any]
    """The C2PA library's JSON report on the image's manifests. Empty if the image only links to a manifest on the web."""
    elsewhere: str | None = None
    """The URL of the remote manifest, if the image has only a link."""

    @property
    def active(self) -> dict[str, Any]:
        """The newest manifest, which is the one that describes the image."""
        result: dict[str, Any] = self.content.get("manifests", {}).get(
            self.content.get("active_manifest"), {}
        )
        return result

    def says(self, label: str) -> Iterator[dict[str, Any]]:
        """Yield the content of each entry ("assertion") of the newest C2PA manifest whose label starts with `label`.

        Matching the prefix also finds versioned labels, such as `c2pa.actions.v2` for `c2pa.actions`.
        """
        for item in self.active.get("assertions") or ():
            if str(item.get("label")).startswith(label) and isinstance(item.get("data"), dict):
                yield item["data"]

    @property
    def problems(self) -> tuple[str, ...]:
        """The failure codes that the C2PA library reported."""
        return tuple(str(item.get("code")) for item in self.content.get("validation_status") or ())

    @property
    def own_faults(self) -> tuple[str, ...]:
        """The failure codes of the newest manifest, except those for an unknown signer and for earlier manifests."""
        results = self.content.get("validation_results", {}).get("activeManifest", {})
        codes = (str(item.get("code")) for item in results.get("failure", ()))
        return tuple(
            code for code in codes if not code.startswith(("signingCredential.untrusted", "ingredient."))
        )

    @property
    def state(self) -> str:
        """The C2PA library's verdict on the image's manifest.

        It is `trusted`, `valid` (intact, but by an unknown signer), `invalid`, or `elsewhere` (the image only
        links to a manifest on the web).
        """
        return (
            "elsewhere" if not self.content else str(self.content.get("validation_state", "invalid")).lower()
        )


def open_context(*, roots: bytes = b"") -> Any:
    """Return the settings object with which the C2PA library reads and signs manifests.

    The library trusts the certificate authorities in `roots` (PEM), and accepts every extended key usage that
    C2PA allows a signer. It may contact no host. It does not verify what it signs, because facechain has it sign
    only drafts.
    """
    import c2pa

    from .certificates import PURPOSES

    settings: dict[str, Any] = {
        "verify": {"remote_manifest_fetch": False, "ocsp_fetch": False, "verify_after_sign": False},
        "trust": {"trust_config": "\n".join(sorted(purpose.dotted_string for purpose in PURPOSES))},
        "core": {"allowed_network_hosts": [UNRESOLVABLE_HOST], "decode_identity_assertions": False},
        "builder": {"thumbnail": {"enabled": False}},
    }
    if roots:
        settings["trust"]["trust_anchors"] = roots.decode()
    return c2pa.Context.from_dict(settings)


def read_store(data: bytes, context: Any) -> C2paStore | None:
    """Read all C2PA manifests in the image file `data`, or return None if it has none.

    `context` has the C2PA library's settings, from `open_context`.

    Raises:
        MarkError: the file is not a supported image, or its manifest is too damaged to read.
    """
    result = format_of(data)
    if result not in READABLE:
        raise MarkError(
            f"the file is {describe_non_image(data) if result is None else result.name}, "
            f"but manifests can only be read from {', '.join(item.name for item in READABLE)}"
        )
    return _read(result.media_type, data, context)


def read_bare_store(store: bytes, context: Any) -> C2paStore:
    """Read C2PA manifests from their raw bytes, without the image that they were embedded in.

    Raise MarkError if they are too damaged to read.
    """
    result = _read("application/c2pa", store, context)
    if result is None:
        raise MarkError("the manifest store is empty")
    return result


def _read(media_type: str, data: bytes, context: Any) -> C2paStore | None:
    import c2pa

    try:
        with c2pa.Reader(media_type, io.BytesIO(data), context=context) as reader:
            return C2paStore(content=parse_json(reader.json()))
    except c2pa.C2paError.ManifestNotFound:
        return None
    except c2pa.C2paError as error:
        if str(error).startswith(_REMOTE):
            return C2paStore(content={}, elsewhere=str(error).rpartition(" ")[2])
        raise MarkError(f"the image's manifest is damaged: {str(error)[:GOT_CHARACTERS_MAX]}") from error
