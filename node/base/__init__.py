"""The small modules that the rest of the node builds on: clocks, caches, limits, and the tuning of the process."""
