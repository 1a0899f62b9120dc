#!/bin/bash
# Adds to the chart's properties what depends on the pod or on a Secret, and starts the node.
set -euo pipefail

chart=/etc/gregor/chart
users=/etc/gregor/users
external_users=/etc/gregor/external-users
# This volume is in memory, and `gregor server --container` looks for server.properties in it.
config=/mnt/shared/config
id=${POD_NAME##*-}

# shellcheck source-path=SCRIPTDIR source=credentials.sh
source $chart/credentials.sh

fail() {
  echo "gregor: $1" >&2
  exit 1
}

pod_properties() {
  local host=$POD_NAME.$POD_DOMAIN
  local roles=broker
  local listeners=CLIENT://:9092,BROKER://:9091
  local advertised=CLIENT://$host:9092,BROKER://$host:9091
  local addresses
  if ((id < CONTROLLERS)); then
    roles+=,controller
    listeners+=,CONTROLLER://:9093
    advertised+=,CONTROLLER://$host:9093
  fi
  if [[ ${EXTERNAL_ADDRESSES-} ]]; then
    read -ra addresses <<<"$EXTERNAL_ADDRESSES"
    [[ ${addresses[id]-} ]] || fail "broker $id has no external address: add one to external.addresses"
    listeners+=,EXTERNAL://:9094
    advertised+=,EXTERNAL://${addresses[id]}
  fi

  echo "node.id=$id"
  echo "process.roles=$roles"
  echo "listeners=$listeners"
  echo "advertised.listeners=$advertised"
  # A sandbox such as gVisor or Kata hides that two pods share a node. A value in the chart's config takes precedence.
  [[ $'\n'$(<$chart/server.properties) == *$'\n'gregor.machine.id=* ]] || echo "gregor.machine.id=node/$NODE_NAME"
  [[ ! -f $config/rack ]] || echo "broker.rack=$(<$config/rack)"
}

# Fails unless each of these files has a password. $1 is the value that names their Secret.
require_passwords() {
  local file
  for file in "${@:2}"; do
    [[ -f $file && $(<"$file") =~ ^[^[:cntrl:]]+$ ]] ||
      fail "the Secret of $1 needs a password of one line in its key ${file##*/}"
  done
}

# Prints the property that admits the users in the directory $2 to the listener $1. No client may log in as node.
client_users() {
  local file user entries=''
  for file in "$2"/*; do
    user=${file##*/}
    [[ $user == node ]] || entries+=" user_$user=\"$(password "$file")\""
  done
  echo "listener.name.$1.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required$entries;"
}

sasl_properties() {
  local listener
  if [[ -d $users ]]; then
    require_passwords sasl.existingSecret $users/{node,admin} $users/*
    for listener in broker controller; do
      echo "listener.name.$listener.plain.sasl.jaas.config=$(login node) user_node=\"$(password $users/node)\";"
    done
    client_users client $users
  fi
  if [[ -d $external_users ]]; then
    require_passwords external.sasl.existingSecret $external_users/*
    client_users external $external_users
  fi
}

umask 077
cat $chart/server.properties >$config/server.properties
pod_properties >>$config/server.properties
sasl_properties >>$config/server.properties
client_properties "$(<$chart/client.properties)" >$config/client.properties

if [[ -d /etc/gregor/tls || -d /etc/gregor/external-tls ]]; then
  write_key_stores
  while sleep 5; do write_key_stores || true; done &
fi

# The registry needs an IP address. That of IPv6 also accepts IPv4, but only a kernel with IPv6 has it.
if [[ ${SCHEMA_REGISTRY_PORT-} ]]; then
  export GREGOR_SCHEMA_REGISTRY_LISTENER=0.0.0.0:$SCHEMA_REGISTRY_PORT
  [[ ! -e /proc/net/if_inet6 ]] || GREGOR_SCHEMA_REGISTRY_LISTENER="[::]:$SCHEMA_REGISTRY_PORT"
fi

# The platform may choose another user for the next pod, which then has only the group in common with this one.
umask 007
exec gregor server --container
