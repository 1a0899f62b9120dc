# shellcheck shell=bash
# Functions that turn the mounted Secrets into what gregor reads, for start.sh and check-scale-down.sh.

# Prints the password in the file $1, with the escapes of JAAS and then with those of a properties file.
password() {
  sed -e 's/["\]/\\&/g' -e 's/\\/\\\\/g' "$1"
}

# Prints the start of a JAAS configuration that logs in as the user $1.
login() {
  echo "org.apache.kafka.common.security.plain.PlainLoginModule required" \
    "username=\"$1\" password=\"$(password "/etc/gregor/users/$1")\""
}

# A key store is one file, but a Secret has the key and the certificate in two. This joins those of each TLS Secret.
# It replaces a store only if it differs, because the node then reloads it.
write_key_stores() {
  local secret store
  for secret in /etc/gregor/{tls,external-tls}; do
    [[ -d $secret ]] || continue
    store=/mnt/shared/config/${secret##*/}.pem
    awk 1 "$secret/tls.key" "$secret/tls.crt" >"$store.new" || return
    cmp -s "$store.new" "$store" || mv "$store.new" "$store"
  done
}

# Prints the file with which gregor's commands connect: the properties in $1, and the login of admin.
client_properties() {
  echo "$1"
  [[ ! -d /etc/gregor/users ]] || echo "sasl.jaas.config=$(login admin);"
}
