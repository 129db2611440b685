"""Signs statements and submits them to a node: image batches, withdrawals and requests to erase files.

`submitter.py` leads a batch through these folders, in this order:

- `preparing` reads the images and applies the author's choices.
- `checks` lists every refusal and question, of which the `gate` guards what is private.
- `outbox` saves the batch on disk.
- `delivering` signs and sends its statements, and `uploads` its files.

`removals` withdraws and erases, `upkeep` finds what a node has lost. `versions` and `lookups` find earlier batches.
"""
