# Checks that gregor and Apache Kafka use the same on-disk format: kafka-dump-log finds no errors in
# gregor's files, and each broker serves partitions that the other wrote, also after a crash.

kafka_port=$((port + 50))
codecs="none gzip snappy lz4 zstd"

data_section() {
  # These leave every client's batches, transaction markers and the coordinators' records in the logs.
  write_with_every_client
  with_clients transactions.py "$boot"
  written_by_gregor
  served_by_kafka
  written_by_kafka
  served_by_gregor
}

# contents BOOTSTRAP TOPIC: prints the number of lines and a digest of everything that a consumer reads from the topic.
contents() {
  kcat -b "$1" -t "$2" -C -o beginning -e -q -X check.crcs=true -f '%p %o %T %K %k %S %s %h\n' |
    sort >"$work/contents" || return 1
  echo "$(wc -l <"$work/contents") lines $(sha256sum <"$work/contents")"
}

# fill BOOTSTRAP PREFIX REPLICAS: creates and fills one topic per codec, and one topic with many segments.
fill() {
  local codec
  for codec in $codecs; do
    "$tool" TopicCommand --bootstrap-server "$1" --create --topic "$2-$codec" --partitions 3 --replication-factor "$3" \
      --config retention.ms=-1 --config index.interval.bytes=512 >/dev/null || return 1
    client java write "$1" "$2-$codec" "$codec" "$records" || return 1
  done
  "$tool" TopicCommand --bootstrap-server "$1" --create --topic "$2-many" --partitions 2 --replication-factor "$3" \
    --config segment.bytes=1048576 --config retention.ms=-1 >/dev/null || return 1
  "$tool" ProducerPerformance --bootstrap-server "$1" --topic "$2-many" --num-records 40000 --record-size 300 \
    --throughput -1 --command-property acks=all
}

# dump_log LIST OPTION..: runs kafka-dump-log on the files that LIST names. Linux limits an argument to 128 KiB, so each
# run gets a part of them.
dump_log() {
  local list=$1 files code=0
  shift
  for files in $(xargs -n 800 <"$list" | tr ' ' ,); do "$tool" DumpLogSegments "$@" --files "$files" || code=1; done
  return $code
}

# check_log_files NAME DIR [killed]: runs kafka-dump-log on the files of a log directory. It checks every record of each
# segment, and each index both in isolation and against its segment. SIGKILL can interrupt a write, so with `killed` the
# active segment of a partition may end in an incomplete batch.
check_log_files() {
  local count code
  find "$2" -name '*.log' -o -name '*.index' -o -name '*.timeindex' -o -name '*.snapshot' |
    grep -v __cluster_metadata | sort >"$work/files"
  grep 'index$' "$work/files" >"$work/indexes"
  awk -F / '/\.log$/ { last[$(NF - 1)] = $0 } END { for (partition in last) print last[partition] }' "$work/files" \
    >"$work/active"
  # The tool prints "-1 is followed by" for every log that does not start at offset 0, including Kafka's own logs, so
  # the pattern ignores that line.
  : >"$work/dump"
  count=$(dump_log "$work/files" --deep-iteration --print-data-log 2>&1 |
    LC_ALL=C awk -v found="$work/dump" -v list="$work/active" -v killed="${3:-}" '
    BEGIN { while (killed && (getline file <list) > 0) active[file] = 1 }
    /^Dumping / { file = $2 }
    /^Found [0-9]+ invalid bytes at the end/ && file in active { next }
    /^(Found|Mismatches|Exception|Caused|java|The following)|isvalid: false|^  [0-9]+ is followed by/ { print >found }
    /^\| offset: / { count++ }
    END { print count + 0 }')
  code=$?
  [ ! -s "$work/dump" ] && [ "$count" -gt 0 ] || code=1
  report "kafka-dump-log --deep-iteration --print-data-log: $1, $count records" $code "$work/dump"
  expect_no_match "kafka-dump-log --index-sanity-check: $1, $(wc -l <"$work/indexes") files" \
    '^(Found|Mismatches|Exception|The following)|Exception' dump_log "$work/indexes" --index-sanity-check
  expect_no_match "kafka-dump-log --verify-index-only: $1" '^(Found|Mismatches|Exception|The following)|Exception' \
    dump_log "$work/indexes" --verify-index-only
}

# written_by_gregor: checks gregor's files after all nodes are killed under load, and again after log recovery.
written_by_gregor() {
  local node writer codec
  try "produce test data to gregor" fill "$boot" ours 3
  "$tool" ProducerPerformance --bootstrap-server "$boot" --topic ours-many --num-records 400000 --record-size 100 \
    --throughput 20000 --command-property acks=all >/dev/null 2>&1 &
  writer=$!
  sleep 4
  "$gregor" cluster --dir "$work/cluster" kill 2 >/dev/null
  "$gregor" cluster --dir "$work/cluster" restart 2 >/dev/null
  sleep 3
  for node in 1 2 3; do "$gregor" cluster --dir "$work/cluster" kill $node >/dev/null; done
  kill "$writer" 2>/dev/null
  wait "$writer" 2>/dev/null
  for node in 1 2 3; do check_log_files "node $node after SIGKILL" "$work/cluster/node-$node/data" killed; done
  try "gregor restarts" "$gregor" cluster --dir "$work/cluster" start
  for codec in $codecs; do
    run_checks "java reads after the crash" client java read "$boot" "$records" "ours-$codec"
  done
  for codec in $codecs many; do contents "$boot" "ours-$codec" >"$work/ours-$codec"; done
  sed 's/^/      ours-many: /' "$work/ours-many"
  "$gregor" cluster --dir "$work/cluster" stop >/dev/null
  for node in 1 2 3; do check_log_files "node $node after recovery and shutdown" "$work/cluster/node-$node/data"; done
  try "gregor log dump matches kafka-dump-log" \
    env GREGOR="$gregor" "$here/dump-log" "$work/cluster/node-1/data" "ours-*"
}

# copy_partitions FROM TO TOPIC: replaces the topic's partitions in the log directory TO with those in FROM. Keeps the
# partition.metadata files of TO, because its cluster assigned a different topic id.
copy_partitions() {
  local partition name
  for partition in "$1/$3"-[0-9]*; do
    name=$(basename "$partition")
    cp "$2/$name/partition.metadata" "$work/partition.metadata" || return 1
    rm -r "${2:?}/$name"
    cp -r "$partition" "$2/$name"
    cp "$work/partition.metadata" "$2/$name/partition.metadata"
  done
}

served_by_kafka() {
  local kafka=("$here/kafka/server" "$work/kafka-reads" "$kafka_port") codec at=localhost:$kafka_port
  try "Apache Kafka starts" "${kafka[@]}" start
  for codec in $codecs many; do
    "$tool" TopicCommand --bootstrap-server "$at" --create --topic "ours-$codec" --config retention.ms=-1 \
      --replication-factor 1 --partitions "$(ls -d "$work/cluster/node-1/data/ours-$codec"-* | wc -l)" >/dev/null
  done
  "${kafka[@]}" stop
  for codec in $codecs many; do
    try "copy ours-$codec to Kafka" copy_partitions "$work/cluster/node-1/data" "$work/kafka-reads/data" "ours-$codec"
  done
  # Without the clean shutdown file, Kafka runs log recovery on every segment.
  rm -f "$work/kafka-reads/data/.kafka_cleanshutdown"
  try "Apache Kafka starts on gregor's partitions" "${kafka[@]}" start
  expect_no_match "Apache Kafka logs no errors or corruption" 'WARN.*ours-|ERROR|orrupt' \
    cat "$work/kafka-reads/server.log"
  for codec in $codecs; do run_checks "Kafka serves" client java read "$at" "$records" "ours-$codec"; done
  for codec in $codecs many; do
    expect "Apache Kafka serves the same ours-$codec as gregor" "$(cat "$work/ours-$codec")" \
      contents "$at" "ours-$codec"
  done
  "${kafka[@]}" stop
}

written_by_kafka() {
  local kafka=("$here/kafka/server" "$work/kafka" "$kafka_port") codec at=localhost:$kafka_port
  try "Apache Kafka starts with an empty log directory" "${kafka[@]}" start
  try "produce test data to Apache Kafka" fill "$at" theirs 1
  for codec in $codecs many; do contents "$at" "theirs-$codec" >"$work/theirs-$codec"; done
  sed 's/^/      theirs-many: /' "$work/theirs-many"
  "${kafka[@]}" stop
  cp -r "$work/kafka/data" "$work/stopped"
  "${kafka[@]}" start >/dev/null && "${kafka[@]}" kill
  cp -r "$work/kafka/data" "$work/killed"
}

served_by_gregor() {
  local shutdown codec at=localhost:$((port + 60)) single=("$gregor" cluster --dir "$work/single")
  for shutdown in stopped killed; do
    rm -rf "$work/single"
    "${single[@]}" start -n 1 --base-port $((port + 60)) >/dev/null || report "gregor starts" 1 /dev/null
    for codec in $codecs many; do
      "$gregor" topic -b "$at" create "theirs-$codec" -r 1 --config retention.ms=-1 \
        -p "$(ls -d "$work/$shutdown/theirs-$codec"-* | wc -l)" >/dev/null
    done
    "${single[@]}" stop >/dev/null
    for codec in $codecs many; do copy_partitions "$work/$shutdown" "$work/single/node-1/data" "theirs-$codec"; done
    [ "$shutdown" = stopped ] || rm -f "$work/single/node-1/data/.kafka_cleanshutdown"
    try "gregor starts on the partitions of a $shutdown Apache Kafka" \
      "${single[@]}" start -n 1 --base-port $((port + 60))
    for codec in $codecs; do run_checks "gregor serves" client java read "$at" "$records" "theirs-$codec"; done
    for codec in $codecs many; do
      expect "gregor serves the same theirs-$codec as Kafka" "$(cat "$work/theirs-$codec")" \
        contents "$at" "theirs-$codec"
    done
    expect "gregor appends to Kafka's partitions" "1000 records sent" \
      "$tool" ProducerPerformance --bootstrap-server "$at" --topic theirs-many \
      --num-records 1000 --record-size 100 --throughput -1 --command-property acks=all
    "${single[@]}" stop >/dev/null
    check_log_files "Kafka's files after gregor appended to them" "$work/single/node-1/data"
  done
}
