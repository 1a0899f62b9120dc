"""Renders the Helm chart, and runs it under Kubernetes' control plane. kube/kubelet.py says what is not real."""

import json
import re
import shutil
import ssl
import subprocess

import pytest
import yaml

from image import ROOT, Image, copy_program
from kube.control_plane import NAMESPACE, ControlPlane, private_network, self_signed
from kube.kubelet import Kubelet
from processes import run

pytestmark = pytest.mark.helm

CHART = [ROOT / "packaging/helm/gregor", "--set=image.repository=gregor"]
ALL_FEATURES = f"--values={ROOT}/tests/interop/kube/values.yaml"
DOMAIN = f"{NAMESPACE}.svc.cluster.local"
CERTIFICATE_NAMES = [f"DNS:*.{DOMAIN}", f"DNS:*.gregor-headless.{DOMAIN}"]
USERS = {"node": 'quote" back\\slash $x;', "admin": "ends with a newline\n", "shop.eu-1": "secret"}
CLIENT_PROPERTIES = f"""
bootstrap.servers=gregor.{DOMAIN}:9092
security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location=/client/ca.crt
sasl.mechanism=PLAIN
sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="shop.eu-1" password="secret";
"""


@pytest.fixture(autouse=True)
def helm(require):
    require("helm")


@pytest.fixture
def kubelet(gregor, require, work, monkeypatch):
    for tool in "etcd kube-apiserver kube-controller-manager kube-scheduler busybox curl ip nsenter openssl unshare".split():
        require(tool)
    image = Image(gregor, work / "image")
    copy_program(shutil.which("curl"), image.root, "/usr/bin/curl")
    monkeypatch.setenv("NO_PROXY", "*")
    monkeypatch.setenv("KUBECACHEDIR", str(work / "cache"))
    with private_network():
        api = ControlPlane(work / "control-plane")
        monkeypatch.setenv("KUBECONFIG", str(api.kubeconfig))
        kubelet = Kubelet(api, image, work)
        kubelet.run_until(lambda: api.call("GET", "configmaps")["items"])
        yield kubelet


def error_of(*command):
    result = subprocess.run(command, capture_output=True, text=True, timeout=120)
    assert result.returncode != 0, result.stdout
    return result.stderr


def create_secret(kubelet, name, data):
    kubelet.api.call("POST", "secrets", {"metadata": {"name": name}, "stringData": data})


def is_rolled_out(kubelet):
    stateful_set = kubelet.api.call("GET", f"/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets/gregor")
    status = stateful_set["status"]
    is_current = status.get("observedGeneration") == stateful_set["metadata"]["generation"]
    return is_current and status.get("readyReplicas") == status.get("updatedReplicas") == stateful_set["spec"]["replicas"]


def install(kubelet, *options):
    run("helm", "upgrade", "--install", "gregor", *CHART, *options)
    kubelet.run_until(lambda: is_rolled_out(kubelet))


def brokers(kubelet):
    return [pod for name, pod in kubelet.pods.items() if name.startswith("gregor-")]


def start_client(kubelet, authority):
    """Starts a pod whose commands connect as a user without ACLs."""
    create_secret(kubelet, "client", {"properties": CLIENT_PROPERTIES, "ca.crt": authority})
    broker = kubelet.pods["gregor-0"]
    container = {
        "name": "client",
        "image": "gregor",
        "command": ["sleep", "1d"],
        "env": [{"name": "GREGOR_COMMAND_CONFIG", "value": "/client/properties"}],
        "volumeMounts": [{"name": "client", "mountPath": "/client"}],
        "securityContext": broker.container["securityContext"],
    }
    spec = {
        "containers": [container],
        "volumes": [{"name": "client", "secret": {"secretName": "client"}}],
        "securityContext": broker.spec["securityContext"],
        "automountServiceAccountToken": False,
    }
    kubelet.api.call("POST", "pods", {"metadata": {"name": "client"}, "spec": spec})
    kubelet.run_until(lambda: "client" in kubelet.records)
    return kubelet.pods["client"]


def roll_while_producing(kubelet, client, *options):
    """Upgrades the release, and returns the records that were acknowledged meanwhile."""
    sent = []
    producer = subprocess.Popen(client.command("gregor produce orders"), stdin=subprocess.PIPE, text=True)

    def produce_and_check():
        for _ in range(50):
            sent.append(str(len(sent)))
            print(sent[-1], file=producer.stdin, flush=True)
        running = [pod for pod in brokers(kubelet) if pod.kill_at is None]
        assert len(running) >= 2
        return is_rolled_out(kubelet)

    run("helm", "upgrade", "gregor", *CHART, *options)
    kubelet.run_until(produce_and_check)
    producer.stdin.close()
    assert producer.wait(150) == 0
    return sent


def test_chart_passes_lint_and_has_version_of_source():
    run("helm", "lint", "--strict", *CHART)
    run("helm", "lint", "--strict", *CHART, ALL_FEATURES)
    chart = yaml.safe_load((CHART[0] / "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] == run(ROOT / "packaging/version").strip()


def test_chart_renders_same_objects_each_time_with_alerts_and_dashboard():
    options = [ALL_FEATURES, "--set=metrics.podMonitor.enabled=true,metrics.prometheusRule.enabled=true"]
    text = run("helm", "template", "gregor", *CHART, *options)
    assert text == run("helm", "template", "gregor", *CHART, *options)

    objects = {(found["kind"], found["metadata"]["name"]): found for found in yaml.safe_load_all(text)}
    alerts = yaml.safe_load((ROOT / "packaging/prometheus/alerts.yml").read_text())
    assert objects["PrometheusRule", "gregor"]["spec"] == alerts
    assert json.loads(objects["ConfigMap", "gregor-dashboard"]["data"]["gregor.json"])["panels"]
    assert objects["PodMonitor", "gregor"]["spec"]["selector"] == objects["StatefulSet", "gregor"]["spec"]["selector"]


def test_network_policy_admits_only_named_clients():
    options = ["--show-only=templates/networkpolicy.yaml", "--set=networkPolicy.clients[0].podSelector.matchLabels.app=shop"]
    _, clients = yaml.safe_load(run("helm", "template", *CHART, *options))["spec"]["ingress"]
    assert clients == {"ports": [{"port": 9092}, {"port": 9644}], "from": [{"podSelector": {"matchLabels": {"app": "shop"}}}]}


@pytest.mark.parametrize(
    "values, advice",
    [
        ("image.repository=", "set image.repository"),
        ("replicaCount=1", "set controllers=1"),
        ("tls.enabled=true", "enabled"),
        ("tls.clientAuth=required", "set tls.existingSecret"),
        ("external.addresses={a:1}", "each of the 3 brokers"),
        ("external.addresses={a:1,b:1,c:1}", "would admit anyone"),
        ("external.addresses={a:1,b:1,c:1},external.type=NodePort", "its own port"),
        ("persistence.size=100GB", "like 100Gi"),
        (r"config.log\.dirs=/tmp", "remove it from config"),
        ("schemaRegistry.enabled=true,sasl.existingSecret=users", "set schemaRegistry.existingSecret"),
    ],
)
def test_chart_rejects_mistake(values, advice):
    assert advice in error_of("helm", "template", *CHART, "--set", values)


def test_release_loses_no_record_in_rolling_update(kubelet, work, check):
    certificate = self_signed(work / "certificate", *CERTIFICATE_NAMES)
    create_secret(kubelet, "tls", certificate)
    create_secret(kubelet, "users", USERS)
    create_secret(kubelet, "registry", {"password": "registry-secret"})
    install(kubelet, ALL_FEATURES)
    client = start_client(kubelet, certificate["ca.crt"])
    first = kubelet.pods["gregor-0"]

    with check("each broker has its zone as its rack, and uses all its settings"):
        assert sorted(re.findall("zone-.", first.shell("gregor broker list"))) == ["zone-a", "zone-b", "zone-c"]
        assert not re.search("unknown configuration key|no effect|not on a volume", first.log.read_text())

    with check("a user needs ACLs"):
        first.shell("gregor topic create orders --partitions 6")
        assert "orders" not in client.shell("gregor topic list")
        first.shell("gregor acl create shop.eu-1 write topic:orders; gregor acl create shop.eu-1 read topic:orders")

    with check("the external listener, the schema registry and the console serve"):
        assert "gregor-2-external" in first.shell(f"gregor broker list --bootstrap gregor-1-external.{DOMAIN}:9094")
        subject = f"gregor:registry-secret@gregor-schema-registry.{DOMAIN}:8081/subjects/counts"
        assert '"id":1' in client.shell(rf"""curl -sS {subject}/versions -d '{{"schema": "\"long\""}}'""")
        first.shell('curl -fsS "$(cat /tmp/gregor-console.url)"')

    changed = [ALL_FEATURES, r"--set=config.num\.partitions=2"]
    with check("a change of config replaces every pod, and each record is stored once"):
        addresses = {pod.address for pod in brokers(kubelet)}
        sent = roll_while_producing(kubelet, client, *changed)
        assert addresses.isdisjoint(pod.address for pod in brokers(kubelet))
        assert sorted(client.shell("gregor consume orders --from-beginning --exit").split(), key=int) == sent
        print(f"{len(sent)} records were produced during the update")

    with check("a fourth broker joins without a restart of the others, and the voters cannot change"):
        before = set(brokers(kubelet))
        install(kubelet, *changed, "--set=replicaCount=4")
        assert before < set(brokers(kubelet))
        assert "gregor-3" in kubelet.pods["gregor-3"].shell("gregor broker list")
        assert "cannot change" in error_of("helm", "upgrade", "gregor", *CHART, *changed, "--set=controllers=1")

    with check("a renewed certificate needs no restart"):
        renewed = self_signed(work / "renewed", *CERTIFICATE_NAMES)
        renewed["ca.crt"] += certificate["ca.crt"]
        kubelet.api.call("PATCH", "secrets/tls", {"stringData": renewed})
        kubelet.refresh_volumes()
        for pod in brokers(kubelet):
            kubelet.run_until(lambda: ssl.get_server_certificate((pod.address, 9092)) == renewed["tls.crt"])

    with check("the disruption budget allows one eviction at a time"):
        for name, expected in ("gregor-1", 201), ("gregor-2", 429):
            eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
            status, text = kubelet.api.request("POST", f"pods/{name}/eviction", eviction)
            assert status == expected, text


def test_release_keeps_records_when_security_changes(kubelet, work):
    create_secret(kubelet, "tls", self_signed(work / "certificate", *CERTIFICATE_NAMES))
    create_secret(kubelet, "users", USERS)
    install(kubelet)
    kubelet.pods["gregor-0"].shell("gregor topic create orders; echo kept | gregor produce orders; gregor doctor")

    for values in "tls.existingSecret=tls,tls.clientAuth=required", "sasl.existingSecret=users":
        run("helm", "upgrade", "gregor", *CHART, "--set", values)
        kubelet.api.call("DELETE", "pods")
        kubelet.run_until(lambda: is_rolled_out(kubelet))
        assert kubelet.pods["gregor-0"].shell("gregor consume orders --from-beginning --exit --wait 60s") == "kept\n"


def test_release_serves_groups_with_one_pod(kubelet):
    install(kubelet, "--set=replicaCount=1,controllers=1,persistence.enabled=false,spread.nodes=hard")
    kubelet.run_until(lambda: "gregor-0" in kubelet.records)
    pod = kubelet.pods["gregor-0"]
    pod.shell("gregor topic create orders; echo one | gregor produce orders")
    assert pod.shell("gregor consume orders --group readers --from-beginning --max-records 1") == "one\n"
