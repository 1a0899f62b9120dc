# Tests workloads that new users run first: producing to newly created topics, mirroring a Kafka
# cluster, describing all groups, and keeping producers running while the data of a development node is deleted.

write_to_new_topics() { run_checks "kafka-go" client kafka-go new-topics "$boot" 30; }

# within SECONDS COMMAND..: retries the command until it succeeds, and fails after SECONDS.
within() {
  local deadline=$((SECONDS + $1))
  until "${@:2}"; do
    [ $SECONDS -lt $deadline ] || return 1
    sleep 0.2
  done
}

# separate_cluster_checks: runs the checks that need a dedicated cluster, because they create thousands of groups and
# change the advertised listeners.
separate_cluster_checks() {
  local base=$((port + 70)) separate=("$gregor" cluster --dir "$work/separate") node listener routes=()
  try "a cluster starts" "${separate[@]}" start -n 3 --base-port "$base"
  many_groups "localhost:$base" 12000
  "${separate[@]}" stop >/dev/null

  for node in 1 2 3; do
    listener=$((base + 1000 * (node - 1)))
    sed -i "/^advertised.listeners=/s/localhost:$listener/localhost:$((listener + 5))/" \
      "$work/separate/node-$node/server.properties"
    routes+=("$((listener + 5)):$listener")
    rm -r "$work/separate/node-$node/data"
  done
  "$python" "$here/python/delay_proxy.py" 4 "${routes[@]}" &
  try "the cluster restarts behind a proxy with a 4 ms delay" "${separate[@]}" start
  run_checks "java" java_class FirstContact new-topics "localhost:$((base + 5))" 100
  "${separate[@]}" stop >/dev/null
}

# many_groups BOOTSTRAP COUNT: creates COUNT groups, and checks that kafka-consumer-groups describes all of them.
many_groups() {
  "$gregor" topic -b "$1" create many-groups -p 1 -r 3 >/dev/null
  try "$2 groups commit an offset" "$python" "$here/python/many_groups.py" "$1" many-groups "$2"
  try "kafka-consumer-groups --all-groups --describe shows the offsets of $2 groups" describe_all_groups "$1" "$2"
}

# describe_all_groups BOOTSTRAP COUNT: counts the rows in which group N has offset N. The exit code is not
# enough, because the tool exits with 0 after most errors.
describe_all_groups() {
  local rows
  timeout 120 "$tool" consumer.group.ConsumerGroupCommand --bootstrap-server "$1" --all-groups \
    --describe >"$work/described" 2>&1
  rows=$(awk '$1 == "group-" $4 && $2 == "many-groups"' "$work/described" | sort -u | wc -l)
  grep -m 5 -E 'Error|ERROR|Exception' "$work/described" && return 1
  echo "$rows rows"
  [ "$rows" -eq "$2" ]
}

mirror_both_ways() {
  local kafka=localhost:$((port + 80)) mirror_pid
  try "Apache Kafka starts" "$here/kafka/server" "$work/kafka-mirror" $((port + 80)) start
  try "both clusters have records and a group" "$python" "$here/python/mirror.py" fill "$boot" "$kafka"
  sed "s/@GREGOR@/$boot/; s/@KAFKA@/$kafka/" "$here/kafka/mirror-maker.properties" >"$work/mirror-maker.properties"
  java -Xmx512m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dlog4j2.level=INFO -cp "$GREGOR_INTEROP/connect/*" \
    org.apache.kafka.connect.mirror.MirrorMaker "$work/mirror-maker.properties" \
    >"$work/mirror-maker.log" 2>&1 </dev/null &
  mirror_pid=$!
  run_checks "MirrorMaker 2" "$python" "$here/python/mirror.py" check "$boot" "$kafka"
  # A graceful shutdown is slow, and logs errors for the tasks that it interrupts.
  end_processes KILL "$mirror_pid"
  expect_no_match "MirrorMaker 2 logs no error" '(^| )ERROR ' cat "$work/mirror-maker.log"
}

# producers_after_data_deletion: each producer writes to an auto-created topic, prints `paused`, and waits for the file
# `resume`. It then sends `after-0` to `after-9`, one at a time, and prints `acknowledged VALUE` or
# `failed VALUE: ERROR` for each. It stops after the second failure.
producers_after_data_deletion() {
  local at=localhost:$((port + 90)) node=("$gregor" cluster --dir "$work/deleted") name producers=()
  local checked=(java franz-go-without-topic-ids franz-go)
  try "a single node starts" "${node[@]}" start -n 1 --base-port $((port + 90))
  java_class FirstContact resume "$at" resumed-java "$work/resume" >"$work/resumed-java" 2>&1 &
  producers+=($!)
  for name in franz-go-without-topic-ids franz-go confluent; do
    client "$name" resume "$at" "resumed-$name" "$work/resume" >"$work/resumed-$name" 2>&1 &
    producers+=($!)
  done
  for name in "${checked[@]}" confluent; do
    try "$name writes as an idempotent producer" within 30 grep -qx paused "$work/resumed-$name"
  done
  "${node[@]}" stop >/dev/null
  rm -r "$work/deleted/node-1/data"
  try "the node restarts without its data" "${node[@]}" start -n 1
  touch "$work/resume"
  wait "${producers[@]}"
  for name in "${checked[@]}"; do
    try "$name continues, and its later records arrive" check_resumed "$at" "resumed-$name"
    expect "$name restarts at sequence 0" "baseSequence: 0 " first_batch "resumed-$name"
  done
  for name in "${checked[@]}" confluent; do
    echo "      $name: $(grep -c '^acknowledged ' "$work/resumed-$name") of 10 later records acknowledged;" \
      "$(first_batch "resumed-$name" | grep -oE '(baseSequence|producerEpoch): [0-9]+' | xargs);" \
      "$(grep -m 1 '^failed ' "$work/resumed-$name" | cut -c1-400 | grep . || echo "no send failed")"
  done
}

# check_resumed BOOTSTRAP TOPIC: succeeds if the last record was acknowledged and the topic contains exactly the
# acknowledged records, in order.
check_resumed() {
  cat "$work/$2"
  grep -qx 'acknowledged after-9' "$work/$2" &&
    diff <(sed -n 's/^acknowledged //p' "$work/$2") <(timeout 20 kcat -b "$1" -t "$2" -C -o beginning -e -q)
}

first_batch() {
  "$gregor" log dump "$work/deleted/node-1/data/$1-0/00000000000000000000.log" 2>&1 | grep -m 1 baseSequence
}
