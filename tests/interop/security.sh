# Runs five clients on every security protocol and SASL mechanism of a three-node cluster.
#
# Each client program takes the directory of the credentials and a matrix (see login_row). For an accepted row, it
# writes six records of up to 25 kB to the topic USER-CLIENT, reads them in a new group and commits. The ACLs allow a
# user only the names with its prefix, so this also checks the principal. For a rejected row, the client must report an
# authentication error or a TLS alert. The programs explain the exceptions for invalid tokens.

session_lifetime_ms=5000

# secure_client NAME COMMAND ARGUMENT..
secure_client() {
  case $1 in
  java) java_class SecureClient "${@:2}" ;;
  franz-go) timeout 600 "$security" "${@:2}" ;;
  kafkajs) NODE_PATH=$GREGOR_INTEROP/node/node_modules timeout 600 node "$here/node/secure_client.js" "${@:3}" ;;
  *) timeout 600 "$python" "$here/python/secure_client.py" "$@" ;;
  esac
}

# sasl_logins PROTOCOL TOKEN: prints an accepted row for each mechanism.
sasl_logins() {
  local mechanism at
  at=$(address_of "$1")
  for mechanism in PLAIN SCRAM-SHA-256 SCRAM-SHA-512; do
    login_row "$1, $mechanism" accepted "$at" "$1" $mechanism alice alice-secret
  done
  login_row "$1, OAUTHBEARER, ${2^^}" accepted "$at" "$1" OAUTHBEARER alice "$(cat "$credentials/$2.jwt")"
}

login_matrix() {
  local protocol mechanism token at
  login_row PLAINTEXT accepted "$(address_of PLAINTEXT)" PLAINTEXT
  login_row SSL accepted "$(address_of SSL)" SSL
  at=$(address_of MUTUAL_TLS)
  login_row "SSL, client certificate" accepted "$at" SSL "" alice alice.pem
  sasl_logins SASL_PLAINTEXT rs256
  sasl_logins SASL_SSL es256
  login_row "SSL, no client certificate" rejected "$at" SSL
  login_row "SSL, untrusted client certificate" rejected "$at" SSL "" alice untrusted.pem
  for protocol in SASL_PLAINTEXT SASL_SSL; do
    at=$(address_of $protocol)
    for mechanism in PLAIN SCRAM-SHA-256 SCRAM-SHA-512; do
      login_row "$protocol, $mechanism, wrong password" rejected "$at" $protocol $mechanism alice wrong-secret
    done
    for token in expired wrong-audience wrong-issuer wrong-signature alg-none; do
      login_row "$protocol, OAUTHBEARER, ${token/-/ }" rejected "$at" $protocol OAUTHBEARER alice \
        "$(cat "$credentials/$token.jwt")"
    done
  done
  login_row "SASL_SSL, PLAIN, unknown user" rejected "$at" SASL_SSL PLAIN mallory alice-secret
  login_row "SASL_SSL, SCRAM-SHA-256, unknown user" rejected "$at" SASL_SSL SCRAM-SHA-256 mallory alice-secret
}

configure_secure_cluster() {
  local node
  configure_secure_node "$1" 1 3 pem-3des keytool-pkcs12 inline jks
  configure_secure_node "$1" 2 3 pem pem-aes openssl-pkcs12 inline
  configure_secure_node "$1" 3 3 openssl-pkcs12 inline pem-aes pem
  for node in 1 2 3; do
    echo "sasl.oauthbearer.jwks.endpoint.url=http://127.0.0.1:$jwks_port/jwks.json" |
      for_listener SASL_SSL >>"$1/$node.properties"
  done
}

is_listening() { (: <>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

# start_secure_cluster DIR TOPIC..: starts three nodes and a JWKS endpoint, and creates the topics for alice.
start_secure_cluster() {
  local dir=$1
  set_up_security || return
  "$python" -m http.server -b 127.0.0.1 -d "$credentials/public" "$jwks_port" >/dev/null 2>&1 &
  secure_programs+=($!)
  within 30 is_listening "$jwks_port"
  configure_secure_cluster "$dir"
  require "three nodes start with JKS, PKCS#12 and PEM stores" start_secure_nodes "$dir" || return
  require "a super user creates topics and ACLs for alice" \
    "$security" grant "$(address_of SASL_PLAINTEXT)" alice "${@:2}"
}

# login_checks CLIENT
login_checks() {
  local dir=$work/security admin
  admin=$(address_of SASL_PLAINTEXT)
  start_secure_cluster "$dir" "alice-$1" || return
  try "a super user creates topics and ACLs for ANONYMOUS" "$security" grant "$admin" ANONYMOUS "ANONYMOUS-$1"
  login_matrix >"$dir/matrix"
  run_checks "$1" secure_client "$1" matrix "$credentials" "$dir/matrix"
  try "all replicas are in sync over SASL_SSL" "$security" in-sync "$admin" "alice-$1"
  try "a failed login is logged with its user and mechanism" \
    grep -E 'mallory.*SCRAM-SHA-256|SCRAM-SHA-256.*mallory' "$dir/1.log"
  check_secure_logs "$dir"/*.log
}

# reauthentication_checks: the limit also applies to the replica fetchers, which acks=all waits for.
reauthentication_checks() {
  local dir=$work/security admin file name
  admin=$(address_of SASL_PLAINTEXT)
  start_secure_cluster "$dir" alice-java-sessions alice-confluent-sessions || return
  end_processes KILL "${secure_nodes[@]}"
  secure_nodes=()
  for file in "$dir"/[0-9].properties; do echo "connections.max.reauth.ms=$session_lifetime_ms" >>"$file"; done
  require "the nodes restart with connections.max.reauth.ms" start_secure_nodes "$dir" || return
  sasl_logins SASL_SSL rs256 >"$dir/sessions"
  for name in java confluent; do
    try "all replicas are in sync before $name starts" "$security" in-sync "$admin" "alice-$name-sessions"
    run_checks "$name" secure_client $name sessions "$credentials" "$dir/sessions" $((session_lifetime_ms * 3 / 1000))
  done
  run_checks "sessions" "$security" sessions "$admin" $session_lifetime_ms
  try "all replicas are still in sync" "$security" in-sync "$admin" alice-confluent-sessions
  check_secure_logs "$dir"/*.log
}
