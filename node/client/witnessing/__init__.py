"""Signs and records an administrator's votes for checkpoints, by hand or automatically."""
