"""Drives the console in Chromium, and checks what must hold on every page."""

import os
import re
from pathlib import Path

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect

#: A cluster of debug builds on a busy host can take this long for a failover.
TIMEOUT_MS = 45_000
#: If it is set, `audit` saves a screenshot of each view there.
SCREENSHOTS = os.environ.get("CONSOLE_SCREENSHOTS")
expect.set_options(timeout=TIMEOUT_MS)


class Console:
    """One tab. It collects script errors, violations of the Content-Security-Policy and requests to other hosts."""

    def __init__(self, browser, url):
        self.origin = "http://" + re.match(r"http://(?:[^/]*@)?([^/]+)", url)[1]
        self.page = browser.new_context(viewport={"width": 1440, "height": 900}).new_page()
        self.page.set_default_timeout(TIMEOUT_MS)
        self.errors = []
        self.page.on("pageerror", lambda error: self.errors.append(error.stack))
        self.page.on("dialog", lambda dialog: (self.errors.append(f"a script ran: {dialog.message}"), dialog.dismiss()))
        self.page.on("console", lambda line: "Content Security Policy" in line.text and self.errors.append(line.text))
        self.page.on("request", lambda sent: sent.url.startswith((self.origin, url)) or self.errors.append(sent.url))
        self.page.goto(url)
        self.main = self.page.locator("main")
        self.dialog = self.page.get_by_role("dialog")
        self.toast = self.page.locator(".toast")
        self.records = self.page.locator(".record")

    def open(self, path):
        self.page.goto(self.origin + path)

    def link(self, name, within=None):
        (within or self.main).get_by_role("link", name=name, exact=True).first.click()

    def section(self, name):
        self.link(name, self.page.get_by_role("navigation", name="Sections"))

    def button(self, name, within=None):
        button = (within or self.main).get_by_role("button", name=name, exact=True)
        has_dialog = button.get_attribute("data-dialog")
        button.click()
        if has_dialog:
            expect(self.dialog).to_be_visible()

    def row(self, text):
        return self.main.get_by_role("row").filter(has_text=text)

    def node(self, number):
        return self.main.get_by_role("article", name=f"Broker {number}")

    def fill(self, **fields):
        """Fills in the fields of the dialog, or else of the page, by their names."""
        for name, value in fields.items():
            field = (self.dialog if self.dialog.count() else self.main).locator(f"[name='{name.replace('_', '-')}']")
            if isinstance(value, bool):
                field.set_checked(value)
            elif field.evaluate("field => field.matches('select')"):
                field.select_option(value)
            else:
                field.fill(str(value))

    def confirm(self, command, result):
        """Checks the command in the open dialog, submits it, and checks the message with the result."""
        expect(self.dialog.locator(".command")).to_contain_text(command)
        self.dialog.locator("[type=submit]").click()
        expect(self.toast).to_contain_text(result)

    def search(self, **fields):
        """Submits the form of the Messages page, and waits for the end of the search."""
        self.fill(**fields)
        with self.page.expect_navigation():
            self.button("Show")
        if fields.get("from") != "live":
            expect(self.page.locator("#results")).to_have_attribute("data-state", "done")

    def next_page(self):
        """Follows the link to the next page of records, and waits for the end of its search."""
        with self.page.expect_navigation():
            self.link("Next page")
        expect(self.page.locator("#results")).to_have_attribute("data-state", "done")

    def copy(self, name):
        """Presses the button with this name, and returns what it has put into the clipboard."""
        self.page.context.grant_permissions(["clipboard-read", "clipboard-write"])
        self.page.evaluate("navigator.clipboard.writeText('')")
        self.button(name)
        return self.page.evaluate("navigator.clipboard.readText()")

    def download(self, name, directory):
        with self.page.expect_download() as started:
            self.page.get_by_role("link", name=name).click()
        path = directory / started.value.suggested_filename
        started.value.save_as(path)
        return path

    def audit(self, name):
        """Checks the current view with axe, on a wide and a narrow screen, in the light and the dark theme."""
        assert self.page.locator("main :is(img, script, iframe), dialog :is(img, script, iframe)").count() == 0
        for width, scheme in (390, "light"), (390, "dark"), (1440, "dark"), (1440, "light"):
            self.page.set_viewport_size({"width": width, "height": 900})
            self.page.emulate_media(color_scheme=scheme)
            self.page.evaluate("scrollTo(0, 0)")
            self.page.evaluate("new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))")
            if SCREENSHOTS:
                path = Path(SCREENSHOTS) / f"{name}-{width}-{scheme}.png"
                self.page.screenshot(path=path, full_page=not self.dialog.count())
            assert self.page.evaluate("document.documentElement.scrollWidth") <= width, f"{name} scrolls sideways"
            if (width == 390) == (scheme == "dark"):
                found = Axe().run(self.page).response["violations"]
                serious = [it for it in found if it["impact"] in ("serious", "critical")]
                assert [(it["id"], it["nodes"][0]["html"], it["nodes"][0]["failureSummary"]) for it in serious] == []
