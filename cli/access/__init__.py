"""Commands for keys, roles, viewers and checkpoints."""
