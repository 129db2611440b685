"""The section "Photographs of real people" of `facechain -h`."""
