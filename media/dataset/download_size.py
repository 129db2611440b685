"""Formats the estimated size of a data set, in the same way for pages and terminals."""


def rounded_size(size_bytes: int) -> str:
    """Return a size with two significant digits, such as `730 kB` or `1.2 GB`."""
    rounded = round(size_bytes, min(2 - len(str(size_bytes)), 0))
    for power, unit in enumerate(("B", "kB", "MB", "GB", "TB")):
        if rounded < 1000 ** (power + 1):
            return f"{rounded / 1000**power:g} {unit}"
    return "1 PB or more"
