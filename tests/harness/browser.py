"""Drives the console in Chromium."""

import os
import re
from contextlib import closing, contextmanager

from playwright.sync_api import sync_playwright

PHONE_WIDTH = 360
DESKTOP_WIDTH = 1360
HEIGHT = 800
TIMEOUT_MS = 90_000


@contextmanager
def open_page(chromium):
    """Yields a tab. Fails at the end if a script has thrown, opened a dialog or broken the content security policy."""
    problems = []

    def on_dialog(dialog):
        problems.append(f"a dialog: {dialog.message}")
        dialog.dismiss()

    def on_message(message):
        if "Content Security Policy" in message.text:
            problems.append(message.text)

    flags = ["--disable-gpu", "--disable-quic", "--disable-background-networking"]
    with sync_playwright() as playwright:
        # Chromium's sandbox does not run as root.
        browser = playwright.chromium.launch(executable_path=chromium, args=flags, chromium_sandbox=os.geteuid() != 0)
        with closing(browser):
            # The certificates of tests are self-signed.
            page = browser.new_page(viewport={"width": DESKTOP_WIDTH, "height": HEIGHT}, ignore_https_errors=True)
            page.set_default_timeout(TIMEOUT_MS)
            page.on("pageerror", lambda error: problems.append(error.stack or error.message))
            page.on("dialog", on_dialog)
            page.on("console", on_message)
            yield page
    assert not problems, f"in the page: {problems}"


def wait_until_loaded(page):
    """Waits until the current page has received all of its data once."""
    page.wait_for_selector("main:not([aria-busy])")


def visit(page, url):
    page.goto(url)
    wait_until_loaded(page)


def figure(page, label):
    """Returns the unrounded value of a headline figure, or None if it was not measured."""
    value = page.locator(f'[data-stat="{label}"] .value data').first.get_attribute("value")
    return None if value is None else float(value)


def submit(field, text):
    field.fill(text)
    field.page.keyboard.press("Enter")


def confirm(page, label):
    """Presses an action's button and confirms it. Returns the message that the page then shows."""
    page.locator("main").get_by_role("button", name=label, exact=True).first.click()
    page.get_by_role("dialog").get_by_role("button", name=label, exact=True).click()
    page.get_by_role("dialog").wait_for(state="detached")
    return page.locator(".toast").last.inner_text()


def check_appearance(page, name):
    """Checks that the current page fits a phone and a wide screen, has a dark mode, and shows no programming slip.

    If PICTURES names a directory, saves screenshots there.
    """
    slip = re.search(r"\bNaN\b|\bundefined\b|\[object \w+\]", page.inner_text("body"))
    assert not slip, f"{name} shows {slip[0]}"
    assert not page.locator("main img").count(), f"text has become markup on {name}"
    for width in (PHONE_WIDTH, DESKTOP_WIDTH):
        page.set_viewport_size({"width": width, "height": HEIGHT})
        # Charts are redrawn in the frame after a resize.
        page.evaluate("new Promise(done => requestAnimationFrame(() => requestAnimationFrame(done)))")
        too_wide = page.evaluate(
            "[...document.querySelectorAll('html, .card')]"
            ".filter(box => box.scrollWidth > box.clientWidth).map(box => box.ariaLabel ?? 'the page')"
        )
        assert not too_wide, f"on {name}, {too_wide} is wider than {width} pixels"
        backgrounds = set()
        for scheme in ("dark", "light"):
            page.emulate_media(color_scheme=scheme)
            backgrounds.add(page.evaluate("getComputedStyle(document.body).backgroundColor"))
            if directory := os.environ.get("PICTURES"):
                page.screenshot(path=f"{directory}/{name}-{width}-{scheme}.png", full_page=True, caret="initial")
        assert len(backgrounds) == 2, f"{name} has no dark mode"
