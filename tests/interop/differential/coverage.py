"""Counts what the requests reach. Two clusters that reject everything would agree too."""

from collections import Counter, defaultdict

#: The share of all requests, and the number of each API's, that must succeed.
SUCCESS_SHARE_MIN = 0.6
SUCCESSES_MIN = 10
#: The number of distinct pairs of an API and an error.
ERRORS_MIN = 150
#: States that take several requests to reach: an API, a field of its response, and a test of the value.
STATES = {
    "a fetch returns records": ("Fetch", "Records", bool),
    "a fetch returns a marker": ("Fetch", "Attributes", lambda attributes: attributes & 0x20),
    "a fetch lists aborted transactions": ("Fetch", "AbortedTransactions", bool),
    "a fetch has a session": ("Fetch", "SessionId", bool),
    "a fetch sees deleted records": ("Fetch", "LogStartOffset", lambda offset: offset > 0),
    "a log has several leader epochs": ("Fetch", "PartitionLeaderEpoch", lambda epoch: epoch > 0),
    "a partition has an open transaction": ("DescribeProducers", "CurrentTxnStartOffset", lambda offset: offset >= 0),
    "a classic group has several members": ("JoinGroup", "Members", lambda members: len(members) > 1),
    "a consumer gets partitions": ("ConsumerGroupHeartbeat", "Partitions", bool),
    "a consumer group is reconciling": ("ConsumerGroupDescribe", "GroupState", lambda state: state == "Reconciling"),
    "a classic member is in a consumer group": ("ConsumerGroupDescribe", "MemberType", lambda type: type == 0),
    "a committed offset is read": ("OffsetFetch", "CommittedOffset", lambda offset: offset >= 0),
}
STATE_COUNT_MIN = 3


def fields(value):
    """Yields the name and value of every field, at any depth."""
    if isinstance(value, dict):
        for name, member in value.items():
            yield name, member
            yield from fields(member)
    elif isinstance(value, list):
        for element in value:
            yield from fields(element)


def outcomes(response):
    """Returns the distinct errors of a response, or `NONE` alone."""
    errors = {value for name, value in fields(response) if name.endswith("ErrorCode") or name == "Connection"}
    return sorted(errors - {"NONE", "answered", "open"}) or ["NONE"]


class Coverage:
    """The outcomes, versions and states of the requests whose responses were compared."""

    def __init__(self):
        self.requests = 0
        self.outcomes = defaultdict(Counter)
        self.versions = defaultdict(set)
        self.states = Counter()

    def count(self, request, response):
        self.requests += 1
        self.outcomes[request.api].update(outcomes(response))
        self.versions[request.api].add(request.version)
        for state, (api, field, test) in STATES.items():
            if api == request.api:
                self.states[state] += any(name == field and test(value) for name, value in fields(response))

    def gaps(self, versions_of):
        """Yields what is below its floor. `versions_of` returns the versions of an API that must all occur."""
        if sum(it["NONE"] for it in self.outcomes.values()) < SUCCESS_SHARE_MIN * self.requests:
            yield f"fewer than {SUCCESS_SHARE_MIN:.0%} of the requests succeed"
        if (errors := sum(len(it.keys() - {"NONE"}) for it in self.outcomes.values())) < ERRORS_MIN:
            yield f"only {errors} pairs of an API and an error occur"
        for api, counts in self.outcomes.items():
            if counts["NONE"] < SUCCESSES_MIN:
                yield f"{api} succeeds only {counts['NONE']} times"
            if missing := set(versions_of(api)) - self.versions[api]:
                yield f"{api} is never sent in versions {sorted(missing)}"
        yield from (f"too rare: {state}" for state in STATES if self.states[state] < STATE_COUNT_MIN)

    def __str__(self):
        rows = {api: ", ".join(f"{n} {name}" for name, n in it.most_common()) for api, it in self.outcomes.items()}
        return "\n".join(
            [
                f"{self.requests} requests",
                *(f"{api:28} {row}" for api, row in sorted(rows.items())),
                *(f"{self.states[state]:6} times {state}" for state in STATES),
            ]
        )
