"""The review page and the contact sheet of `facechain anonymize` in a real browser."""

import asyncio
import json

import numpy as np
import pytest
from playwright.async_api import expect

from facechain.media.faces.detection import FaceSearch
from support.browser import browse
from support.photographs import drawn_faces, file_of, opened, scene
from support.review import reviewing

pytestmark = pytest.mark.browser

MARKUP = '<img src=x onerror=alert(1)>"#.png'
GROUP = scene(400, 240, (40, 60, 48), (160, 60, 48), (280, 60, 48))
DOUBTFUL = scene(300, 200, (100, 60, 48))
DOUBTFUL[72:108, 100:136, 2] = 0
PHOTOS = {"a-group.png": GROUP, "b-doubtful.png": DOUBTFUL, MARKUP: scene(2000, 240)}


def network(image):
    """Find drawn faces, but the red one only with a confidence below the threshold."""
    has_red = ((image[..., 0] > 200) & (image[..., 1:].max(axis=2) < 30)).any()
    return drawn_faces(image, confidence=0.4 if has_red else 0.95)


DETECTOR = FaceSearch(network, name="drawn faces")


async def press(page, *keys):
    for key in keys:
        await page.keyboard.press(key)
    await expect(page.locator("#panes")).to_have_attribute("aria-busy", "false", timeout=60_000)


async def on_screen(page, x, y):
    script = """(svg, [x, y]) => { const p = new DOMPoint(x, y).matrixTransform(svg.getScreenCTM()); return [p.x, p.y] }"""
    return await page.locator("#result svg").evaluate(script, [x, y])


def result(root, name="a-group.png"):
    return np.array(opened((root / "out" / name).read_bytes()))


def entry(root, name):
    return json.loads((root / "out" / "anonymization.json").read_text())["images"][name]


async def decide_by_keyboard(page, root):
    assert await page.locator("#photographs span").all_inner_texts() == [
        "b-doubtful.png",
        MARKUP,
        "a-group.png",
    ]
    await expect(page.locator("#result rect.suggested")).to_have_count(1)
    await press(page, "a")
    assert not np.array_equal(result(root, "b-doubtful.png")[84, 118], DOUBTFUL[84, 118])
    await press(page, "Enter")

    corners = []
    for key in ("Space", "Space", "Space"):
        await press(page, key)
        corners.append(float((await page.locator("#result svg").get_attribute("viewBox")).split()[0]))
    assert corners[0] == 0 < corners[1] < corners[2]
    await press(page, "x", "ArrowLeft", "Shift+ArrowRight", "Enter")
    await press(page, "Enter")
    assert (len(entry(root, MARKUP)["boxes"]), entry(root, MARKUP)["checked"]) == (1, True)

    first = result(root)
    await press(page, "ArrowDown", "r", "ArrowDown", "d", "z", "ArrowDown", "k")
    assert not np.array_equal(result(root)[:, :120], first[:, :120])
    assert np.array_equal(result(root)[:, 120:240], first[:, 120:240])
    assert np.array_equal(result(root)[:, 240:], GROUP[:, 240:])


async def draw_a_box_while_zoomed(page, root):
    await page.get_by_role("button", name="Side by side").click()
    await press(page, "Escape")
    await page.mouse.move(*await on_screen(page, 200, 180))
    zoom = await page.locator("#zoom").inner_text()
    await page.mouse.wheel(0, -300)
    await expect(page.locator("#zoom")).not_to_have_text(zoom)
    await page.mouse.move(*await on_screen(page, 230.5, 200.5))
    await page.mouse.down()
    await page.mouse.move(*await on_screen(page, 170.5, 160.5))
    await page.mouse.up()
    await page.get_by_role("button", name="Mosaic").first.click()
    await press(page)
    assert np.abs(np.subtract(entry(root, "a-group.png")["boxes"], [170, 160, 231, 201])).max() <= 1


async def enlarge_on_the_sheet(page, root):
    await page.goto((root / "out" / "contact-sheet.html").as_uri())
    figure = page.locator("figure", has_text=MARKUP)
    small = await figure.locator("img").bounding_box()
    await figure.locator("img").click(force=True)
    await expect(figure.get_by_text("Close")).to_be_visible()
    await page.keyboard.press("Escape")
    await expect(figure.get_by_text("Close")).to_be_hidden()
    assert (await figure.locator("img").bounding_box())["width"] == small["width"]
    await page.keyboard.press("Enter")
    await figure.locator(".full").click()
    boxes = [await figure.locator(part).bounding_box() for part in ("img", "svg")]
    assert (boxes[0]["width"], boxes[0]) == (2000, boxes[1])
    await expect(figure.locator("rect")).to_be_visible()
    await figure.get_by_text("Close").click()
    assert (await figure.locator("img").bounding_box())["width"] <= 480


async def test_a_review_by_keyboard_and_mouse_is_continued_and_shown_on_the_sheet(tmp_path):
    (tmp_path / "photos").mkdir()
    for name, image in PHOTOS.items():
        (tmp_path / "photos" / name).write_bytes(file_of(image, compress_level=1))
    async with browse() as (context, seen):
        page = await context.new_page()
        async with reviewing(tmp_path, DETECTOR) as server:
            await page.goto(server.url)
            await press(page)
            await decide_by_keyboard(page, tmp_path)
            await draw_a_box_while_zoomed(page, tmp_path)
            await page.get_by_role("button", name="Finish").click()
            await server.finished.wait()
            assert [entry(tmp_path, name)["checked"] for name in PHOTOS] == [False, True, True]

        async with reviewing(tmp_path, DETECTOR) as server:
            await page.goto(server.url)
            await press(page)
            await expect(page.locator("h1")).to_have_text("a-group.png")
            await expect(page.locator("#areas")).to_contain_text("mosaic")
            await page.mouse.click(*await on_screen(page, 298, 84))
            await expect(page.locator('#areas [aria-current="true"]')).to_have_text("real, kept")
            await page.get_by_role("button", name="Mark as checked").click()
            await expect(page.locator("#progress")).to_have_text("3 of 3 checked", timeout=60_000)
        assert [item for item in seen if not item.removeprefix("blob:").startswith("http://127.0.0.1:")] == []
        await enlarge_on_the_sheet(page, tmp_path)


async def intercept_saves(page):
    """Return a list of futures. While it has one, the next save waits, and becomes that future's result.

    Call this before the page loads: Chromium can miss a request that is sent right after a route is added.
    """
    holds = []

    async def handle(route):
        if holds and route.request.method == "PUT":
            holds.pop().set_result(route)
        else:
            await route.continue_()

    await page.route("**/photographs/0", handle)
    return holds


async def draw_while_a_save_waits(page, holds, *keys):
    holds.append(held := asyncio.get_running_loop().create_future())
    for key in keys:
        await page.keyboard.press(key)
    save = await held
    await page.mouse.move(*await on_screen(page, 100, 160))
    await page.mouse.down()
    await page.mouse.move(*await on_screen(page, 180, 200))
    await page.mouse.up()
    await save.continue_()
    await press(page)
    await expect(page.locator("h1")).to_have_text("a.png")


async def test_late_boxes_all_faces_at_once_ages_and_other_files(tmp_path):
    (tmp_path / "photos").mkdir()
    for level, name in enumerate(("a.png", "b.png")):
        (tmp_path / "photos" / name).write_bytes(file_of(GROUP, compress_level=level))
    async with browse() as (context, _), reviewing(tmp_path) as server:
        (tmp_path / "out" / "clip.mp4").write_bytes(b"video")
        page = await context.new_page()
        holds = await intercept_saves(page)
        await page.goto(server.url)
        await press(page)
        await expect(page.locator("#folder")).to_contain_text("clip.mp4 is not a result")

        await draw_while_a_save_waits(page, holds, "Enter")
        assert (len(entry(tmp_path, "a.png")["boxes"]), entry(tmp_path, "a.png")["checked"]) == (1, False)
        await press(page, "z")
        await draw_while_a_save_waits(page, holds, "c", "ArrowRight")
        assert [len(entry(tmp_path, "a.png")[key]) for key in ("boxes", "filled")] == [1, 3]

        await press(page, "Shift+K")
        assert [len(entry(tmp_path, "a.png")[key]) for key in ("boxes", "kept")] == [1, 3]
        await press(page, "z", "ArrowDown", "Delete", "Backspace")
        assert len(entry(tmp_path, "a.png")["filled"]) == 3
        for key in ("m", "f"):
            await page.locator("#sex").focus()
            await press(page, key)
            assert [len(entry(tmp_path, "a.png")[kind]) for kind in ("filled", "replaced")] == [3, 0]
            await expect(page.locator("#sex")).not_to_be_focused()
        await page.locator("#age").select_option("child")
        await page.locator("#sex").select_option("male")
        await press(page, "r", "ArrowRight")
        await expect(page.locator("h1")).to_have_text("b.png")
    saved = json.loads((tmp_path / "private" / "decisions.json").read_text())["photographs"]["a.png"]
    assert [(face["age"], face["sex"]) for face in saved["faces"] if face["action"] == "replace"] == [
        ("child", "male")
    ]


def write_photographs(root, count):
    (root / "photos").mkdir()
    for at in range(count):
        (root / "photos" / f"{at}.png").write_bytes(file_of(scene(400 + at, 240)))


async def test_one_gesture_checks_one_seen_photograph_and_no_box_is_dropped_unasked(tmp_path):
    write_photographs(tmp_path, 3)
    async with browse() as (context, _), reviewing(tmp_path) as server:
        page = await context.new_page()
        await page.clock.install()
        await page.goto(server.url)
        await press(page)
        await press(page, "o", "Enter")
        await expect(page.locator("#problem")).to_contain_text("only the original was shown")

        await page.locator("#check").click()
        await expect(page.locator("h1")).to_have_text("1.png")
        await press(page)
        await page.mouse.down(click_count=2)
        await page.mouse.up(click_count=2)
        await press(page)
        await expect(page.locator("#progress")).to_have_text("1 of 3 checked")

        await page.clock.pause_at(await page.evaluate("Date.now() / 1000 + 60"))
        await page.keyboard.press("Enter")
        await expect(page.locator("h1")).to_have_text("2.png")
        await expect(page.locator("#status")).to_contain_text("Any face")
        await page.clock.run_for(400)
        await page.keyboard.press("Enter")
        await expect(page.locator("#problem")).to_contain_text("had not been on the screen")
        await page.clock.resume()
        await press(page, "z")
        await expect(page.locator("#progress")).to_have_text("1 of 3 checked")

        await press(page, "x")
        for name in ("Next photograph", "Finish review"):  # the browser declines each question
            await page.get_by_role("button", name=name).click()
        await press(page, "b")
        assert len(entry(tmp_path, "1.png")["boxes"]) == 1


async def test_fingers_pan_and_pinch_and_cover_only_with_a_new_box(tmp_path):
    write_photographs(tmp_path, 1)
    phone = {"viewport": {"width": 360, "height": 720}, "has_touch": True, "is_mobile": True}
    async with browse(**phone) as (context, _), reviewing(tmp_path) as server:
        page = await context.new_page()
        await page.goto(server.url)
        await press(page)
        browser, picture = await context.new_cdp_session(page), page.locator("#result svg")
        pane = await picture.bounding_box()
        assert pane["width"] == 360
        assert 0 <= pane["y"] <= 720 - pane["height"]

        async def slide(*fingers):
            """Move each finger from one column to another, half way down the photograph."""
            for kind, at in (("touchStart", 0), ("touchMove", 1), ("touchEnd", None)):
                row = pane["y"] + pane["height"] / 2
                points = [] if at is None else [{"x": item[at], "y": row} for item in fingers]
                await browser.send("Input.dispatchTouchEvent", {"type": kind, "touchPoints": points})

        for fingers in ([(160, 80), (200, 280)], [(250, 150)]):
            before = await picture.get_attribute("viewBox")
            await slide(*fingers)
            await expect(picture).not_to_have_attribute("viewBox", before)
        await press(page)
        await expect(page.locator("#areas li")).to_have_count(0)

        await page.get_by_role("button", name="New box").dispatch_event("click")
        before = await picture.locator(".draft").get_attribute("x")
        await slide((170, 110))
        await expect(picture.locator(".draft")).not_to_have_attribute("x", before)
        await page.get_by_role("button", name="Cover the box").dispatch_event("click")
        await press(page)
        assert len(entry(tmp_path, "0.png")["boxes"]) == 1


PLACES = """() => [...document.querySelectorAll("[data-do]")].map((button) => {
  const { x, y } = button.getBoundingClientRect();
  return [button.dataset.do, x + scrollX, y + scrollY];
})"""


@pytest.mark.parametrize("width", [320, 390, 1280])
async def test_no_button_moves_while_a_decision_is_saved(tmp_path, width):
    (tmp_path / "photos").mkdir()
    (tmp_path / "photos" / "a.png").write_bytes(file_of(GROUP))
    screen = {"viewport": {"width": width, "height": 720}, "has_touch": width < 1000}
    async with browse(**screen) as (context, _), reviewing(tmp_path) as server:
        page = await context.new_page()
        holds = await intercept_saves(page)
        await page.goto(server.url)
        await press(page)
        places = await page.evaluate(PLACES)
        for *before, saving in (["ArrowDown", "b"], ["z"], ["x", "Enter"], ["o", "Enter", "Enter"], ["u"]):
            for key in before:
                await press(page, key)
                assert await page.evaluate(PLACES) == places, key
            holds.append(held := asyncio.get_running_loop().create_future())
            await page.keyboard.press(saving)
            save = await held
            assert await page.evaluate(PLACES) == places, saving
            await save.continue_()
            await press(page)
            assert await page.evaluate(PLACES) == places, saving


async def test_a_phone_reaches_the_help_a_face_from_the_list_and_the_mark(tmp_path):
    (tmp_path / "photos").mkdir()
    (tmp_path / "photos" / "a.png").write_bytes(file_of(GROUP))
    phone = {"viewport": {"width": 390, "height": 720}, "has_touch": True, "is_mobile": True}
    async with browse(**phone) as (context, _), reviewing(tmp_path) as server:
        page = await context.new_page()
        await page.goto(server.url)
        await press(page)
        await page.get_by_role("button", name="Help").tap()
        await expect(page.locator("#help-title")).to_be_in_viewport()
        await page.get_by_role("button", name="Close").tap()

        # The page scrolls under a double tap, whose second half must not press what arrives there.
        await page.evaluate("document.querySelector('#areas button').id = 'row'")
        await page.evaluate(
            """() => { for (const place of ["#row", "[data-do=drop]"]) document.querySelector(place)
                .dispatchEvent(new MouseEvent("click", { bubbles: true, screenX: 99, screenY: 600 })) }"""
        )
        await press(page)
        await expect(page.locator("#areas")).not_to_contain_text("not a face")
        for part in ("#panes", "[data-do=keep]", "[data-do=fill]"):
            await expect(page.locator(part)).to_be_in_viewport(ratio=0.99)

        await press(page, "x", "Enter")
        await expect(page.locator("[data-do=keep]")).to_be_disabled()
        await press(page, "k")
        await page.locator("#check").tap()
        await expect(page.locator("#progress")).to_have_text("1 of 1 checked")
        assert len(entry(tmp_path, "a.png")["boxes"]) == 1
        await page.reload()
        await page.get_by_role("button", name="Mark as not checked").tap()
        await expect(page.locator("#progress")).to_have_text("0 of 1 checked")
