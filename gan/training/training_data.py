"""Reads what is known about the data on which a generator was trained, and how it may be named in public.

The run's own files and the generator's stage records both describe that data. For a differentially private run,
only the former have the data's plain digest, which must never be published.
"""

from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Self

from facechain.consensus.audit.privacy_claims import WITHHELD, data_commitment
from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.models.generators.generation import AnyGenerator
from facechain.gan.models.generators.load_generator import records_of, run_folder
from facechain.gan.models.generators.onnx_generator import OnnxGenerator
from facechain.gan.real_faces.data_record import read_data_facts
from facechain.gan.real_faces.datasets import FaceSet
from facechain.gan.real_faces.training_files import count_trained_on
from facechain.gan.training.dp.secret_noise import SecretFolder
from facechain.system.errors import ExplainedError

SALTED: Final = "salted "
"""Precedes the hex digits of a commitment that no data set stage has, so that it is not taken for a plain digest."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TrainingData:
    """The facts about a generator's training data. A fact that nothing records is None."""

    run: Path
    is_private: bool
    digest: str | None
    commitment: str | None
    """The salted hash of `digest` that a private run publishes in its place."""
    images: int | None
    holdout_share: float | None

    @classmethod
    def of(cls, loaded: AnyGenerator) -> Self:
        """Read the facts from a generator's stage records, and from its run's folder where those lack them."""
        run, stages = run_folder(loaded.path), records_of(loaded)
        record = next((stage for stage in reversed(stages) if stage.stage_type is StageType.DATASET), None)
        details = {} if record is None else dict(record.details)
        artifact = None if record is None else record.artifact.hex()
        commitment = data_commitment(stages)
        is_private = commitment is not None or (
            not isinstance(loaded, OnnxGenerator) and loaded.config.privacy.active
        )
        known = {}
        if is_private:
            with suppress(OSError, ExplainedError):  # a file of this name may be another program's
                known = read_data_facts(run) or {}
        share = details.get("heldout_share", known.get("heldout_share"))
        return cls(
            run=run,
            is_private=is_private,
            digest=known.get("digest") if is_private else artifact,
            commitment=None if commitment is None else commitment.hex(),
            images=int(images) if (images := details.get("images", "")).isdecimal() else None,
            holdout_share=None if share is None else float(share),
        )

    def is_other(self, faces: FaceSet) -> bool:
        """Return whether `faces` is known not to be this data set."""
        if self.digest is None:
            return self.images not in {None, len(faces)}
        return self.digest not in {faces.digest, faces.former_digest}

    def public_digest(self, faces: FaceSet) -> str:
        """Return a name for `faces` that a measurement may publish, or `WITHHELD` if the run cannot provide one.

        The generator's own training data keeps the name that its data set stage shows. Other faces never get their
        plain digest, because they may be the private data of another run.
        """
        shown = self.commitment if self.is_private else self.digest
        salted = self.salted_digest(faces)
        if shown is None:
            return salted or WITHHELD
        if self.digest in {faces.digest, faces.former_digest} or salted == SALTED + shown:
            return shown
        return salted or WITHHELD

    def salted_digest(self, faces: FaceSet) -> str | None:
        """Return a commitment to `faces` with a private run's own salt, or None if there is no such salt."""
        if self.is_private:
            with suppress(OSError):
                return SALTED + SecretFolder.of(self.run).commit(faces.digest).hex()
        return None

    def share_to_hold_out(self, faces: FaceSet, asked: float | None, *, default: float) -> float:
        """Return the share of the people in `faces` that a measurement may treat as never trained on.

        That is the run's own share, or a smaller one that was `asked` for. Another data set is limited in the same way
        only if it has some of the training images. If that is unknown, only `default` is limited.
        """
        chosen = default if asked is None else asked
        if self.holdout_share is None:
            return chosen
        shared = count_trained_on(faces, self.run) if self.is_other(faces) else len(faces)
        if shared:
            return self.holdout_share if asked is None else min(asked, self.holdout_share)
        return min(default, self.holdout_share or default) if shared is None and asked is None else chosen
