# shellcheck shell=bash
# Fails if a broker that is to go has replicas. The brokers from the id $REPLICA_COUNT on are to go.
# It follows credentials.sh in the command of a hook.
set -uo pipefail

refuse() {
  echo "gregor: replicaCount cannot be $REPLICA_COUNT: $1" >&2
  if [[ $HOOK == pre-rollback ]]; then
    echo "gregor: Helm refuses upgrades until a rollback succeeds: repeat this one, or roll back to the deployed revision" >&2
  fi
  exit 1
}

# Prints the ids of the brokers that are to go and have replicas. Fails unless it has seen the count of some broker.
undrained_brokers() {
  gregor broker list --output json | awk -v first="$REPLICA_COUNT" '
    $1 == "\"broker\":" { id = $2 + 0 }
    $1 == "\"replicas\":" { counts++; if (id >= first && $2 + 0 > 0) printf " %d", id }
    END { exit counts == 0 }'
}

# A rollback and Argo CD run the hook without a look at the StatefulSet. Then the installed ConfigMap has the number of
# brokers, unless it is of an earlier chart. DNS knows only the pods that run, but also those of `kubectl scale`.
may_remove_pod() {
  local not_found=2
  [[ $IS_SCALE_DOWN == false ]] || return 0
  if [[ ${INSTALLED_PROPERTIES-} ]]; then
    [[ ${INSTALLED_REPLICA_COUNT-} ]] && ((INSTALLED_REPLICA_COUNT <= REPLICA_COUNT)) || return 0
  fi
  getent hosts "$FIRST_REMOVED_POD" >/dev/null
  (($? != not_found))
}

umask 077
write_key_stores
client_properties "$CLIENT_PROPERTIES" >"$GREGOR_COMMAND_CONFIG"

if brokers=$(undrained_brokers); then
  [[ -z $brokers ]] || refuse "that removes brokers with replicas: run \`gregor broker drain$brokers --execute\` first"
elif may_remove_pod; then
  refuse "the cluster does not list its replicas: repair it first, and do not change its TLS or SASL in the same step"
else
  # A cluster that is new or down must still get its configuration.
  echo "gregor: the cluster does not list its replicas, but this revision removes no broker"
fi
