"""kcat produces, consumes and lists metadata."""

import pytest

from processes import run


@pytest.mark.clients
def test_kcat(cluster, require, check):
    require("kcat")
    cluster.create_topic("numbers", partitions=3)
    kcat = ["kcat", "-b", cluster.bootstrap]
    values = [f"{number:04}" for number in range(1000)]

    with check("kcat writes"):
        run(*kcat, "-t", "numbers", "-P", "-X", "acks=all", input="\n".join(values) + "\n")
    with check("kcat reads"):
        output = run(*kcat, "-t", "numbers", "-C", "-e", "-q")
        assert sorted(output.split()) == values
    with check("kcat reads in a group"):
        output = run(*kcat, "-G", "readers", "-X", "auto.offset.reset=earliest", "-e", "-q", "numbers")
        assert sorted(output.split()) == values
    with check("kcat lists metadata"):
        assert 'topic "numbers" with 3 partitions' in run(*kcat, "-L")


@pytest.mark.clients
def test_consume_prints_what_kcat_prints(cluster, require):
    require("kcat")
    cluster.create_topic("orders", partitions=1)
    kcat = ["kcat", "-b", cluster.bootstrap, "-t", "orders"]
    for line in "k:first", "k:", ":no key", "k:订单":
        run(*kcat, "-P", "-K:", "-Z", "-H", "trace=7", "-H", "empty", input=line + "\n")
    template = r"%t [%p] at %o, %T: %k (%K) = %s (%S)\t%h 100%%\n"
    times = run(*kcat, "-C", "-e", "-q", "-f", r"%T\n").split()

    for ours, theirs in [
        (["--from-beginning", "--exit"], []),
        (["--from-offset", -2, "--exit"], ["-o", -2]),
        (["--from-time", times[1], "--to-time", times[3]], ["-o", f"s@{times[1]}", "-o", f"e@{times[3]}"]),
    ]:
        printed = run(cluster.gregor, "consume", "orders", "-b", cluster.bootstrap, "-f", template, *ours)
        assert printed and printed == run(*kcat, "-C", "-e", "-q", "-f", template, *theirs)
