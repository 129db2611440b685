"""The errors that the producer's pipeline raises. The command line prints them and uses their exit codes."""

from __future__ import annotations

from ..consensus.base.exit_codes import ExitCode
from ..media.errors import REFUSED, ExplainedError
from ..media.errors import ConfigError as ConfigError  # noqa: PLC0414 - the producer raises it too
from ..media.errors import MissingPackageError as MissingPackageError  # noqa: PLC0414 - same

FAILED = ExitCode.FAILED

ProducerError = ExplainedError
"""The base class of the errors that the producer's pipeline and marking raise."""


class DatasetError(ProducerError):
    """A data set is missing or empty, or contains a file that cannot be used."""


class CheckpointError(ProducerError):
    """A checkpoint is missing, damaged, or belongs to another network."""


class TrainingDivergedError(ProducerError):
    """A loss or weight stopped being a finite number."""

    exit_code = FAILED


class FilterError(ProducerError):
    """The release filter cannot be built or calibrated."""


class PrivacyError(ProducerError):
    """A privacy guarantee or measurement is impossible with the given data or settings."""

    exit_code = REFUSED


class StageError(ProducerError):
    """A stage record breaks a limit or refers to a step that is not there."""


class ImageStoreError(ProducerError):
    """An image store refused, lost or altered an object."""

    exit_code = REFUSED


class BatchFolderError(ProducerError):
    """A produced batch folder cannot be written or is inconsistent."""


class ReportError(ProducerError):
    """An input file of a report is missing, damaged or belongs to another run."""
