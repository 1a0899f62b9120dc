"""The HTML report of a simulated run, in Chromium. docs/replay.md describes it."""

import shutil
import subprocess
import tomllib
from pathlib import Path

import pytest
from playwright.sync_api import expect, sync_playwright

from processes import run

pytestmark = pytest.mark.report
SCENARIOS = Path(__file__).resolve().parents[2] / "scenarios"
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
FAILOVER = """
title = "A leader loses power, and another one takes the writes"
duration = "15s"
topic = [{ name = "orders", partitions = 1 }]
workload = [{ kind = "produce", topic = "orders" }]
timeline = [{ at = "1s", fault = "power-loss", node = "leader of orders-0", duration = "14s" }]
expect.write_outage = "1s"
"""
#: It would run a script, or end the data of the page, if it were not escaped.
HOSTILE = '"><img src=x onerror=alert(1)></script><!--<script>alert(2)</script>'
HOSTILE_NAMES = SCENARIO.replace('"billing"', f"'{HOSTILE}'").replace('"A member is away from 2 s to 7 s"', f"'{HOSTILE}'")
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


def test_each_chart_shows_the_state_by_click_and_by_key_and_keeps_its_place(page):
    state = page.get_by_role("region", name="State")
    for name in "records", "owners", "latency", "lag", "timeline":
        canvas = page.locator(f"#{name} canvas")
        canvas.evaluate("canvas => canvas.scrollIntoView()")
        top = canvas.bounding_box()["y"]
        page.mouse.click(700, top + 30)
        expect(state).to_be_in_viewport()
        expect(page.locator(f"#{name} .cursor")).to_be_visible()
        clicked = float(page.url.split("#at=")[1])
        page.keyboard.press("Shift+ArrowRight")
        assert float(page.url.split("#at=")[1]) > clicked and canvas.bounding_box()["y"] == top, name
        page.keyboard.press("Escape")
        expect(state).to_be_hidden()


@pytest.mark.parametrize("scenario", [HOSTILE_NAMES], ids=["hostile"])
def test_title_and_name_of_group_are_shown_as_text(page):
    expect(page.locator("#owners .toolbar")).to_contain_text(f"Group {HOSTILE}: 2 rebalances")
    page.locator(".rebalances tr").nth(1).press("Enter")
    expect(page.get_by_role("region", name="State")).to_contain_text(HOSTILE)
    assert HOSTILE in page.title() and page.locator("img").count() == 0


def test_line_of_the_log_stays_where_it_is_clicked(page):
    log = page.get_by_role("region", name="Events")
    log.evaluate("log => log.scrollIntoView()")
    row = log.locator("tr").nth(3)
    row.scroll_into_view_if_needed()
    before = row.inner_text(), row.bounding_box()
    row.click()
    assert (log.locator(".selected").inner_text(), log.locator(".selected").bounding_box()) == before

    page.keyboard.press("ArrowDown")
    assert log.locator(".selected").inner_text() == log.locator("tr").nth(4).inner_text()
    assert float(page.url.split("#at=")[1]) == pytest.approx(float(log.locator(".selected td").first.inner_text()), abs=0.001)


@pytest.mark.parametrize("name", ["at-least-once", "slow-revocation", "rebalance-storm"])
def test_tile_and_chart_count_the_same_rebalances(page, gregor, tmp_path, name):
    run(gregor, "sim", "replay", SCENARIOS / f"groups/{name}.toml", "--out", name, cwd=tmp_path)
    page.goto((tmp_path / name / "report.html").as_uri())
    count = page.locator(".outcome").filter(has_text="Rebalances").locator("b").inner_text()
    numbers = [number for number in page.locator(".rebalances td:first-child").all_inner_texts() if number != "–"]
    assert numbers[-1].split("–")[-1] == count
    expect(page.locator("#owners .toolbar")).to_contain_text(f": {count} rebalances")
    expect(page.locator(".outcome").filter(has_text="latency")).to_contain_text(["99th percentile"] * 2)


@pytest.mark.parametrize("scenario", [FAILOVER], ids=["failover"])
def test_mark_is_on_the_lane_of_whoever_acted(page, gregor, tmp_path):
    marked, killed, text = page.evaluate("[focus.node, recording.faults[0].nodes[0], focus.text]")
    assert text.startswith("writes resume") and marked in {1, 2, 3} - {killed}

    # This mutant answers a request wrongly, which is no event.
    version = page.evaluate("run.code_version")
    pinned = tomllib.loads((SCENARIOS / "regressions/redirect-outside-isr.toml").read_text())
    token = f"regressions/redirect-outside-isr:{pinned['seeds'][0]}+{pinned['pins'][0]}@{version}"
    subprocess.run([gregor, "sim", "replay", token, "--out", "bug"], cwd=tmp_path, capture_output=True, check=False)
    page.goto((tmp_path / "bug/report.html").as_uri())
    expect(page.locator("#headline")).to_contain_text(f"for broker {page.evaluate('focus.node')}'s response about orders-")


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
