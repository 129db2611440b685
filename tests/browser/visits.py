"""The pages that `check_ui` visits, found by asking the node what there is."""

import json
from dataclasses import dataclass
from urllib.parse import urlencode
from urllib.request import urlopen

from support.pictures import altered, describe, make_picture

SECONDS = 60


@dataclass(frozen=True, kw_only=True)
class Visit:
    """One page: an address, or what the audit says of a file."""

    name: str
    path: str
    status: int = 200
    file: bytes | None = None

    async def open(self, page, url):
        """Go there, and wait until the page is there with its pictures."""
        if self.file is None:
            answer = await page.goto(url + self.path, wait_until="load")
        else:
            await page.goto(f"{url}/audit", wait_until="load")
            async with page.expect_navigation(wait_until="load") as going:
                await page.set_input_files(
                    "#image", {"name": "face.png", "mimeType": "image/png", "buffer": self.file}
                )
            answer = await going.value
        assert answer.status == self.status, f"{self.name}: {answer.status}"


def _ask(url):
    with urlopen(url, timeout=SECONDS) as answer:
        return answer.read()


def visits(url):
    """Return every page, each kind of content at least once."""

    def ask(path, **query):
        return json.loads(_ask(f"{url}{path}?{urlencode(query)}"))

    def stage(step):
        return ask("/v1/stages", step=step)["stages"]

    batches = stage("image-batch")
    public = max(
        (item for item in batches if item["batch"]["public"]), key=lambda item: item["batch"]["record_count"]
    )
    private = next(item for item in batches if not item["batch"]["public"])
    withdrawn = next(item for item in batches if item["result"] == "withdrawn")
    faces = ask(f"/v1/batches/{public['id']}/images", limit=5)["images"]
    unseen = ask(f"/v1/batches/{private['id']}/images", limit=1)["images"][0]
    valid_file = _ask(f"{url}/v1/objects/{faces[2]['file_hash']}")
    (people,) = ask("/v1/datasets", q="people")["data_sets"]
    (folder,) = ask("/v1/datasets", q="folder")["data_sets"]
    (labelled,) = ask("/v1/datasets", q="labelled")["data_sets"]
    portraits = next(item for item in batches if item["id"] == people["id"])["batch"]["model"]
    pages = {
        "home": "/",
        "blocks": "/?before=3",
        "data-sets": "/datasets",
        "batch-people": people["link"].removeprefix(url),
        "batch-folder": folder["link"].removeprefix(url),
        "batch-folder-filtered": f"/statement/{folder['id']}?folder=cats",
        "batch-labelled": f"/statement/{labelled['id']}?label.mood=calm",
        "model-portraits": f"/model/{portraits}",
        "gallery": "/gallery",
        "clusters": f"/gallery/{public['id']}",
        "cluster": f"/gallery/{public['id']}?cluster=1",
        "models": "/models",
        "producers": "/producers",
        "network": "/network",
        "detect": "/detect",
        "search": "/search",
        "audit": "/audit",
        "block": f"/block/{public['height']}",
        "block-empty": "/block/0",
        "batch": f"/statement/{public['id']}",
        "batch-private": f"/statement/{private['id']}",
        "batch-withdrawn": f"/statement/{withdrawn['id']}",
        "model": f"/model/{public['batch']['model']}",
        "stage": f"/statement/{stage('training')[0]['id']}",
        "account": f"/account/{public['author']}",
        "image-attested": f"/image/{faces[0]['pixel_hash']}",
        "image-withdrawn": f"/image/{faces[1]['pixel_hash']}",
        "image": f"/image/{faces[2]['pixel_hash']}",
        "image-in-folder": f"/image/{make_picture(26).pixel_hash.hex()}",
        "image-private": f"/image/{unseen['pixel_hash']}",
    }
    lost = {
        "search-nothing": "/search?q=nobody",
        "image-unknown": f"/image/{'ab' * 32}",
        "other-network": f"/statement/{people['id']}?network={'ab' * 32}",
        "wrong-address": "/nowhere",
    }
    audited = {
        "audit-verified": valid_file,
        "audit-withdrawn": make_picture(0).data,  # of the withdrawn batch, whose files no node serves
        "audit-altered": altered(describe(valid_file)).data,
        "audit-not-found": make_picture(900).data,
        "audit-unreadable": b"no picture",
        "audit-proof": _ask(f"{url}/v1/evidence/{faces[2]['pixel_hash']}?version=2"),
    }
    yield from (Visit(name=name, path=path) for name, path in pages.items())
    yield from (Visit(name=name, path=path, status=404) for name, path in lost.items())
    yield from (Visit(name=name, path="/audit", file=data) for name, data in audited.items())
