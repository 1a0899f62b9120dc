# Sourced by run. Tests rebalances and coordinator failover for each client, with each group protocol that it supports.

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

groups_section() {
  local client protocol protocols
  for client in $clients; do
    case $client in
    confluent | java) protocols="classic consumer" ;;
    *) protocols="classic" ;;
    esac
    for protocol in $protocols; do
      set -f
      try "$client skips no records in a $protocol group" "$python" "$here/python/groupcheck.py" "$boot" \
        "$gregor" "$work/cluster" "$protocol" "$group_records" $(member_command "$client")
      set +f
      sed 's/^/      /' "$work/out"
    done
  done
}
