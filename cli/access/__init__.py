"""Commands that manage keys, roles, access to encrypted images, and the checkpoints that make blocks final."""
