"""One random sequence of requests. Each is short and has names of its own, so that its seed alone repeats it."""

import contextlib

from .access import Access
from .classic_members import ClassicMembers
from .cluster import NEVER_MS
from .configs import Configs
from .consumer_members import ConsumerMembers
from .fetches import Fetches
from .generator import Generator
from .groups import Groups
from .pair import Diverged
from .producers import Producers
from .topics import Topics

REQUESTS = 250


def run_sequence(pair, seed):
    """Sends about `REQUESTS` requests, or fewer if a known difference ends the sequence."""
    g = Generator(pair, seed)
    with contextlib.suppress(Diverged):
        groups = Groups(g)
        areas = [Topics(g), Configs(g), Access(g), Producers(g, groups), Fetches(g)]
        classic_members = ClassicMembers(g, groups)
        areas += [groups, classic_members, ConsumerMembers(g, groups, classic_members)]
        actions, weights = [], []
        for area in areas:
            # Each sequence favours other areas, and so gets deeper into them (swarm testing).
            emphasis = g.pick(0.3, 1, 2)
            for name, method in vars(type(area)).items():
                if hasattr(method, "weight"):
                    actions.append(getattr(area, name))
                    weights.append(emphasis * method.weight)
        while len(pair.history) < REQUESTS:
            g.random.choices(actions, weights)[0]()


def delete_topics(pair):
    """Deletes the topics that a sequence or a script has left, so that the next one cannot affect them."""
    for cluster in pair.clusters:
        names = [it["Name"] for it in cluster.call(1, "Metadata", 1, Topics=None)["Topics"]]
        ours = [name for name in names if pair.scope in name]
        cluster.call(1, "DeleteTopics", 5, TopicNames=ours, TimeoutMs=NEVER_MS)
        cluster.await_metadata()
