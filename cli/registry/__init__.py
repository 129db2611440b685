"""Commands that register, audit, withdraw and erase images."""
