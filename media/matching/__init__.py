"""Whether an image is a copy of another: alignment, comparison by region, and the chance of a false match."""
