"""Checks a batch before it is signed, because a registration cannot be undone. Start at `all_checks.py`."""
