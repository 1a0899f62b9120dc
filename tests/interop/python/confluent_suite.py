"""A pytest plug-in that points the integration tests of confluent-kafka-python at the cluster of `gregor test`."""

import os

from confluent_kafka.schema_registry import AsyncSchemaRegistryClient
from tests.integration.cluster_fixture import ByoFixture

URL = os.environ["SCHEMA_REGISTRY_URL"]

for suffix in "", "_7_0_1":
    os.environ[f"BROKERS{suffix}"] = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
    os.environ[f"SR_URL{suffix}"] = URL

# The suite's fixture for an existing cluster lacks the asynchronous client.
ByoFixture.async_schema_registry = lambda self, conf=None: AsyncSchemaRegistryClient({"url": URL, **(conf or {})})
