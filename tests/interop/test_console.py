"""The console, in Chromium: every page and action, against gregor and Apache Kafka. docs/console.md describes it."""

import base64
import http.client
import json
import re
import shutil
import subprocess
import time
import urllib.parse
import urllib.request
from pathlib import Path

import confluent_kafka as kafka
import pytest
from confluent_kafka.admin import AdminClient, NewTopic
from playwright.sync_api import expect, sync_playwright

from browser import Console
from processes import run

pytestmark = pytest.mark.console
HERE = Path(__file__).resolve().parent
#: Each would run a script, or end an attribute, a URL, an event or a shell word, if it were not escaped.
HOSTILE = "\"'><img src=x onerror=alert(1)></script><script>alert(2)</script>&name=x#/../$(id)`id`"
HOSTILE_RACK = "<img/src=x/onerror=alert(3)>"


@pytest.fixture
def visit(require):
    """`visit(url)` opens a console. No script may fail in it, and none of the cluster's may run."""
    require("chromium")
    consoles = []
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))

        def visit(url):
            consoles.append(Console(browser, url))
            return consoles[-1]

        yield visit
        browser.close()
    assert [error for console in consoles for error in console.errors] == []


class Local:
    """A cluster of `gregor cluster start`. Calling it runs a command of gregor on it."""

    def __init__(self, gregor, *options):
        self.gregor = gregor
        described = json.loads(self("cluster", "start", "--free-ports", "-o", "json", *options))
        self.url, self.bootstrap = described["console"], described["bootstrap_servers"]
        self.directory, self.registry = Path(described["directory"]), described["schema_registry_url"]

    def __call__(self, *arguments, **options):
        return run(self.gregor, *arguments, **options)


@pytest.fixture
def start(gregor, work, monkeypatch):
    """`start(*options)` returns a running `Local` cluster."""
    monkeypatch.chdir(work)
    return lambda *options: Local(gregor, *options)


@pytest.fixture
def serve(gregor, work):
    """`serve(*options)` starts `gregor console`, and returns its address."""

    def serve(*options):
        command = [gregor, "console", "--port", "0", *options]
        return subprocess.Popen(command, cwd=work, stdout=subprocess.PIPE, text=True).stdout.readline().split()[1]

    return serve


def produce(bootstrap, topic, records, **config):
    """Produces records, each of which is a dictionary with the arguments of `produce`."""
    producer = kafka.Producer({"bootstrap.servers": bootstrap, "message.max.bytes": 4 << 20, **config})
    errors = []
    for record in records:
        producer.produce(topic, on_delivery=lambda error, _: errors.append(error), **record)
    assert producer.flush(60) == 0 and not any(errors), errors


def orders(count, partitions=3):
    value = lambda number: json.dumps({"order": f"A-{number}", "item": "lamp", "cents": 100 + number % 900})
    record = lambda n: {"key": f"customer-{n % 7}", "value": value(n), "timestamp": 1_700_000_000_000 + 1000 * n}
    return [record(number) | {"partition": number % partitions} for number in range(count)]


def commit(bootstrap, offsets):
    """Gives each group an offset in partition 0 of `orders`."""
    admin, remaining = AdminClient({"bootstrap.servers": bootstrap}), dict(offsets)
    deadline = time.monotonic() + 120
    while remaining:
        futures = {}
        for group, offset in list(remaining.items())[:100]:
            request = kafka.ConsumerGroupTopicPartitions(group, [kafka.TopicPartition("orders", 0, offset)])
            futures |= admin.alter_consumer_group_offsets([request])
        # librdkafka does not retry while the coordinator is loading.
        for group, future in futures.items():
            if error := future.result().topic_partitions[0].error:
                assert time.monotonic() < deadline, error
            else:
                del remaining[group]


def request(url, method, path, **headers):
    connection = http.client.HTTPConnection(urllib.parse.urlsplit(url).netloc.rpartition("@")[2], timeout=30)
    connection.request(method, path, headers=headers)
    return connection.getresponse()


def drive_topics(console, bootstrap):
    """Creates `orders`, and uses each action and each kind of search on it."""
    console.section("Topics")
    expect(console.main).to_contain_text("There are no topics")
    console.audit("topics-empty")
    console.button("Create topic")
    console.fill(name=HOSTILE)
    expect(console.dialog).to_contain_text("Invalid topic name")
    console.fill(name="orders", partitions=2, configs="max.message.bytes=2000000\nretention.ms=-1")
    expect(console.dialog.locator(".command")).to_be_visible()
    console.audit("create-topic")
    console.confirm("gregor topic create orders -p 2", "Created the topic orders")
    console.button("Add partitions")
    console.confirm("gregor topic alter orders --partitions 3", "orders now has 3 partitions")
    expect(console.row("In sync")).to_have_count(3)
    produce(bootstrap, "orders", orders(3000), **{"compression.type": "lz4"})
    expect(console.row("1,000")).to_have_count(3)

    console.link("Configuration")
    console.button("Edit", console.row("segment.ms"))
    console.fill(value=HOSTILE)
    console.dialog.locator("[type=submit]").click()
    expect(console.dialog).to_contain_text("write a whole number of milliseconds, or a duration such as")
    console.fill(value="2 hours")
    console.confirm("gregor config set segment.ms=7200000 --topic=orders", "Changed segment.ms")
    expect(console.row("segment.ms")).to_contain_text("7200000 2 hours")
    expect(console.row("retention.ms").filter(has_text="this topic")).to_contain_text("-1 no limit")
    expect(console.row("max.message.bytes")).to_contain_text(re.compile(r"2000000 1\.9\sMiB"))
    console.audit("configuration")

    console.link("Messages")
    expect(console.records).to_have_count(50)
    expect(console.records.first).to_contain_text("A-2999")
    expect(console.records.last).to_contain_text("A-2950")
    console.link("Show up to 200")
    expect(console.records).to_have_count(200)
    for fields, first in [
        ({"from": "oldest"}, '"A-0"'),
        ({"from": "time", "time": "2023-11-14T22:30:00"}, '"A-1000"'),
        ({"from": "newest", "text": '"A-77"'}, '"A-77"'),
        ({"from": "offset", "offset": 10, "text": "", "partition": 1}, '"A-31"'),
        ({"from": "newest", "partition": "", "text": '"a-1\\d"', "regex": True, "ignore_case": True}, '"A-19"'),
    ]:
        console.search(**fields)
        expect(console.records.first).to_contain_text(first)
    expect(console.records).to_have_count(10)


def drive_groups(console, bootstrap, group):
    """Shows a group with a member and without, and resets its offsets."""
    commit(bootstrap, {group: 400, "idle": 990})
    config = {"bootstrap.servers": bootstrap, "group.id": group, "client.id": HOSTILE, "enable.auto.commit": False}
    member = kafka.Consumer(config)
    member.subscribe(["orders"])
    assert member.poll(60).offset() == 400
    console.section("Groups")
    # 600 records after the commit, and about 1,000 in each of two partitions without one.
    expect(console.row("2,60")).to_contain_text("Stable")
    expect(console.row("2,60")).to_contain_text("days")
    console.audit("groups")
    console.link(group)
    expect(console.row("orders: 0, 1, 2")).to_contain_text(HOSTILE)
    expect(console.row("no commit")).to_have_count(2)
    console.audit("group")
    console.button("Reset offsets")
    expect(console.dialog).to_contain_text("The group has members")
    member.close()
    console.fill(to="shift", shift=-150, topic="orders", partition=0)
    expect(console.dialog.get_by_role("row").filter(has_text="orders-0")).to_contain_text("repeats 150")
    console.audit("reset-offsets")
    console.confirm("--topic=orders:0 --shift-by=-150 --execute", "Reset the offsets in 1 partition")
    expect(console.row("orders-0")).to_contain_text("750")


def delete_group(console, group):
    """Deletes the group whose page is open."""
    console.button("Delete")
    console.confirm("gregor group delete", f"Deleted the group {group}")
    expect(console.main.locator("h1")).to_have_text("Groups")
    expect(console.main.get_by_role("link", name=group, exact=True)).to_have_count(0)


def drive_removal(console):
    console.open("/topic?name=orders")
    console.button("Delete")
    console.button("Cancel", console.dialog)
    console.button("Empty")
    console.confirm("gregor topic delete-records", "Deleted all records of orders")
    expect(console.page.locator(".tile").filter(has_text="by their offsets").locator("b")).to_have_text("0")
    console.button("Delete")
    console.confirm("gregor topic delete orders -b localhost:", "Deleted the topic orders")
    expect(console.main).to_contain_text("There are no topics")


def test_console_drives_every_page_and_action_with_hostile_names(start, visit, work):
    cluster = start("--racks", f"a,b,{HOSTILE_RACK}")
    console = visit(cluster.url)
    expect(console.main).to_contain_text(f"Rack {HOSTILE_RACK}")
    drive_topics(console, cluster.bootstrap)
    lines = console.download("Export as JSON lines", work).read_text().splitlines()
    grep = ["consume", "orders", "--from-beginning", "--exit", "-o", "json", "--regex", "-i", "--grep", '"a-1\\d"']
    assert len(lines) == 10 and sorted(lines) == sorted(cluster(*grep).splitlines())
    console.fill(text="(")
    console.button("Show")
    expect(console.main).to_contain_text("unclosed group")

    console.search(**{"from": "live", "text": "", "regex": False})
    expect(console.main).to_contain_text("Live: 0 new records")
    console.button("Produce")
    console.fill(key=HOSTILE, value=json.dumps({HOSTILE: "\n\ndata: x"}), headers=f"<img src>={HOSTILE}", partition=2)
    expect(console.dialog.locator(".command")).to_contain_text("--partition=2")
    shown = console.dialog.locator(".command code").text_content()
    console.confirm("gregor produce orders", "Produced a record to orders-2 at offset 1000")
    run("bash", "-c", shown.replace("| gregor", f"| {cluster.gregor}"))
    expect(console.records).to_have_count(2)
    assert len(set(console.records.locator(".value").all_text_contents())) == 1
    console.button("Stop")
    expect(console.main).to_contain_text("Stopped: 2 new records")
    console.records.first.click()
    expect(console.row("<img src>")).to_contain_text(HOSTILE)
    console.audit("messages")

    drive_groups(console, cluster.bootstrap, HOSTILE)
    transactional = kafka.Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": HOSTILE})
    transactional.init_transactions(60)
    transactional.begin_transaction()
    transactional.produce("orders", "open", partition=0)
    transactional.flush()
    expect(console.main).to_contain_text(f"consumers wait at offset 1000 for transactional id {HOSTILE}")
    transactional.abort_transaction()
    console.section("Timeline")
    expect(console.main.get_by_role("region", name="Events")).to_contain_text(HOSTILE)
    console.section("Overview")
    console.main.locator(".rack").filter(has_text=HOSTILE_RACK).get_by_text("What if this rack fails?").click()
    expect(console.main).to_contain_text("The quorum would survive, with 2 of 3 voters")
    partitions = json.loads(cluster("topic", "describe", "orders", "-o", "json"))
    led = sum(partition["leader"] == 3 for partition in partitions)
    expect(console.row("orders-").filter(has_text="New leader")).to_have_count(led)
    console.audit("what-if")
    drive_removal(console)
    console.open("/topic?name=" + urllib.parse.quote(HOSTILE))
    expect(console.main).to_contain_text("does not exist")
    console.audit("unknown-topic")


def test_console_shows_failover_and_saves_it_as_scenario(start, visit, work):
    cluster = start("--racks", "a,b,c", "--faults")
    console = visit(cluster.url)
    console.main.get_by_role("switch", name="Sample traffic").click()
    figure = lambda name: console.page.locator(".figures div").filter(has_text=name).locator("dd")
    expect(figure("Read back")).to_have_text(re.compile(r"\d{3}"))
    watcher = visit(cluster.url + "/topic?name=gregor-sample")
    first = watcher.main.get_by_role("row").nth(1)
    leader = first.locator(".leader").inner_text().split()[0]
    for tab in console, watcher:
        tab.page.evaluate("window.isSameDocument = true")

    console.button("Kill", console.node(leader))
    expect(console.dialog).to_contain_text("until another replica takes over")
    console.audit("kill")
    console.confirm(f"gregor cluster kill {leader}", f"Broker {leader} was killed")
    expect(first.locator(".leader")).to_have_text(re.compile(f"^[^{leader}]"))
    expect(first).to_contain_text(f"Broker {leader} is down")
    expect(console.node(leader)).to_contain_text("Down")
    assert all(tab.page.evaluate("window.isSameDocument") for tab in (console, watcher))
    console.audit("overview")
    watcher.audit("topic")
    console.button("Start", console.node(leader))
    expect(first).to_contain_text("In sync")

    watcher.link("Timeline")
    events = watcher.main.get_by_role("region", name="Events")
    expect(events).to_contain_text(f"fault ends: broker {leader} killed")
    expect(events).to_contain_text(re.compile(f"gregor-sample-0: broker [^{leader}] leads, leader epoch 1"))
    watcher.audit("timeline")
    for name in "Zoom in", "Earlier", "Zoom out", "Ten minutes", "Follow":
        watcher.button(name)
    watcher.button("Save as scenario")
    expect(watcher.dialog).to_contain_text('node = "leader of gregor-sample-0"')
    watcher.audit("scenario")
    scenario = watcher.download("Download incident.toml", work)
    [result] = json.loads(cluster("sim", "run", scenario, "--seeds", "1", "-o", "json", timeout=300))["results"]
    assert result["outcomes"]["leader_changes"] > 0
    watcher.button("Close", watcher.dialog)

    states = {"Pause": "paused", "Isolate": "isolated", "Client-cut": "cut off from clients", "Restart": "restarted"}
    for fault, state in states.items():
        console.button(fault, console.node(leader))
        console.confirm(f"gregor cluster {fault.lower()} {leader}", f"Broker {leader} was {state}")
        if fault != "Restart":
            expect(console.node(leader)).to_contain_text(state.capitalize())
            console.button("Heal")
            expect(console.toast).to_contain_text("all replicas are in sync")
        expect(console.page.locator(".health")).to_have_text("Healthy")
    console.main.get_by_role("switch", name="Sample traffic").click()
    expect(console.toast).to_contain_text("Stopped the sample traffic")
    expect(figure("Lost")).to_have_text("0")
    expect(figure("Duplicated")).to_have_text("0")
    assert re.findall(r'fault = "([\w-]+)"', request(cluster.url, "GET", "/scenario/file").read().decode()) == [
        "kill", "pause", "isolate", "client-cut", "restart",
    ]  # fmt: skip


def test_console_answers_first_questions_within_four_clicks(start, visit):
    cluster = start()
    for topic in "orders", "payments":
        cluster("topic", "create", topic, "-p", 3, "--config", "retention.ms=-1")
    produce(cluster.bootstrap, "orders", orders(3000))
    commit(cluster.bootstrap, {"audit": 900, "shipping": 100, "billing": 500})
    cluster("cluster", "kill", 2)
    console = visit(cluster.url)

    # Which group lags most? No click.
    lagging = console.main.get_by_role("group", name="Groups with the most lag").get_by_role("row").nth(1)
    expect(lagging).to_contain_text(re.compile("shipping.*2,900"))
    # Why is this partition under-replicated? No click for the first ones, and two for any other.
    expect(console.main.get_by_role("listitem").filter(has_text="Under-replicated").first).to_contain_text("2 is down")
    console.section("Topics")
    console.link("payments")
    expect(console.main.get_by_role("row").nth(3)).to_contain_text("Broker 2 is down")
    # Where is the record with this order number? One click.
    console.open("/")
    console.page.get_by_role("searchbox", name="Find a record in any topic").click()
    console.page.keyboard.type("A-1042\n")
    expect(console.records).to_have_count(1)
    console.search(text="a-1042 ")
    console.link("Search again, ignoring case and the spaces around the text")
    expect(console.records).to_contain_text(re.compile(r"orders-1\s*347"))

    # Without a quorum, the metadata goes on listing a failed broker as in sync.
    cluster("cluster", "kill", 3)
    console.open("/topic?name=payments")
    expect(console.main.get_by_role("row").nth(1)).to_contain_text(re.compile("roker 3 is down, but still"))
    console.button("Produce")
    expect(console.dialog).to_contain_text("payments-0 accepts no writes with acks=all")


def test_console_lists_5000_topics_and_2000_groups(start, visit):
    cluster = start("-n", 1)
    console = visit(cluster.url)
    console.section("Groups")
    expect(console.main).to_contain_text("There are no groups")
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    names = ["orders", *(f"topic-{number:04}" for number in range(1, 5000))]
    for first in range(0, len(names), 250):
        topics = [NewTopic(name, 1, 1) for name in names[first : first + 250]]
        for future in admin.create_topics(topics, request_timeout=120).values():
            future.result()
    produce(cluster.bootstrap, "orders", orders(2000, partitions=1))
    commit(cluster.bootstrap, {f"group-{number:04}": 1999 - number for number in range(2000)})

    expect(console.main).to_contain_text("2,000 groups")
    expect(console.main.get_by_role("row").nth(1)).to_contain_text("group-1999")
    console.fill(filter="group-0042")
    expect(console.main.get_by_role("row")).to_have_count(2)
    console.section("Topics")
    expect(console.main).to_contain_text("1 to 100 of 5,000")
    console.link("Next")
    expect(console.main.get_by_role("row").nth(1)).to_contain_text("topic-0100")
    console.audit("topics")
    console.main.get_by_role("searchbox").press_sequentially("c-499")
    expect(console.main).to_contain_text("10 of 5,000 topics")
    expect(console.main.get_by_role("searchbox")).to_be_focused()
    console.section("Timeline")
    expect(console.main.get_by_role("combobox")).not_to_have_value("")


def test_console_shows_empty_large_binary_and_corrupt_records(start, visit, work):
    cluster = start("-n", 1)
    cluster("topic", "create", "blobs", "-p", 1, "--config", "max.message.bytes=2000000")
    large, binary = b"x" * ((1 << 20) - 6) + b"needle", bytes(range(256))
    for value in b"", None, b"soon corrupt", large, binary:
        produce(cluster.bootstrap, "blobs", [{"value": value, "headers": [("hop", b"a"), ("hop", b"\xff")]}])
    console = visit(cluster.url + "/messages?topic=blobs&from=oldest")
    expect(console.records.locator(".value")).to_contain_text(["empty", "null", "soon corrupt", "xxx", "00 01 02"])
    exported = console.download("Export as JSON lines", work).read_text().split("\n")
    assert base64.b64decode(json.loads(exported[4])["value_base64"]) == binary
    assert json.loads(exported[4])["headers_base64"] == [["hop", "YQ=="], ["hop", "/w=="]]

    [segment] = cluster.directory.glob("node-1/data/blobs-0/*.log")
    with segment.open("r+b") as file:
        file.seek(segment.read_bytes().index(b"soon corrupt"))
        file.write(b"S")
    console.search()
    expect(console.main).to_contain_text("blobs-0: the batch with offsets 2 to 2 cannot be decoded")
    expect(console.records).to_have_count(4)
    console.link("Export as JSON lines")
    expect(console.main).to_contain_text("The export has failed. blobs-0: the batch with offsets 2 to 2")
    assert len(console.download("Export the readable records", work).read_text().split("\n")) == 4 + 1
    console.records.first.click()
    expect(console.records.first).to_contain_text("empty, 0 bytes")
    console.records.last.click()
    expect(console.records.last.locator("pre:visible")).to_contain_text("00000040  40 41 42")
    console.audit("records")
    console.search(text="needle")
    expect(console.records.locator("mark")).to_have_text(["needle"])
    console.records.first.click()
    expect(console.records.locator("pre:visible")).to_contain_text("xneedle")
    console.button("Hex")
    expect(console.records.locator("pre:visible")).to_contain_text("And 983,040 more bytes")
    expect(console.main.get_by_role("button", name="Copy the value")).to_have_count(0)
    assert console.download("Download", work).read_bytes() == large


def payments(count):
    """Returns records with compact JSON, of which each tenth has failed."""
    records = []
    for number in range(count):
        status = "FAILED" if number % 10 == 0 else "PAID"
        value = {"id": number, "status": status, "payer": {"name": "Müller"}, "items": [{"sku": HOSTILE}, {"sku": "lamp"}]}
        text = json.dumps(value, separators=(",", ":"))
        records.append({"key": f"P-{number}", "value": text, "partition": number % 3, "headers": {"trace-id": str(number)}})
    return records


def test_console_finds_filters_and_copies_json(start, visit, work):
    cluster = start("-n", 1)
    cluster("topic", "create", "payments", "-p", 3)
    records = payments(300)
    produce(cluster.bootstrap, "payments", [*records, {"value": "no JSON", "partition": 1}, {"key": "P-1", "partition": 1}])
    consume = lambda *options: cluster("consume", "payments", "--from-beginning", "--exit", *options).splitlines()
    console = visit(cluster.url + "/messages?topic=payments")

    console.search(filter='.headers["trace-id"] == 70')
    console.records.locator("summary").click()
    shown = console.copy("Copy the value")
    assert shown == json.dumps(json.loads(records[70]["value"]), indent=2, ensure_ascii=False)
    assert console.copy("Copy the key") == "P-70"
    assert [console.copy("Copy record")] == consume("--filter", '.key == "P-70"', "-o", "json")

    # One line of the opened record, several of them, and a name that the record has with an escape.
    lines = shown.splitlines()
    for text, count in (lines[2], 30), (" ".join(lines[1:5]), 1), ('"FAILED", "payer": { "name": "Müller"', 30):
        console.search(filter="", text=text)
        expect(console.records.locator("mark")).to_have_count(count)
        assert len(consume("--grep", text)) == count

    # A condition in the place of a text finds nothing, and leads to the filter.
    misplaced = '.value.status == "FAILED"'
    console.search(text=misplaced)
    console.link("Search again, with the text as a filter on fields")
    expect(console.records).to_have_count(30)
    grep = [cluster.gregor, "consume", "payments", "-b", cluster.bootstrap, "--exit", "--grep", misplaced]
    assert "write --filter" in subprocess.run(grep, capture_output=True, text=True).stderr

    console.search(columns=", ".join([".value.payer.address.postal_code"] * 6))
    heading = console.page.locator(".record-heading .cells > *").first
    assert heading.evaluate("heading => heading.scrollWidth <= heading.clientWidth")
    assert heading.bounding_box()["width"] > console.records.first.locator(".key").bounding_box()["width"]

    condition = '.value.status == "FAILED" and .value.id >= 250 and .value.items[].sku == "lamp"'
    columns = [".value.id", ".value.payer.name", ".value.items[].sku", ".value.missing"]
    console.search(**{"from": "oldest", "partition": 1, "text": "", "filter": condition, "columns": ", ".join(columns)})
    expect(console.page.locator(".record-heading .cells > *")).to_have_text(columns)
    expect(console.records.locator(".key")).to_have_text(["P-250", "P-280"])
    expect(console.records.first.locator(".cells > *")).to_have_text(["250", "Müller", f"{HOSTILE}, lamp", "null"])
    console.audit("columns")
    command = console.copy("Copy the command").replace("gregor", str(cluster.gregor), 1)
    assert run("bash", "-c", command).splitlines() == [records[250]["value"], records[280]["value"]]
    assert len(console.download("Export as JSON lines", work).read_text().splitlines()) == 2
    console.search(filter=".value.status == null", columns="")
    expect(console.records.locator(".value")).to_have_text(["no JSON", "null"])

    for fields, advice in [
        ({"filter": '.status == "FAILED"'}, "Invalid filter: write .value.status instead of .status"),
        ({"filter": "def f: f; f"}, "only jq's paths, comparisons and tests are supported"),
        ({"filter": "(" * 500}, "it is too long"),
        ({"filter": "", "columns": "env"}, "Invalid column: unknown word 'env'"),
    ]:
        console.fill(**fields)
        console.button("Show")
        expect(console.main).to_contain_text(advice)
    refused = subprocess.run([cluster.gregor, "consume", "payments", "--filter", ".key = 1"], capture_output=True, text=True)
    assert (refused.returncode, refused.stderr) == (2, "gregor: invalid filter: write `==` to compare\n")


def test_console_decodes_escapes_of_printable_characters(start, visit):
    cluster = start("-n", 1)
    cluster("topic", "create", "orders", "-p", 1)
    stored = json.dumps({"名前": "订单 🙂", "hidden": "\u202e\x1b"})
    produce(cluster.bootstrap, "orders", [{"value": stored}])
    console = visit(cluster.url + "/messages?topic=orders")
    expect(console.records.locator(".value")).to_have_text(r'{"名前": "订单 🙂", "hidden": "\u202e\u001b"}')
    console.records.locator("summary").click()
    shown = console.copy("Copy the value")
    assert '"名前": "订单 🙂"' in shown and r"\u202e\u001b" in shown and json.loads(shown) == json.loads(stored)
    console.button("Text")
    assert console.copy("Copy the value") == stored


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_console_shows_rebalances_and_deletes_group(start, visit, protocol):
    cluster = start("-n", 1)
    cluster("topic", "create", "orders", "-p", 4)
    config = {"bootstrap.servers": cluster.bootstrap, "group.id": HOSTILE, "group.protocol": protocol}
    members = [kafka.Consumer(config | {"client.id": name}) for name in (HOSTILE, "second")]

    def poll_until(counts):
        deadline = time.monotonic() + 60
        while [len(member.assignment()) for member in members] != counts:
            assert time.monotonic() < deadline
            for member in members:
                member.poll(0.1)

    # A member with a callback gives up its partitions only when it is polled.
    members[0].subscribe(["orders"], on_revoke=lambda *_: None)
    poll_until([4, 0])
    console = visit(cluster.url + "/groups")
    console.link(HOSTILE)
    rows = console.main.get_by_role("group", name="Rebalances").locator("tbody tr")
    expect(rows.locator("td:nth-child(3)")).to_have_text(["4"])

    members[1].subscribe(["orders"])
    expect(rows.first).to_contain_text(re.compile(r"In progress.*second.* joined.*The group waits for .*<img src=x"))
    console.audit(f"rebalance-{protocol}")
    poll_until([2, 2])
    expect(rows.locator("td:nth-child(3)")).to_have_text(["2", "4"])
    expect(rows.first).to_contain_text("The group waited")

    console.button("Delete")
    expect(console.dialog).to_contain_text("The group has 2 members, which must stop first")
    console.audit("delete-group")
    console.dialog.locator("[type=submit]").click()
    expect(console.dialog).to_contain_text("The group has members: stop them first")
    console.button("Close", console.dialog)
    for member in members:
        member.close()
    expect(rows.first).to_contain_text(" left")
    expect(console.main).to_contain_text("The group has no members")
    delete_group(console, HOSTILE)


def test_console_lists_each_record_on_exactly_one_page(start, visit):
    cluster = start("-n", 1)
    cluster("topic", "create", "payments", "-p", 3, "--config", "retention.ms=-1")
    # The timestamps are out of order in each partition.
    times = (1_700_000_000_000 + number * 7919 % 150 for number in range(150))
    produce(cluster.bootstrap, "payments", [record | {"timestamp": at} for record, at in zip(payments(150), times)])
    console = visit(cluster.url + "/messages?topic=payments")
    keys = console.records.locator(".key")
    status = console.page.locator("#search-status")

    for origin, condition, expected in [
        ("newest", "", range(150)),
        ("oldest", "", range(150)),
        ("newest", '.value.status == "PAID"', [number for number in range(150) if number % 10]),
    ]:
        console.search(**{"from": origin, "filter": condition})
        listed = keys.all_text_contents()
        for place in "51 to 100", f"101 to {len(expected)} of {len(expected)}":
            console.next_page()
            listed += keys.all_text_contents()
            expect(status).to_have_text(f"{'Matches' if condition else 'Records'} {place}")
        assert sorted(listed) == sorted(f"P-{number}" for number in expected)
        expect(console.main.get_by_role("link", name="Next page")).to_have_count(0)

    console.link("First page")
    expect(keys).to_have_text(listed[:50])
    console.audit("pages")
    # New records do not shift the next page.
    produce(cluster.bootstrap, "payments", payments(9))
    console.next_page()
    expect(keys).to_have_text(listed[50:100])
    expect(status).to_have_text("Matches 51 to 100")


def test_console_keeps_relative_start_for_next_page(start, visit):
    cluster = start("-n", 1)
    cluster("topic", "create", "events", "-p", 2, "--config", "retention.ms=-1")
    event = lambda n: {"key": str(n), "partition": int(n >= 60), "timestamp": 1_700_000_000_000 + n}
    produce(cluster.bootstrap, "events", [event(number) for number in range(70)])
    console = visit(cluster.url + "/messages?topic=events")

    # The first page has nothing of partition 1, whose end then moves.
    console.search(**{"from": "offset", "offset": -60})
    produce(cluster.bootstrap, "events", [event(number) for number in range(70, 150)])
    console.next_page()
    expect(console.records.locator(".key")).to_have_text([str(number) for number in range(50, 100)])

    console.search(**{"from": "time", "time": "P36500D"})
    console.next_page()
    expect(console.page.locator("[name=time]")).to_have_value("1970-01-01T00:00:00.000Z")


def test_console_follows_new_partitions_and_warns_of_offset_beyond_log(start, visit):
    cluster = start("-n", 1)
    cluster("topic", "create", "orders", "-p", 1)
    console = visit(cluster.url + "/messages?topic=orders&from=live")
    expect(console.main).to_contain_text("Live: 0 new records")
    cluster("topic", "alter", "orders", "-p", 2)
    produce(cluster.bootstrap, "orders", orders(4, partitions=2))
    expect(console.records).to_have_count(4)
    commit(cluster.bootstrap, {"hasty": 5000})
    console.section("Overview")
    expect(console.main).to_contain_text("The group hasty has committed beyond the end of the log in 1 partition")
    console.link("hasty")
    expect(console.row("orders-0")).to_contain_text("4,998 ahead")
    console.audit("ahead")


def test_console_marks_aborted_and_open_records_and_shows_reassignment(start, visit):
    cluster = start()
    cluster("topic", "create", "orders", "-p", 1, "-r", 2)
    slow, quick = (kafka.Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": id}) for id in "ab")
    for producer in slow, quick:
        producer.init_transactions(60)
    ends = [quick.abort_transaction, quick.commit_transaction]
    for number, end in enumerate([*ends, None, *ends]):
        producer = quick if end else slow
        producer.begin_transaction()
        producer.produce("orders", f"A-{number}")
        producer.flush()
        if end:
            end()
    cluster("produce", "orders", input="plain\n")
    console = visit(cluster.url + "/messages?topic=orders&from=oldest")
    values = console.records.locator(".value")
    expect(values).to_have_text(["A-1"])
    expect(console.main).to_contain_text("An open transaction holds back the records of orders-0 from offset 4 on.")
    console.link("Show uncommitted records")
    expect(values).to_have_text(["AbortedA-0", "A-1", "OpenA-2", "AbortedA-3", "A-4", "plain"])
    console.audit("transactions")
    slow.abort_transaction()
    expect(values.nth(2)).to_have_text("AbortedA-2")
    console.section("ACLs")
    expect(console.main).to_contain_text("no authorizer")

    produce(cluster.bootstrap, "orders", [{"value": "x" * 400_000}] * 40)
    command = [cluster.gregor, "topic", "alter", "orders", "-r", "3", "--throttle", "1", "--execute"]
    moving = subprocess.Popen(command)
    console.section("Overview")
    reassignments = console.main.get_by_role("group", name="Reassignments")
    expect(reassignments).to_contain_text(re.compile("orders-0.*is not in sync.*MiB"))
    console.audit("reassignments")
    console.link("orders-0")
    expect(reassignments).to_be_visible()
    console.audit("topic-reassignments")
    cluster("reassignment", "throttle", "none")
    assert moving.wait(120) == 0
    expect(reassignments).to_have_count(0)


def test_console_says_why_cluster_is_unreachable_and_recovers(start, serve, visit):
    cluster = start("-n", 1)
    cluster("topic", "create", "orders")
    # In another directory, the console does not know that the cluster is a local one.
    cluster("cluster", "stop")
    moved = cluster.directory.rename(cluster.directory.with_name("elsewhere"))
    console = visit(serve("-b", cluster.bootstrap))
    for section in "Topics", "Messages", "Groups", "Timeline", "Overview":
        console.section(section)
        expect(console.main).to_contain_text(f"Cannot connect to {cluster.bootstrap}: connection refused")
    console.audit("unreachable")
    assert request(console.origin, "GET", "/messages/export?text=A-1").status == 422
    console.section("Topics")
    cluster("cluster", "--dir", moved, "start")
    expect(console.row("orders")).to_contain_text("In sync")
    cluster("cluster", "--dir", moved, "kill", 1)
    expect(console.main).to_contain_text("This page shows it as of")
    expect(console.row("orders")).to_be_visible()


def test_console_refuses_other_sites_and_changes_when_read_only(start, serve, visit):
    cluster = start("-n", 1)
    cluster("topic", "create", "orders")
    delete = "/actions/delete-topic?topic=orders"
    assert request(cluster.url, "GET", "/", Host="attacker.example").status == 403
    assert request(cluster.url, "POST", delete, Origin="http://localhost:1").status == 403
    assert "default-src 'none'" in request(cluster.url, "GET", delete).getheader("Content-Security-Policy")
    linked = visit(cluster.url)
    link = f"<a href={cluster.url}/topics>go</a>"
    linked.page.route("http://other.example/", lambda route: route.fulfill(body=link, content_type="text/html"))
    linked.page.goto("http://other.example/")
    linked.errors.remove("http://other.example/")
    linked.link("go", linked.page)
    expect(linked.main).to_contain_text("Another site has linked to your console")
    linked.link("Continue")
    expect(linked.row("orders")).to_be_visible()
    url = serve("--read-only")
    for action in delete, "/actions/delete-group?group=billing", "/actions/fault?fault=kill&node=1", "/actions/traffic?on=1":
        assert request(url, "POST", action).status == 403
    console = visit(url)
    expect(console.node(1)).to_contain_text("Running")
    expect(console.main.get_by_role("button")).to_have_text(["Save as scenario"])
    console.open("/topic?name=orders")
    expect(console.row("In sync")).to_have_count(1)
    expect(console.main.get_by_role("button")).to_have_count(0)


def test_console_needs_token_and_shows_denied_requests_in_place(start, serve, visit):
    cluster = start("-n", 1, "--sasl", "scram")
    for topic in "orders", "listed", "secret":
        cluster("topic", "create", topic, "-p", 1)
        cluster("produce", topic, input=f"in {topic}\n")
    for topic, operation in ("orders", "Read"), ("listed", "Describe"):
        cluster("acl", "create", "alice", operation.lower(), f"topic:{topic}")
    [alice] = cluster.directory.glob("*/alice.properties")
    url = serve("--command-config", alice)
    for address in cluster.url, url:
        assert [request(address, "GET", path).status for path in ("/", "/console.js", "/login")] == [401] * 3
    assert (cluster.directory / "console.url").stat().st_mode & 0o077 == 0

    console = visit(url)
    assert console.page.url == console.origin + "/" and console.page.context.cookies() == []
    expect(console.node(1)).to_contain_text("Running")
    for section in "Groups", "Timeline", "Topics":
        console.section(section)
    expect(console.main.locator("td.name")).to_have_text(["listed", "orders"])
    expect(console.main).to_contain_text("The sizes are unknown: CLUSTER_AUTHORIZATION_FAILED")
    console.link("orders")
    console.link("Configuration")
    expect(console.main).to_contain_text("Cannot read the configuration: TOPIC_AUTHORIZATION_FAILED")
    console.button("Delete")
    console.dialog.locator("[type=submit]").click()
    expect(console.dialog).to_contain_text("Not done. This user lacks an ACL for that on the topic")
    console.open("/messages?text=in")
    expect(console.main).to_contain_text("listed-0: not read: this user lacks an ACL for that on the topic")
    expect(console.records.locator(".value")).to_have_text(["in orders"])
    console.audit("denied")
    for path in "/acls", "/broker?id=1":
        console.open(path)
        expect(console.main).to_contain_text("CLUSTER_AUTHORIZATION_FAILED")

    administrator = visit(cluster.url)
    administrator.section("Topics")
    expect(administrator.row("secret")).to_be_visible()
    cluster("acl", "create", "bob", "read", f"group:{HOSTILE}", "--prefixed", "--deny")
    administrator.section("ACLs")
    expect(administrator.row("Deny")).to_contain_text(f"Group with the prefix {HOSTILE}")
    administrator.audit("acls")
    administrator.fill(filter="listed")
    expect(administrator.row("User:")).to_have_count(1)
    administrator.section("Overview")
    administrator.link("Configuration")
    password = (cluster.directory / "security/admin.password").read_text().strip()
    expect(administrator.row("log.dirs").first).to_contain_text("properties")
    assert password not in administrator.page.content()
    administrator.fill(filter="sasl.j")
    expect(administrator.main.get_by_role("row").nth(1)).to_contain_text("hidden")
    administrator.audit("broker")


def test_console_works_against_apache_kafka(require, serve, visit, work, port):
    require("java")
    run(HERE / "kafka/server", work / "kafka", port, "start", timeout=180)
    bootstrap = f"localhost:{port}"
    console = visit(serve("-b", bootstrap))
    expect(console.node(1)).to_contain_text("active controller")
    expect(console.main.get_by_role("button")).to_have_count(0)
    drive_topics(console, bootstrap)
    console.button("Produce")
    console.fill(value="by hand", partition=1)
    console.confirm(f"gregor produce orders --partition=1 -b {bootstrap}", "orders-1 at offset 1000")
    drive_groups(console, bootstrap, "billing")
    expect(console.main).to_contain_text("The coordinator keeps no history of rebalances")
    delete_group(console, "billing")
    console.section("Timeline")
    expect(console.main.get_by_role("region", name="Events")).to_contain_text("orders-0: broker 1 leads")
    console.section("Overview")
    console.link("What if it fails?")
    expect(console.main).to_contain_text("The quorum would be lost")
    drive_removal(console)


def test_console_empties_all_partitions_or_none_and_exports_what_is_readable(start, visit, work):
    cluster = start()
    cluster("topic", "create", "orders", "-p", 3, "-r", 1, "--config", "retention.ms=no limit")
    produce(cluster.bootstrap, "orders", orders(15))
    cluster("cluster", "kill", 3)
    console = visit(cluster.url + "/topic?name=orders")
    expect(console.row("Offline")).to_contain_text("has no leader")
    console.button("Empty")
    console.dialog.locator("[type=submit]").click()
    expect(console.dialog).to_contain_text("Not done. No broker leads orders-")
    console.audit("empty-refused")

    console.open("/messages?topic=orders")
    exported = console.download("Export as JSON lines", work)
    assert (exported.name, len(exported.read_text().splitlines())) == ("records-incomplete.jsonl", 10)
    expect(console.main).to_contain_text(re.compile(r"The exported file lacks records\. orders-\d: not read"))
    console.audit("export-incomplete")
    cluster("cluster", "heal")
    assert len(cluster("consume", "orders", "--from-beginning", "--exit").splitlines()) == 15

    # The age of a group's first unread record goes with that record.
    commit(cluster.bootstrap, {"billing": 1})
    group = visit(cluster.url + "/groups")
    expect(group.row("billing")).to_contain_text("days")
    console.open("/topic?name=orders")
    console.button("Empty")
    console.confirm("delete-records orders --all-partitions --before-offset=-1", "Deleted all records of orders")
    expect(group.row("billing")).not_to_contain_text("days")


def test_console_names_partitions_that_it_has_emptied_before_one_fails(start, serve, visit):
    cluster = start("--faults")
    cluster("topic", "create", "orders", "-p", 3, "-r", 1)
    control = json.loads(cluster("cluster", "start", "-o", "json"))["http"]
    fault = {"api": "DeleteRecords", "topic": "orders", "partition": 1, "error": "REQUEST_TIMED_OUT", "times": -1}
    urllib.request.urlopen(f"{control}/v1/faults", json.dumps(fault | {"when": "after"}).encode()).close()
    # The cluster's own console is exempt from request faults.
    console = visit(serve("-b", cluster.bootstrap) + "/topic?name=orders")
    console.button("Empty")
    console.dialog.locator("[type=submit]").click()
    expect(console.dialog).to_contain_text("Partly done. Deleted the records of orders-0, orders-2; outcome unknown for orders-1")


def test_change_is_not_reported_as_refused_when_its_response_is_lost(start, serve, visit):
    cluster = start("-n", 1, "--faults")
    control = json.loads(cluster("cluster", "start", "-o", "json"))["http"]
    cluster("user", "create", "alice", "--password-stdin", input="secret\n")
    for api in "CreateTopics", "AlterUserScramCredentials":
        fault = {"api": api, "action": "close", "when": "after"}
        urllib.request.urlopen(f"{control}/v1/faults", json.dumps(fault).encode()).close()

    console = visit(serve("-b", cluster.bootstrap) + "/topics")
    console.button("Create topic")
    console.fill(name="orders")
    console.dialog.locator("[type=submit]").click()
    expect(console.dialog).to_contain_text("Outcome unknown. An unconfirmed attempt has probably succeeded")
    cluster("user", "delete", "alice")
    assert "alice" not in cluster("user", "list")


def test_console_says_what_has_become_of_a_change_without_a_quorum(start, serve, visit):
    cluster = start("--dir", "elsewhere")
    cluster("topic", "create", "orders", "-p", 1, "-b", cluster.bootstrap)
    local = visit(cluster.url + "/topic/configuration?name=orders")
    # In another directory, a console does not know the faults of the nodes.
    moved = visit(serve("-b", cluster.bootstrap) + "/topic/configuration?name=orders")
    for console in local, moved:
        console.button("Edit", console.row("segment.ms"))
        console.fill(value="2 hours")
    cluster("cluster", "--dir", "elsewhere", "kill", 2, 3)

    local.dialog.locator("[type=submit]").click()
    expect(local.dialog).to_contain_text("Not done. The controller quorum has no majority, because nodes 2,3 are down")
    moved.dialog.locator("[type=submit]").click()
    moved.button("Close", moved.dialog)
    expect(moved.toast).to_contain_text(re.compile(r"Outcome unknown\. .*the change may still take effect"))
    moved.audit("outcome-unknown")


def test_console_searches_escaped_text_as_it_shows_it(start, visit):
    cluster = start("-n", 1)
    cluster("topic", "create", "orders", "-p", 1)
    value = {"备注": "请在工作日送货上门，谢谢" * 8 + " urgent", "客户": "王小明", "状态": "已发货"}
    produce(cluster.bootstrap, "orders", [{"value": json.dumps(value, ensure_ascii=odd)} for odd in (True, False) * 3])
    console = visit(cluster.url + "/messages?topic=orders")

    for pattern, found in ("已发货", "已发货"), ("王.明", "王小明"), ("[王李]小", "王小"):
        console.search(text=pattern, regex=True)
        expect(console.records.locator("mark")).to_have_text([found] * 6)
        assert len(cluster("consume", "orders", "--to-offset", 6, "--regex", "--grep", pattern).splitlines()) == 6
    console.search(text="urgent", regex=False)
    excerpt = '…谢请在工作日送货上门，谢谢 urgent", "客户": "王小明", "状态": "已发货"}'
    expect(console.records.locator(".value")).to_have_text([excerpt] * 6)
    console.audit("excerpts")


def test_console_produces_tombstone_and_tails_recreated_topic(start, visit):
    cluster = start("-n", 1)
    cluster("topic", "create", "orders", "-p", 2)
    console = visit(cluster.url + "/messages?topic=orders&from=oldest")
    tail = visit(cluster.url + "/messages?topic=orders&from=live")
    expect(tail.main).to_contain_text("Live: 0 new records")

    console.button("Produce")
    console.fill(key="k", partition=0)
    console.confirm("gregor produce orders", "Produced a record to orders-0 at offset 0")
    console.button("Produce")
    console.fill(key="k", partition=0, value="ignored", tombstone=True)
    expect(console.dialog.locator(".command")).to_contain_text("printf '%s\\n' k: | gregor produce orders")
    console.audit("tombstone")
    console.confirm("--tombstone", "Produced a tombstone to orders-0 at offset 1")
    expect(console.records.locator(".value")).to_have_text(["empty", "null"])

    expect(tail.records).to_have_count(2)
    cluster("topic", "delete", "orders")
    cluster("topic", "create", "orders", "-p", 1)
    produce(cluster.bootstrap, "orders", [{"value": value} for value in "abc"])
    expect(tail.records.locator(".value")).to_have_text(["c", "b", "a", "null", "empty"])
    expect(tail.main.locator("#search-notices")).to_have_text(re.compile(r"^Deleted and created again: orders\.[^.]*\.$"))


def test_console_saves_every_restart_and_no_local_path(start, visit, work):
    cluster = start()
    console = visit(cluster.url)
    expect(console.node(2)).to_contain_text("Running")
    for _ in range(2):
        assert request(cluster.url, "POST", "/actions/fault?fault=restart&node=2", Origin=cluster.url).status == 200
    cluster("cluster", "restart", 3)
    console.section("Timeline")
    expect(console.main.get_by_role("region", name="Events")).to_contain_text("fault ends: broker 3 stopped")

    console.button("Save as scenario")
    scenario = console.download("Download incident.toml", work)
    assert re.findall(r'fault = "([\w-]+)"', scenario.read_text()) == ["restart"] * 3
    assert str(work) not in scenario.read_text()
    cluster("sim", "run", scenario, "--seeds", 1, timeout=300)


def start_kafka_with_tls(cluster, work, port):
    """Starts Apache Kafka with the certificate and the users of a local cluster, and returns its address."""
    security = cluster.directory / "security"
    admin, alice = ((security / f"{user}.password").read_text().strip() for user in ("admin", "alice"))
    login = f'org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="{admin}"'
    overrides = {
        "listener.security.protocol.map": "SECURE:SASL_SSL,CONTROLLER:PLAINTEXT",
        "listeners": f"SECURE://127.0.0.1:{port},CONTROLLER://127.0.0.1:{port + 1}",
        "advertised.listeners": f"SECURE://localhost:{port}",
        "inter.broker.listener.name": "SECURE",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "listener.name.secure.plain.sasl.jaas.config": f'{login} user_admin="{admin}" user_alice="{alice}";',
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": security / "server.pem",
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": security / "ca.pem",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:admin;User:ANONYMOUS",
    }
    (work / "kafka").mkdir()
    (work / "kafka/overrides.properties").write_text("".join(f"{key}={value}\n" for key, value in overrides.items()))
    run(HERE / "kafka/server", work / "kafka", port, "start", timeout=180)
    return f"localhost:{port}"


@pytest.mark.parametrize("server", ["gregor", "kafka"])
def test_console_works_with_tls_and_few_acls(server, require, start, serve, visit, work, port):
    cluster = start("-n", 1, "--tls", "--sasl", "plain")
    bootstrap = cluster.bootstrap
    if server == "kafka":
        require("java")
        cluster("cluster", "stop")
        bootstrap = start_kafka_with_tls(cluster, work, port)
    as_user = lambda name: ["-b", bootstrap, "--command-config", cluster.directory / f"security/{name}.properties"]
    admin = lambda *arguments, **options: cluster(*arguments, *as_user("client"), **options)
    for topic in "orders", "audit":
        admin("topic", "create", topic, "-p", 1, "-r", 1)
        admin("produce", topic, input=f"in {topic}\n")
        admin("acl", "create", "alice", "read", f"topic:{topic}")
    admin("acl", "create", "alice", "write", "topic:orders")
    admin("consume", "orders", "--group", "billing", "--from-beginning", "-n", 1)

    alice = visit(serve(*as_user("alice")))
    alice.open("/messages?topic=orders&from=oldest")
    alice.button("Produce")
    alice.fill(key="k", tombstone=True)
    alice.confirm("--command-config", "Produced a tombstone to orders-0 at offset 1")
    expect(alice.records.locator(".value")).to_have_text(["in orders", "null"])
    for topic, button in ("audit", "Produce"), ("orders", "Empty"), ("orders", "Add partitions"):
        alice.open(f"/topic?name={topic}")
        alice.button(button)
        alice.dialog.locator("[type=submit]").click()
        expect(alice.dialog).to_contain_text(re.compile(r"Not done\. .*his user lacks an ACL for that on the topic"))
    assert json.loads(cluster("group", "list", "-o", "json", *as_user("alice"))) == []
    assert json.loads(cluster("topic", "describe", "orders", "-o", "json", *as_user("alice")))[0]["high_watermark"] == 2
    assert json.loads(admin("group", "list", "-o", "json"))[0]["lag"] == 1

    console = visit(serve(*as_user("client")))
    tail = visit(serve(*as_user("client")))
    tail.open("/messages?topic=audit&from=live")
    expect(tail.main).to_contain_text("Live: 0 new records")
    admin("topic", "delete", "audit")
    admin("topic", "create", "audit", "-p", 1, "-r", 1, "--config", "cleanup.policy=compact")
    admin("produce", "audit", "-K", ":", input="k:again\n")
    expect(tail.records.locator(".value")).to_have_text(["again"])
    console.open("/topic?name=audit")
    console.button("Empty")
    console.dialog.locator("[type=submit]").click()
    expect(console.dialog).to_contain_text("Not done. audit-0: a compacted topic loses records only to tombstones")
    console.open("/topic?name=orders")
    console.button("Empty")
    console.confirm("--all-partitions", "Deleted all records of orders")
