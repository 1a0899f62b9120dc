# Checks that one client reads every record that another wrote, first on a healthy cluster and then
# while partition leaders and the active controller are killed under load.

# round_trip WRITER READER
round_trip() {
  "$gregor" topic -b "$boot" create roundtrip -p 12 -r 3 >/dev/null
  try "$1 writes $bulk_records records, $2 reads them" \
    "$python" "$here/python/roundtrip.py" "$boot" roundtrip "$1" "$2" "$bulk_records"
  sed 's/^/      /' "$work/out"
}

round_trip_with_kills() {
  local kill active node writer
  "$gregor" topic -b "$boot" create kills -p 12 -r 3 >/dev/null
  "$python" "$here/python/roundtrip.py" "$boot" kills confluent kafka-python "$killed_records" 25000 \
    >"$work/kills" 2>&1 &
  writer=$!
  for kill in 1 2 3 4 5; do
    sleep 3
    active=$("$gregor" cluster --dir "$work/cluster" status | sed -n 's/^\([0-9]*\) .*controller\*.*/\1/p')
    node=$([ "$kill" -eq 3 ] && echo "$active" || echo $((kill % 3 + 1)))
    "$gregor" cluster --dir "$work/cluster" kill "$node"
    echo "      node $node (active controller: $active)"
    sleep 2
    "$gregor" cluster --dir "$work/cluster" restart "$node" >/dev/null
  done
  wait "$writer"
  report "$killed_records records survive five node crashes" $? "$work/kills"
  sed 's/^/      /' "$work/kills"
}
