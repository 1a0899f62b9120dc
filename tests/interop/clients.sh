# Sourced by run. Each client produces with every codec that it supports, and each reader consumes all of these topics.

# create_topic NAME [OPTION..]: creates a topic with unlimited retention, because the records of python/records.py have
# timestamps from 2023.
create_topic() { "$gregor" topic -b "$boot" create "$1" -p 3 -r 3 --config retention.ms=-1 "${@:2}"; }

clients_section() {
  local name codec written=""
  for name in $clients; do
    for codec in $(client "$name" codecs); do
      create_topic "$name-$codec" >/dev/null || report "create topic $name-$codec" 1 /dev/null
      run_checks "$name writes with $codec" client "$name" write "$boot" "$name-$codec" "$codec" "$records"
      written="$written $name-$codec"
    done
  done
  for name in $readers; do
    run_checks "$name reads" client "$name" read "$boot" "$records" $written
  done
  for name in $clients; do
    run_checks "$name admin API" client "$name" admin "$boot"
  done
  kcat_checks
}

kcat_checks() {
  create_topic kcat >/dev/null
  try "kcat writes" sh -c "seq 1 1000 | kcat -b $boot -t kcat -P -X acks=all"
  expect "kcat reads" 1000 sh -c "kcat -b $boot -t kcat -C -e -q | sort -n | tail -n 1"
  expect "kcat reads in a group" 1000 sh -c \
    "kcat -b $boot -G kcat -X auto.offset.reset=earliest -e -q kcat | sort -n | tail -n 1"
  expect "kcat lists metadata" "topic \"kcat\" with 3 partitions" kcat -b "$boot" -L
}
