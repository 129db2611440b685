"""Keeps results that do not depend on the judged model between runs of the benchmark."""

import hashlib
import os
import pickle


def cached(options, name, key, compute):
    """Return `compute()`, from the folder `--cache` if it was computed before for the same name and key.

    The key names the data by its path, so empty the folder after changing the data or the benchmark.
    """
    if not options.cache:
        return compute()
    path = options.cache / f"{name}-{hashlib.sha256(repr(key).encode()).hexdigest()[:16]}.pickle"
    if path.exists():
        return pickle.loads(path.read_bytes())
    result, unfinished = compute(), path.with_suffix(f".{os.getpid()}")
    options.cache.mkdir(parents=True, exist_ok=True)
    unfinished.write_bytes(pickle.dumps(result))
    unfinished.replace(path)
    return result
