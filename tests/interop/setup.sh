# Sourced by run. Installs the clients in $GREGOR_INTEROP with each language's package manager, and defines the
# functions that run them.

tool=$here/kafka/tool
python=$GREGOR_INTEROP/python/bin/python
clients="confluent kafka-python aiokafka java franz-go sarama kafka-go kafkajs"
# The clients that support manual partition assignment. kafkajs can consume only in a group.
readers="confluent kafka-python aiokafka java franz-go sarama kafka-go"

# is_up_to_date NAME FILE..: succeeds if the environment NAME was built from the current contents of the files.
is_up_to_date() { [ "$(cat "$GREGOR_INTEROP/$1.sum" 2>/dev/null)" = "$(cat "${@:2}" | sha256sum)" ]; }
# mark_up_to_date NAME FILE..: records the checksum of the files that the environment NAME was built from.
mark_up_to_date() { cat "${@:2}" | sha256sum >"$GREGOR_INTEROP/$1.sum"; }

set_up_python() {
  is_up_to_date python "$here"/python/requirements.txt && return
  python3 -m venv --clear "$GREGOR_INTEROP/python" &&
    "$python" -m pip install -q -r "$here/python/requirements.txt" &&
    mark_up_to_date python "$here"/python/requirements.txt
}

set_up_java() {
  "$tool" TopicCommand --version >/dev/null && is_up_to_date java "$here"/java/*.java && return
  rm -rf "$GREGOR_INTEROP/java"
  javac -d "$GREGOR_INTEROP/java" -cp "$GREGOR_INTEROP/kafka/*" "$here"/java/*.java &&
    mark_up_to_date java "$here"/java/*.java
}

set_up_go() {
  (cd "$here/go" && GOFLAGS=-mod=readonly go build -o "$GREGOR_INTEROP/go/client" .)
}

set_up_node() {
  is_up_to_date node "$here"/node/package-lock.json && return
  rm -rf "$GREGOR_INTEROP/node"
  mkdir -p "$GREGOR_INTEROP/node" && cp "$here"/node/package*.json "$GREGOR_INTEROP/node" &&
    (cd "$GREGOR_INTEROP/node" && npm ci --silent --no-audit --no-fund) &&
    mark_up_to_date node "$here"/node/package-lock.json
}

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
