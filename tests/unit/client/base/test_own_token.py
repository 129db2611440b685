"""Which requests are reads, and which addresses are those of a data directory's own node."""

import pytest

from facechain.client.base.node_requests import is_read
from facechain.node.api.routes import ROUTES, Access
from facechain.node.settings.last_start import is_own_api, note_start
from facechain.system.data_dir import DataDir


def test_client_and_node_agree_on_which_requests_only_read():
    others = [route for route in ROUTES if route.method != "GET"]
    assert [
        route.path for route in others if is_read(route.method, route.path) != (route.access is Access.READ)
    ] == []


@pytest.mark.parametrize(
    "listening, url, is_own",
    [
        ("127.0.0.1:8000", "http://localhost:8000", True),
        ("127.0.0.1:8000", "http://127.0.0.1:8001", False),
        ("127.0.0.1:8000", "http://127.0.0.2:8000", False),
        ("0.0.0.0:8000", "http://127.0.0.2:8000", True),
        ("0.0.0.0:8000", "http://library.example:8000", False),
        ("127.0.0.1:8000", "https://LAB.example:443/faces", True),
        ("127.0.0.1:8000", "http://lab.example/faces", False),
        ("127.0.0.1:8000", "https://lab.example/mirror", False),
    ],
)
def test_own_node_is_at_its_address_and_its_public_url(tmp_path, listening, url, is_own):
    layout = DataDir(root=tmp_path)
    layout.config_file.write_text('public_url = "https://lab.example/faces"\n')
    note_start(layout, listening)
    assert is_own_api(layout, url) is is_own


def test_public_url_counts_if_only_the_node_was_given_it(tmp_path):
    layout = DataDir(root=tmp_path)
    note_start(layout, "127.0.0.1:8000", public_url="https://lab.example")
    assert [is_own_api(layout, f"https://{name}.example") for name in ("lab", "library")] == [True, False]
