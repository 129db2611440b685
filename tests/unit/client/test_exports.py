"""The names that the client package exports."""

from typing import Any

from facechain import client


def test_a_star_import_gives_every_exported_name() -> None:
    names: dict[str, Any] = {}
    exec("from facechain.client import *", names)
    assert names["NodeClient"] is client.NodeClient
    assert [names[name].__name__ for name in client.__all__] == client.__all__
