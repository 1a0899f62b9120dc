# Each client produces with every codec that it supports, and each reader consumes all of these topics.

tool=$here/kafka/tool
clients="confluent kafka-python aiokafka java franz-go sarama kafka-go kafkajs"
# The clients that support manual partition assignment. kafkajs can consume only in a group.
readers="confluent kafka-python aiokafka java franz-go sarama kafka-go"

# java_class CLASS ARGUMENT..: runs a class from java/.
java_class() {
  timeout 300 java -Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dlog4j2.level=ERROR \
    -cp "$GREGOR_INTEROP/java:$GREGOR_INTEROP/kafka/*" "$@"
}

# client NAME COMMAND ..: runs a client command (see python/client.py). A client that hangs fails after 300 s.
client() {
  local limited=(timeout 300)
  case $1 in
  confluent | kafka-python | aiokafka) "${limited[@]}" "$python" "$here/python/client.py" "$@" ;;
  java) java_class Client "$@" ;;
  kafkajs) NODE_PATH=$GREGOR_INTEROP/node/node_modules "${limited[@]}" node "$here/node/client.js" "$@" ;;
  *) "${limited[@]}" "$GREGOR_INTEROP/go/client" "$@" ;;
  esac
}

# create_topic NAME [OPTION..]: creates a topic with unlimited retention, because the records of python/records.py have
# timestamps from 2023.
create_topic() { "$gregor" topic -b "$boot" create "$1" -p 3 -r 3 --config retention.ms=-1 "${@:2}"; }

# write_with_every_client: sets `written` to the names of the topics.
write_with_every_client() {
  local name codec supported
  written=""
  for name in $clients; do
    supported=$(client "$name" codecs 2>"$work/errors") || report "$name lists its codecs" 1 "$work/errors"
    for codec in $supported; do
      create_topic "$name-$codec" >/dev/null || report "create topic $name-$codec" 1 /dev/null
      run_checks "$name writes with $codec" client "$name" write "$boot" "$name-$codec" "$codec" "$records"
      written="$written $name-$codec"
    done
  done
}

exchange_records() {
  local name
  write_with_every_client
  for name in $readers; do
    run_checks "$name reads" client "$name" read "$boot" "$records" $written
  done
}

# admin_checks CLIENT
admin_checks() { run_checks "$1 admin API" client "$1" admin "$boot"; }
