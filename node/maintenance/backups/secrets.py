"""Decides which secrets a default backup includes, and names those that it lacks.

A key with a passphrase is of no use to somebody who finds the backup, so it is always copied. Any other secret
is copied only on request.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from facechain.consensus.base.exit_codes import ReportedError
from facechain.consensus.base.steps import Step
from facechain.media.privacy.known_images import KnownImages
from facechain.node.keys.keystore import SUFFIX, inspect_key_file
from facechain.node.keys.node_key import NODE_KEY_FILE
from facechain.node.repair_advice import Notice, command_in
from facechain.node.wire.tls import CERTIFICATE_FILE
from facechain.system.data_dir import KEY_FILE, DataDir

from .non_store_files import KNOWN_IMAGES, SECRET_ITEMS, files_in, has_files


def protected_files(layout: DataDir) -> frozenset[Path]:
    """Return the key files that have a passphrase, and the certificates of such a key."""
    found = set()
    for path in layout.keys.glob(f"*{SUFFIX}"):
        with suppress(ReportedError, OSError):
            if inspect_key_file(path).encrypted:
                found.add(path)
    with suppress(OSError):
        if b"BEGIN ENCRYPTED PRIVATE KEY" in (key := layout.certificate / KEY_FILE).read_bytes():
            found.add(key)
            found.update(path for path in key.parent.glob("*.pem") if b"PRIVATE KEY" not in path.read_bytes())
    return frozenset(found)


def secrets_missing_from(backup: Path, layout: DataDir) -> list[str]:
    """Return the names of the keys and the other secrets of a data directory that its backup lacks."""
    return sorted(name for name in _secret_names(layout) if not (backup / name).exists())


def _secret_names(layout: DataDir) -> Iterator[str]:
    for name in {item.name for item in SECRET_ITEMS} - {layout.keys.name, CERTIFICATE_FILE}:
        if has_files(layout.root / name):
            yield name
    yield from (path.relative_to(layout.root).as_posix() for path in files_in(layout.keys))
    with suppress(OSError, ReportedError):  # `doctor` reports that, and this backup does not need the file
        if KnownImages(layout.root).protects_people():
            yield KNOWN_IMAGES


def warn_of_backup(missing: Sequence[str]) -> list[str]:
    """Return a warning if a backup lacks secrets other than the node key, which a node can replace."""
    if not set(missing) - {NODE_KEY_FILE}:
        return []
    found = f"this backup lacks the secrets that have no passphrase: {', '.join(missing)}"
    return [Notice(found, "to include them, make a backup with --with-keys, and keep it secret")]


def warn_of_restore(layout: DataDir, left_out: Iterable[str] | None) -> list[str]:
    """Return a warning if a restored data directory lacks secrets. Older backups don't say what they `left_out`."""
    if left_out is None:
        missing = [] if has_files(layout.keys) else ["any keys and seeds that the node had"]
    else:
        missing = [name for name in left_out if not (layout.root / name).exists()]
    if not missing:
        return []
    found = f"the backup was made without --with-keys, so {layout.root} lacks {', '.join(missing)}"
    if missing == [NODE_KEY_FILE]:
        return [
            Notice(found, "the node creates a new key when it starts; tell any peers that name the old one")
        ]
    if set(missing) <= {NODE_KEY_FILE, KNOWN_IMAGES}:
        advice_text = "so that real faces are refused here too, run `crop`, `anonymize` and `generate` again with your photographs and runs"
        return [Notice(found, advice_text)]
    restore = command_in(layout.root, "key", "import", "NAME", "FILE")
    advice = Step(
        "restore a backup that was made with --with-keys, or import a copy of each key with ", restore
    )
    return [Notice(found, advice)]
