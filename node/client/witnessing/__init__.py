"""An administrator's votes for checkpoints."""
