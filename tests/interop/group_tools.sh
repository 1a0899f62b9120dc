# Runs Kafka's group tools against classic and consumer groups, both with members and empty.

# columns COMMAND..: prints the output of the command with a single space between columns.
columns() { "$@" 2>&1 | tr -s ' '; }

# expect_offset PARTITION OFFSET LAG: checks the committed offset and the lag of the group grouped-classic.
expect_offset() {
  expect "the committed offset of partition $1 is $2" "grouped-classic grouped $1 $2 300 $3" \
    columns "${groups[@]}" --describe --group grouped-classic
}

# reset "PARTITION OFFSET" OPTION..: runs --reset-offsets on the group grouped-classic, and expects that new offset.
reset() {
  local options=${*:2}
  expect "kafka-consumer-groups --reset-offsets ${options//$work\//}" "grouped-classic grouped $1" \
    columns "${groups[@]}" --reset-offsets --group grouped-classic "${@:2}"
}

# expect_in_last_output NAME TEXT: passes if the output of the previous check contains TEXT.
expect_in_last_output() { cp "$work/out" "$work/printed" && expect "$1" "$2" cat "$work/printed"; }

group_tools() {
  groups=("$tool" consumer.group.ConsumerGroupCommand --bootstrap-server "$boot")
  local partition
  "$tool" TopicCommand --bootstrap-server "$boot" --create --topic grouped --partitions 3 >/dev/null
  for partition in 0 1 2; do
    seq $((partition * 300 + 1)) $((partition * 300 + 300)) | kcat -b "$boot" -t grouped -p $partition -P -X acks=all
  done
  console_groups
  groups_with_members
  groups_without_members
  resets
  deletions
  load_groups
  check_offsets_decoder
  "$tool" TopicCommand --bootstrap-server "$boot" --delete --topic grouped
}

# console GROUP PROTOCOL OPTION..: runs a console consumer as a member of the group.
console() {
  "$tool" ConsoleConsumer --bootstrap-server "$boot" --topic grouped --group "$1" \
    --command-property "group.protocol=$2" "${@:3}" 2>&1
}

console_groups() {
  local protocol
  for protocol in classic consumer; do
    console "grouped-$protocol" $protocol --from-beginning --max-messages 900 --timeout-ms 30000 |
      grep -xE '[0-9]+' | sort -n >"$work/read"
    try "kafka-console-consumer --group reads all records ($protocol group)" \
      sh -c "seq 1 900 | cmp - '$work/read'"
    expect "the next consumer resumes from the committed offsets" "Processed a total of 0 messages" \
      console "grouped-$protocol" $protocol --from-beginning --timeout-ms 8000
  done
}

# is_stable GROUP: waits until the group has a member with all three partitions assigned.
is_stable() {
  local round
  for round in 1 2 3 4 5 6 7 8 9 10; do
    "${groups[@]}" --describe --group "$1" --members 2>&1 | tr -s ' ' |
      grep -q "^$1 .* console-consumer 3 " && return
    sleep 1
  done
  return 1
}

groups_with_members() {
  local protocol member
  for protocol in classic consumer; do
    console "grouped-$protocol" $protocol >"$work/console" &
    member=$!
    try "a $protocol group has a member" is_stable "grouped-$protocol"
    expect "kafka-consumer-groups --list --state" "grouped-$protocol Stable" columns "${groups[@]}" --list --state
    expect "kafka-consumer-groups --list --state stable" "grouped-$protocol Stable" \
      columns "${groups[@]}" --list --state stable
    expect_no_match "kafka-consumer-groups --list --state empty" "grouped-$protocol" "${groups[@]}" --list --state empty
    expect "kafka-consumer-groups --list --type" "grouped-$protocol ${protocol^}" columns "${groups[@]}" --list --type
    expect "kafka-consumer-groups --list --type $protocol" "grouped-$protocol ${protocol^}" \
      columns "${groups[@]}" --list --type $protocol
    expect "kafka-groups --list" "grouped-$protocol ${protocol^} consumer" \
      columns "$tool" GroupsCommand --bootstrap-server "$boot" --list
    expect "kafka-consumer-groups --describe" "grouped-$protocol grouped 2 300 300 0" \
      columns "${groups[@]}" --describe --group "grouped-$protocol"
    expect_in_last_output "kafka-consumer-groups --describe shows the host and client id" "/127.0.0.1 console-consumer"
    expect "kafka-consumer-groups --describe --members" "/127.0.0.1 console-consumer 3" \
      columns "${groups[@]}" --describe --group "grouped-$protocol" --members
    expect "kafka-consumer-groups --describe --members --verbose" "grouped:0,1,2" \
      columns "${groups[@]}" --describe --group "grouped-$protocol" --members --verbose
    expect "kafka-consumer-groups --describe --state" \
      "$([ $protocol = classic ] && echo range || echo uniform) Stable 1" \
      columns "${groups[@]}" --describe --group "grouped-$protocol" --state
    expect "kafka-consumer-groups --reset-offsets is rejected for an active group" \
      "group 'grouped-$protocol' is inactive, but the current state is Stable" \
      "${groups[@]}" --reset-offsets --group "grouped-$protocol" --topic grouped --to-earliest --execute
    expect "kafka-consumer-groups --delete is rejected for an active group" \
      "GroupNotEmptyException: The group is not empty." "${groups[@]}" --delete --group "grouped-$protocol"
    expect "kafka-consumer-groups --delete-offsets is rejected for a subscribed topic" \
      "GroupSubscribedToTopicException" \
      "${groups[@]}" --delete-offsets --group "grouped-$protocol" --topic grouped
    # $member is a subshell. Send SIGTERM to its child, the tool, so that the consumer leaves the group gracefully.
    pkill -TERM -P "$member" || kill "$member"
    wait "$member"
  done
}

groups_without_members() {
  local protocol
  for protocol in classic consumer; do
    expect "kafka-consumer-groups --describe of an empty $protocol group" \
      "Consumer group 'grouped-$protocol' has no active members." \
      "${groups[@]}" --describe --group "grouped-$protocol"
    expect "the empty group keeps its committed offsets" "grouped-$protocol grouped 1 300 300 0 - - -" \
      columns "${groups[@]}" --describe --group "grouped-$protocol"
    expect "kafka-consumer-groups --describe --state of an empty group" "Empty 0" \
      columns "${groups[@]}" --describe --group "grouped-$protocol" --state
  done
  expect "kafka-consumer-groups --describe --all-groups" "grouped-consumer grouped 2 300 300 0" \
    columns "${groups[@]}" --describe --all-groups
  expect "kafka-consumer-groups --describe of an unknown group" "GroupIdNotFoundException" \
    "${groups[@]}" --describe --group no-such-group
}

resets() {
  reset "0 0" --topic grouped --to-earliest --dry-run
  expect_offset 0 300 0
  reset "0 0" --topic grouped --to-earliest --execute
  expect_offset 0 0 300
  reset "1 17" --topic grouped:1 --to-offset 17 --execute
  expect_offset 1 17 283
  expect_offset 2 0 300
  reset "1 22" --topic grouped:1 --shift-by 5 --execute
  expect_offset 1 22 278
  reset "1 0" --topic grouped:1 --shift-by -500 --execute
  reset "2 300" --topic grouped:1,2 --to-latest --execute
  expect_offset 1 300 0
  reset "0 0" --topic grouped --to-datetime 2001-01-01T00:00:00.000 --execute
  reset "0 300" --topic grouped --to-datetime 2101-01-01T00:00:00.000 --execute
  reset "0 0" --all-topics --by-duration PT1H --execute
  reset "2 7" --topic grouped:2 --to-offset 7 --execute
  reset "2 7" --topic grouped --to-current --execute
  expect_offset 2 7 293
  expect "kafka-consumer-groups --reset-offsets --export" 'grouped,2,7' \
    "${groups[@]}" --reset-offsets --group grouped-classic --topic grouped --to-current --export --dry-run
  printf 'grouped,0,11\ngrouped,1,12\n' >"$work/offsets.csv"
  reset "1 12" --from-file "$work/offsets.csv" --execute
  expect_offset 0 11 289
  expect "--reset-offsets of a consumer group" "grouped-consumer grouped 0 0" \
    columns "${groups[@]}" --reset-offsets --group grouped-consumer --topic grouped --to-earliest --execute
  expect "a new member starts from the reset offsets" "Processed a total of 900 messages" \
    console grouped-consumer consumer --timeout-ms 8000
}

deletions() {
  expect "kafka-consumer-groups --delete-offsets" "grouped 1 Successful" \
    columns "${groups[@]}" --delete-offsets --group grouped-classic --topic grouped:1
  expect_no_match "the deleted offsets are no longer listed" "grouped-classic +grouped +1 +[0-9]" \
    "${groups[@]}" --describe --group grouped-classic
  expect_offset 0 11 289
  expect "kafka-consumer-groups --delete" "was successful." \
    "${groups[@]}" --delete --group grouped-classic --group grouped-consumer
  expect_no_match "the deleted groups are no longer listed" "grouped-(classic|consumer)" "${groups[@]}" --list
  expect "kafka-consumer-groups --delete of an unknown group" \
    "GroupIdNotFoundException: The group id does not exist." "${groups[@]}" --delete --group no-such-group
}

load_groups() {
  local protocol verifiable
  for protocol in classic consumer; do
    verifiable=("$tool" VerifiableConsumer --bootstrap-server "$boot" --topic grouped
      --group-protocol $protocol --max-messages 900)
    expect "kafka-verifiable-consumer of a $protocol group" '"name":"partitions_assigned"' \
      "${verifiable[@]}" --group-id "verifiable-$protocol"
    expect_in_last_output "kafka-verifiable-consumer commits offsets" '"name":"offsets_committed"'
    expect_in_last_output "the commit succeeds" '"success":true'
    expect "the committed offset is the log end offset" "verifiable-$protocol grouped 0 300 300 0" \
      columns "${groups[@]}" --describe --group "verifiable-$protocol"
  done
  expect "kafka-consumer-perf-test" ", 900, " \
    "$tool" ConsumerPerformance --bootstrap-server "$boot" --topic grouped --group perf --num-records 900 \
    --timeout 20000
  expect "kafka-consumer-groups --validate-regex" "is valid" \
    "$tool" consumer.group.ConsumerGroupCommand --validate-regex 'grouped.*'
}

# check_offsets_decoder: checks that kafka-dump-log decodes every record in __consumer_offsets on all nodes, and that
# every record type that the coordinator writes occurs.
check_offsets_decoder() {
  local files record_type record_types code=0
  # A regular expression subscription has its own record type, so create one.
  timeout 10 "$python" "$here/python/client.py" confluent member "$boot" '^grouped.*' by-expression consumer \
    >/dev/null 2>&1
  files=$(find "$work/cluster/" -path '*/__consumer_offsets-*' -name '*.log' -size +0 | paste -sd,)
  "$tool" DumpLogSegments --offsets-decoder --files "$files" >"$work/decoded" 2>&1
  # The tool continues after a record that it cannot decode, and prints an error instead of the key.
  grep '^| offset: ' "$work/decoded" | grep -v ' key: {"type":"' >"$work/undecoded"
  grep -E 'Exception|isvalid: false|[Ss]kipping' "$work/decoded" >>"$work/undecoded"
  [ -s "$work/undecoded" ] && code=1
  record_types=$(grep -o 'key: {"type":"[0-9]*"' "$work/decoded" | sort | uniq -c | sort -k 2V)
  report "kafka-dump-log --offsets-decoder reads $(grep -c '^| offset: ' "$work/decoded") records" \
    $code "$work/undecoded"
  for record_type in 1 2 3 5 6 7 8 16; do
    expect "the log contains records of type $record_type" "\"type\":\"$record_type\"" echo "$record_types"
  done
}
