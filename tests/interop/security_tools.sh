# Runs Apache Kafka's tools for ACLs, users, quotas and delegation tokens against a node with SASL_SSL.

security_tools_section() {
  local dir=$work/security-tools
  set_up_security || return 1
  configure_secure_node "$dir" 1 1 pem pem jks pem
  if require "a node starts" start_secure_nodes "$dir"; then
    client_properties "$dir" admin plain.PlainLoginModule PLAIN
    client_properties "$dir" alice scram.ScramLoginModule SCRAM-SHA-256
    client_properties "$dir" bob scram.ScramLoginModule SCRAM-SHA-512
    try "a super user creates topics" "$security" grant "$(address_of SASL_PLAINTEXT)" alice \
      alice-quota orders orders-private
    user_tools "$dir"
    acl_tools "$dir"
    quota_tools "$dir"
    delegation_token_tools "$dir"
    check_secure_logs "$dir/1.log"
  fi
  secure_cleanup
}

# client_properties DIR USER MODULE MECHANISM: writes DIR/USER.client.
client_properties() {
  cat >"$1/$2.client" <<PROPERTIES
security.protocol=SASL_SSL
sasl.mechanism=$4
sasl.jaas.config=$modules.$3 required username="$2" password="$2-secret";
ssl.truststore.type=PEM
ssl.truststore.location=$credentials/ca.crt
PROPERTIES
}

# secure_tool DIR USER CLASS ARGUMENT..
secure_tool() {
  timeout 180 "$tool" "$3" --bootstrap-server "$(address_of SASL_SSL)" --command-config "$1/$2.client" "${@:4}"
}

# output_has NAME TEXT..: passes if the output of the previous check contains every TEXT.
output_has() {
  local text code=0
  for text in "${@:2}"; do grep -qF -- "$text" "$work/out" || code=1; done
  report "$1" $code "$work/out"
}

# output_lacks NAME PATTERN: passes if no line of the output of the previous check matches.
output_lacks() {
  ! grep -qE -- "$2" "$work/out"
  report "$1" $? "$work/out"
}

user_tools() {
  local configs=(secure_tool "$1" admin ConfigCommand)
  local scram='SCRAM-SHA-256=[iterations=8192,password=bob-secret],SCRAM-SHA-512=[password=bob-secret]'
  expect "kafka-configs adds SCRAM credentials" "Completed updating config for user bob" \
    "${configs[@]}" --entity-type users --entity-name bob --alter --add-config "$scram"
  expect "kafka-configs describes users" "'bob' are SCRAM-SHA-256=iterations=8192, SCRAM-SHA-512=iterations=4096" \
    "${configs[@]}" --entity-type users --describe
  output_has "the users of --add-scram are listed" "'alice' are SCRAM-SHA-256" "'broker' are SCRAM-SHA-512"
  expect "kafka-configs hides the passwords of a broker" "sensitive=true" \
    "${configs[@]}" --entity-type brokers --entity-name 1 --describe --all
  output_lacks "no password or key is described" '-secret|PRIVATE KEY'
}

# produce_as_bob DIR TOPIC: the tool logs a failed send, but exits successfully without --sync.
produce_as_bob() { seq 3 | secure_tool "$1" bob ConsoleProducer --topic "$2" --sync; }

acl_tools() {
  local acls=(secure_tool "$1" admin AclCommand) entry="principal=User:bob, host=*, operation"
  expect_failure "a new user logs in, but may not produce" "AuthorizationException" produce_as_bob "$1" orders
  try "the denial is logged with a kafka-acls command" grep -E 'kafka-acls.*User:bob' "$1/1.log"
  expect_failure "kafka-acls is refused without a right on the cluster" ClusterAuthorizationException \
    secure_tool "$1" bob AclCommand --list
  try "kafka-acls --add --producer, prefixed" \
    "${acls[@]}" --add --allow-principal User:bob --producer --topic orders --resource-pattern-type prefixed
  try "kafka-acls --add --consumer" \
    "${acls[@]}" --add --allow-principal User:bob --consumer --topic orders --group readers
  try "kafka-acls --add --deny-principal" \
    "${acls[@]}" --add --deny-principal User:bob --deny-host 127.0.0.1 --operation Write --topic orders-private
  expect "kafka-acls --list --principal" "name=orders, patternType=PREFIXED" "${acls[@]}" --list --principal User:bob
  output_has "the list has every ACL" "$entry=WRITE, permissionType=ALLOW" "$entry=CREATE, permissionType=ALLOW" \
    "$entry=READ, permissionType=ALLOW" "resourceType=GROUP, name=readers, patternType=LITERAL" \
    "host=127.0.0.1, operation=WRITE, permissionType=DENY"
  try "the user produces" produce_as_bob "$1" orders
  expect "the user consumes in its group" "Processed a total of 3 messages" secure_tool "$1" bob ConsoleConsumer \
    --topic orders --group readers --from-beginning --max-messages 3 --timeout-ms 60000
  expect_failure "a DENY overrides the prefixed ALLOW" TopicAuthorizationException produce_as_bob "$1" orders-private
  try "kafka-acls --remove --producer, prefixed" "${acls[@]}" --remove --force --allow-principal User:bob --producer \
    --topic orders --resource-pattern-type prefixed
  expect "kafka-acls --list --resource-pattern-type match" "$entry=READ" \
    "${acls[@]}" --list --topic orders --resource-pattern-type match
  output_lacks "the removed ACLs are not listed" 'PREFIXED|WRITE'
  expect "kafka-configs deletes a SCRAM credential" "Completed updating config for user bob" secure_tool "$1" admin \
    ConfigCommand --entity-type users --entity-name bob --alter --delete-config SCRAM-SHA-512
  expect_failure "the deleted credential is rejected" SaslAuthenticationException produce_as_bob "$1" orders
}

# is_throttled METRIC COMMAND..: the command moves 2.5 MB at a quota of 100 kB/s. Kafka's quota window allows a burst of
# 10 seconds, so the rest takes at least 10 seconds.
is_throttled() {
  local start=$SECONDS
  "${@:2}" >"$work/throttled" 2>&1 || { cat "$work/throttled" && return 1; }
  echo "$((SECONDS - start)) seconds"
  grep -E 'records sent|WARNING|throttle-time-max' "$work/throttled"
  [ $((SECONDS - start)) -ge 10 ] && ! grep -q WARNING "$work/throttled" &&
    grep -qE "$1:.* : [1-9][0-9]*\." "$work/throttled"
}

quota_tools() {
  local configs=(secure_tool "$1" admin ConfigCommand)
  expect "kafka-configs sets a quota for a user" "Completed updating config for user alice" \
    "${configs[@]}" --entity-type users --entity-name alice --alter --add-config producer_byte_rate=100000
  expect "kafka-configs sets a quota for a client id" "Completed updating config for client slow" \
    "${configs[@]}" --entity-type clients --entity-name slow --alter --add-config consumer_byte_rate=100000
  expect "kafka-configs sets a quota for a user's default client id" "Completed updating config" \
    "${configs[@]}" --entity-type users --entity-name bob --entity-type clients --entity-default --alter \
    --add-config request_percentage=50,controller_mutation_rate=5
  expect "kafka-configs sets a quota for an IP address" "Completed updating config for ip 192.0.2.1" \
    "${configs[@]}" --entity-type ips --entity-name 192.0.2.1 --alter --add-config connection_creation_rate=10
  expect "kafka-configs describes the quota of a user" "'alice' are producer_byte_rate=100000" \
    "${configs[@]}" --entity-type users --entity-name alice --describe
  expect "kafka-configs describes the quotas of client ids" "'slow' are consumer_byte_rate=100000" \
    "${configs[@]}" --entity-type clients --describe
  expect "kafka-configs describes the quotas of IP addresses" "'192.0.2.1' are connection_creation_rate=10" \
    "${configs[@]}" --entity-type ips --describe

  expect "kafka-producer-perf-test is throttled by its user's quota" "2500 records sent" \
    is_throttled produce-throttle-time-max secure_tool "$1" alice ProducerPerformance --topic alice-quota \
    --num-records 2500 --record-size 1000 --throughput -1 --print-metrics
  try "kafka-consumer-perf-test is throttled by its client id's quota" \
    is_throttled fetch-throttle-time-max secure_tool "$1" alice ConsumerPerformance --topic alice-quota \
    --group alice-readers --num-records 2500 --timeout 60000 --fetch-size 30000 --print-metrics \
    --command-property client.id=slow
  try "the broker mutes a producer that ignores the throttle time" \
    "$security" muted "$(address_of SASL_PLAINTEXT)" alice-quota
  expect "kafka-configs deletes a quota" "Completed updating config for user alice" \
    "${configs[@]}" --entity-type users --entity-name alice --alter --delete-config producer_byte_rate
  expect_failure "the producer is no longer throttled" "no response has a throttle time" \
    "$security" muted "$(address_of SASL_PLAINTEXT)" alice-quota
}

delegation_token_tools() {
  expect_failure "kafka-delegation-tokens --create is refused" "does not support CREATE_DELEGATION_TOKEN" \
    secure_tool "$1" admin DelegationTokenCommand --create --max-life-time-period -1
  expect_failure "kafka-delegation-tokens --describe is refused" "does not support DESCRIBE_DELEGATION_TOKEN" \
    secure_tool "$1" admin DelegationTokenCommand --describe
}
