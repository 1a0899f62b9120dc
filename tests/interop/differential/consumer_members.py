"""Requests of the members of consumer groups (KIP-848)."""

from .cluster import NEVER_MS
from .generator import action
from .groups import CONSUMER

JOIN, LEAVE, LEAVE_STATIC = 0, -1, -2
MEMBERS_MAX = 3


class ConsumerMembers:
    """No member subscribes with a valid regular expression, which Kafka resolves at a time of its own."""

    def __init__(self, generator, groups, classic_members):
        self.g, self.groups, self.classic_members = generator, groups, classic_members

    def send(self, group, member, **fields):
        body = {"MemberId": member.id, "MemberEpoch": member.epoch, "InstanceId": member.instance} | fields
        version = 1 if "SubscribedTopicRegex" in fields else None
        response = self.groups.call(group, "ConsumerGroupHeartbeat", body, version, member.client)
        if response["ErrorCode"] == "NONE":
            member.epoch = response["MemberEpoch"]
            if response["Assignment"]:
                member.owned = response["Assignment"]["TopicPartitions"]
            if member in group.members:
                group.members.remove(member)
            if member.epoch != LEAVE:
                group.members.append(member)
            elif group.members and not group.speaking(CONSUMER):
                # The group is classic again. Until it has rebalanced, the clusters show different assignments.
                self.classic_members.rebalance(group, group.members[0], sync_probability=1)

    def join_fields(self, member):
        fields = {"MemberEpoch": JOIN, "RebalanceTimeoutMs": NEVER_MS, "TopicPartitions": []}
        return fields | {"SubscribedTopicNames": member.topics, "RackId": self.g.pick(None, "rack")}

    def new_member(self):
        member = self.groups.new_member(CONSUMER)
        member.id = member.client
        return member

    @action(2)
    def join(self):
        g, group = self.g, self.groups.group(CONSUMER)
        members = group.speaking(CONSUMER)
        fenced = [it for it in members if not it.instance]
        if fenced and (len(members) >= MEMBERS_MAX or g.chance(0.15)):
            member = g.pick(*fenced)
        else:
            member = self.new_member()
        fields = self.join_fields(member) | {"ServerAssignor": g.pick(None, "range")}
        self.send(group, member, **fields)

    @action(9)
    def heartbeat(self):
        g, group = self.g, self.groups.group(CONSUMER)
        if not (members := group.speaking(CONSUMER)):
            self.join()
            return
        member = g.pick(*members)
        if member.epoch == LEAVE_STATIC:
            # The instance restarts with a new member id.
            group.members.remove(member)
            member.id += "r"
            self.send(group, member, **self.join_fields(member))
            return
        fields = {"TopicPartitions": g.usually(g.pick(member.owned, member.owned, None), [])}
        if g.chance(0.15):
            member.topics = g.usually(g.some(g.topics, 2), [], [g.name("missing")])
            fields["SubscribedTopicNames"] = member.topics
        if g.chance(0.1):
            fields |= {"SubscribedTopicNames": member.topics, "RebalanceTimeoutMs": NEVER_MS}
        self.send(
            group, member, MemberEpoch=g.usually(member.epoch, max(member.epoch - 1, 1), member.epoch + 1), **fields
        )

    @action(1)
    def leave(self):
        g, group = self.g, self.groups.group(CONSUMER)
        for member in g.some(group.speaking(CONSUMER), 1):
            self.send(group, member, MemberEpoch=g.pick(LEAVE, LEAVE_STATIC) if member.instance else LEAVE)

    @action(1.5)
    def join_with_mistake(self):
        g, group, member = self.g, self.groups.group(CONSUMER), self.new_member()
        taken = [
            {"InstanceId": it.instance, "MemberEpoch": it.epoch}
            for it in group.speaking(CONSUMER)
            if it.instance and it.epoch > 0
        ]
        mistake = g.pick(
            {"GroupId": g.pick("", " ")},
            {"MemberEpoch": g.pick(-3, LEAVE, LEAVE_STATIC, 5)},
            {"MemberEpoch": 5, "GroupId": g.name("missing")},
            {"InstanceId": ""},
            {"RackId": ""},
            {"RebalanceTimeoutMs": -1},
            {"TopicPartitions": None},
            {"SubscribedTopicNames": None},
            {"SubscribedTopicRegex": "("},
            {"ServerAssignor": "other"},
            *taken,
            *(it | {"MemberEpoch": JOIN} for it in taken),
        )
        self.send(group, member, **self.join_fields(member) | mistake)
