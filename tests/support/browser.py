"""A real browser for tests: Chromium as Debian packages it, through playwright."""

import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, nullcontext
from typing import Any

import pytest
from playwright.async_api import Browser, BrowserContext, async_playwright

NAMES = ("chromium", "chromium-browser", "google-chrome")
DISABLED_FEATURES = (
    # Each of these starts a renderer for every new profile, which no test uses.
    "SpareRendererForSitePerProcess",
    "WebUIOmniboxAimPopup",
    "WebUIOmniboxPopup",
    # Chromium reads only the last such list, so this one repeats playwright's. These features disturb
    # automation or contact Google.
    "AimEnabled",
    "AvoidCorsURLLoaderRestartOnRedirect",
    "AvoidUnnecessaryBeforeUnloadCheckSync",
    "DestroyProfileOnBrowserClose",
    "HttpsFirstBalancedModeAutoEnable",
    "HttpsUpgrades",
    "LensOverlay",
    "MediaRouter",
    "NetworkTimeServiceQuerying",
    "OptimizationHints",
    "PaintHolding",
    "PreconnectToSearch",
    "SuppressFullscreenFromUnfocusedView",
    "ThirdPartyStoragePartitioning",
)
ARGUMENTS = ("--no-sandbox", "--disable-gpu", f"--disable-features={','.join(DISABLED_FEATURES)}")


def chromium_path() -> str:
    """Return the browser on PATH; the test fails when there is none."""
    found = next(filter(None, map(shutil.which, NAMES)), None)
    if found is None:
        pytest.fail(
            f"expected one of {', '.join(NAMES)} on PATH, got none; "
            "install it (apt-get install chromium) or leave these tests out: pytest -m 'not browser'"
        )
    return found


@asynccontextmanager
async def launch() -> AsyncIterator[Browser]:
    """Run Chromium, which takes seconds to start."""
    path = chromium_path()
    async with (
        async_playwright() as playwright,
        await playwright.chromium.launch(executable_path=path, args=ARGUMENTS) as browser,
    ):
        yield browser


@asynccontextmanager
async def browse(
    browser: Browser | None = None, **options: Any
) -> AsyncIterator[tuple[BrowserContext, list[str]]]:
    """Open an empty profile in `browser`, or in a new one. `options` are those of `new_context`.

    The second value lists every address that is asked for, and every console message.
    """
    async with (
        nullcontext(browser) if browser else launch() as running,
        await running.new_context(**options) as context,
    ):
        seen: list[str] = []
        context.on("request", lambda request: seen.append(request.url))
        context.on("console", lambda message: seen.append(f"console: {message.text}"))
        context.on("weberror", lambda error: seen.append(f"error: {error.error}"))
        yield context, seen
