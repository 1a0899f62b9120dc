"""Fetches Kafka's tests, compiles the shim and lists the tests."""

import os
import shutil
import subprocess
import zipfile
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
WORK = Path(os.environ.get("GREGOR_CONFORMANCE", HERE / "target")).resolve()
JARS = WORK / "jars"
CLASSES = WORK / "classes"

# The jars with tests that start a cluster, in the order in which they run, and the name of each one's area.
AREAS = {
    "kafka-streams-integration-tests": "Kafka Streams",
    "connect-runtime": "Kafka Connect",
    "kafka-clients-integration-tests": "Producer, consumers and admin client",
    "kafka_2.13": "Requests, transactions and security",
    "kafka-tools": "Command-line tools",
    "kafka-server": "Controllers and metadata",
    "kafka-storage": "Storage",
}

# The tests mostly wait, so the optimising compiler and a parallel collector would cost more than they save.
JAVA = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:ReservedCodeCacheSize=200m"]


@dataclass(frozen=True)
class Test:
    """A test method with all its variants."""

    area: str
    java_class: str
    method: str

    @property
    def name(self):
        return f"{self.java_class.removeprefix('org.apache.kafka.')}#{self.method}"


def class_path(*directories):
    return os.pathsep.join(map(str, [*directories, CLASSES / "shim", *sorted(JARS.glob("*.jar"))]))


def kafka_version():
    [jar] = JARS.glob("kafka-streams-integration-tests-*-test.jar")
    return jar.name.split("-")[-2]


def is_stale(stamp, sources):
    return not stamp.exists() or any(source.stat().st_mtime > stamp.stat().st_mtime for source in sources)


def unpack_connect_plugins():
    """Connect's tests compile these plug-ins, and cannot read their sources from a jar."""
    with zipfile.ZipFile(JARS / f"connect-runtime-{kafka_version()}-test.jar") as jar:
        jar.extractall(CLASSES / "shim", [name for name in jar.namelist() if name.startswith("test-plugins/")])


def prepare():
    """Returns all tests. Does only the steps whose input has changed."""
    fetched = JARS / "fetched"
    if is_stale(fetched, [HERE / "pom.xml"]):
        shutil.rmtree(JARS, ignore_errors=True)
        maven = ["mvn", "--quiet", "--batch-mode", "--file", HERE / "pom.xml"]
        subprocess.run([*maven, "dependency:copy-dependencies", f"-DoutputDirectory={JARS}"], check=True)
        fetched.touch()

    sources = sorted(HERE.glob("shim/*.java"))
    inventory = CLASSES / "inventory.tsv"
    if is_stale(inventory, [fetched, *sources]):
        shutil.rmtree(CLASSES, ignore_errors=True)
        javac = ["javac", *(f"-J{option}" for option in JAVA[1:]), "-proc:none"]
        subprocess.run([*javac, "-cp", class_path(), "-d", CLASSES / "shim", *sources], check=True)
        for server in ["gregor", "kafka"]:
            subprocess.run([*JAVA, "-cp", class_path(), "shim.Patch", CLASSES / server, server], check=True)
        unpack_connect_plugins()
        jars = [JARS / f"{artifact}-{kafka_version()}-test.jar" for artifact in AREAS]
        inventory.write_bytes(subprocess.check_output([*JAVA, "-cp", class_path(), "shim.Inventory", *jars]))

    tests = []
    for line in inventory.read_text().splitlines():
        jar, java_class, method = line.split("\t")
        artifact = jar.rsplit("-", 2)[0]
        tests.append(Test(AREAS[artifact], java_class, method))
    return tests
