"""Requests for ACLs and quotas. None applies to the test's own connections."""

from .generator import action

ANY, MATCH, LITERAL, PREFIXED = 1, 2, 3, 4
RESOURCE_TYPES = 2, 3, 5
OPERATIONS = 2, 3, 4, 8
PERMISSIONS = 2, 3
EXACT, DEFAULT, SPECIFIED = range(3)


class Access:
    """Every ACL and quota has a user of the sequence."""

    def __init__(self, generator):
        self.g = generator
        self.user = generator.name("user")

    def acl_filter(self):
        g = self.g
        return {
            "ResourceTypeFilter": g.pick(ANY, ANY, *RESOURCE_TYPES),
            "ResourceNameFilter": g.pick(None, None, g.name("a"), g.name("ab"), "*"),
            "PatternTypeFilter": g.pick(ANY, ANY, MATCH, MATCH, LITERAL, PREFIXED),
            "PrincipalFilter": f"User:{self.user}",
            "HostFilter": g.pick(None, None, "*"),
            "Operation": g.pick(ANY, ANY, ANY, *OPERATIONS[:2]),
            "PermissionType": g.pick(ANY, ANY, *PERMISSIONS),
        }

    @action(0.7)
    def create_acls(self):
        g = self.g

        def acl():
            return {
                "ResourceType": g.usually(g.pick(*RESOURCE_TYPES), 4),
                "ResourceName": g.usually(g.pick(g.name("a"), g.name("ab"), "*"), ""),
                "ResourcePatternType": g.pick(LITERAL, PREFIXED),
                "Principal": g.usually(f"User:{self.user}", self.user),
                "Host": g.pick("*", "10.0.0.1"),
                "Operation": g.pick(*OPERATIONS),
                "PermissionType": g.pick(*PERMISSIONS),
            }

        g.call("CreateAcls", {"Creations": [acl() for _ in range(g.pick(1, 3, 5))]})

    @action(0.7)
    def describe_acls(self):
        self.g.call("DescribeAcls", self.acl_filter())

    @action(0.4)
    def delete_acls(self):
        self.g.call("DeleteAcls", {"Filters": [self.acl_filter() for _ in range(self.g.pick(1, 1, 2))]})

    @action(0.7)
    def alter_quotas(self):
        g = self.g
        user = {"EntityType": "user", "EntityName": self.user}
        client = {"EntityType": g.usually("client-id", "ip", "", "other"), "EntityName": g.pick("app", None)}
        keys = ["producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"]

        operations = [{"Key": key, "Value": g.pick(1000.0, 50.0), "Remove": g.chance(0.2)} for key in g.some(keys, 2)]
        if g.chance(0.3):
            # Of two mistakes, Kafka reports the first in a hash table.
            operations[0] |= g.pick({"Value": g.pick(0.5, 0.0, -1.0)}, {"Key": g.pick("connection_creation_rate", "x")})
        entry = {"Entity": g.pick([user], [user, client]), "Ops": operations}
        g.call("AlterClientQuotas", {"Entries": [entry], "ValidateOnly": g.chance(0.1)})

    @action(0.7)
    def describe_quotas(self):
        g = self.g
        user = {"EntityType": "user", "MatchType": EXACT, "Match": self.user}
        match_type = g.pick(EXACT, DEFAULT, SPECIFIED)
        client = {
            "EntityType": g.usually("client-id", "ip", "user", "other"),
            "MatchType": match_type,
            "Match": g.usually("app" if match_type == EXACT else None, "app", None),
        }
        g.call("DescribeClientQuotas", {"Components": g.pick([user], [user, client]), "Strict": g.chance(0.5)})
