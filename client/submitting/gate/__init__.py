"""The gate, which every batch passes before anything of it is signed or uploaded. Start at `checks.py`."""
