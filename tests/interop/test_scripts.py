"""The checks that are shell functions. A test without the fixture `cluster` starts its nodes itself."""

import pytest

#: Each client, and what it needs besides Python.
CLIENTS = {
    "confluent": [],
    "kafka-python": [],
    "aiokafka": [],
    "java": ["java"],
    "franz-go": ["go"],
    "sarama": ["go"],
    "kafka-go": ["go"],
    "kafkajs": ["node"],
}
GROUP_MEMBERS = [(client, "classic") for client in CLIENTS] + [("confluent", "consumer"), ("java", "consumer")]
#: The tools that create certificates, key stores and tokens.
CREDENTIALS = ["openssl", "keytool", "go"]


@pytest.mark.clients
def test_records(cluster, script):
    script("exchange_records", needs=["java", "go", "node"])


@pytest.mark.clients
@pytest.mark.parametrize("client", CLIENTS)
def test_admin(cluster, script, client):
    script("admin_checks", client, needs=CLIENTS[client])


@pytest.mark.tools
def test_cluster_tools(cluster, script):
    script("tools_section", needs=["java"])


@pytest.mark.tools
def test_group_tools(cluster, script):
    script("group_tools", needs=["java", "kcat"])


@pytest.mark.kills
@pytest.mark.parametrize("reader", ["confluent", "kafka-python"])
@pytest.mark.parametrize("writer", ["confluent", "kafka-python"])
def test_round_trip(cluster, script, writer, reader):
    script("round_trip", writer, reader)


@pytest.mark.kills
def test_node_crashes(cluster, script):
    script("round_trip_with_kills")


@pytest.mark.groups
@pytest.mark.parametrize("client, protocol", GROUP_MEMBERS)
def test_group_failover(cluster, script, client, protocol):
    script("group_failover", client, protocol, needs=CLIENTS[client])


@pytest.mark.transactions
@pytest.mark.parametrize("client", ["java", "franz-go", "confluent", "kafka-python", "aiokafka", "sarama"])
def test_transactions(cluster, script, client):
    script("transaction_checks", client, needs=CLIENTS[client])


@pytest.mark.transaction_kills
def test_transaction_kills(cluster, script):
    script("transaction_kills_section", needs=["java", "go"])


@pytest.mark.transaction_version
def test_transaction_version(script):
    script("transaction_version_section", needs=["java", "go"])


@pytest.mark.transaction_tools
def test_transaction_tools(cluster, script):
    script("transaction_tools_section", needs=["java", "go", "kcat"])


@pytest.mark.streams
def test_streams(cluster, script):
    script("streams_section", needs=["java"])


@pytest.mark.connect
def test_connect(cluster, script):
    script("connect_section", needs=["java"])


@pytest.mark.first_contact
def test_new_topics(cluster, script):
    script("write_to_new_topics", needs=["go"])


@pytest.mark.first_contact
def test_mirror_maker(cluster, script):
    script("mirror_both_ways", needs=["java"])


@pytest.mark.first_contact
def test_group_listing_and_slow_network(script):
    script("separate_cluster_checks", needs=["java"])


@pytest.mark.first_contact
def test_producers_after_wipe(script):
    script("producers_after_data_deletion", needs=["java", "go", "kcat"])


@pytest.mark.data
def test_data(cluster, script):
    script("data_section", needs=["java", "go", "node", "kcat"])


@pytest.mark.security
@pytest.mark.parametrize("client", ["java", "confluent", "kafka-python", "franz-go", "kafkajs"])
def test_logins(script, client):
    script("login_checks", client, needs=CREDENTIALS + CLIENTS[client])


@pytest.mark.security
def test_reauthentication(script):
    script("reauthentication_checks", needs=[*CREDENTIALS, "java"])


@pytest.mark.security_tools
def test_security_tools(script):
    script("security_tools_section", needs=[*CREDENTIALS, "java"])


@pytest.mark.security_tls
def test_security_tls(script):
    script("security_tls_section", needs=[*CREDENTIALS, "java"])


@pytest.mark.security_codes
def test_security_codes(script):
    script("security_codes_section", needs=[*CREDENTIALS, "java"])


@pytest.mark.security_containers
def test_security_containers(script):
    script("security_containers_section", needs=[*CREDENTIALS, "ip", "nsenter", "unshare"])
