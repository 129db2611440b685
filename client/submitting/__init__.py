"""Signs statements and submits them to a node: image batches, withdrawals and requests to erase files.

A batch is first saved in the outbox, a queue on disk. This package also uploads the batch's image files.
"""
