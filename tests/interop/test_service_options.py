"""A service keeps its port, TLS, SASL and group: with the option it passes, and without it gregor names the option."""

import json
import re
import socket
import sys

import pytest

from test_services import AVRO, FAILED, JAVA_RELAY, RELAY, SERVICES, TOPICS, UNUSABLE, python, sim  # noqa: F401

pytestmark = pytest.mark.services

SCENARIO = """
title = "A relay"
duration = "60s"
topic = [{{ name = "in", partitions = 2 }}, {{ name = "out" }}]
timeline = [{timeline}]
[[workload]]
kind = "produce"
topic = "in"
records = 8
lockstep = true
[[workload]]
kind = "service"
topic = "in"
output = ["out"]
expected = {{ out = 1 }}
command = {command}
"""
KILL_BEFORE_COMMIT = '{ when = "requests(Produce) >= 1", fault = "client-kill", duration = "100ms" }'
USER = {"users": ["ann:se:cret"]}


def librdkafka(*properties):
    return [*RELAY, *(word for text in properties for word in ("-C", text, "-P", text))]


def login(protocol, mechanism):
    return f"security.protocol={protocol}", f"sasl.mechanism={mechanism}", "sasl.username=ann", "sasl.password=se:cret"


def kafka_python(*topics, **options):
    return python("envelope", json.dumps(options), *topics)


def kafkajs(**options):
    return ["node", str(SERVICES / "relay.js"), json.dumps(options)]


def java(mechanism, module, options, *properties):
    jaas = f"sasl.jaas.config=org.apache.kafka.common.security.{module} required {options};"
    return [*JAVA_RELAY, "security.protocol=SASL_SSL", f"sasl.mechanism={mechanism}", jaas, *properties]


def sends(data):
    """A service that sends these bytes, and waits."""
    program = f"""
import os, socket, time
host, port = os.environ["KAFKA_BOOTSTRAP_SERVERS"].split(",")[0].split(":")
(connection := socket.create_connection((host, port))).send({data!r})
time.sleep(600)"""
    return [sys.executable, "-c", program]


def run(sim, command, keys, timeline="", exits=(0,)):
    """Runs a service once, and returns what gregor prints, in one line."""
    text = SCENARIO.format(command=json.dumps(command), timeline=timeline)
    (sim.directory / "relay.toml").write_text(text + "".join(f"{key} = {json.dumps(it)}\n" for key, it in keys.items()))
    return " ".join("".join(sim.run("run", "relay.toml", exits=exits)).split())


def refusal(sim, options, command):
    """Returns the line with which a search refuses a service, and the lines below it."""
    _, stderr = sim.run("service", *TOPICS, *options, "--", *command, exits=(UNUSABLE,))
    return re.search(r"^gregor: (.*)\n((?s:.*))", stderr, re.MULTILINE).groups()


PLAIN = {"sasl_mechanism": "PLAIN", "sasl_plain_username": "ann", "sasl_plain_password": "se:cret"}
SCRAM = PLAIN | {"sasl_mechanism": "SCRAM-SHA-512"}
UNSIGNED_TOKEN = "enable.sasl.oauthbearer.unsecure.jwt=true", "sasl.oauthbearer.config=principal=ann"
PEM = "ssl.truststore.type=PEM", "ssl.truststore.location={ca}"
SECURED = {
    "librdkafka_plain": (librdkafka(*login("SASL_PLAINTEXT", "PLAIN")), {"sasl": True}),
    "librdkafka_oauth": (librdkafka(*login("SASL_PLAINTEXT", "OAUTHBEARER")[:2], *UNSIGNED_TOKEN), {"sasl": True}),
    "librdkafka_scram": (librdkafka(*login("SASL_SSL", "SCRAM-SHA-256"), "ssl.ca.location={ca}"), USER | {"tls": True}),
    "kafka_python_scram": (kafka_python(security_protocol="SASL_SSL", **SCRAM), USER | {"tls": True}),
    "java_pem": (
        java("SCRAM-SHA-512", "scram.ScramLoginModule", 'username="ann" password="se:cret"', *PEM),
        USER | {"tls": True},
    ),
    "java_default_store": (
        java("OAUTHBEARER", "oauthbearer.OAuthBearerLoginModule", 'unsecuredLoginStringClaim_sub="ann"'),
        {"sasl": True, "tls": True},
    ),
    "node_scram": (
        kafkajs(ssl=True, sasl={"mechanism": "scram-sha-256", "username": "ann", "password": "se:cret"}),
        USER | {"tls": True},
    ),
}


@pytest.mark.parametrize("name", SECURED)
def test_secured_service_passes(sim, require, name):
    if (language := name.split("_")[0]) in ("java", "node"):
        require(language)
    run(sim, *SECURED[name])


@pytest.mark.parametrize(
    ("options", "command", "advice"),
    [
        ([], librdkafka("bootstrap.servers=localhost:59092"), "write --port 59092"),
        ([], librdkafka("security.protocol=SSL"), "write --tls"),
        (["--tls"], RELAY, "remove --tls"),
        (["--tls"], librdkafka("security.protocol=SSL", "ssl.ca.location=/etc/ssl/certs"), "$GREGOR_CA_FILE"),
        ([], librdkafka(*login("SASL_PLAINTEXT", "PLAIN")), "write --allow-sasl"),
        ([], kafka_python(security_protocol="SASL_PLAINTEXT", **SCRAM), "write --scram-user NAME:PASSWORD"),
        (
            ["--allow-sasl"],
            librdkafka(*login("SASL_PLAINTEXT", "SCRAM-SHA-256")),
            "(unknown user): write --scram-user ann:",
        ),
        (["--scram-user", "ann:other"], librdkafka(*login("SASL_PLAINTEXT", "SCRAM-SHA-256")), "wrong password"),
        ([], sends(b"\0\0\0\x0a\0\0\0\x02\0\0\0\x07\xff\xff"), "Produce version 2, but the cluster serves versions 3"),
    ],
    ids=["port", "tls", "no_tls", "other_ca", "sasl", "scram", "unknown_user", "wrong_password", "old_version"],
)
def test_obstacle_ends_the_run_before_the_start_timeout(sim, options, command, advice):
    message, _ = refusal(sim, options, command)
    assert advice in message and "within" not in message


def test_slow_start_needs_its_timeout_and_whole_output_is_kept(sim):
    command = ["sh", "-c", 'seq 100000; sleep 2; exec "$@"', "sh", *RELAY]
    message, details = refusal(sim, ["--start-timeout", "1s"], command)
    assert "did not connect within 1 s" in message and "--port" in message and "--start-timeout" in message
    path = re.search(r"Whole output\s+(\S+)", details)[1]
    assert "100000" in details
    assert (sim.directory / path).read_text().startswith("".join(f"{number + 1}\n" for number in range(100000)))
    run(sim, command, {"start_timeout": "1m"})


def test_missing_topic_is_named(sim):
    arguments = ["service", "--input-topic", "other", "--output-topic", "out", "--start-timeout", "5s", "--", *RELAY]
    assert "the topic 'in', which does not exist: write --output-topic in" in sim.run(*arguments, exits=(UNUSABLE,))[1]


def test_ids_in_base64_are_found_and_topic_that_is_not_judged_gets_a_warning(sim):
    assert "write --output-topic audit" in run(sim, kafka_python("audit"), {})


def test_instances_and_tools_share_a_fixed_port(sim, port):
    reads_input = f"""
from kafka import KafkaConsumer
consumer = KafkaConsumer("in", bootstrap_servers="localhost:{port}", auto_offset_reset="earliest")
[next(consumer) for _ in range(8)]"""
    keys = {"port": port, "clients": 2, "check": [sys.executable, "-c", reads_input]}
    run(sim, librdkafka(f"bootstrap.servers=localhost:{port}", "heartbeat.interval.ms=200"), keys, KILL_BEFORE_COMMIT)


def test_port_in_use_is_an_error(sim, port):
    with socket.create_server(("127.0.0.1", port)):
        assert f"port {port} is in use" in refusal(sim, ["--port", port, "--setup", "touch reset"], RELAY)[0]
    assert not (sim.directory / "reset").exists()


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_reset_to_latest_loses_records_only_in_a_group_without_offsets(sim, protocol):
    command = [*RELAY, "-C", "auto.offset.reset=latest", "-C", f"group.protocol={protocol}"]
    assert "lost" in run(sim, command, {}, KILL_BEFORE_COMMIT, exits=(FAILED,))
    run(sim, command, {"committed_offsets": True}, KILL_BEFORE_COMMIT)


def test_group_of_a_restarted_process_gets_no_offsets(sim):
    command = ["sh", "-c", 'exec "$@" -C group.id=new-$$', "sh", *RELAY, "-C", "auto.offset.reset=latest"]
    assert "lost" in run(sim, command, {"committed_offsets": True}, KILL_BEFORE_COMMIT, exits=(FAILED,))


def test_output_that_cannot_be_decoded_and_input_that_cannot_be_encoded_are_refused(sim):
    options = AVRO[len(TOPICS) :]
    assert "has a value that cannot be decoded" in refusal(sim, options, python("avro_billing", "--truncate"))[0]
    assert "gr-000001 does not match" in refusal(sim, [*options[:-1], '{"order": "{id}"}'], python("avro_billing"))[0]
