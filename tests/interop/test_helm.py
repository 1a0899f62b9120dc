"""Renders the Helm chart, and runs it under Kubernetes' control plane. kube/kubelet.py says what is not real."""

import json
import os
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
#: The pods that refuse to remove a broker with replicas, by the command of Helm that runs them.
HOOKS = {command: f"gregor-scale-down-check-{command}" for command in ("upgrade", "rollback")}
#: The start of a --set that adds an external listener.
EXTERNAL = "external.addresses={a:30001,a:30002,a:30003}"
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
    for tool in "etcd kube-apiserver kube-controller-manager kube-scheduler busybox curl getent ip nsenter openssl unshare".split():
        require(tool)
    image = Image(gregor, work / "image")
    for program in "curl", "getent":
        copy_program(shutil.which(program), image.root, f"/usr/bin/{program}")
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


def render(*options):
    """Returns the chart's objects by their kind and name."""
    text = run("helm", "template", "gregor", *CHART, *options)
    return {(found["kind"], found["metadata"]["name"]): found for found in yaml.safe_load_all(text)}


def server_properties(*options):
    lines = render(*options)["ConfigMap", "gregor"]["data"]["server.properties"].splitlines()
    return dict(line.split("=", 1) for line in lines)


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


def run_with_hook(kubelet, command, *arguments):
    """Runs a command of Helm that must start its hook. Returns whether Helm succeeded, and the hook's output."""
    with subprocess.Popen(["helm", command, "gregor", *arguments]) as process:
        kubelet.run_until(lambda: process.poll() is not None)
    return process.returncode == 0, kubelet.outputs.pop(HOOKS[command])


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


def test_copy_of_chart_renders_same_objects_with_alerts_and_dashboard(tmp_path):
    options = [ALL_FEATURES, "--set=metrics.podMonitor.enabled=true,metrics.prometheusRule.enabled=true"]
    copy = shutil.copytree(CHART[0], tmp_path / "copy", symlinks=True)
    assert run("helm", "template", copy, *CHART[1:], *options) == run("helm", "template", *CHART, *options)

    objects = render(*options)
    alerts = yaml.safe_load((ROOT / "packaging/prometheus/alerts.yml").read_text())
    dashboard = json.loads((ROOT / "packaging/grafana/gregor.json").read_text())
    assert objects["PrometheusRule", "gregor"]["spec"] == alerts
    assert json.loads(objects["ConfigMap", "gregor-dashboard"]["data"]["gregor.json"]) == dashboard
    assert objects["PodMonitor", "gregor"]["spec"]["selector"] == objects["StatefulSet", "gregor"]["spec"]["selector"]


def test_config_keeps_each_number_or_is_rejected(tmp_path):
    values = tmp_path / "values.yaml"
    config = {"max": 2**63 - 1, "exact": 2**53 - 1, "quoted": str(2**60 + 1), "week": 604800000, "none": -1, "ratio": 0.5}
    values.write_text(yaml.safe_dump({"config": config}))
    properties = server_properties("--values", values, f"--set=config.option={2**60 + 1}")
    assert {key: properties[key] for key in config} == {key: str(value) for key, value in config.items()}
    assert properties["option"] == str(2**60 + 1)

    for number in 2**53 + 1, -(2**53) - 1, 10**22:
        values.write_text(yaml.safe_dump({"config": {"large": number}}))
        assert "large in config: put it in quotes" in error_of("helm", "template", *CHART, "--values", values)


def admitted_clients(*options):
    return render(*options)["NetworkPolicy", "gregor"]["spec"]["ingress"][1]["from"]


def test_network_policy_admits_own_namespace_by_default():
    assert admitted_clients() == [{"podSelector": {}}]


def test_upgrade_without_clients_is_refused_with_two_values_that_work():
    values = re.findall("--set-json '(.*)'", error_of("helm", "template", *CHART, "--is-upgrade"))
    admitted = [admitted_clients("--is-upgrade", "--set-json", value) for value in values]
    assert admitted == [[{"podSelector": {}}], [{"namespaceSelector": {}}]]
    assert ("NetworkPolicy", "gregor") not in render("--is-upgrade", "--set=networkPolicy.enabled=false")


def test_network_policy_admits_only_named_clients_and_hook():
    objects = render("--set=networkPolicy.clients[0].podSelector.matchLabels.app=shop")
    _, clients, hook = objects["NetworkPolicy", "gregor"]["spec"]["ingress"]
    assert clients == {"ports": [{"port": 9092}, {"port": 9644}], "from": [{"podSelector": {"matchLabels": {"app": "shop"}}}]}
    labels = objects["Pod", HOOKS["upgrade"]]["metadata"]["labels"]
    assert hook == {"ports": [{"port": 9092}], "from": [{"podSelector": {"matchLabels": labels}}]}


@pytest.mark.parametrize(
    "values, inside, outside, is_anonymous_super_user",
    [
        ("tls.existingSecret=tls,sasl.existingSecret=users", "SASL_SSL", "SASL_SSL", False),
        ("external.tls.existingSecret=tls,external.sasl.existingSecret=users", "PLAINTEXT", "SASL_SSL", True),
        ("tls.existingSecret=tls,external.sasl.existingSecret=users,external.tls.existingSecret=", "SSL", "SASL_PLAINTEXT", True),
        ("external.tls.existingSecret=tls,external.tls.clientAuth=required", "PLAINTEXT", "SSL", False),
        ("sasl.existingSecret=users,external.sasl.existingSecret=,external.type=ClusterIP", "SASL_PLAINTEXT", "PLAINTEXT", False),
    ],
)
def test_external_listener_has_own_security(values, inside, outside, is_anonymous_super_user):
    properties = server_properties(f"--set={EXTERNAL},external.type=NodePort,{values}")
    protocols = dict(entry.split(":") for entry in properties["listener.security.protocol.map"].split(","))
    assert protocols == {"CLIENT": inside, "BROKER": inside, "CONTROLLER": inside, "EXTERNAL": outside}
    assert ("authorizer.class.name" in properties) == ("SASL" in inside + outside)
    assert ("User:ANONYMOUS" in properties.get("super.users", "")) == is_anonymous_super_user


@pytest.mark.parametrize(
    "is_scale_down, pod, installed, passes",
    [
        ("false", "gone.invalid", {}, True),
        ("false", "localhost", {}, False),
        ("true", "gone.invalid", {}, False),
        ("false", "gone.invalid", {"server.properties": "a=b", "replicaCount": "3"}, True),
        ("false", "gone.invalid", {"server.properties": "a=b", "replicaCount": "4"}, False),
        ("false", "gone.invalid", {"server.properties": "a=b"}, False),
    ],
)
def test_hook_passes_without_cluster_only_if_no_pod_is_removed(gregor, tmp_path, port, is_scale_down, pod, installed, passes):
    objects = render()
    assert objects["ConfigMap", "gregor"]["data"]["replicaCount"] == "3"
    [container] = objects["Pod", HOOKS["upgrade"]]["spec"]["containers"]
    variables = {}
    for variable in container["env"]:
        value = variable["value"] if "value" in variable else installed.get(variable["valueFrom"]["configMapKeyRef"]["key"])
        if value is not None:
            variables[variable["name"]] = value
    variables |= {
        "PATH": f"{gregor.parent}:{os.environ['PATH']}",
        "GREGOR_BOOTSTRAP": f"127.0.0.1:{port}",
        "GREGOR_COMMAND_CONFIG": tmp_path / "client.properties",
        "IS_SCALE_DOWN": is_scale_down,
        "FIRST_REMOVED_POD": pod,
    }
    result = subprocess.run(container["command"], env=variables, capture_output=True, text=True, timeout=120)
    assert "the cluster does not list its replicas" in result.stdout + result.stderr
    assert (result.returncode == 0) == passes


@pytest.mark.parametrize(
    "values, advice",
    [
        ("image.repository=", "set image.repository"),
        ("replicaCount=1", "set controllers=1"),
        ("tls.enabled=true", "enabled"),
        ("tls.clientAuth=required", "set tls.existingSecret"),
        ("external.addresses={a:1}", "each of the 3 brokers"),
        ("external.addresses={a:1,b:1,c:1}", "would admit anyone"),
        (f"{EXTERNAL},external.loadBalancerSourceRanges={{10.0.0.0/8}}", "would admit anyone"),
        ("external.addresses={a:1,b:1,c:1},external.type=NodePort", "its own port"),
        (f"{EXTERNAL},external.type=NodePort", "would admit anyone"),
        (f"{EXTERNAL},external.type=NodePort,tls.existingSecret=tls,tls.clientAuth=requested", "would admit anyone"),
        (f"{EXTERNAL},sasl.existingSecret=users,external.sasl.existingSecret=", "would admit anyone"),
        (f"{EXTERNAL},external.type=ClusterIP,external.loadBalancerSourceRanges={{10.0.0.0/8}}", "only load balancers"),
        (f"{EXTERNAL},external.tls.clientAuth=required", "set external.tls.existingSecret"),
        ("persistence.size=100GB", "like 100Gi"),
        (r"config.log\.dirs=/tmp", "remove it from config"),
        ("schemaRegistry.enabled=true,sasl.existingSecret=users", "set schemaRegistry.existingSecret"),
        ("schemaRegistry.enabled=true", "schemaRegistry.noPassword=true"),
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

    with check("each broker has its pod's node as its machine"):
        machines = {address["machine"] for address in json.loads(first.shell("gregor doctor -o json"))["addresses"]}
        assert machines - {None} == {"node/" + pod.spec["nodeName"] for pod in brokers(kubelet)}

    with check("a user needs ACLs"):
        first.shell("gregor topic create orders --partitions 6")
        assert "orders" not in client.shell("gregor topic list")
        first.shell("gregor acl create shop.eu-1 write topic:orders; gregor acl create shop.eu-1 read topic:orders")

    with check("the external listener, the schema registry and the console serve"):
        assert "gregor-2-external" in first.shell(f"gregor broker list --bootstrap gregor-1-external.{DOMAIN}:9094")
        subject = f"gregor:registry-secret@gregor-schema-registry.{DOMAIN}:8081/subjects/counts"
        assert '"id":1' in client.shell(rf"""curl -sS {subject}/versions -d '{{"schema": "\"long\""}}'""")
        first.shell('curl -fsS "$(cat /tmp/gregor-console.url)"')

    with check("the probes and the schema registry also accept IPv6"):
        first.shell("curl -fsS 'http://[::1]:9644/livez' 'http://gregor:registry-secret@[::1]:8081/subjects' --fail-early")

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

    with check("neither an upgrade nor a rollback removes a broker until it is drained"):
        first = kubelet.pods["gregor-0"]
        first.shell("gregor broker drain 2 --execute")
        for command in ("upgrade", *CHART, *changed), ("rollback", "2"):
            is_done, output = run_with_hook(kubelet, *command)
            assert not is_done and "run `gregor broker drain 3 --execute` first" in output
            assert is_rolled_out(kubelet) and len(brokers(kubelet)) == 4
        # The refused rollback is pending until this one succeeds.
        assert run_with_hook(kubelet, "rollback", "3") == (True, "")

        first.shell("gregor broker drain 3 --execute")
        assert run_with_hook(kubelet, "upgrade", *CHART, *changed) == (True, "")
        kubelet.run_until(lambda: len(brokers(kubelet)) == 3 and is_rolled_out(kubelet))
        first.shell("gregor broker unregister 3")

    with check("a renewed certificate needs no restart"):
        renewed = self_signed(work / "renewed", *CERTIFICATE_NAMES)
        renewed["ca.crt"] += certificate["ca.crt"]
        kubelet.api.call("PATCH", "secrets/tls", {"stringData": renewed})
        kubelet.refresh_volumes()
        for pod in brokers(kubelet):
            for port in 9092, 9094:
                kubelet.run_until(lambda: ssl.get_server_certificate((pod.address, port)) == renewed["tls.crt"])

    with check("the disruption budget allows one eviction at a time"):
        for name, expected in ("gregor-1", 201), ("gregor-2", 429):
            eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
            status, text = kubelet.api.request("POST", f"pods/{name}/eviction", eviction)
            assert status == expected, text


def test_release_keeps_records_when_security_changes(kubelet, work):
    public = self_signed(work / "public", *CERTIFICATE_NAMES)
    authority = public.pop("ca.crt")
    create_secret(kubelet, "public", public)
    create_secret(kubelet, "partners", {"shop.eu-1": "secret"})
    create_secret(kubelet, "tls", self_signed(work / "certificate", *CERTIFICATE_NAMES))
    create_secret(kubelet, "users", USERS)
    install(kubelet)
    kubelet.pods["gregor-0"].shell("gregor topic create orders; echo kept | gregor produce orders; gregor doctor")

    # The listeners inside stay as they are, so this is a rolling update.
    addresses = ",".join(f"gregor-{broker}-external.{DOMAIN}:9094" for broker in range(3))
    secrets = "external.tls.existingSecret=public,external.tls.clientAuth=none,external.sasl.existingSecret=partners"
    external = f"--set=external.addresses={{{addresses}}},{secrets}"
    install(kubelet, external)
    kubelet.pods["gregor-0"].shell("gregor topic create secrets; gregor acl create shop.eu-1 read topic:orders")
    client = start_client(kubelet, authority)

    def check_access():
        outside = f"--bootstrap {addresses} --command-config /client/properties"
        consume = "gregor consume orders --from-beginning --exit --wait 60s"
        assert kubelet.pods["gregor-0"].shell(consume) == "kept\n"
        assert client.shell(f"{consume} {outside}") == "kept\n"
        assert "secrets" in kubelet.pods["gregor-0"].shell("gregor topic list")
        assert "secrets" not in client.shell(f"gregor topic list {outside}")

    check_access()
    for values in "tls.existingSecret=tls,tls.clientAuth=required", "sasl.existingSecret=users":
        run("helm", "upgrade", "gregor", *CHART, external, "--set", values)
        kubelet.api.call("DELETE", "pods?labelSelector=app.kubernetes.io/name=gregor")
        kubelet.run_until(lambda: is_rolled_out(kubelet))
        check_access()


def test_release_serves_groups_with_one_pod(kubelet):
    install(kubelet, "--set=replicaCount=1,controllers=1,persistence.enabled=false,spread.nodes=hard")
    kubelet.run_until(lambda: "gregor-0" in kubelet.records)
    pod = kubelet.pods["gregor-0"]
    pod.shell("gregor topic create orders; echo one | gregor produce orders")
    assert pod.shell("gregor consume orders --group readers --from-beginning --max-records 1") == "one\n"
