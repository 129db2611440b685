"""Recognises the files that facechain writes as secret, so that none is published by mistake.

A file is known by its content, so renaming or moving it changes nothing, and a user's file of the same name passes.
A few have no format of their own, or may be stored without it. They are known by their form together with their
place, or with the record of their folder, or by comparison with the data directory.
`attachment_contents` unpacks archives for this check, and finds private keys.

Source: ``docs/formats.md``, section "Secret files".
"""

import os
import posixpath
import re
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from facechain.consensus.audit.privacy_claims import DescribedStage, public_data_name, reveals_digest
from facechain.consensus.audit.publishable_digests import digests_of_other_faces
from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.hashing import sha256
from facechain.consensus.statement import seed_commitment
from facechain.media.files.file_origin import SAMPLES_FILE, SAMPLES_HEIGHT, SHEET, is_sheet, png_size
from facechain.media.files.file_origin import START_BYTES as START_BYTES  # noqa: PLC0414 - part of this check
from facechain.media.privacy.known_images import FORMER_SCHEMA, SCHEMA

from .seed_text import seed_of_text

SECRET_START: Final = b"facechain-secret-1\n"
"""Precedes the random bytes of a key or salt. It counts as part of the secret, so every release reads such a file."""
SAVED_KEY_SUFFIX: Final = ".saved-key"
"""Follows the `fingerprint` of a content key in the name of an empty file in `seeds/`."""

_SECRET: Final = "a secret key or salt"  # noqa: S105
_SEED: Final = "the seed of a private batch"
_CONTENT_KEY: Final = "the key of an encrypted batch"
_TOKEN: Final = "an API token"  # noqa: S105
_NAMES: Final = "the table of names that a private batch omits"
_STATE: Final = "the state of a training run without privacy, which can reveal who was in the training data"
_PLAIN_DIGEST: Final = (
    "an older record of a private run's evaluation, which, like that run's evaluation.json, "
    "lets someone confirm that an image was used for training"
)

_JSON: Final = rb"(?:\xef\xbb\xbf)?\s*+\{"
_PICKLE: Final = rb"\x80\x02\}q\x00\(?X.\0\0\0"
_NO_PRIVACY: Final = rb'config(?!.*"unit": "(?:image|identity)")'
_BATCH: Final = _JSON + rb'(?=[^{]*"format": ?"facechain-batch-\d+")'
_STAGES: Final = re.compile(_JSON + rb'\s*"format": ?"facechain-stages-\d+"')
_MEASURED: Final = re.compile(rb'"stage_type": ?"(?:evaluation|privacy)"')
_FORMATS: Final = (
    (re.escape(SECRET_START), _SECRET),
    (rb"facechain-(?:training-images|real-faces)-\d+\n", "the list of a run's training images"),
    (rb"facechain-weak-for-people-\d+\n", "a private run's note on its training data"),
    (
        rb"SQLite format 3\0.{52}(?:%b|%b)" % (SCHEMA.application_id, FORMER_SCHEMA.application_id),
        "a data directory's memory of images, which reveals who was in a training set",
    ),
    (rb"SQLite format 3\0.{52}FCBI", "the index of an outbox, which lists the images of private batches"),
    (
        rb"\x93NUMPY.{,200}" + "facechain-portrait-labels-".encode("utf-32-le"),
        "a table of the names and labels of real faces",
    ),
    (_PICKLE + _NO_PRIVACY + rb'(?=.*"preset": )(?=.*"latent_dimension": )', _STATE),
    (_PICKLE + rb"config.*\0step.{,20}\0inherited_images", _STATE),
    (_PICKLE + rb"plan(?=.*\0probe_steps)(?=.*\0data_digest)", _STATE),
    (
        _JSON + rb'(?=.*"digest": ?"[0-9a-f]{64}")(?=.*"heldout_share":)(?=.*"resizer":)',
        "a run's record of its training data, which lets someone confirm that an image was used for training",
    ),
    (
        _JSON + rb'[^{]*"format": ?"facechain-training-data-\d+"',
        "a run's record of where its training data is, which also lets someone confirm that an image was used for training",
    ),
    (_BATCH + rb'(?=[^{]*"public": ?false)', "the batch.json of a private batch"),
    *(
        (_JSON + rb'[^{]*"format": ?"facechain-%b-\d+"' % name, what)
        for name, what in (
            (b"(?:decisions|review-state)", "part of a review, which describes the original photographs"),
            (b"token", _TOKEN),
            (b"signer", "a signing key file"),
            (b"backup", "part of a node's backup, all of which is secret"),
        )
    ),
)
_FORMAT: Final = re.compile(b"|".join(b"(%b)" % pattern for pattern, _ in _FORMATS), re.DOTALL)

_HEX_LINE: Final = re.compile(rb"[0-9a-f]{64}\r?\n?\Z")
_RAW_SECRET: Final = re.compile(rb"(?=.{,31}[^\s -~]).{32}\Z", re.DOTALL)
_NAMES_TABLE: Final = re.compile(rb'\{"file_name": "images/\d+\.png", "source": ')
_BY_PLACE: Final = (
    (_HEX_LINE, re.compile(r"(^|/)(api|admin|signing)-token\Z"), _TOKEN),
    (_RAW_SECRET, re.compile(r"(^|/)seeds/labels\.secret\Z"), _SECRET),
    (_NAMES_TABLE, re.compile(r"-[0-9a-f]{16}\.jsonl\Z"), _NAMES),
)
_IN_DATA_DIR: Final = {
    "seeds/*.secret": _SECRET,
    "*-token": _TOKEN,
    "tokens/*.json": _TOKEN,
    "names/*": _NAMES,
}
_HEX: Final = re.compile(rb"(?<![0-9a-fA-F])[0-9a-fA-F]{64}(?![0-9a-fA-F])")
_HEX_AS_ZEROS: Final = bytes.maketrans(b"123456789abcdefABCDEF", b"0" * 21)
_ANY_HEX: Final = b"0" * 64
"""A large file without this, once it is translated, need not be searched with the slower `_HEX`."""
_TYPED_SEED: Final = re.compile(rb"""seed["']?\s*+[=: ]\s*+(["'])?((?(1)[^"'\n]|[^\s"',)]){20,200})""")
"""Matches the value of `--seed` or `seed=`, if it is long enough to be random. A short one is no secret."""
_TOKEN_BYTES_MIN: Final = 16
_RECORDS: Final = {
    _SECRET: re.compile(
        _JSON + rb'.*(?:"noise_multiplier": [^{}]*"unit": "i|"salted commitment")', re.DOTALL
    ),
    SHEET: re.compile(_JSON + rb'.*(?:"facechain-anonymizer-\d+"|"painter_steps":)', re.DOTALL),
}
"""Matches the records of a private run and of an anonymiser's run, by the secret that their folder holds."""
_RECORD_NAMES: Final = frozenset({"config.json", "stage.json", "model.json", "training.json"})


def fingerprint(content: bytes) -> str:
    """Return a hash by which a copy of a secret file is found, even if an editor has changed its last line break."""
    return sha256(SECRET_START + content[:START_BYTES].rstrip()).hex()


class OwnSecrets:
    """The secrets of a data directory whose copies only a comparison can find."""

    def __init__(
        self, data_dir: Path, has_private_seed: Callable[[Iterable[bytes]], bool], tokens: Iterable[str] = ()
    ) -> None:
        """Collect the secrets in `data_dir`. `tokens` are those that its settings keep in other places."""
        self._has_private_seed, self._tokens = has_private_seed, {token.encode() for token in tokens}
        self._known = {path.stem: _CONTENT_KEY for path in data_dir.glob(f"seeds/*{SAVED_KEY_SUFFIX}")}
        self._known |= {fingerprint(token): _TOKEN for token in self._tokens}
        self._token_hashes = set[bytes]()
        for pattern, what in _IN_DATA_DIR.items():
            for path in data_dir.glob(pattern):
                with suppress(OSError), path.open("rb") as file:
                    self._known[fingerprint(content := file.read(START_BYTES))] = what
                    if what == _TOKEN and path.suffix == ".json":  # a named token's file has only its hash
                        self._token_hashes.update(_HEX.findall(content))
                    elif what == _TOKEN:
                        self._tokens.add(content.strip())
        self._known.pop(fingerprint(b""), None)

    def identify(self, start: bytes) -> str | None:
        """Return which secret the file with this start is, or None."""
        return self._known.get(fingerprint(start))

    def within(self, text: bytes) -> str | None:
        """Return which secret a piece of a file contains, as a script may, or None."""
        if any(len(token) >= _TOKEN_BYTES_MIN and token in text for token in self._tokens):
            return _TOKEN
        words = set(_HEX.findall(text)) if _ANY_HEX in text.translate(_HEX_AS_ZEROS) else set()
        if self._token_hashes and any(sha256(word).hex().encode() in self._token_hashes for word in words):
            return _TOKEN
        values = [bytes.fromhex(word.decode()) for word in words]
        if _CONTENT_KEY in self._known.values() and not self._known.keys().isdisjoint(
            map(fingerprint, values)
        ):
            return _CONTENT_KEY
        typed = (os.fsdecode(found[2]) for found in _TYPED_SEED.finditer(text))
        seeds = [*values, *map(seed_of_text, typed)]
        return _SEED if seeds and self._has_private_seed(seeds) else None


class SecretSearch:
    """Checks the files of one folder or archive, in any order."""

    def __init__(self, own: OwnSecrets | None = None) -> None:
        self.own = own
        self._records: set[tuple[str, str]] = set()
        self._suspects: dict[tuple[str, str], str] = {}

    def why_secret(
        self, name: str, start: bytes, read_all: Callable[[], bytes], *, is_packed: bool = False
    ) -> str | None:
        """Return why a file must not be published, with the next step, or None. `start` has its first `START_BYTES`.

        The reason for a file that `is_packed` in an archive speaks of that archive.
        """
        what = _by_content(name, start, read_all)
        if what is None and self.own is not None:
            what = self.own.identify(start)
        if what is not None:
            return refusal(what, is_packed=is_packed)
        folder, base = posixpath.split(name)
        if (suspicion := _suspicion(folder, base, start)) is not None:
            self._suspects[suspicion] = name
            return refusal(suspicion[1], is_packed=is_packed) if suspicion in self._records else None
        for held, record in _RECORDS.items() if base in _RECORD_NAMES else ():
            if record.match(start) and (folder, held) not in self._records:
                self._records.add((folder, held))
                if suspect := self._suspects.get((folder, held)):
                    return f"it shows that {suspect} is {held}; move that file out of the folder"
        return None


def refusal(what: str, *, is_packed: bool = False) -> str:
    """Return the reason for refusing a file that is `what`, with the next step."""
    return f"it {'contains' if is_packed else 'is'} {what}; move it out of the folder"


def revealed_digests(data: bytes) -> set[str]:
    """Return a stage file's plain digests of faces on which a public generator was only evaluated."""
    return digests_of_other_faces(_stages_in(data)) if _STAGES.match(data) else set()


def has_private_measurements(data: bytes) -> bool:
    """Return whether a file is the stage file of a private run's evaluation or privacy report."""
    if not _STAGES.match(data) or not _MEASURED.search(data):
        return False
    return public_data_name(_stages_in(data)) is not None


def _by_content(name: str, start: bytes, read_all: Callable[[], bytes]) -> str | None:
    if (found := _FORMAT.match(start)) is not None and found.lastindex:
        return _FORMATS[found.lastindex - 1][1]
    if _STAGES.match(start):
        return _PLAIN_DIGEST if reveals_digest(_stages_in(read_all())) else None
    if is_sheet(start, read_all):
        return SHEET
    if _HEX_LINE.match(start) and seed_commitment(bytes.fromhex(start.decode())).hex() in name:
        return _SEED
    return next((what for form, place, what in _BY_PLACE if form.match(start) and place.search(name)), None)


def _stages_in(data: bytes) -> list[DescribedStage]:
    with suppress(KeyError, TypeError, ValueError, RecursionError):
        return [DescribedStage.of(stage) for stage in parse_json(data)["stages"]]
    return []


def _suspicion(folder: str, base: str, start: bytes) -> tuple[str, str] | None:
    """Return the folder whose record would show that a file is secret, and what the file would then be."""
    if _RAW_SECRET.match(start):
        return posixpath.dirname(folder), _SECRET
    if base == SAMPLES_FILE and png_size(start)[1] == SAMPLES_HEIGHT:
        return folder, SHEET
    return None
