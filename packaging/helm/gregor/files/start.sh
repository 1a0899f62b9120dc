#!/bin/bash
# Adds to the chart's properties what depends on the pod or on a Secret, and starts the node.
set -euo pipefail

chart=/etc/gregor/chart
tls=/etc/gregor/tls
users=/etc/gregor/users
# This volume is in memory, and `gregor server --container` looks for server.properties in it.
config=/mnt/shared/config
id=${POD_NAME##*-}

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
  [[ ! -f $config/rack ]] || echo "broker.rack=$(<$config/rack)"
}

# Prints the password of the user $1, with the escapes of JAAS and then with those of a properties file.
password() {
  sed -e 's/["\]/\\&/g' -e 's/\\/\\\\/g' "$users/$1"
}

login() {
  echo "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"$1\" password=\"$(password "$1")\""
}

sasl_properties() {
  local file user listener clients=''
  for file in "$users"/{node,admin} "$users"/*; do
    [[ -f $file && $(<"$file") =~ ^[^[:cntrl:]]+$ ]] ||
      fail "the Secret of sasl.existingSecret needs a password of one line in its key ${file##*/}"
  done
  for file in "$users"/*; do
    user=${file##*/}
    [[ $user == node ]] || clients+=" user_$user=\"$(password "$user")\""
  done

  for listener in broker controller; do
    echo "listener.name.$listener.plain.sasl.jaas.config=$(login node) user_node=\"$(password node)\";"
  done
  for listener in client external; do
    echo "listener.name.$listener.plain.sasl.jaas.config=$(login admin)$clients;"
  done
}

# A key store is one file, but a Secret has the key and the certificate in two. The node reloads the file if it changes.
write_key_store() {
  awk 1 $tls/tls.key $tls/tls.crt >$config/node.pem.new || return
  cmp -s $config/node.pem.new $config/node.pem || mv $config/node.pem.new $config/node.pem
}

umask 077
cat $chart/server.properties >$config/server.properties
cat $chart/client.properties >$config/client.properties
pod_properties >>$config/server.properties

if [[ -d $users ]]; then
  sasl_properties >>$config/server.properties
  echo "sasl.jaas.config=$(login admin);" >>$config/client.properties
fi

if [[ -d $tls ]]; then
  write_key_store
  while sleep 5; do write_key_store || true; done &
fi

# The platform may choose another user for the next pod, which then has only the group in common with this one.
umask 007
exec gregor server --container
