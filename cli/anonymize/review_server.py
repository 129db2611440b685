"""Serves the review page of `facechain anonymize --review` on the loopback interface.

The page shows original photographs, so three things guard it:

- Every address begins with a random token, which keeps out other users of the computer and other websites.
- The `Host` header must name the loopback interface, which defeats DNS rebinding.
- A request that a browser attributes to another website is refused, unless it only opens the page.
"""

import asyncio
import secrets
import tempfile
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Final

from aiohttp import web

from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.exit_codes import ReportedError
from facechain.media.anonymization.review.decisions import PhotographDecisions
from facechain.media.anonymization.review_session import OutdatedViewError, ReviewSession
from facechain.media.pixels.limits import ImageRejected

if TYPE_CHECKING:
    from aiohttp.typedefs import Handler

HOST: Final = "127.0.0.1"
HOST_NAMES: Final = frozenset({HOST, "localhost"})
PAGE_FOLDER: Final = Path(__file__).with_name("review_page")
MEDIA_TYPES: Final = {".html": "text/html", ".css": "text/css", ".js": "text/javascript"}
HEADERS: Final = {
    "Cache-Control": "no-store",  # keeps the originals out of the browser's cache on disk
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; "
    "img-src blob: data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
}


class ReviewServer:
    """Serves the page on which a person checks and corrects the anonymised photographs of one `ReviewSession`."""

    def __init__(self, session: ReviewSession) -> None:
        self.session = session
        self.finished = asyncio.Event()
        """An event that is set when the user has finished checking the photographs, so that the server can stop."""
        self._origin, self._token = "", secrets.token_urlsafe(32)

    @property
    def url(self) -> str:
        """The address of the review page, including its secret token."""
        return f"{self._origin}/{self._token}/"

    @contextmanager
    def launch_file(self) -> Iterator[Path]:
        """Yield a private HTML file that redirects to the review page, for starting a browser.

        The page's secret address must stay off the browser's command line, which other users can read.
        """
        with tempfile.TemporaryDirectory(prefix="facechain-review-") as folder:  # only its owner can enter it
            file = Path(folder, "review.html")
            file.write_text(
                f'<!doctype html><title>Review</title><meta http-equiv="refresh" content="0;url={self.url}">'
                f'<a href="{self.url}">Open the review</a>',
                encoding="utf-8",
            )
            yield file

    @asynccontextmanager
    async def listening(self) -> AsyncIterator[None]:
        """Serve the review page on a free port during an `async with` block. On exit, wait for open requests."""
        app, photograph = web.Application(middlewares=[self._guard]), r"/{token}/photographs/{number:\d{1,9}}"
        app.router.add_get("/{token}/photographs", self._overview)
        app.router.add_get("/{token}/folder", self._folder)
        app.router.add_get(photograph, self._view)
        app.router.add_put(photograph, self._decide)
        app.router.add_get(photograph + "/original", self._image)
        app.router.add_get(photograph + "/result/{hash}", self._image)
        app.router.add_post("/{token}/finish", self._finish)
        app.router.add_get(r"/{token}/{file:([a-z]+\.(css|js))?}", self._page_file)
        app.on_response_prepare.append(_add_headers)
        runner = web.AppRunner(app, access_log=None)
        await runner.setup()
        try:
            await web.TCPSite(runner, HOST, 0).start()
            self._origin = f"http://{HOST}:{runner.addresses[0][1]}"
            yield
        finally:
            await runner.cleanup()

    @web.middleware
    async def _guard(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        host = request.headers.get("Host", "")
        if host.partition(":")[0] not in HOST_NAMES:
            raise web.HTTPForbidden(text=f"The review page is available only at {HOST} or localhost.")
        token = request.raw_path.split("/")[1] if request.raw_path.startswith("/") else ""
        if not _is_same(token, self._token):
            raise web.HTTPForbidden(text="Open the full URL that `facechain anonymize --review` printed.")
        site = request.headers.get("Sec-Fetch-Site", "none")
        is_foreign = site not in {"none", "same-origin"} or request.headers.get("Origin") not in {
            None,
            f"http://{host}",
        }
        if is_foreign and request.path != f"/{token}/":
            raise web.HTTPForbidden(text="Other websites may not use the review page.")
        if int(request.match_info.get("number", -1)) >= len(self.session.names):
            raise web.HTTPNotFound
        try:
            return await handler(request)
        except (ImageRejected, MemoryError, OSError, ReportedError) as error:
            status = 409 if isinstance(error, OutdatedViewError) else 422
            return web.json_response({"error": str(error) or "not enough memory"}, status=status)

    async def _page_file(self, request: web.Request) -> web.Response:
        file = PAGE_FOLDER / (request.match_info["file"] or "index.html")
        if not file.is_file():
            raise web.HTTPNotFound
        return web.Response(body=file.read_bytes(), content_type=MEDIA_TYPES[file.suffix], charset="utf-8")

    async def _overview(self, _request: web.Request) -> web.Response:
        return web.json_response(self.session.overview())

    async def _folder(self, _request: web.Request) -> web.Response:
        return web.json_response(await asyncio.to_thread(self.session.folder_problems))

    async def _view(self, request: web.Request) -> web.Response:
        return web.json_response(await asyncio.to_thread(self.session.view, _number(request)))

    async def _decide(self, request: web.Request) -> web.Response:
        try:
            decisions = PhotographDecisions.from_json(await request.json(loads=parse_json))
        except (RecursionError, ValueError) as error:
            return web.json_response({"error": f"the decisions are invalid: {error}"}, status=400)
        version = request.headers.get("If-Match", "").strip('"')
        return web.json_response(
            await asyncio.to_thread(self.session.decide, _number(request), version, decisions)
        )

    async def _image(self, request: web.Request) -> web.Response:
        number, file_hash = _number(request), request.match_info.get("hash")
        data, media_type = await asyncio.to_thread(
            lambda: self.session.result(number, file_hash) if file_hash else self.session.original(number)
        )
        return web.Response(body=data, content_type=media_type)

    async def _finish(self, _request: web.Request) -> web.Response:
        self.finished.set()
        return web.json_response({})


async def _add_headers(_request: web.Request, response: web.StreamResponse) -> None:
    response.headers.update(HEADERS)


def _number(request: web.Request) -> int:
    return int(request.match_info["number"])


def _is_same(given: str, token: str) -> bool:
    return secrets.compare_digest(given.encode(errors="replace"), token.encode())
