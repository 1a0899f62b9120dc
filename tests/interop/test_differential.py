"""gregor answers as Apache Kafka does, except where `differential/differences.toml` says why not.

$DIFFERENTIAL selects seeds and scripts, such as `17`, `100-199` or `fetch_while_leader_moves`, separated by commas.
"""

import copy
import itertools
import os
from types import SimpleNamespace

import pytest

from differential import examples, nodes, share_delivery, share_groups, streams_groups, waits  # noqa: F401 (SCRIPTS)
from differential.cluster import start_clusters
from differential.comparison import KnownDifference, compare, load_known_differences
from differential.coverage import Coverage
from differential.normalization import Normalizer
from differential.pair import Mismatch, Pair, Request
from differential.script import SCRIPTS, Script, run_script
from differential.sequence import delete_topics, run_sequence

pytestmark = pytest.mark.differential
#: The seeds of a full run, and the requests that they must add up to.
SEEDS = range(60)
REQUESTS_MIN = 10_000


@pytest.fixture
def clusters(gregor, require, downloads, work, port):
    require("java")
    return start_clusters(gregor, downloads / "kafka", work, port)


def selection(text):
    for word in text.split(","):
        first, _, last = word.partition("-")
        assert word in SCRIPTS or first.isdigit(), f"DIFFERENTIAL: {word} is neither a seed nor one of {list(SCRIPTS)}"
        yield from [word] if word in SCRIPTS else range(int(first), int(last or first) + 1)


def test_responses_equal_those_of_kafka(clusters, check):
    known, sequences, scripts = load_known_differences(), Coverage(), Coverage()
    selected = os.environ.get("DIFFERENTIAL")
    for number, case in enumerate(selection(selected) if selected else [*SEEDS, *SCRIPTS]):
        is_script = case in SCRIPTS
        pair = Pair(clusters, known, scripts if is_script else sequences, number)
        with check(case if is_script else f"seed {case}"):
            try:
                (run_script if is_script else run_sequence)(pair, case)
            except Exception as error:
                error.add_note(f"Repeat it with: DIFFERENTIAL={case} make interop ONLY=test_responses_equal")
                raise
        delete_topics(pair)
    print(sequences, f"{scripts.requests} requests in scripts", sep="\n")
    if selected:
        return
    with check("the sequences reach enough"):
        assert sequences.requests >= REQUESTS_MIN
        assert list(sequences.gaps(pair.versions)) == []
    with check("every known difference still occurs"):
        assert [str(it) for it in known if not it.matches] == []


def test_comparison_fails_when_only_gregor_has_changed(clusters, check):
    """Each case changes gregor behind the back of the comparison, which must name the field that shows it."""
    known, numbers = load_known_differences(), itertools.count()

    def fields_that_differ(change, probe):
        script = Script(Pair(clusters, known, Coverage(), next(numbers)), cleanup=None)
        api, body = change(script)
        clusters[1].call(1, api, script.pair.versions(api)[-1], **script.pair.normalizers[1].resolve(body))
        clusters[1].await_metadata()
        with pytest.raises(Mismatch, match="CreateTopics") as failure:
            script.pair.call(*probe(script))
        return {it.field for it in failure.value.differences}

    def limit_size(script):
        configs = [{"Name": "max.message.bytes", "Value": "10"}]
        return "AlterConfigs", {"Resources": [{"ResourceType": 2, "ResourceName": script.topic, "Configs": configs}]}

    with check("an extra record"):
        fields = fields_that_differ(Script.produce, lambda script: script.fetch(offset=0))
        assert fields == {f"Responses.Partitions.{name}" for name in ("HighWatermark", "LastStableOffset", "Records")}
    with check("deleted records"):
        assert fields_that_differ(Script.delete_records, Script.produce) == {
            "Responses.PartitionResponses.LogStartOffset"
        }
    with check("another config"):
        assert fields_that_differ(limit_size, Script.produce) == {"Responses.PartitionResponses.ErrorCode"}


def normalize(*responses):
    normalizer = Normalizer(SimpleNamespace(ports={1: 9092}, directory="data"), "s1-")
    return [normalizer.normalize(number, "Any", response) for number, response in enumerate(responses)]


def test_comparison_ignores_values_of_ids_but_not_their_reuse():
    kafka = normalize({"ProducerId": 7}, {"ProducerId": 7})
    assert normalize({"ProducerId": 1000}, {"ProducerId": 1000}) == kafka
    assert normalize({"ProducerId": 1000}, {"ProducerId": 1001}) != kafka
    assert normalize({"ProducerId": -1}, {"ProducerId": -1}) != kafka


def test_comparison_ignores_order_of_partitions_but_not_of_replicas():
    kafka = {"Partitions": [{"PartitionIndex": index, "ReplicaNodes": [1, 2]} for index in (0, 1)]}
    gregor = {"Partitions": copy.deepcopy(kafka["Partitions"][::-1])}
    assert list(compare(*normalize(kafka, gregor))) == []
    gregor["Partitions"][0]["ReplicaNodes"].reverse()
    assert [str(it) for it in compare(*normalize(kafka, gregor))] == [
        "Partitions[1].ReplicaNodes: Kafka [1, 2], gregor [2, 1]"
    ]


def test_known_difference_explains_only_its_api_field_and_values():
    known = KnownDifference("EndTxn", "ProducerEpoch", kafka="1", gregor="2", reason="an example")

    def explains(api, field, gregor):
        [difference] = compare({field: 1}, {field: gregor})
        return bool(known.explains(Request(1, api, 5, {}, 1, "client"), {}, difference))

    assert explains("EndTxn", "ProducerEpoch", 2)
    assert not explains("InitProducerId", "ProducerEpoch", 2)
    assert not explains("EndTxn", "ThrottleTimeMs", 2)
    assert not explains("EndTxn", "ProducerEpoch", 22)
    with pytest.raises(AssertionError, match="no such field"):
        KnownDifference("EndTxn", ".*", kafka="1", gregor="2", reason="a blanket")
