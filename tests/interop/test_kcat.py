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
