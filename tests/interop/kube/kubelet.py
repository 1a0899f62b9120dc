"""Stands in for the kubelets and for DNS: runs the scheduled pods in Linux namespaces, and reports their readiness.

Every container runs in gregor's image with a read-only root, and every pod gets a new address. A container that exits by
itself fails the test, unless its pod is never restarted. There are no cluster IPs, network policies or resource limits.
"""

import base64
import contextlib
import http.client
import itertools
import os
import subprocess
import time

import psutil

from kube.control_plane import GATEWAY, NAMESPACE
from processes import run

#: For how long a name still leads to the address of the previous pod, as in the cache of a DNS server.
STALE_SECONDS = 5
#: Mounts the root $1 and the volumes, given as pairs of arguments up to `--`, and runs the remaining arguments.
START = """
    root=$1; shift
    mount --bind -o ro "$root" "$root"; mount -t proc proc "$root/proc"; mount --rbind /dev "$root/dev"
    while [ "$1" != -- ]; do mount --bind "$1" "$root$2"; shift 2; done; shift
    exec "$@"
"""


def replace_file(path, text):
    path.with_name(".new").write_text(text)
    path.with_name(".new").replace(path)


class Pod:
    """A pod with its network and its volumes. Apart from init containers, it has one container."""

    def __init__(self, kubelet, manifest, number):
        self.kubelet = kubelet
        self.manifest = manifest
        self.spec = manifest["spec"]
        self.name = manifest["metadata"]["name"]
        self.address = f"10.9.0.{number}"
        self.created_at = time.monotonic()
        self.kill_at = None
        self.is_ready = None

        self.directory = kubelet.work / f"{self.name}-at-{number}"
        self.root = self.directory / "root"
        self.log = self.directory / "log"
        self.directory.mkdir()
        run("cp", "-a", "--link", kubelet.image.root, self.root)
        (self.root / "etc/host.conf").write_text("multi on\n")
        self.volumes = {volume["name"]: self.prepare(volume) for volume in self.spec.get("volumes", [])}

        self.sandbox = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; exec sleep 1d"], stdout=subprocess.PIPE)
        self.sandbox.stdout.readline()
        self.in_network = ["nsenter", "--target", self.sandbox.pid, "--net"]
        run(*f"ip link add pod{number} master pods up type veth peer name eth0 netns {self.sandbox.pid}".split())
        setup = f"ip link set lo up; ip address add {self.address}/24 dev eth0; ip link set eth0 up"
        run(*self.in_network, "sh", "-ec", setup)

    def prepare(self, volume):
        """Creates or refreshes the directory of a volume, and returns it."""
        claim = volume.get("persistentVolumeClaim")
        directory = self.kubelet.work / claim["claimName"] if claim else self.directory / volume["name"]
        directory.mkdir(exist_ok=True)
        os.chown(directory, 0, self.spec["securityContext"]["fsGroup"])
        directory.chmod(0o2775)
        for name, text in self.files_of(volume).items():
            replace_file(directory / name, text)
        return directory

    def files_of(self, source):
        api = self.kubelet.api
        match source:
            case {"emptyDir": _} | {"persistentVolumeClaim": _}:
                return {}
            case {"configMap": {"name": name}}:
                return api.call("GET", f"configmaps/{name}")["data"]
            case {"secret": {"secretName": name}}:
                data = api.call("GET", f"secrets/{name}")["data"]
                return {key: base64.b64decode(value).decode() for key, value in data.items()}
            case {"serviceAccountToken": {"path": path}}:
                response = api.call("POST", f"serviceaccounts/{self.spec['serviceAccountName']}/token", {"spec": {}})
                return {path: response["status"]["token"]}
            case {"projected": {"sources": parts}}:
                return {name: text for part in parts for name, text in self.files_of(part).items()}
        raise AssertionError(f"this test cannot mount {source}")

    def start(self):
        for container in self.spec.get("initContainers", []):
            assert self.spawn(container).wait(120) == 0, self.log.read_text()
        [self.container] = self.spec["containers"]
        self.process = self.spawn(self.container)

    def spawn(self, container):
        command = [*self.in_network, "unshare", "--mount", "--pid", "--kill-child", "sh", "-ec", START, "sh", self.root]
        for mount in container.get("volumeMounts", []):
            (self.root / mount["mountPath"][1:]).mkdir(parents=True, exist_ok=True)
            command += [self.volumes[mount["name"]], mount["mountPath"]]
        command += ["--", *self.enter(container), *container["command"]]
        with self.log.open("a") as log:
            return subprocess.Popen([str(word) for word in command], stdout=log, stderr=log)

    def enter(self, container):
        """Returns the words that give a command the root, the user and the variables of a container."""
        variables = {**self.kubelet.image.environment, "INTEROP_WORK": self.kubelet.work}
        for variable in container.get("env", []):
            if reference := variable.get("valueFrom", {}).get("configMapKeyRef"):
                config_maps = self.kubelet.api.call("GET", "configmaps")["items"]
                data = next((found["data"] for found in config_maps if found["metadata"]["name"] == reference["name"]), {})
                if reference["key"] in data:
                    variables[variable["name"]] = data[reference["key"]]
            elif "valueFrom" in variable:
                section, field = variable["valueFrom"]["fieldRef"]["fieldPath"].split(".")
                variables[variable["name"]] = self.manifest[section][field]
            else:
                variables[variable["name"]] = variable["value"]
        user = "--userspec={runAsUser}:{runAsGroup}".format(**self.spec["securityContext"])
        return ["chroot", user, self.root, "/bin/env", "-i", *(f"{name}={value}" for name, value in variables.items())]

    def first_process(self):
        return psutil.Process(self.process.pid).children()[0]

    def command(self, script):
        """Returns the words that run a script as `kubectl exec` does."""
        words = ["nsenter", "--target", self.first_process().pid, "--mount", "--net", "--pid", *self.enter(self.container)]
        return [str(word) for word in [*words, "bash", "-ec", script]]

    def shell(self, script):
        """Returns the output of a script that must succeed."""
        return run(*self.command(script))

    def passes(self, probe):
        if probe not in self.container:
            return True
        request = self.container[probe]["httpGet"]
        [port] = [port["containerPort"] for port in self.container["ports"] if port["name"] == request["port"]]
        connection = http.client.HTTPConnection(self.address, port, timeout=self.container[probe]["timeoutSeconds"])
        with contextlib.closing(connection), contextlib.suppress(OSError):
            connection.request("GET", request["path"])
            return connection.getresponse().status == 200
        return False

    def terminate(self):
        """Sends SIGTERM at the first call. Returns whether the pod is gone."""
        if self.kill_at is None:
            self.kill_at = time.monotonic() + self.spec["terminationGracePeriodSeconds"]
            self.is_ready = False
            self.first_process().terminate()
        if self.process.poll() is None:
            assert time.monotonic() < self.kill_at, f"{self.name} did not stop in its grace period"
            return False

        assert self.process.returncode == 0, self.log.read_text()
        self.remove_network()
        return True

    def remove_network(self):
        self.sandbox.kill()
        self.sandbox.communicate()


class Kubelet:
    """Three Kubernetes nodes, in the zones `zone-a` to `zone-c`. They act only during `run_until`."""

    def __init__(self, api, image, work):
        self.api = api
        self.image = image
        self.work = work
        self.pods = {}
        #: The output of each pod that has run to its end.
        self.outputs = {}
        #: The address of each pod in DNS, and its names there.
        self.records = {}
        self.numbers = itertools.count(2)

        for name in "abc":
            labels = {"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": f"zone-{name}"}
            status = {"capacity": {"cpu": "8", "memory": "32Gi", "pods": "10"}}
            api.call("POST", "/api/v1/nodes", {"metadata": {"name": name, "labels": labels}, "status": status})
        for _ in range(10):
            spec = {"capacity": {"storage": "20Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/unused"}}
            api.call("POST", "/api/v1/persistentvolumes", {"metadata": {"generateName": "disk-"}, "spec": spec})

    def run_until(self, condition):
        deadline = time.monotonic() + 300
        while not condition():
            assert time.monotonic() < deadline, [event["message"] for event in self.api.call("GET", "events")["items"]]
            for manifest in self.api.call("GET", "pods")["items"]:
                if "nodeName" in manifest["spec"] and manifest["status"]["phase"] in ("Pending", "Running"):
                    self.reconcile(manifest)
            self.publish_names()
            time.sleep(0.5)

    def reconcile(self, manifest):
        name = manifest["metadata"]["name"]
        if "deletionTimestamp" in manifest["metadata"]:
            if name not in self.pods or self.pods[name].terminate():
                self.pods.pop(name, None)
                self.api.call("DELETE", f"pods/{name}?gracePeriodSeconds=0")
            return
        if name not in self.pods:
            self.pods[name] = Pod(self, manifest, next(self.numbers))
            self.publish_names()
            self.pods[name].start()
            return

        pod = self.pods[name]
        if pod.spec["restartPolicy"] == "Never":
            if pod.process.poll() is not None:
                self.finish(pod)
            return
        assert pod.process.poll() is None, pod.log.read_text()
        is_ready = pod.passes("livenessProbe") and pod.passes("readinessProbe")
        if is_ready != pod.is_ready:
            pod.is_ready = is_ready
            status = {"phase": "Running", "conditions": [{"type": "Ready", "status": str(is_ready)}]}
            self.api.call("PATCH", f"pods/{name}/status", {"status": status})

    def finish(self, pod):
        del self.pods[pod.name]
        pod.remove_network()
        self.outputs[pod.name] = pod.log.read_text()
        status = {"phase": "Failed" if pod.process.returncode else "Succeeded"}
        self.api.call("PATCH", f"pods/{pod.name}/status", {"status": status})

    def publish_names(self):
        services = self.api.call("GET", "services")["items"]
        for pod in self.pods.values():
            if time.monotonic() >= pod.created_at + STALE_SECONDS:
                self.records[pod.name] = [f"{pod.address} {name}" for name in names_of(pod, services)]
        lines = ["127.0.0.1 localhost", f"{GATEWAY} kubernetes.default.svc", *itertools.chain(*self.records.values())]
        for pod in self.pods.values():
            replace_file(pod.root / "etc/hosts", "\n".join(lines) + "\n")

    def refresh_volumes(self):
        """Gives the running pods the current contents of their Secrets and ConfigMaps."""
        for pod in self.pods.values():
            for volume in pod.spec.get("volumes", []):
                pod.prepare(volume)


def names_of(pod, services):
    labels = pod.manifest["metadata"].get("labels", {})
    for service in services:
        name = service["metadata"]["name"]
        is_selected = service["spec"]["selector"].items() <= labels.items()
        if is_selected and (pod.is_ready or service["spec"].get("publishNotReadyAddresses")):
            yield f"{name}.{NAMESPACE}.svc.cluster.local"
            if pod.spec.get("subdomain") == name:
                yield f"{pod.name}.{name}.{NAMESPACE}.svc.cluster.local"
