# Configures, starts and stops the nodes of the security sections.

credentials=$work/credentials
security=$GREGOR_INTEROP/go/security
modules=org.apache.kafka.common.security
secure_cluster_id=4L6g3nShT-eMCtK--X86sw
secure_port=$((port + 100))
jwks_port=$((secure_port + 9))
secure_listeners=(PLAINTEXT SSL MUTUAL_TLS SASL_PLAINTEXT SASL_SSL CONTROLLER HTTP)
# The process ids of the nodes, and of the other programs that run in the background.
secure_nodes=()
secure_programs=()

set_up_security() {
  "$here/credentials" "$credentials" >"$work/out" 2>&1 || { cat "$work/out" && return 1; }
  "$security" tokens "$credentials"
}

# end_processes SIGNAL PID..: sends the signal to children of this shell, and waits until they exit.
end_processes() {
  [ $# -gt 1 ] || return 0
  { kill "-$1" "${@:2}"; wait "${@:2}"; } 2>/dev/null
  return 0
}

secure_cleanup() {
  end_processes KILL "${secure_nodes[@]}" "${secure_programs[@]}"
  secure_nodes=()
  secure_programs=()
}

# port_of LISTENER [NODE]
port_of() {
  local at
  for at in "${!secure_listeners[@]}"; do
    [ "${secure_listeners[at]}" != "$1" ] || echo $((secure_port + 1000 * (${2:-1} - 1) + at))
  done
}

# address_of LISTENER [NODE]
address_of() { echo "localhost:$(port_of "$@")"; }

# stores NODE FORMAT: prints the key store and trust store properties of a node.
stores() {
  local own=$credentials/node-$1 type=PEM keys trust=$credentials/ca.crt
  case $2 in
  jks) type=JKS keys=$own.jks trust=$credentials/trust.jks ;;
  keytool-pkcs12) type=PKCS12 keys=$own.keytool.p12 trust=$credentials/trust.p12 ;;
  openssl-pkcs12) type=PKCS12 keys=$own.p12 trust=$credentials/trust.p12 ;;
  pem) keys=$own.pem ;;
  pem-*) keys=$own.${2#pem-}.pem ;;
  esac
  printf '%s\n' "ssl.keystore.type=$type" "ssl.truststore.type=$type"
  if [ "$2" = inline ]; then
    echo "ssl.keystore.key=$(tr '\n' ' ' <"$own.key")"
    # Kafka reads only the last of several certificates on one line, so the chain has escaped line breaks.
    echo "ssl.keystore.certificate.chain=$(awk '{ printf "%s\\n", $0 }' "$own.crt" "$trust")"
    echo "ssl.truststore.certificates=$(tr '\n' ' ' <"$trust")"
  else
    printf '%s\n' "ssl.keystore.location=$keys" "ssl.truststore.location=$trust"
  fi
  [ $type = PEM ] || printf '%s\n' ssl.keystore.password=store-secret ssl.truststore.password=store-secret
  case $2 in jks | pem-*) echo ssl.key.password=key-secret ;; esac
}

sasl_modules() {
  local validator=$modules.oauthbearer.OAuthBearerValidatorCallbackHandler
  cat <<PROPERTIES
plain.sasl.jaas.config=$modules.plain.PlainLoginModule required user_admin="admin-secret" user_alice="alice-secret";
scram-sha-256.sasl.jaas.config=$modules.scram.ScramLoginModule required;
scram-sha-512.sasl.jaas.config=$modules.scram.ScramLoginModule required username="broker" password="broker-secret";
oauthbearer.sasl.jaas.config=$modules.oauthbearer.OAuthBearerLoginModule required;
oauthbearer.sasl.server.callback.handler.class=$validator
PROPERTIES
}

# for_listener NAME: prefixes the properties on standard input.
for_listener() { sed "s/^/listener.name.${1,,}./"; }

# configure_secure_node DIR NODE COUNT FORMAT FORMAT FORMAT FORMAT: writes DIR/NODE.properties for a cluster of COUNT
# nodes. The formats are those of the stores of the listeners SSL, MUTUAL_TLS, SASL_SSL and CONTROLLER.
configure_secure_node() {
  local dir=$1 node=$2 count=$3 name other bound="" advertised="" voters=""
  local protocols=PLAINTEXT:PLAINTEXT,SSL:SSL,MUTUAL_TLS:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL
  for name in "${secure_listeners[@]:0:5}"; do
    bound+="$name://127.0.0.1:$(port_of "$name" "$node"),"
    advertised+="$name://$(address_of "$name" "$node"),"
  done
  for other in $(seq "$count"); do voters+="$other@$(address_of CONTROLLER "$other"),"; done
  mkdir -p "$dir"
  {
    cat <<PROPERTIES
process.roles=broker,controller
node.id=$node
log.dirs=$dir/data-$node
gregor.http.listener=127.0.0.1:$(port_of HTTP "$node")
controller.quorum.voters=${voters%,}
listeners=${bound}CONTROLLER://127.0.0.1:$(port_of CONTROLLER "$node")
advertised.listeners=${advertised%,}
listener.security.protocol.map=$protocols,CONTROLLER:SSL
controller.listener.names=CONTROLLER
inter.broker.listener.name=SASL_SSL
sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER
sasl.oauthbearer.jwks.endpoint.url=file:$credentials/public/jwks.json
sasl.oauthbearer.expected.issuer=https://issuer.example
sasl.oauthbearer.expected.audience=kafka
ssl.principal.mapping.rules=RULE:^CN=node-[0-9]+,OU=brokers,.*\$/broker/,DEFAULT
listener.name.mutual_tls.ssl.principal.mapping.rules=RULE:^CN=([^,]+),OU=clients,.*\$/\$1/L,DEFAULT
listener.name.mutual_tls.ssl.client.auth=required
listener.name.controller.ssl.client.auth=required
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:admin;User:broker
auto.create.topics.enable=false
default.replication.factor=$count
min.insync.replicas=$((count / 2 + 1))
offsets.topic.replication.factor=$count
offsets.topic.num.partitions=3
group.initial.rebalance.delay.ms=0
PROPERTIES
    stores "$node" "$4" | for_listener SSL
    stores "$node" "$5" | for_listener MUTUAL_TLS
    stores "$node" "$6" | for_listener SASL_SSL
    stores "$node" "$7" | for_listener CONTROLLER
    sasl_modules | for_listener SASL_PLAINTEXT
    sasl_modules | for_listener SASL_SSL
  } >"$dir/$node.properties"
}

# await_secure_nodes LOG..: waits until each node is ready. Prints the logs if a node exits or takes too long.
await_secure_nodes() {
  local deadline=$((SECONDS + 120)) pid log
  for log in "$@"; do
    until grep -qs 'node [0-9]* is ready' "$log"; do
      for pid in "${secure_nodes[@]}"; do kill -0 "$pid" 2>/dev/null || deadline=0; done
      [ $SECONDS -lt $deadline ] || { tail -n $((18 / $# - 2)) "$@" && return 1; }
      sleep 0.2
    done
  done
}

# start_secure_nodes DIR: formats the nodes of DIR unless they have data, and starts them.
start_secure_nodes() {
  local file logs=()
  for file in "$1"/[0-9].properties; do
    "$gregor" storage format -t $secure_cluster_id -c "$file" --ignore-formatted \
      --add-scram 'SCRAM-SHA-512=[name=broker,password=broker-secret]' \
      --add-scram 'SCRAM-SHA-256=[name=alice,password=alice-secret]' \
      --add-scram 'SCRAM-SHA-512=[name=alice,password=alice-secret]' || return 1
    logs+=("${file%.properties}.log")
    : >"${logs[-1]}"
    "$gregor" server -c "$file" >"${logs[-1]}" 2>&1 </dev/null &
    secure_nodes+=($!)
  done
  await_secure_nodes "${logs[@]}"
}

# require NAME COMMAND..: like `try`, but fails if the check fails, so that the caller can skip dependent checks.
require() {
  local before=$failed
  try "$@"
  [ "$failed" -eq "$before" ]
}

# check_secure_logs LOG..
check_secure_logs() {
  expect_no_match "the nodes log no password, key, token or panic" \
    '(admin|alice|bob|broker|store|key|wrong)-secret|PRIVATE KEY|eyJ[A-Za-z0-9_-]{20}|panicked' cat "$@"
}

# login_row NAME OUTCOME ADDRESS PROTOCOL [MECHANISM USER SECRET]: prints a row of a matrix for the client programs.
# OUTCOME is `accepted` or `rejected`. SECRET is a password, a token, or for SSL a PEM file in $credentials.
login_row() { echo "$1|$2|$3|$4|${5:-}|${6:-ANONYMOUS}|${7:-}"; }
