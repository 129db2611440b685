"""Whether an image is AI-generated and who says so: one verdict for the command, the client, the pages and the API.

    rules               `make_verdict`, and the table that ranks the signals
    registry_signals    what a look-up means for the watermark, the exact pixels and the visual match
    file_signals        what the manifest and the unsigned metadata mean
    lookup              the search for an image in a registry, which is also the audit of an image
    results             the values that callers get

Nothing here reads a file or talks to a node. The rules are explained in ``docs/detect.md``.
"""
