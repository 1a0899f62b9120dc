"""Requests about groups of either protocol: offsets, descriptions and deletions."""

from dataclasses import dataclass, field

from .cluster import BARRIER
from .coverage import outcomes
from .generator import GROUP, TRANSACTION, action, by_topic

CLASSIC, CONSUMER = "classic", "consumer"
STATES = "Empty", "Stable", "stable", "PreparingRebalance", "CompletingRebalance", "Reconciling", "Assigning", "other"


@dataclass
class Member:
    """A member of either protocol. `epoch` is its generation or its member epoch."""

    client: str
    protocol: str
    topics: list
    instance: str | None = None
    id: str = ""
    epoch: int = 0
    #: The assignment of a KIP-848 member, as a heartbeat reports it.
    owned: list = field(default_factory=list)


@dataclass
class Group:
    """The protocols that may join a group, and the members that have joined and not left."""

    name: str
    protocols: list
    members: list = field(default_factory=list)
    is_anchored: bool = False

    def speaking(self, protocol):
        return [it for it in self.members if it.protocol == protocol]


class Groups:
    """A group for each protocol, one that migrates between them, and one that only has offsets."""

    def __init__(self, generator):
        self.g = generator
        protocols = [CLASSIC], [CONSUMER], [CLASSIC, CONSUMER], []
        self.all = [Group(generator.name(f"g{n}"), it) for n, it in enumerate(protocols, 1)]
        self.members_created = 0

    def group(self, protocol=None):
        return self.g.pick(*(it for it in self.all if protocol is None or protocol in it.protocols))

    def new_member(self, protocol):
        """Member ids sort in the order of their creation, so that the `range` assignor has one result."""
        g = self.g
        self.members_created += 1
        client = f"m{self.members_created:03}"
        return Member(client, protocol, g.some(g.topics, 2), f"{client}i" if g.chance(0.3) else None)

    def identity(self, member):
        """Returns the fields that name a member, in the spelling of every API, and sometimes with a mistake."""
        g = self.g
        epoch = g.usually(member.epoch, member.epoch - 1, member.epoch + 1, -1)
        return {
            "MemberId": g.usually(member.id, "stranger", ""),
            "GroupInstanceId": g.usually(member.instance, None, "strangeri"),
            **dict.fromkeys(["GenerationId", "GenerationIdOrMemberEpoch", "MemberEpoch"], epoch),
        }

    def call(self, group, api, body, version=None, client="client"):
        broker = self.g.usually_coordinator(GROUP, group.name)
        return self.g.call(api, {"GroupId": group.name} | body, broker, version, client)

    def commit_fields(self, group):
        """Returns the fields that OffsetCommit and TxnOffsetCommit share."""
        g = self.g

        def offset(partition):
            return {
                "PartitionIndex": partition.index,
                "CommittedOffset": g.usually(g.random.randrange(100), -1, -9),
                "CommittedLeaderEpoch": g.pick(-1, 0, 3),
                "CommittedMetadata": g.usually(g.pick("", "note", None), 4097 * "m"),
            }

        sender = self.identity(g.pick(*group.members)) if group.members and g.chance(0.9) else {}
        sender = g.usually(sender, self.identity(Member("", CLASSIC, [], id="stranger", epoch=1)))
        return sender | {"GroupId": group.name, "Topics": by_topic(g.partitions(), "Partitions", offset)}

    @action(5)
    def commit(self):
        g, group = self.g, self.group()
        version = g.version("OffsetCommit", first=9 if group.speaking(CONSUMER) and g.chance(0.8) else 0)
        if "OFFSET_METADATA_TOO_LARGE" in outcomes(
            self.call(group, "OffsetCommit", self.commit_fields(group), version)
        ):
            self.anchor(group)

    def anchor(self, group):
        """Commits an offset that stays. Kafka keeps a group whose only offsets are aborted or rejected."""
        if not group.is_anchored and not group.members:
            body = {"GroupId": group.name, "Topics": [{"Name": BARRIER, "Partitions": [{"PartitionIndex": 0}]}]}
            self.g.call("OffsetCommit", body, self.g.coordinator(GROUP, group.name), version=9)
            group.is_anchored = True

    @action(4)
    def fetch_offsets(self):
        g, version = self.g, self.g.version("OffsetFetch")

        def wanted(group):
            topics = None if version >= 2 and g.chance(0.5) else by_topic(g.partitions(), "PartitionIndexes")
            sender = self.identity(g.pick(*group.members)) if group.members and g.chance(0.5) else {}
            return sender | {"GroupId": group.name, "Topics": topics}

        groups = g.some(self.all, g.pick(1, 2))
        entries = g.usually(1, 2) * [wanted(group) for group in groups]
        self.call(groups[0], "OffsetFetch", entries[0] | {"Groups": entries, "RequireStable": g.chance(0.5)}, version)

    @action(1.2)
    def delete_offsets(self):
        topics = by_topic(self.g.partitions(), "Partitions", lambda it: {"PartitionIndex": it.index})
        self.call(self.group(), "OffsetDelete", {"Topics": topics})

    def about(self, api, array, group, **fields):
        g = self.g
        names = g.usually([group.name], 2 * [group.name], [group.name, self.group().name], [""], [])
        self.call(group, api, {array: names} | fields)

    @action(1)
    def delete(self):
        self.about("DeleteGroups", "GroupsNames", self.group())
        for group in self.all:
            group.is_anchored = False

    @action(2)
    def describe(self):
        group = self.g.pick(self.group(), self.group(CLASSIC))
        self.about("DescribeGroups", "Groups", group, IncludeAuthorizedOperations=self.g.chance(0.3))

    @action(3)
    def describe_consumer_group(self):
        group = self.g.usually(self.group(CONSUMER), self.group())
        self.about("ConsumerGroupDescribe", "GroupIds", group, IncludeAuthorizedOperations=self.g.chance(0.3))

    @action(1.5)
    def list_groups(self):
        g = self.g
        types = g.some(["classic", "Consumer", "share", "other"], 2)
        g.call("ListGroups", {"StatesFilter": g.pick([], g.some(STATES)), "TypesFilter": g.pick([], types)})

    @action(1)
    def find_coordinator(self):
        g = self.g
        keys = [g.usually(self.group().name, "") for _ in range(g.pick(1, 1, 2))]
        body = {"Key": keys[0], "CoordinatorKeys": keys, "KeyType": g.usually(g.pick(GROUP, TRANSACTION), 9)}
        g.call("FindCoordinator", body)
