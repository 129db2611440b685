"""Read the settings with which a run was started. A resumed run keeps them and ignores conflicting options."""

from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass
from pathlib import Path

from facechain.gan.base.errors import ConfigError, PrivacyError
from facechain.gan.base.json_files import DOCUMENT_BYTES_MAX, read_bounded, read_document
from facechain.gan.models.checkpoints import newest_state
from facechain.gan.models.config import PrivacyConfig, TrainingConfig, from_json, override
from facechain.gan.models.generators.checkpoint_records import CONFIG_FILE
from facechain.gan.real_faces.identities import PeopleRule

from .train_generator import DATASET_FILE, DEFAULT_HOLDOUT_SHARE


@dataclass(frozen=True, slots=True, kw_only=True)
class ResumedSettings:
    """The configuration with which a run was started, and the share of people that it leaves out of training."""

    config: TrainingConfig
    holdout_share: float

    def check_same_privacy(self, asked: PrivacyConfig) -> None:
        """Raise PrivacyError unless the run has the privacy settings `asked`. A noise multiplier of 0 matches any."""
        own, wanted = asdict(self.config.privacy), asdict(asked)
        if not asked.noise_multiplier:
            del wanted["noise_multiplier"]
        names = [name for name in wanted if wanted[name] != own[name]]
        if not names:
            return
        has, asks = (", ".join(f"{name} {side[name]}" for name in names) for side in (own, wanted))
        raise PrivacyError(
            f"the run was started with other privacy settings: it has {has}, but this command asks for {asks}",
            advice="use the run's original options, or choose another --out. A second private run on the same faces "
            "spends its own ε",
        )

    def check_privacy_options(self, given: Mapping[str, object], assignments: Iterable[str] = ()) -> None:
        """Raise PrivacyError if an option asks for other privacy than the run has. The arguments are as in `overruled`."""
        options = (f"privacy.{name[5:]}={value}" for name, value in given.items() if name.startswith("--dp-"))
        changes = (*options, *(text for text in assignments if text.startswith("privacy.")))
        if not self.config.privacy.active and any(name.startswith("--dp-") for name in given):
            raise PrivacyError(
                "the run was started without differential privacy, which cannot be added later",
                advice="start a new run in another --out",
            )
        self.check_same_privacy(override(self.config, changes).privacy)

    def overruled(self, given: Mapping[str, object], assignments: Iterable[str] = ()) -> list[str]:
        """Describe each option of `facechain train` that the resumed run ignores, with the value that it uses instead.

        `given` maps option names to values, and `assignments` are the arguments of `--set`.
        """
        config = self.config
        own: dict[str, object] = {
            "--preset": config.preset,
            "--images": config.total_images,
            "--seed": config.seed,
            "--holdout-share": self.holdout_share,
            "--folders-are-people": config.people
            in {PeopleRule.TABLES_OR_FOLDERS, PeopleRule.FOLDERS_BY_FILE},
            "--from": config.start_sha256 or "random weights",
        }
        return [
            *(
                f"{name} {value} (the run uses {own[name]})"
                for name, value in given.items()
                if value != own.get(name, value)
            ),
            *(f"--set {text}" for text in assignments if override(config, (text,)) != config),
        ]


def read_resumed_settings(run: Path) -> ResumedSettings | None:
    """Return the settings that a run folder stores, or None if it has none.

    Raises:
        ConfigError: they are damaged.
    """
    path = run / CONFIG_FILE
    if not path.is_file():
        return None
    try:
        config = from_json(read_bounded(path, DOCUMENT_BYTES_MAX).decode())
    except (ConfigError, UnicodeDecodeError) as error:
        raise ConfigError(f"{path} is damaged: {error}") from error
    share = (read_document(run / DATASET_FILE) or {}).get("heldout_share", DEFAULT_HOLDOUT_SHARE)
    return ResumedSettings(config=config, holdout_share=float(share))


def read_finished_settings(run: Path) -> ResumedSettings | None:
    """Return the settings of the run in the folder `run` if it has finished, and None otherwise."""
    newest = newest_state(run)
    if newest is None or not newest.parent.name.isdecimal():
        return None
    own = read_resumed_settings(run)
    if own is None or int(newest.parent.name) < own.config.steps * own.config.batch:
        return None
    return own
