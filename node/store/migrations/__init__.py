"""Upgrades a store from an older schema version to the current one.

Each migration consists of transactions of bounded size. Until the last one commits, the store keeps its old
version and the older release can still use it. After a crash, the migration resumes when the store is next
opened.
"""

import logging
from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Final

from facechain.node.store.interface import Store
from facechain.node.store.meta_keys import stored_number
from facechain.node.store.schema import RETIRED, SCHEMA_KEY, SCHEMA_VERSION

from .record_runs import build_runs, remove_retired

MIGRATIONS: Final[Mapping[int, Callable[[Store], None]]] = MappingProxyType({1: build_runs})
"""For each old schema version, the function that migrates a store to the next version."""

_log = logging.getLogger(__name__)


def bring_up_to_date(store: Store) -> None:
    """Migrate a store to the current schema, and delete the rows of obsolete tables.

    Raises StoreError if the migration fails. A failed migration resumes when the store is opened again.
    """
    with store.read() as reader:
        found = stored_number(reader, SCHEMA_KEY)
    for version in range(found, SCHEMA_VERSION):
        _log.warning(
            "migrating the store from schema %d to %d; this may take several minutes", version, version + 1
        )
        MIGRATIONS[version](store)
        _log.warning("the store now uses schema %d", version + 1)
    with store.read() as reader:
        left = sum(reader.count(table) for table in RETIRED)
    if left:
        _log.warning("removing %d rows of an older schema from the store", left)
        remove_retired(store)
