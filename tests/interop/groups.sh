# Tests rebalances and coordinator failover for each client, with each group protocol that it supports.

group_records=${GROUP_RECORDS:-15000}

# member_command NAME: prints the command that runs the client. The caller appends the arguments (see python/client.py).
member_command() {
  case $1 in
  confluent | kafka-python | aiokafka) echo "$python $here/python/client.py $1" ;;
  java)
    echo "java -Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dlog4j2.level=ERROR" \
      "-cp $GREGOR_INTEROP/java:$GREGOR_INTEROP/kafka/* Client java"
    ;;
  kafkajs) echo "env NODE_PATH=$GREGOR_INTEROP/node/node_modules node $here/node/client.js kafkajs" ;;
  *) echo "$GREGOR_INTEROP/go/client $1" ;;
  esac
}

# group_failover CLIENT PROTOCOL
group_failover() {
  local member
  read -ra member <<<"$(member_command "$1")"
  try "$1 skips no records in a $2 group" "$python" "$here/python/groupcheck.py" "$boot" \
    "$gregor" "$work/cluster" "$2" "$group_records" "${member[@]}"
  sed 's/^/      /' "$work/out"
}
