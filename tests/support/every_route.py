"""Makes requests for every GET route and page of a node, about one round of `producer_rounds`."""

import base64
import re

from facechain.consensus.statement import BatchHeader
from facechain.media.watermark.registration_code import watermark_code
from facechain.node.api.openapi import PATH as OPENAPI_PATH
from facechain.node.api.routes import ROUTES
from facechain.node.explorer import check_upload_page, gallery_pages, pages
from facechain.node.index.chain_index import ChainReader
from support.chain import SUBMITTER, seed
from support.producer_rounds import round_name

NOT_FOUND = frozenset(
    {
        *("/v1/batches/{id}/labels", "/v1/objects/{hash}", "/thumbnail/{hash}", "/v1/manifests/{manifestId}"),
        *("/v1/marked-images/{hash}", "/v1/matches/byBinding", "/v1/batches/{id}/faces/{text}"),
        *("/v1/batches/{id}/dataset.zip", "/v1/batches/{id}/metadata.jsonl"),
        "/v1/batches/{id}/attachments/{hash}",
    }
)
"""The routes that may have nothing to return, because the rounds have no files."""


def every_get(chain: ChainReader, number: int) -> dict[str, str]:
    """Return a path for each row of the tables, by the row's pattern, and some with other queries.

    Only the stream of events is left out, which never ends.
    """
    name, key = round_name(number), SUBMITTER.public.hex()
    pixels = seed(f"{name} pixels 0")
    (claim,) = chain.claims_of_pixels(pixels, limit=2)
    batch, signed = chain.header_at(claim.place)
    header = signed.batch
    assert isinstance(header, BatchHeader)
    values = {
        "id": batch.hex(),
        "batch": batch.hex(),
        "hash": pixels.hex(),
        "key": key,
        "author": key,
        "block": str(claim.height),
        "look": seed(f"{name} look 0").hex(),
        "code": watermark_code(seed(f"{name} seed"), 0).hex(),
        "root": header.records_root.hex(),
        "role": "submitter",
        "manifestId": "none",
        "text": "user-17",
    }
    binding = base64.b64encode(b"\x21\x07" + bytes(32)).decode()
    special = {
        "/model/{id}": f"/model/{header.model.hex()}",
        "/v1/headers/{hash}": f"/v1/headers/{chain.tip_hash().hex()}",
        "/v1/seeds/{hash}": f"/v1/seeds/{seed('absent').hex()}",
        "/v1/absence/{hash}": f"/v1/absence/{seed('absent').hex()}",
        "/v1/batch-ids": f"/v1/batch-ids?prefix={batch.hex()[:12]}",
        "/v1/matches/byBinding": f"/v1/matches/byBinding?alg=io.iscc.v0&value={binding}",
        "/search": f"/search?q={pixels.hex()[:12]}",
        "/search?q=WORD": "/search?q=people",
        "/datasets?q=WORD": "/datasets?q=people",
        "/v1/datasets?q=WORD": "/v1/datasets?q=people",
        "/v1/datasets?before=N": "/v1/datasets?before=21",
        "/v1/stages?step=training": "/v1/stages?step=training",
        "/v1/stages?author=KEY": f"/v1/stages?author={key}",
        "/gallery?author=KEY": f"/gallery?author={key}",
        "/v1/evidence/{hash}?version=2": f"/v1/evidence/{pixels.hex()}?version=2",
        "/v1/batches/{group}/parts": f"/v1/batches/{header.group.hex()}/parts",
        "/statement/{model}": f"/statement/{header.model.hex()}",
        "/v1/statements/{model}/withdrawals": f"/v1/statements/{header.model.hex()}/withdrawals",
    }
    rows = [(route.method, route.path) for route in ROUTES if route.path != "/v1/events"]
    rows += [row[:2] for row in (*pages.PAGES, *gallery_pages.PAGES, *check_upload_page.PAGES)]
    patterns = [*(path for method, path in rows if method == "GET"), "/thumbnail/{hash}", OPENAPI_PATH]
    return {path: re.sub(r"\{(\w+)\}", lambda found: values[found[1]], path) for path in patterns} | special
