"""Requests of the members of classic groups."""

import struct

from .cluster import NEVER_MS
from .generator import GROUP, action
from .groups import CLASSIC, CONSUMER


def string(text):
    return struct.pack(">h", len(text)) + text.encode()


def subscription(topics):
    """Returns a `ConsumerProtocolSubscription` in version 0."""
    return struct.pack(">hi", 0, len(topics)) + b"".join(map(string, topics)) + struct.pack(">i", -1)


def assignment(topic, index):
    """Returns a `ConsumerProtocolAssignment` of one partition in version 0."""
    return struct.pack(">hi", 0, 1) + string(topic) + struct.pack(">iii", 1, index, -1)


def join_request(group_name, member):
    return {
        "GroupId": group_name,
        "SessionTimeoutMs": NEVER_MS,
        "RebalanceTimeoutMs": NEVER_MS,
        "MemberId": member.id,
        "GroupInstanceId": member.instance,
        "ProtocolType": "consumer",
        "Protocols": [{"Name": name, "Metadata": subscription(member.topics)} for name in ("range", "sticky")],
    }


class ClassicMembers:
    """Every JoinGroup and SyncGroup is answered before its action ends.

    When a leader leaves, Kafka takes the next from a hash table. A group therefore has at most two classic members, and
    one if it can migrate.
    """

    def __init__(self, generator, groups):
        self.g, self.groups = generator, groups

    def start(self, group, member, api, body, version):
        return self.g.pair.start(api, body, self.g.coordinator(GROUP, group.name), version, member.client)

    def start_join(self, group, member):
        g = self.g
        if not member.id and CONSUMER in group.protocols and (group.members or g.chance(0.5)):
            # A consumer group would give it a random member id, and the `range` assignor sorts by that.
            member.instance = f"{member.client}i"
        version = g.version("JoinGroup", first=5 if member.instance else 0)
        if not member.id and not member.instance and version >= 4:
            first = self.start(group, member, "JoinGroup", join_request(group.name, member), version)
            member.id = g.pair.finish(first)["MemberId"]
        return self.start(group, member, "JoinGroup", join_request(group.name, member), version)

    def rebalance(self, group, first, sync_probability=0.85):
        """Lets a member join, and the other one too if that starts a rebalance."""
        g = self.g
        joins = [(first, self.start_join(group, first))]
        for other in (it for it in group.speaking(CLASSIC) if it is not first):
            coordinator = g.coordinator(GROUP, group.name)
            [described] = g.call("DescribeGroups", {"Groups": [group.name]}, coordinator)["Groups"]
            if described["GroupState"] == "PreparingRebalance":
                g.pick(self.heartbeat, self.groups.commit, self.groups.describe, self.groups.delete)()
                joins.append((other, self.start_join(group, other)))
        joined = []
        for member, request in joins:
            response = g.pair.finish(request)
            if member in group.members:
                group.members.remove(member)
            if response["ErrorCode"] == "NONE":
                member.id, member.epoch = response["MemberId"], response["GenerationId"]
                group.members.append(member)
                joined.append((member, response))
        if g.chance(sync_probability):
            self.sync(group, joined)

    def sync(self, group, joined):
        g = self.g
        # A follower would wait for a leader that has not joined.
        if len(joined) < len(group.speaking(CLASSIC)):
            return
        requests = []
        for member, response in g.random.sample(joined, len(joined)):
            assignments = [
                {"MemberId": it["MemberId"], "Assignment": assignment(member.topics[0], index)}
                for index, it in enumerate(response["Members"])
                if g.chance(0.95)
            ]
            body = {
                "GroupId": group.name,
                "MemberId": member.id,
                "GroupInstanceId": member.instance,
                "GenerationId": member.epoch,
                "ProtocolType": "consumer",
                "ProtocolName": response["ProtocolName"],
                "Assignments": assignments,
            }
            requests.append(self.start(group, member, "SyncGroup", body, g.version("SyncGroup")))
        for request in requests:
            g.pair.finish(request)

    def member(self):
        """Returns a group and one of its classic members, who joins first if there is none."""
        group = self.groups.group(CLASSIC)
        if not group.speaking(CLASSIC):
            self.rebalance(group, self.groups.new_member(CLASSIC))
        return group, self.g.pick(*group.speaking(CLASSIC) or [self.groups.new_member(CLASSIC)])

    @action(3)
    def join(self):
        g, group = self.g, self.groups.group(CLASSIC)
        if len(group.speaking(CLASSIC)) < (1 if CONSUMER in group.protocols else 2):
            self.rebalance(group, self.groups.new_member(CLASSIC))
            return
        member = g.pick(*group.speaking(CLASSIC))
        restarts = member.instance and g.chance(0.5)
        topics = g.some(g.topics, 2) if g.chance(0.4) else member.topics
        if restarts:
            # A static member (KIP-345) keeps its topics: for others, gregor rebalances and Kafka does not (KAFKA-12759).
            member.id = ""
        else:
            member.topics = topics
        self.rebalance(group, member)

    @action(1)
    def join_with_mistake(self):
        g = self.g
        group, member = self.member()
        mistake = g.pick(
            {"GroupId": ""},
            {"SessionTimeoutMs": g.pick(1, NEVER_MS + 1)},
            {"MemberId": "stranger"},
            {"ProtocolType": g.pick("", "connect")},
            {"Protocols": g.pick([], [{"Name": "other", "Metadata": subscription([])}])},
        )
        body = join_request(group.name, member) | mistake
        response = self.groups.call(group, "JoinGroup", body, client=member.client)
        if response["ErrorCode"] == "NONE" and body["MemberId"] == "stranger":
            # A consumer group admits an unknown member id. After a downgrade, every rebalance would wait for it.
            leave = {"GroupId": group.name, "MemberId": "stranger"}
            g.call("LeaveGroup", leave, g.coordinator(GROUP, group.name), version=0)

    @action(0.7)
    def sync_with_mistake(self):
        g = self.g
        group, member = self.member()
        body = {"MemberId": member.id, "GroupInstanceId": member.instance, "GenerationId": member.epoch}
        body |= {"ProtocolType": "consumer", "ProtocolName": "range"}
        mistakes = [{"GroupId": ""}, {"GroupId": g.name("missing")}, {"MemberId": "stranger"}, {"GenerationId": 999}]
        if (version := g.version("SyncGroup")) >= 5:
            mistakes += [{"ProtocolType": "connect"}, {"ProtocolName": "other"}, {"ProtocolName": None}]
        self.groups.call(group, "SyncGroup", body | g.pick(*mistakes), version)

    @action(3)
    def heartbeat(self):
        g, group = self.g, self.groups.group(CLASSIC)
        if group.members:
            body = self.groups.identity(g.pick(*group.members))
            self.groups.call(group, "Heartbeat", g.usually(body, body | {"GroupId": g.pick("", g.name("missing"))}))

    @action(1.2)
    def leave(self):
        g = self.g
        group, member = self.member()
        identity = self.groups.identity(member)
        body = identity | {"Members": g.usually([identity], [], [identity, identity])}
        response = self.groups.call(group, "LeaveGroup", g.usually(body, body | {"GroupId": g.name("missing")}))
        results = response.get("Members", [response])
        if member in group.members and any(it["ErrorCode"] == "NONE" for it in results):
            group.members.remove(member)
