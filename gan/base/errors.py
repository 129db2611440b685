"""Defines the errors raised while training a model or generating images.

The command line prints such an error's message and ends with its exit code.
"""

from facechain.consensus.base.exit_codes import ExitCode
from facechain.system.errors import ConfigError as ConfigError  # noqa: PLC0414 - the producer raises it too
from facechain.system.errors import ExplainedError
from facechain.system.errors import MissingPackageError as MissingPackageError  # noqa: PLC0414 - same
from facechain.system.errors import check_range as check_range  # noqa: PLC0414 - same


class GpuUnavailableError(ConfigError):
    """The GPU is full, is not there yet or was reset. The same options may work later.

    A service exits and is restarted instead of waiting, because CUDA repeats most failures until the process ends.
    """

    exit_code = ExitCode.REFUSED


class GpuFullError(GpuUnavailableError):
    """The GPU is out of memory, so a smaller micro-batch may help."""


class TooFewImagesError(ConfigError):
    """There are too few images for the clusters that the options ask for."""


class DatasetError(ExplainedError):
    """A data set is missing or empty, or contains a file that cannot be used."""


class CheckpointError(ExplainedError):
    """A saved model or training state is missing, damaged, or belongs to another neural network."""


class TrainingDivergedError(ExplainedError):
    """A loss or weight stopped being a finite number."""

    exit_code = ExitCode.FAILED


class CollapseError(TrainingDivergedError):
    """The generator draws nearly the same face for every latent vector."""


class LostProcessError(ExplainedError, RuntimeError):
    """One of the processes that train together has ended or stopped responding.

    It is also a RuntimeError, like the error from PyTorch that it replaces, because programs may catch that.
    """

    exit_code = ExitCode.REFUSED


class FilterError(ExplainedError):
    """The filter that rejects generated images resembling a training face cannot be built or calibrated."""


class PrivacyError(ExplainedError):
    """A privacy guarantee or measurement is impossible with the given data or settings."""

    exit_code = ExitCode.REFUSED


class ImageStoreError(ExplainedError):
    """An image file cannot be written to or read from an image store, or the stored file was altered."""

    exit_code = ExitCode.REFUSED


class BatchFolderError(ExplainedError):
    """A produced batch folder cannot be written or is inconsistent."""


class ReportError(ExplainedError):
    """An input file of a report is missing, damaged or belongs to another run."""
