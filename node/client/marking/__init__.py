"""Marks and registers each image of a generator with one call (docs/service.md).

`queue` stores pending registrations on disk, and `queue_delivery` groups them into batches and delivers those to a
node.
"""
