"""Finds the faces in an image: the detectors, and the search that runs them at every size and angle."""

from .detector_interface import Detector, Face, Findings
from .search import FaceSearch, Sensitivity
from .whole_image_as_face import ALIGNED, AlignedCrop

__all__ = ("ALIGNED", "AlignedCrop", "Detector", "Face", "FaceSearch", "Findings", "Sensitivity")
