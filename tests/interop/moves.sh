# Tests partition reassignment with kafka-reassign-partitions: unthrottled, throttled and cancelled.

# await_reassignment FILE: waits until --verify reports that the reassignment in $work/FILE is complete. --verify also
# removes the throttles.
await_reassignment() {
  local round
  for round in 1 2 3 4 5 6 7 8 9 10; do
    "${reassign[@]}" --reassignment-json-file "$work/$1" --verify >"$work/verified" 2>&1
    grep -q "still in progress" "$work/verified" || break
    sleep 1
  done
  cat "$work/verified"
  grep -q "is completed" "$work/verified"
}

reassignment_tools() {
  reassign=("$tool" reassign.ReassignPartitionsCommand --bootstrap-server "$boot")
  local configs=("$tool" ConfigCommand --bootstrap-server "$boot" --describe)
  echo '{"topics":[{"topic":"tools"}],"version":1}' >"$work/topics.json"
  expect "kafka-reassign-partitions --generate" "Proposed partition reassignment" \
    "${reassign[@]}" --topics-to-move-json-file "$work/topics.json" --broker-list 1,2,3 --generate
  echo '{"version":1,"partitions":[{"topic":"tools","partition":0,"replicas":[1,2]}]}' >"$work/move.json"
  expect "kafka-reassign-partitions --execute" "Successfully started" \
    "${reassign[@]}" --reassignment-json-file "$work/move.json" --execute
  try "kafka-reassign-partitions --verify" await_reassignment move.json

  "$tool" TopicCommand --bootstrap-server "$boot" --create --topic heavy --replica-assignment 1:2 >/dev/null
  "$tool" ProducerPerformance --bootstrap-server "$boot" --topic heavy --num-records 20000 --record-size 1000 \
    --throughput -1 --command-property acks=all >/dev/null
  echo '{"version":1,"partitions":[{"topic":"heavy","partition":0,"replicas":[1,3]}]}' >"$work/heavy.json"
  expect "kafka-reassign-partitions --execute --throttle" "The inter-broker throttle limit was set to 100000 B/s" \
    "${reassign[@]}" --reassignment-json-file "$work/heavy.json" --execute --throttle 100000
  expect "the leader throttle is set" "leader.replication.throttled.rate=100000 " \
    "${configs[@]}" --entity-type brokers --entity-name 1
  expect "the follower throttle is set" "follower.replication.throttled.rate=100000 " \
    "${configs[@]}" --entity-type brokers --entity-name 3
  expect "the throttled replicas are set" "leader.replication.throttled.replicas=0:" \
    "${configs[@]}" --entity-type topics --entity-name heavy
  expect "--list shows the reassignment of 20 MB at 100 kB/s" "adding: 3" "${reassign[@]}" --list
  expect "kafka-reassign-partitions --verify while in progress" "still in progress" \
    "${reassign[@]}" --reassignment-json-file "$work/heavy.json" --verify --preserve-throttles
  expect "kafka-reassign-partitions --cancel" "Successfully cancelled" \
    "${reassign[@]}" --reassignment-json-file "$work/heavy.json" --cancel
  expect "--cancel restores the original replicas" "Replicas: 1,2" \
    "$tool" TopicCommand --bootstrap-server "$boot" --describe --topic heavy
  expect_no_match "--cancel removes the throttles" "throttled" "${configs[@]}" --entity-type brokers --entity-name 1
  expect "kafka-reassign-partitions --execute --throttle at 50 MB/s" "Successfully started" \
    "${reassign[@]}" --reassignment-json-file "$work/heavy.json" --execute --throttle 50000000
  try "the throttled reassignment completes" await_reassignment heavy.json
  expect_no_match "--verify removes the throttles" "throttled" "${configs[@]}" --entity-type topics --entity-name heavy
  "$tool" TopicCommand --bootstrap-server "$boot" --delete --topic heavy
}
