"""Marks and registers each image of a generator with one call (docs/service.md).

`queue` keeps the registrations on disk, `courier` gathers them into batches of the outbox and delivers those.
"""
