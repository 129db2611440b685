"""A face detector for worker processes, which runs out of memory, dies, crashes or hangs on images of certain widths."""

import os
import resource
import signal
import threading
from pathlib import Path

import cv2
import numpy as np

from facechain.media.anonymization import ALIGNED

EXHAUSTS_NUMPY, EXHAUSTS_OPENCV, DIES, DIES_ONCE, HANGS, CRASHES = range(71, 77)


class FailingDetector:
    """Treats other images as aligned crops. It creates a file in `folder` that is named after each process that ran it."""

    name = ALIGNED.name

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        folder.mkdir(exist_ok=True)

    def find(self, image):
        width, died = image.shape[1], self.folder.with_name("died")
        (self.folder / str(os.getpid())).touch()
        if width == EXHAUSTS_NUMPY:
            np.empty(2**60, np.uint8)
        elif width == EXHAUSTS_OPENCV:
            cv2.resize(image, (2**28, 2**28), interpolation=cv2.INTER_NEAREST)
        elif width == DIES or (width == DIES_ONCE and not died.exists()):
            died.touch()
            os.kill(os.getpid(), signal.SIGKILL)  # what the kernel does when the memory is full
        elif width == CRASHES:
            resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
            os.write(2, b"the detector's last words\n")
            os.abort()
        elif width == HANGS:
            self.folder.with_name("hangs").touch()
            threading.Event().wait(120)
        return ALIGNED.find(image)

    def processes(self) -> list[int]:
        return [int(file.name) for file in self.folder.iterdir()]
