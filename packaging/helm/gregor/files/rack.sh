#!/bin/sh
# Stores the label $TOPOLOGY_KEY of the pod's Kubernetes node for start.sh.
set -eu

account=/etc/gregor/account
node=$(echo "Authorization: Bearer $(cat $account/token)" |
  curl --fail --silent --show-error --max-time 20 --retry 5 --cacert $account/ca.crt --header @- \
    "https://kubernetes.default.svc/api/v1/nodes/$NODE_NAME?pretty=true")

# Each label is on a line of its own, and cannot contain a quote or a brace.
rack=$(printf '%s\n' "$node" | sed -n '/^ *"labels": {/,/}/p' | grep -F "\"$TOPOLOGY_KEY\":" | cut -d '"' -f 4)
if [ -z "$rack" ]; then
  echo "gregor: the node $NODE_NAME has no label $TOPOLOGY_KEY: add it, or change rack.topologyKey" >&2
  exit 1
fi
echo "$rack" >/mnt/shared/config/rack
