"""What the console's browser checks share: the browser, traffic, and checks that apply to every page.

CHROMIUM names the browser if it is not on the PATH. PICTURES names a folder for screenshots.
"""

import contextlib
import os
import pathlib
import random
import re
import shutil
import threading
from collections.abc import Callable, Sequence
from typing import Any

# mypy: disable-error-code="import-not-found"
from playwright.sync_api import Page, sync_playwright

import lab

MARKUP = "</table><img/src=x/onerror=alert(1)>{{7*7}}"
HOSTILE = MARKUP.encode() + b"\"'\r\n+OK\x1b[2J\xff" + b"w" * 60
PHONE_WIDTH = 360
DESKTOP_WIDTH = 1360
TIMEOUT_MS = 60_000


def program(name: str) -> str | None:
    """Returns the path of a program, or says that what needs it is skipped."""
    found = os.environ.get(name.upper().replace("-", "_")) or shutil.which(name)
    if not found:
        print(f"  skipped: what needs {name}")
    return found


def browse(stack: contextlib.ExitStack, checks: lab.Checks, **context: Any) -> Page | None:
    """Opens a tab in which no script may fail, open a dialog or break the content security policy.

    Returns None if there is no browser. `context` is passed to Playwright's `new_page`.
    """
    if not (chromium := program("chromium")):
        return None
    arguments = ["--disable-gpu", "--disable-quic", "--disable-background-networking"]
    browser = stack.enter_context(sync_playwright()).chromium.launch(executable_path=chromium, args=arguments)
    stack.callback(browser.close)
    page = browser.new_page(viewport={"width": DESKTOP_WIDTH, "height": 800}, **context)
    page.set_default_timeout(TIMEOUT_MS)
    for event in ("pageerror", "dialog"):
        page.on(event, lambda what: checks.that(False, f"in the page: {what}"))
    page.on("console", lambda message: "Content Security Policy" in message.text and checks.that(False, message.text))
    return page


def wait_until_loaded(page: Page) -> None:
    """Waits until the current page has received all of its data once."""
    page.wait_for_selector("main:not([aria-busy])")


def visit(page: Page, url: str) -> None:
    """Opens a page of the console, and waits for its data."""
    page.goto(url)
    wait_until_loaded(page)


def figure(page: Page, label: str) -> float | None:
    """Returns the unrounded value of a headline figure, or None if it was not measured."""
    value = page.locator(f'[data-stat="{label}"] .value data').first.get_attribute("value")
    return None if value is None else float(value)


def confirm(page: Page, label: str) -> str:
    """Presses an action's button and confirms it. Returns the message that the page then shows."""
    page.locator("main").get_by_role("button", name=label, exact=True).first.click()
    page.get_by_role("dialog").get_by_role("button", name=label, exact=True).click()
    page.get_by_role("dialog").wait_for(state="detached")
    return str(page.locator(".toast").last.inner_text())


def look(checks: lab.Checks, page: Page, name: str) -> None:
    """Checks that the current page fits a phone and a wide screen, has a dark mode, and shows no programming slip."""
    slip = re.search(r"\bNaN\b|\bundefined\b|\[object \w+\]", page.inner_text("body"))
    checks.that(not slip, f"{name} shows {slip and slip[0]}")
    checks.that(not page.locator("main img").count(), f"text has become markup on {name}")
    for width in (PHONE_WIDTH, DESKTOP_WIDTH):
        page.set_viewport_size({"width": width, "height": 800})
        # Charts are redrawn in the frame after a resize.
        page.evaluate("new Promise(done => requestAnimationFrame(() => requestAnimationFrame(done)))")
        too_wide = page.evaluate(
            "[...document.querySelectorAll('html, .card')]"
            ".filter(box => box.scrollWidth > box.clientWidth).map(box => box.ariaLabel ?? 'the page')"
        )
        checks.that(not too_wide, f"on {name}, {too_wide} is wider than {width} pixels")
        backgrounds = set()
        for scheme in ("dark", "light"):
            page.emulate_media(color_scheme=scheme)
            backgrounds.add(page.evaluate("getComputedStyle(document.body).backgroundColor"))
            if folder := os.environ.get("PICTURES"):
                page.screenshot(path=f"{folder}/{name}-{width}-{scheme}.png", full_page=True, caret="initial")
        checks.that(len(backgrounds) == 2, f"{name} has no dark mode")


def load(stack: contextlib.ExitStack, connect: Callable[[], lab.Resp], hot_key: str | bytes) -> Callable[[], None]:
    """Sends about a thousand reads a second, a tenth of them for `hot_key`, and writes the keys that miss.

    Returns a function that ends the traffic.
    """
    done = threading.Event()
    chance = random.Random(1)

    def work() -> None:
        while not done.wait(0.1):
            with contextlib.suppress(OSError, lab.Failed), connect() as client:
                while not done.wait(0.04):
                    keys = [hot_key] * 5 + [f"product:{int(50_000 ** chance.random())}" for _ in range(45)]
                    values = client.pipeline([("GET", key) for key in keys])
                    client.pipeline([("SET", key, "v" * 2000) for key, value in zip(keys, values, strict=True) if value is None])

    thread = threading.Thread(target=work, daemon=True)
    thread.start()
    stack.callback(done.set)

    def stop() -> None:
        done.set()
        thread.join()

    return stop


def start_up(
    predis: str, base: int, log: pathlib.Path, stack: contextlib.ExitStack, flags: Sequence[object] = ()
) -> tuple[lab.Process, str]:
    """Starts `predis up` with its console on port `base + 9`. Returns the process and the console's URL."""
    process = lab.Process(predis, ["up", "--base-port", base, "--console-port", base + 9, *flags], log)
    stack.enter_context(lab.running([process]))
    process.start()
    process.await_log("the console", 90)
    return process, f"http://127.0.0.1:{base + 9}"
