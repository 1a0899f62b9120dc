"""`gregor sim check` reads generated projects as Docker Compose and Spring Boot do, or raises an open question."""

import json
import os
import subprocess
from pathlib import Path

import pytest

from processes import run
from readers import compose_projects, spring_projects

pytestmark = pytest.mark.readers
HERE = Path(__file__).resolve().parent
FIRST, _, LAST = os.environ.get("READER_SEEDS", "0-59").partition("-")
SEEDS = range(int(FIRST), int(LAST or FIRST) + 1)
# A generator whose projects are mostly refused, or a reader that mostly asks, would prove nothing.
COMPARED_SHARE_MIN = 0.6
# The id of any other open question is the key that it is about.
ABOUT_ALL_VALUES = {"encoding", "extends", "spring.profiles"}


def read(gregor, project, *options):
    """Returns the deployment that gregor finds in a directory, or its error."""
    saved = project.parent / "found.json"
    done = subprocess.run([gregor, "sim", "check", project, *options, "--export", saved], capture_output=True, text=True)
    return json.loads(saved.read_text())["gregor_deployment"] if done.returncode == 0 else done.stderr


def assert_equal_or_asked(results):
    """Each result has a project, the real program's values, gregor's, and the ids of gregor's open questions."""
    differences = []
    compared = 0
    for project, expected, found, asked in results:
        if isinstance(found, str):
            differences.append(f"{project}: {found}")
            continue
        places = [] if ABOUT_ALL_VALUES & set(asked) else [place for place in expected | found if place[1] not in asked]
        compared += len(places) == len(expected | found)
        for place in places:
            if found.get(place) != expected.get(place):
                differences.append(f"{project}: {place} is {expected.get(place)}, and gregor reads {found.get(place)}")
    print(f"of {len(SEEDS)} projects, {len(results)} are valid, and gregor reads {compared} without a question")
    assert not differences, "\n".join(differences)
    assert compared >= int(COMPARED_SHARE_MIN * len(SEEDS))


def test_compose_projects_are_read_as_by_compose(gregor, work, require):
    require("docker-compose")
    results = []
    for seed in SEEDS:
        project = work / str(seed) / "project"
        compose_projects.ComposeProject(seed).write(project)
        environment = {"PATH": os.environ["PATH"], "HOME": str(work)}
        command = ["docker-compose", "config", "--format", "json"]
        done = subprocess.run(command, cwd=project, env=environment, capture_output=True, text=True)
        if done.returncode:
            print(f"Compose refuses {seed}: {done.stderr.splitlines()[-1]}")
            continue

        expected = {}
        for service in json.loads(done.stdout)["services"].values():
            if service.get("deploy", {}).get("replicas") != 0:
                variables = service["environment"]
                for key, name in zip(compose_projects.KEYS, compose_projects.VARIABLES, strict=True):
                    expected[int(variables["KAFKA_NODE_ID"]), key] = variables.get(name) or "unset"

        deployment = read(gregor, project)
        if isinstance(deployment, str):
            results.append((project, expected, deployment, []))
            continue
        found = {}
        for node in deployment["nodes"]:
            config = deployment["config"] | node["config"]
            found |= {(node["id"], key): config.get(key, {"value": "unset"})["value"] for key in compose_projects.KEYS}
        results.append((project, expected, found, [gap["id"] for gap in deployment["gaps"]]))
    assert_equal_or_asked(results)


@pytest.fixture
def spring_classpath(work, require, exclusive, downloads):
    require("mvn")
    # Maven's repository is not safe for two builds at once.
    exclusive("spring")
    options = [f"-Dmaven.repo.local={downloads}/spring", f"-Dmdep.outputFile={work}/classpath"]
    run("mvn", "-q", "-B", "-f", HERE / "readers/pom.xml", *options, "dependency:build-classpath", timeout=900)
    return (work / "classpath").read_text()


def test_spring_projects_are_read_as_by_spring_boot(gregor, work, spring_classpath):
    profiles = {}
    for seed in SEEDS:
        project = work / str(seed) / "resources"
        generator = spring_projects.SpringProject(seed)
        generator.write(project)
        profiles[project] = generator.profiles
    requests = "".join(f"{project}\t{','.join(active)}\n" for project, active in profiles.items())
    command = ["java", "-XX:TieredStopAtLevel=1", "-cp", spring_classpath, HERE / "readers/SpringClients.java"]
    subprocess.run(command, input=requests, text=True, cwd=work, check=True, stdout=subprocess.DEVNULL)

    results = []
    for project, active in profiles.items():
        rows = [line.split("\t") for line in (project.parent / "expected.tsv").read_text().splitlines()]
        if rows[0][0] == "refused":
            print(f"Spring Boot refuses {project.parent.name}: {rows[0][2]:.200}")
            continue
        expected = {(role, key): value for role, key, value in rows if key in spring_projects.KEYS[role]}

        deployment = read(gregor, project, "--brokers", "3", *(["--active-profiles", ",".join(active)] if active else []))
        if isinstance(deployment, str):
            results.append((project, expected, deployment, []))
            continue
        found = {("consumer", "isolation.level"): "read_uncommitted"}
        # A file that nothing imports counts as a further application, which comes after this one.
        clients = [client for client in deployment["clients"] if client["name"]["application"]["profiles"] == active]
        for client in [client for client in clients if client["name"] == clients[0]["name"]]:
            keys = client["config"].keys() & spring_projects.KEYS[client["role"]]
            found |= {(client["role"], key): client["config"][key]["value"] for key in keys}
        results.append((project, expected, found, [gap["id"] for gap in deployment["gaps"]]))
    assert_equal_or_asked(results)
