"""A Kubernetes cluster for tests: the real control plane, and a stand-in for the kubelet and DNS."""
