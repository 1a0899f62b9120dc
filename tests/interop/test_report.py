"""The HTML report of a simulated run, in Chromium. docs/replay.md describes it."""

import shutil
import subprocess

import pytest
from playwright.sync_api import expect, sync_playwright

from processes import run

pytestmark = pytest.mark.report
SCENARIO = """
title = "A member is away from 2 s to 7 s"
duration = "15s"
topic = [{ name = "orders", partitions = 4 }]
workload = [
  { kind = "produce", topic = "orders" },
  { kind = "group", topic = "orders", clients = 2, properties = { group.id = "billing" } },
]
timeline = [{ at = "2s", fault = "client-restart", node = "consumer 1", duration = "5s" }]
"""
ELECTION = """
title = "A leader is isolated, and an assertion fails"
duration = "8s"
cluster.defaults = "short"
topic = [{ name = "orders", min_insync_replicas = 2 }]
workload = [{ kind = "produce", topic = "orders", rate_per_s = 5 }]
timeline = [{ at = "1s", fault = "isolate", node = "leader of orders-0", duration = "5s" }]
assert = [{ always = "isr(orders) >= 3" }, { eventually = "isr(orders) >= 3" }]
"""
TRANSACTIONS = """
title = "A broker loses power under transactions and a share group"
duration = "5s"
cluster.defaults = "short"
topic = [{ name = "orders" }, { name = "jobs" }]
workload = [
  { kind = "transact", topic = "orders" },
  { kind = "produce", topic = "jobs", rate_per_s = 2 },
  { kind = "share", topic = "jobs" },
]
timeline = [{ at = "1s", fault = "power-loss", node = 1, duration = "2s" }]
"""
# Clicks each line of the event log, and returns the words of the state by the title that it then has.
STATES_AT_EVENTS = """() => {
  const panel = document.getElementById("state");
  const select = document.querySelector("#timeline select");
  select.value = "";
  select.dispatchEvent(new Event("change"));
  const rows = () => document.querySelectorAll(".event-log tr");
  return Array.from(rows(), (_, index) => {
    const row = rows()[index];
    const time = row.cells[0].textContent;
    row.click();
    const tables = Array.from(panel.querySelectorAll(".state-tables > div"), (table) => table.innerText);
    const title = panel.querySelector("h2").textContent;
    panel.querySelector("button").click();
    return { time, title, tables };
  });
}"""


@pytest.fixture
def scenario():
    return SCENARIO


@pytest.fixture
def page(require, gregor, tmp_path, scenario):
    """The report of the scenario. No script may fail in it."""
    require("chromium")
    (tmp_path / "away.toml").write_text(scenario)
    subprocess.run([gregor, "sim", "replay", "away.toml", "--out", "run"], cwd=tmp_path, capture_output=True, check=False)
    errors = []
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))
        page = browser.new_page(viewport={"width": 1440, "height": 900})
        page.on("pageerror", lambda error: errors.append(error.stack))
        page.goto((tmp_path / "run/report.html").as_uri())
        yield page
        browser.close()
    assert errors == []


def test_owners_list_each_rebalance_with_its_reason(page):
    owners = page.locator("#owners")
    label = "The owners of group billing: 4 partitions and 2 rebalances"
    expect(owners.locator("canvas")).to_have_attribute("aria-label", label)

    owners.get_by_role("row").filter(has_text="Consumer 1 left").click()
    expect(owners.get_by_role("button", name="Zoom out")).to_be_visible()


def test_click_and_address_show_the_state_at_their_time(page):
    state = page.get_by_role("region", name="State")
    expect(state).to_be_hidden()

    page.locator("#timeline canvas").click(position={"x": 700, "y": 100})
    expect(state).to_contain_text("HIGH WATERMARK")
    assert "#at=" in page.url

    page.evaluate("location.hash = 'at=6.5'")
    expect(state.get_by_role("row").filter(has_text="consumer 2")).to_contain_text("orders-0,1,2,3")


@pytest.mark.parametrize("scenario", [SCENARIO, ELECTION, TRANSACTIONS], ids=["group", "election", "transactions"])
def test_state_at_every_event_is_what_show_prints(page, gregor, tmp_path):
    states = {state["title"]: state for state in page.evaluate(STATES_AT_EVENTS)}
    assert len(states) >= 8

    for title, state in states.items():
        seconds = title.split()[3]
        assert abs(float(seconds) - float(state["time"])) < 0.0011
        printed = run(gregor, "sim", "show", "run", "--at", seconds, cwd=tmp_path).split(f"{title}:")[1]
        # The page has the nodes last, and a group's offsets in one table with its members.
        tables = sorted(state["tables"], key=lambda table: not table.startswith(("quorum:", "brokers:", "clients under")))
        assert " ".join(tables).split() == printed.split(), title


@pytest.mark.parametrize("scenario", [ELECTION], ids=["election"])
def test_failed_assertion_is_the_headline_and_each_assertion_has_a_lane(page):
    expect(page.locator("#headline")).to_contain_text("An assertion fails: always isr(orders) >= 3")
    expect(page.locator("#cause")).to_contain_text("orders-0: the controller has committed")
    lanes = page.locator("#assertions canvas").get_attribute("aria-label")
    assert lanes.startswith("failed: always") and "passed: eventually" in lanes
