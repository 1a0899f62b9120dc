"""Runs etcd and Kubernetes' API server, scheduler and controllers."""

import contextlib
import http.client
import json
import os
import secrets
import ssl
import subprocess
import time

from processes import run

#: The address of the API server, on the bridge to which the pods are attached.
GATEWAY = "10.9.0.1"
NAMESPACE = "kafka"
CONTROLLERS = "statefulset,disruption,persistentvolume-binder,serviceaccount,root-ca-cert-publisher"


@contextlib.contextmanager
def private_network():
    """Moves this thread and its future children to a new network namespace with a bridge, where all ports are free."""
    with open("/proc/thread-self/ns/net") as original:
        assert os.geteuid() == 0, "this test requires root"
        os.unshare(os.CLONE_NEWNET)
        try:
            run("ip", "link", "set", "lo", "up")
            run("ip", "link", "add", "pods", "address", "02:00:00:00:00:01", "up", "type", "bridge")
            run("ip", "address", "add", f"{GATEWAY}/24", "dev", "pods")
            yield
        finally:
            os.setns(original, os.CLONE_NEWNET)


def self_signed(directory, *names):
    """Writes a new key and a certificate for these alternative names, and returns the data of a TLS Secret."""
    directory.mkdir()
    request = "openssl req -x509 -nodes -days 90 -subj /CN=test -newkey ec -pkeyopt ec_paramgen_curve:P-256".split()
    run(*request, "-keyout", "tls.key", "-out", "tls.crt", "-addext", f"subjectAltName={','.join(names)}", cwd=directory)
    certificate = (directory / "tls.crt").read_text()
    return {"tls.key": (directory / "tls.key").read_text(), "tls.crt": certificate, "ca.crt": certificate}


class ControlPlane:
    """A running control plane. It needs `private_network`. Its namespace enforces the restricted pod security standard."""

    def __init__(self, directory):
        self.directory = directory
        self.token = secrets.token_hex()
        certificate = self_signed(directory, f"IP:{GATEWAY}", "DNS:kubernetes.default.svc")["ca.crt"]
        self.tls = ssl.create_default_context(cadata=certificate)
        (directory / "tokens").write_text(f"{self.token},admin,admin,system:masters\n")
        self.write_kubeconfig()

        self.start("etcd --unsafe-no-fsync")
        server = self.start(
            f"kube-apiserver --etcd-servers=http://127.0.0.1:2379 --advertise-address={GATEWAY} --secure-port=443"
            " --tls-cert-file=tls.crt --tls-private-key-file=tls.key --token-auth-file=tokens --authorization-mode=RBAC"
            " --service-account-issuer=test --service-account-key-file=tls.crt --service-account-signing-key-file=tls.key"
            " --service-cluster-ip-range=10.10.0.0/24 --disable-admission-plugins=TaintNodesByCondition"
        )
        deadline = time.monotonic() + 300
        while not self.is_ready():
            assert server.poll() is None and time.monotonic() < deadline, (directory / "kube-apiserver.log").read_text()
            time.sleep(1)

        options = "--kubeconfig=kubeconfig --leader-elect=false --secure-port=0"
        self.start(f"kube-scheduler {options}")
        self.start(f"kube-controller-manager {options} --root-ca-file=tls.crt --controllers={CONTROLLERS}")
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.call("POST", "/api/v1/namespaces", {"metadata": {"name": NAMESPACE, "labels": labels}})

    def write_kubeconfig(self):
        config = {
            "clusters": [{"name": "test", "cluster": {"server": f"https://{GATEWAY}", "certificate-authority": "tls.crt"}}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": NAMESPACE}}],
            "current-context": "test",
        }
        self.kubeconfig = self.directory / "kubeconfig"
        self.kubeconfig.write_text(json.dumps(config))

    def start(self, command):
        words = command.split()
        with (self.directory / f"{words[0]}.log").open("w") as log:
            return subprocess.Popen(words, cwd=self.directory, stdout=log, stderr=log)

    def is_ready(self):
        try:
            status, _ = self.request("GET", "/readyz")
        except OSError:
            return False
        return status == 200

    def request(self, method, path, body=None):
        """Returns the status and the text of the response. A relative path is in the namespace's core API."""
        if not path.startswith("/"):
            path = f"/api/v1/namespaces/{NAMESPACE}/{path}"
        content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": content_type}
        with contextlib.closing(http.client.HTTPSConnection(GATEWAY, context=self.tls, timeout=60)) as connection:
            connection.request(method, path, body and json.dumps(body), headers)
            response = connection.getresponse()
            return response.status, response.read().decode()

    def call(self, method, path, body=None):
        """Returns the object in the response to a request that must succeed."""
        status, text = self.request(method, path, body)
        assert status < 300, text
        return json.loads(text)
