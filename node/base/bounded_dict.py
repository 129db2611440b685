"""Limits the size of dictionaries that serve as caches, by dropping their oldest entries."""


def put_bounded[K, V](entries: dict[K, V], key: K, value: V, limit: int, *, refresh: bool = False) -> None:
    """Set `entries[key]` to `value`, then drop the oldest entries until at most `limit` remain.

    A key that is already present keeps its age, unless `refresh` makes it the newest.
    """
    if refresh:
        entries.pop(key, None)
    entries[key] = value
    while len(entries) > limit:
        del entries[next(iter(entries))]
