# Runs `gregor server --container` with the environment of common compose files.
#
# Three network namespaces stand for the broker's container, an application's container and the host. The name `kafka`
# resolves only in the containers, and `localhost` reaches the broker only on the host, through a published port.

namespaces=()

security_containers_section() {
  local dir=$work/security-containers
  trap delete_namespaces EXIT
  set_up_security || return 1
  if require "three network namespaces are connected" create_namespaces "$dir"; then
    plaintext_container "$dir"
    secure_cleanup
    sasl_ssl_container "$dir"
  fi
  secure_cleanup
}

delete_namespaces() {
  local name
  for name in "${namespaces[@]}"; do ip netns delete "$name"; done
}

# create_namespaces DIR: also creates DIR/NAME, the /etc directory of each namespace.
create_namespaces() {
  local name subnet=0 broker=gregor-$$-broker
  for name in broker application host; do
    ip netns add "gregor-$$-$name" || return 1
    namespaces+=("gregor-$$-$name")
    ip -n "gregor-$$-$name" link set lo up
    mkdir -p "$1/$name"
    echo "127.0.0.1 localhost" >"$1/$name/hosts"
    echo "hosts: files" >"$1/$name/nsswitch.conf"
  done
  for name in application host; do
    subnet=$((subnet + 1))
    ip -n $broker link add $name type veth peer name eth0 netns "gregor-$$-$name" &&
      ip -n $broker address add "10.0.$subnet.1/24" dev $name &&
      ip -n $broker link set $name up &&
      ip -n "gregor-$$-$name" address add "10.0.$subnet.2/24" dev eth0 &&
      ip -n "gregor-$$-$name" link set eth0 up || return 1
  done
  echo "10.0.1.1 kafka" | tee -a "$1/broker/hosts" >>"$1/application/hosts"
}

# exec_in DIR NAME COMMAND..: replaces the shell with the command, in the namespace and with its own /etc.
exec_in() {
  exec nsenter --net="/run/netns/gregor-$$-$2" unshare --mount \
    sh -c 'mount --bind "$0" /etc && exec "$@"' "$1/$2" "${@:3}"
}

run_in() { (exec_in "$@"); }

# start_container DIR NAME PORT VARIABLE=VALUE..: starts the broker, and publishes PORT on the host.
start_container() {
  exec_in "$1" host "$security" publish "127.0.0.1:$3" "10.0.2.1:$3" >/dev/null 2>&1 &
  secure_programs+=($!)
  exec_in "$1" broker env -i "KAFKA_LOG_DIRS=$1/$2-data" KAFKA_NODE_ID=1 KAFKA_PROCESS_ROLES=broker,controller \
    KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1 KAFKA_NUM_PARTITIONS=3 \
    KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS=0 "CLUSTER_ID=$secure_cluster_id" "${@:4}" \
    "$(realpath "$(command -v "$gregor")")" server --container >"$1/$2.log" 2>&1 </dev/null &
  secure_nodes+=($!)
  await_secure_nodes "$1/$2.log"
}

# container_client DIR NAMESPACE NAME OUTCOME ADDRESS ..: runs franz-go with the arguments of login_row.
container_client() {
  login_row "${@:3}" >"$1/row"
  run_checks "$3" run_in "$1" "$2" "$security" matrix "$credentials" "$1/row"
  [ "$4" = rejected ] || expect "the broker advertises $5: $3" "Metadata $5, DescribeCluster $5, FindCoordinator $5" \
    run_in "$1" "$2" "$security" advertised "$credentials" "$1/row"
}

plaintext_container() {
  require "a container starts with INTERNAL, EXTERNAL and CONTROLLER listeners" start_container "$1" plaintext 9092 \
    KAFKA_LISTENERS=INTERNAL://kafka:29092,EXTERNAL://0.0.0.0:9092,CONTROLLER://kafka:9093 \
    KAFKA_ADVERTISED_LISTENERS=INTERNAL://kafka:29092,EXTERNAL://localhost:9092 \
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=INTERNAL:PLAINTEXT,EXTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT \
    KAFKA_INTER_BROKER_LISTENER_NAME=INTERNAL KAFKA_CONTROLLER_QUORUM_VOTERS=1@kafka:9093 || return
  container_client "$1" application "INTERNAL, in a container" accepted kafka:29092 PLAINTEXT
  container_client "$1" host "EXTERNAL, on the host" accepted localhost:9092 PLAINTEXT
}

# sasl_ssl_container DIR: as in Kafka, ssl.client.auth without a listener prefix does not apply to SASL_SSL.
sasl_ssl_container() {
  local secrets=$1/broker/kafka/secrets
  mkdir -p "$secrets"
  cp "$credentials/node-1.jks" "$secrets/kafka.keystore.jks"
  cp "$credentials/trust.jks" "$secrets/kafka.truststore.jks"
  echo key-secret >"$secrets/key_creds"
  echo store-secret | tee "$secrets/keystore_creds" >"$secrets/truststore_creds"
  cat >"$secrets/broker_jaas.conf" <<JAAS
// The broker logs in as admin.
KafkaServer {
  $modules.plain.PlainLoginModule required
  username="admin"
  password="admin-secret"
  user_admin="admin-secret"
  user_alice="alice-secret";
};
JAAS
  require "a container starts with the variables of a SASL_SSL deployment" start_container "$1" sasl-ssl 9094 \
    KAFKA_LISTENERS=SASL_SSL://:9094,SASL_INTERNAL://:19094,SSL://:19093,CONTROLLER://:29093 \
    KAFKA_ADVERTISED_LISTENERS=SASL_SSL://localhost:9094,SASL_INTERNAL://kafka:19094,SSL://kafka:19093 \
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=SASL_SSL:SASL_SSL,SASL_INTERNAL:SASL_SSL,SSL:SSL,CONTROLLER:PLAINTEXT \
    KAFKA_INTER_BROKER_LISTENER_NAME=SASL_INTERNAL KAFKA_CONTROLLER_QUORUM_VOTERS=1@kafka:29093 \
    KAFKA_SASL_ENABLED_MECHANISMS=PLAIN KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL=PLAIN \
    KAFKA_SSL_KEYSTORE_FILENAME=kafka.keystore.jks KAFKA_SSL_KEYSTORE_CREDENTIALS=keystore_creds \
    KAFKA_SSL_KEY_CREDENTIALS=key_creds KAFKA_SSL_TRUSTSTORE_FILENAME=kafka.truststore.jks \
    KAFKA_SSL_TRUSTSTORE_CREDENTIALS=truststore_creds KAFKA_SSL_CLIENT_AUTH=required \
    "KAFKA_OPTS=-Xss1m -Djava.security.auth.login.config=/etc/kafka/secrets/broker_jaas.conf" || return
  container_client "$1" host "SASL_SSL, on the host" accepted localhost:9094 SASL_SSL PLAIN alice alice-secret
  container_client "$1" application "SASL_SSL, in a container" accepted kafka:19094 SASL_SSL PLAIN alice alice-secret
  container_client "$1" application "SSL, in a container" accepted kafka:19093 SSL "" alice alice.pem
  container_client "$1" host "SASL_SSL, wrong password" rejected localhost:9094 SASL_SSL PLAIN alice wrong-secret
  container_client "$1" application "SSL, no client certificate" rejected kafka:19093 SSL
  expect_no_match "the broker knows every variable" 'unknown configuration key|has no effect' cat "$1/sasl-ssl.log"
  check_secure_logs "$1/sasl-ssl.log"
}
