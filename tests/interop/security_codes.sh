# Sends the requests of go/security/requests.go, in every version that gregor advertises, to gregor and
# to Apache Kafka, and compares the results.
#
# A result is `closed`, or the error codes of the response from the outside in. It may be followed by the values of one
# field in brackets. `v4+` starts the result of version 4 and later versions.

codes_kafka_port=$((secure_port + 20))
declare -A known_differences=()

# difference REQUEST SITUATION KAFKA GREGOR: accepts exactly these results. The comment above each call is the reason.
difference() { known_differences["$1|$2"]="Kafka: $3, gregor: $4"; }

# Both brokers close the connection. gregor first reports that the client has skipped SaslHandshake.
difference SASLAuthenticate "before authentication" closed ILLEGAL_SASL_STATE
# A follower must prove the cluster secret, so CLUSTER_ACTION alone does not let a user replicate.
for request in "Fetch as a follower" "Fetch with a replica state"; do
  difference "$request" "with the needed ACLs" NONE,NOT_LEADER_FOR_PARTITION NONE,TOPIC_AUTHORIZATION_FAILED
done

security_codes_section() {
  local dir=$work/security-codes
  set_up_security || return 1
  record_codes "$dir" && compare_codes "$dir/kafka.codes" "$dir/gregor.codes"
}

# codes_properties PORT: prints the properties that both brokers have.
codes_properties() {
  local users
  users="username=\"admin\" password=\"admin-secret\" user_admin=\"admin-secret\"$("$security" users)"
  cat <<PROPERTIES
process.roles=broker,controller
node.id=1
listeners=SASL_PLAINTEXT://127.0.0.1:$1,CONTROLLER://127.0.0.1:$(($1 + 1))
advertised.listeners=SASL_PLAINTEXT://localhost:$1
listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT
controller.listener.names=CONTROLLER
controller.quorum.voters=1@127.0.0.1:$(($1 + 1))
inter.broker.listener.name=SASL_PLAINTEXT
sasl.enabled.mechanisms=PLAIN
sasl.mechanism.inter.broker.protocol=PLAIN
sasl.mechanism.controller.protocol=PLAIN
listener.name.sasl_plaintext.plain.sasl.jaas.config=$modules.plain.PlainLoginModule required $users;
listener.name.controller.plain.sasl.jaas.config=$modules.plain.PlainLoginModule required $users;
connection.failed.authentication.delay.ms=0
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:admin
auto.create.topics.enable=false
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
share.coordinator.state.topic.num.partitions=1
PROPERTIES
}

# write_to FILE COMMAND..
write_to() { "${@:2}" >"$1"; }

# record_codes DIR: writes DIR/gregor.codes and DIR/kafka.codes.
record_codes() {
  local dir=$1
  mkdir -p "$dir/kafka"
  {
    codes_properties "$secure_port"
    printf '%s\n' "log.dirs=$dir/data" "gregor.http.listener=127.0.0.1:$(port_of HTTP)"
  } >"$dir/1.properties"
  codes_properties "$codes_kafka_port" >"$dir/kafka/overrides.properties"
  require "a node starts" start_secure_nodes "$dir" &&
    require "gregor lists its APIs before authentication" \
      write_to "$dir/versions" "$security" versions "localhost:$secure_port" &&
    require "gregor receives requests for all $(wc -l <"$dir/versions") APIs" \
      write_to "$dir/gregor.codes" timeout 900 "$security" codes "localhost:$secure_port" "$dir/versions" &&
    require "Apache Kafka starts" "$here/kafka/server" "$dir/kafka" "$codes_kafka_port" start &&
    require "Apache Kafka receives the same requests" \
      write_to "$dir/kafka.codes" timeout 900 "$security" codes "localhost:$codes_kafka_port" "$dir/versions"
}

# compare_codes KAFKA GREGOR: one check per request. A known difference that no longer occurs fails too.
compare_codes() {
  local request situation expected actual found known remark
  while read -r request; do
    remark=""
    while IFS='|' read -r _ situation expected _ _ actual; do
      found="Kafka: $expected, gregor: $actual" known=${known_differences["$request|$situation"]:-}
      if [ -n "$known" ]; then
        remark=", except for known differences"
        [ "$found" = "$known" ] || echo "$situation: $found; the table has $known"
      elif [ "$expected" != "$actual" ]; then
        echo "$situation: $found"
      fi
      if [[ $expected == *invalid\ response* || $situation$expected == with\ the*AUTHORIZATION_FAILED* ]]; then
        echo "$situation: the request or its ACLs are wrong: $found"
      fi
    done < <(paste -d '|' "$1" "$2" | grep "^$request|") >"$work/found"
    [ ! -s "$work/found" ]
    report "$request: Kafka's error codes$remark" $? "$work/found"
  done < <(cut -d '|' -f 1 "$1" | uniq)
}
