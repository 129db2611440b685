"""Errors of the producer: each says what was expected, what was got and what to do."""

from __future__ import annotations

from ..media.errors import REFUSED, ExplainedError
from ..media.errors import ConfigError as ConfigError  # noqa: PLC0414 - the producer raises it too
from ..media.errors import MissingPackageError as MissingPackageError  # noqa: PLC0414 - same

FAILED = 2

ProducerError = ExplainedError
"""Base of everything the producer raises on purpose, including the errors of marking."""


class DatasetError(ProducerError):
    """A data set is missing, empty, or holds something that is no image."""


class CheckpointError(ProducerError):
    """A checkpoint is missing, damaged, or belongs to another network."""


class TrainingDivergedError(ProducerError):
    """A loss or weight stopped being a finite number."""

    exit_code = FAILED


class FilterError(ProducerError):
    """The release filter cannot be built or calibrated."""


class PrivacyError(ProducerError):
    """A privacy guarantee or measurement is not to be had as asked."""

    exit_code = REFUSED


class StageError(ProducerError):
    """A stage record breaks a limit or refers to a step that is not there."""


class StoreError(ProducerError):
    """An image store refused, lost or altered an object."""

    exit_code = REFUSED


class BatchFolderError(ProducerError):
    """A produced batch folder cannot be written or is inconsistent."""


class ReportError(ProducerError):
    """What a report is made of is missing or damaged."""
