"""Decides whether an image is AI-generated and who says so, for the command, the client, the explorer and the API.

    detect              `detect_image`, which runs all checks on one file
    rules               `make_verdict`, and the table that ranks the signals
    registry_signals    the signals that need a registry: watermark, exact match and visual match
    file_signals        the signals in the file itself: C2PA manifest and unsigned metadata
    lookup              the search for an image in a registry, which audits use too
    results             the result types

This package does no file or network I/O. The rules are explained in ``docs/detect.md``.
"""
