"""Requests that change and describe the configs of topics and groups."""

from .generator import action

TOPIC, BROKER, GROUP = 2, 4, 32
SET, DELETE, APPEND, SUBTRACT = range(4)
#: Values that change no log in the time of a sequence.
TOPIC_CONFIGS = {
    "cleanup.policy": ["delete", "compact", "compact,delete"],
    "max.message.bytes": ["1000", "100000"],
    "message.timestamp.type": ["CreateTime", "LogAppendTime"],
    "message.timestamp.after.max.ms": ["60000", "86400000"],
    "message.timestamp.before.max.ms": ["86400000"],
    "min.insync.replicas": ["1", "2", "3"],
    "min.cleanable.dirty.ratio": ["0.25", "1", ".5", "1e-4"],
    "retention.ms": ["-1", "999999999", " 888888888 ", "+777777777"],
    "segment.bytes": ["1048576"],
    "unclean.leader.election.enable": ["true", "FALSE"],
    "leader.replication.throttled.replicas": ["", "*", "0:1,1:2", " 0:1 , 1:2"],
}
COMPRESSION = {"compression.type": ["producer", "uncompressed", "gzip", "lz4", "snappy", "zstd"]}
GROUP_CONFIGS = {"consumer.heartbeat.interval.ms": ["5000", "7000"], "consumer.session.timeout.ms": ["1700000"]}
BAD_VALUES = None, "", "nonsense", "-7", "99999999999999999999", "delete,delete"


def config(g, choices):
    name = g.pick(*choices)
    value = g.pick(*BAD_VALUES) if g.chance(0.1) else g.pick(*choices[name])
    return {"Name": g.usually(name, "no.such.key"), "Value": value}


def topic_config(g):
    return config(g, COMPRESSION if g.recompresses and g.chance(0.4) else TOPIC_CONFIGS)


class Configs:
    """A broker's configs are only validated, because they would outlast the sequence."""

    def __init__(self, generator):
        self.g = generator

    def resource(self):
        g = self.g
        type, name = (GROUP, g.name(g.pick("g1", "g2"))) if g.chance(0.15) else (TOPIC, g.topic_name())
        return {"ResourceType": g.usually(type, 0, 64), "ResourceName": name}

    def alter(self, api, operation):
        g = self.g

        def change():
            resource = self.resource()
            is_group = resource["ResourceType"] == GROUP
            configs = [config(g, GROUP_CONFIGS) if is_group else topic_config(g) for _ in range(g.pick(1, 1, 2))]
            return resource | {"Configs": [it | {"ConfigOperation": operation(it["Name"])} for it in configs]}

        resources = [change() for _ in range(g.usually(1, 0, 2, 2))]
        if api == "AlterConfigs":
            # Kafka never answers this API if a resource is repeated.
            resources = list({(it["ResourceType"], it["ResourceName"]): it for it in resources}.values())
        g.call(api, {"Resources": resources, "ValidateOnly": g.chance(0.1)})

    @action(1)
    def replace(self):
        self.alter("AlterConfigs", lambda name: None)

    @action(2)
    def change(self):
        g = self.g

        def operation(name):
            if name == "cleanup.policy":
                return g.pick(SET, DELETE, APPEND, SUBTRACT)
            # Kafka splits a list for APPEND and SUBTRACT without trimming its items.
            return SET if name.endswith("replicas") else g.usually(g.pick(SET, SET, DELETE), APPEND, SUBTRACT)

        self.alter("IncrementalAlterConfigs", operation)

    @action(0.5)
    def validate_for_brokers(self):
        g = self.g
        choices = {"log.retention.ms": ["999999999"], "message.max.bytes": ["2000000"], "node.id": ["5"]}
        configs = [config(g, choices) | {"ConfigOperation": g.pick(SET, SET, DELETE)}]
        resource = {"ResourceType": BROKER, "ResourceName": g.pick("", "1", "1", "2", "x"), "Configs": configs}
        g.call("IncrementalAlterConfigs", {"Resources": [resource], "ValidateOnly": True}, broker=1)

    @action(2.5)
    def describe(self):
        g = self.g
        keys = [*TOPIC_CONFIGS, *COMPRESSION, *GROUP_CONFIGS, "no.such.key"]
        resource = self.resource() | {"ConfigurationKeys": g.pick(None, [], g.some(keys, 8), g.some(keys, 8))}
        if g.chance(0.15):
            keys = [
                "num.partitions",
                "log.retention.hours",
                "message.max.bytes",
                "node.id",
                "offsets.topic.num.partitions",
            ]
            resource = {
                "ResourceType": BROKER,
                "ResourceName": g.pick("1", "2", "x"),
                "ConfigurationKeys": g.some(keys),
            }
        g.call("DescribeConfigs", {"Resources": [resource], "IncludeSynonyms": g.chance(0.5)})

    @action(0.5)
    def list_resources(self):
        g = self.g
        g.call("ListConfigResources", {"ResourceTypes": g.usually(g.some([TOPIC, BROKER, 8, 16, GROUP]), [], [64])})
