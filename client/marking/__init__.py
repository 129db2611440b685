"""Lets a program label each image that it generates as AI-generated and register it, with a single call.

Labelling ("marking") adds a watermark and a signed C2PA manifest; see docs/marks.md. The registration
follows in the background. The module `queue` stores pending registrations on disk, and `queue_delivery` sends
them to a node in batches. `queue_move_after_key_rotation` moves them to a new signing key after a key rotation, and `manage_queued_images`
lets commands work on them.
"""
