"""Lets a program that generates images mark and register each one with a single call (docs/service.md).

`queue` stores pending registrations on disk, and `queue_delivery` groups them into batches and delivers those
to a node. `key_takeover` moves them to a key's successor, and `backlog` lets commands work on them.
"""
