"""Finds the faces in an image: the detectors, and the search that runs them at every size and angle."""

from .aligned_crops import ALIGNED, AlignedCrop
from .faces import Detector, Face, Findings
from .search import FaceSearch, Sensitivity

__all__ = ("ALIGNED", "AlignedCrop", "Detector", "Face", "FaceSearch", "Findings", "Sensitivity")
