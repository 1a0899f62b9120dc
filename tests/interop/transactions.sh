# Tests transactions with six clients, with Kafka Streams and Kafka Connect, and with Kafka's tools.

transactional_clients=${TRANSACTIONAL_CLIENTS:-java franz-go confluent kafka-python aiokafka sarama}
pipeline_kills=${PIPELINE_KILLS:-12}
streams_kills=${STREAMS_KILLS:-20}
connect_kills=${CONNECT_KILLS:-4}
control="$gregor cluster --dir $work/cluster"

# with_clients PROGRAM ARGUMENT..: runs the checks of a program in python/, and appends NAME=COMMAND for each client.
with_clients() {
  local name commands=()
  for name in $transactional_clients; do commands+=("$name=$(member_command "$name")"); done
  run_checks "$1" "$python" "$here/python/$1" "${@:2}" "${commands[@]}"
}

# transaction_checks CLIENT
transaction_checks() { transactional_clients=$1 with_clients transactions.py "$boot"; }

transaction_kills_section() { with_clients pipeline.py "$boot" "$control" "$pipeline_kills" ""; }

transaction_version_section() {
  local base=$((port + 90)) separate="$gregor cluster --dir $work/version-1" node at
  at=localhost:$base,localhost:$((base + 1000)),localhost:$((base + 2000))
  $separate start -n 3 --base-port "$base" >/dev/null && $separate stop >/dev/null
  for node in 1 2 3; do
    echo gregor.transaction.version.initial=1 >>"$work/version-1/node-$node/server.properties"
    rm -r "$work/version-1/node-$node/data"
  done
  try "a cluster starts" $separate start
  expect_transaction_version "$at" 1
  with_clients pipeline.py "$at" "$separate" 6 \
    "$tool FeatureCommand --bootstrap-server $at upgrade --feature transaction.version=2"
  expect_transaction_version "$at" 2
  try "kafka-features downgrade" \
    "$tool" FeatureCommand --bootstrap-server "$at" downgrade --feature transaction.version=1
  expect_transaction_version "$at" 1
}

# expect_transaction_version BOOTSTRAP LEVEL
expect_transaction_version() {
  expect "kafka-features describe shows transaction.version $2" "FinalizedVersionLevel: $2" \
    sh -c "'$tool' FeatureCommand --bootstrap-server $1 describe | grep transaction.version"
}

# application KIND KILLS NAME: runs python/applications.py as the check NAME.
application() {
  local libraries=kafka
  [ "$1" != connect ] || libraries=connect
  try "$3" "$python" "$here/python/applications.py" "$1" "$boot" "$control" "$2" "$work/$1" \
    java -Xmx384m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dlog4j2.level=WARN \
    -cp "$GREGOR_INTEROP/java:$GREGOR_INTEROP/$libraries/*"
  tail -n 1 "$work/out" | sed 's/^/      /'
}

streams_section() {
  application streams "$streams_kills" "Kafka Streams with exactly_once_v2 counts words exactly"
}

streams_group_section() {
  application streams-group "$streams_kills" "Kafka Streams in a streams group counts words exactly"
}

connect_section() {
  application connect "$connect_kills" "Kafka Connect with exactly.once.source.support copies a file exactly"
}

transaction_tools_section() {
  local transactions=("$tool" TransactionsCommand --bootstrap-server "$boot") topic
  for topic in held hanging measured; do
    "$tool" TopicCommand --bootstrap-server "$boot" --create --topic $topic --partitions 1 >/dev/null
  done
  open_transaction_tools
  hanging_transaction_tools
  expect "kafka-producer-perf-test with transactions" "20000 records sent" \
    "$tool" ProducerPerformance --bootstrap-server "$boot" --topic measured --num-records 20000 --record-size 100 \
    --throughput 10000 --transactional-id measured --transaction-duration-ms 50
  expect "all of its records are committed" "Processed a total of 20000 messages" \
    sh -c "'$tool' ConsoleConsumer --bootstrap-server $boot --topic measured --partition 0 --offset earliest \
      --isolation-level read_committed --max-messages 20000 --timeout-ms 10000 2>&1 >/dev/null"
  transaction_file_tools
}

# tabs COMMAND..: prints the output of the command with a single space in place of each run of tabs and spaces.
tabs() { "$@" 2>&1 | tr -s '\t ' ' '; }

# console_values TOPIC ISOLATION: prints the values that kafka-console-consumer reads, on one line in brackets.
console_values() {
  echo "[$("$tool" ConsoleConsumer --bootstrap-server "$boot" --topic "$1" --partition 0 --offset earliest \
    --isolation-level "$2" --timeout-ms 4000 2>/dev/null | grep -xE '[a-z]+' | paste -sd ' ')]"
}

# instruct LINE..: sends commands to the coprocess `producer`, and fails unless it answers each with `ok`.
instruct() {
  local line answer
  for line in "$@"; do
    echo "$line" >&"${producer[1]}"
    read -r -t 60 answer <&"${producer[0]}" && echo "$line: $answer" && [ "$answer" = ok ] || return 1
  done
}

open_transaction_tools() {
  local producer_id
  coproc producer { client franz-go transact "$boot" held 300000; }
  read -r -t 60 <&"${producer[0]}"
  try "a producer commits, aborts, and leaves a transaction open" instruct \
    begin "send held 0:committed" commit begin "send held 0:aborted" abort begin "send held 0:open"
  echo later | kcat -b "$boot" -t held -P -X acks=all
  expect "kafka-console-consumer --isolation-level read_committed stops at the open transaction" "[committed]" \
    console_values held read_committed
  expect "kafka-console-consumer --isolation-level read_uncommitted" "[committed aborted open later]" \
    console_values held read_uncommitted
  expect "kafka-transactions describe" " 2 Ongoing 300000 " tabs "${transactions[@]}" describe --transactional-id held
  producer_id=$(awk '$2 == "held" { print $3 }' "$work/out")
  expect_in_last_output "kafka-transactions describe shows the partitions" " held-0"
  expect "kafka-transactions list" " $producer_id Ongoing" tabs "${transactions[@]}" list
  expect_no_match "kafka-transactions list --duration-filter" "^held " \
    tabs "${transactions[@]}" list --duration-filter 3600000
  expect "kafka-transactions list --transactional-id-pattern" " $producer_id Ongoing" \
    tabs "${transactions[@]}" list --transactional-id-pattern 'he.d'
  expect "kafka-transactions describe-producers shows the first offset of the transaction" "$producer_id 2 4" \
    producers held
  expect_no_match "kafka-transactions find-hanging ignores a transaction that its coordinator knows" "^held" \
    "${transactions[@]}" find-hanging --topic held --max-transaction-timeout 0
  try "kafka-transactions forceTerminateTransaction" \
    "${transactions[@]}" forceTerminateTransaction --transactionalId held
  expect_failure "the producer is fenced" "commit: error" instruct commit
  expect "the terminated transaction is aborted" "[committed later]" console_values held read_committed
  expect_failure "kafka-transactions describe of an unknown id" "could not be found" \
    "${transactions[@]}" describe --transactional-id unknown
  exec {producer[1]}>&-
}

# producers TOPIC: prints the id, the epoch and the first offset of the open transaction of each producer.
producers() { "${transactions[@]}" describe-producers --topic "$1" --partition 0 | awk '{ print $1, $2, $NF }'; }

# verify_partitions true | false: sets transaction.partition.verification.enable for all brokers.
verify_partitions() {
  "$tool" ConfigCommand --bootstrap-server "$boot" --entity-type brokers --entity-default --alter \
    --add-config "transaction.partition.verification.enable=$1"
}

hanging_transaction_tools() {
  local hang=("$python" "$here/python/hang.py" "$boot" hanging 999999)
  # 49 is INVALID_PRODUCER_ID_MAPPING.
  expect "the leader rejects a batch outside a transaction" "error code 49" "${hang[@]}"
  try "kafka-configs turns off the verification" verify_partitions false
  expect "the leader then accepts the batch" "error code 0" "${hang[@]}"
  try "kafka-configs turns on the verification" verify_partitions true
  echo later | kcat -b "$boot" -t hanging -P -X acks=all
  expect "the hanging transaction holds back read_committed consumers" "[]" console_values hanging read_committed
  expect "kafka-transactions find-hanging" "hanging 0 999999 0 " \
    tabs "${transactions[@]}" find-hanging --topic hanging --max-transaction-timeout 0
  try "kafka-transactions abort" "${transactions[@]}" abort --topic hanging --partition 0 --start-offset 0
  expect "the abort releases the consumers" "[later]" console_values hanging read_committed
  expect "the producer has no open transaction" "999999 0 None" producers hanging
}

transaction_file_tools() {
  local state index data code=0
  find "$work/cluster/" -path '*/__transaction_state-*' -name '*.log' -size +0 >"$work/files"
  dump_log "$work/files" --transaction-log-decoder >"$work/decoded" 2>&1
  grep '^| offset: ' "$work/decoded" | grep -v ' key: {"type":"0"' >"$work/undecoded"
  grep -E 'Exception|Error at|isvalid: false|[Ss]kipping' "$work/decoded" >>"$work/undecoded"
  [ -s "$work/undecoded" ] && code=1
  report "kafka-dump-log --transaction-log-decoder reads $(grep -c '^| offset: ' "$work/decoded") records" \
    $code "$work/undecoded"
  grep -F '"transactionalId":"held"' "$work/decoded" >"$work/held"
  for state in Empty Ongoing PrepareCommit PrepareAbort CompleteCommit CompleteAbort; do
    expect "the log contains the state $state" "\"transactionStatus\":\"$state\"" cat "$work/held"
  done
  # A broker writes the indexes of an active segment when it shuts down.
  $control stop >/dev/null
  $control start >/dev/null
  for data in "$work"/cluster/node-*/data; do
    index=$data/held-0/00000000000000000000.txnindex
    expect "kafka-dump-log reads both aborted transactions in the .txnindex of $(basename "${data%/data}")" \
      "firstOffset: 2 lastOffset: 3 lastStableOffset: 4,firstOffset: 4 lastOffset: 6 lastStableOffset: 7" \
      sh -c "'$tool' DumpLogSegments --files '$index' | grep -o 'firstOffset.*' | paste -sd,"
  done
  try "gregor log dump matches kafka-dump-log on markers and transaction indexes" \
    env GREGOR="$gregor" "$here/dump-log" "$work/cluster/node-1/data" held-0
}
