"""Makes a new batch from part of a produced or fetched one, for `facechain select`. Nothing is generated."""
