"""Decides whether an image is AI-generated, and who says so.

The command line, the client, the explorer and the HTTP API all use this package. A "signal" is the result of
one check. A "registry" gives access to the images registered on the ledger. The main modules are:

    detect              `detect_image`, which runs all checks on one file
    combine_signals     `make_verdict`, and the table that ranks the signals
    registry_signals    the signals that need a registry: watermark, exact match and visual match
    metadata_signals    the signals in the file itself: C2PA manifest and unsigned metadata
    registry_search     the search for an image in a registry, which audits use too
    cutout_search       the search for avatars and other cutouts of that image
    results             the result types

This package does no file or network I/O. The rules are explained at `combine_signals.RULES`.
"""
