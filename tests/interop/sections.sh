# Calls one function of the shell scripts, for the fixture `script` of conftest.py: `bash sections.sh FUNCTION ARGUMENT..`.
# The fixtures set the environment, start the cluster in $work/cluster, and kill the processes that remain afterwards.
set -uo pipefail
here=$(cd "$(dirname "$0")" && pwd)
gregor=$GREGOR
python=$INTEROP_PYTHON
work=$INTEROP_WORK
port=$INTEROP_PORT
boot=localhost:$port,localhost:$((port + 1000)),localhost:$((port + 2000))
records=${RECORDS:-3000}
bulk_records=${BULK_RECORDS:-100000}
killed_records=${KILLED_RECORDS:-1000000}

for part in checks clients tools group_tools moves kills groups transactions first_contact data \
  secure_cluster security security_tools security_tls security_codes security_containers; do
  . "$here/$part.sh" || exit
done

"$@" || exit
echo "$passed passed, $failed failed"
