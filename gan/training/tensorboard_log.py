"""Write a training run's statistics and sample images as TensorBoard event files."""

from collections.abc import Mapping
from pathlib import Path

import numpy as np
from numpy.typing import NDArray
from torch.utils.tensorboard import SummaryWriter

FOLDER = "tensorboard"
NOT_A_CURVE = ("step", "images_seen")


class EventLog:
    """Writes a run's `tensorboard` folder. TensorBoard's step is the number of training images seen so far.

    Args:
        run: the run folder.
        images_seen: the step at which the run resumes. If the interrupted run logged later steps, TensorBoard
            hides them.
    """

    def __init__(self, run: Path, *, images_seen: int = 0) -> None:
        self._writer = SummaryWriter(str(run / FOLDER), purge_step=images_seen or None)

    def write_row(self, row: Mapping[str, float]) -> None:
        """Log one row of training statistics to TensorBoard."""
        for name, value in row.items():
            if name not in NOT_A_CURVE:
                self._writer.add_scalar(name, value, global_step=int(row["images_seen"]))
        self._writer.flush()

    def write_grid(self, grid: NDArray[np.uint8], *, images_seen: int) -> None:
        """Log a grid of generated images, given as one RGB array (H, W, 3)."""
        self._writer.add_image("samples", grid, global_step=images_seen, dataformats="HWC")
        self._writer.flush()

    def close(self) -> None:
        self._writer.close()
