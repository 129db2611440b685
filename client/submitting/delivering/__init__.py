"""Signs and sends the statements of a saved batch, and has its files uploaded. Start at `delivery.py`."""
