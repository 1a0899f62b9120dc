# Checks TLS versions and ciphers, attacks on the handshake, and changes of certificates, users and ACLs
# under load.

security_tls_section() {
  local dir=$work/security-tls admin
  set_up_security || return 1
  admin=$(address_of SASL_PLAINTEXT)
  configure_secure_node "$dir" 1 1 pem pem openssl-pkcs12 pem
  cp "$credentials/node-1.pem" "$dir/current.pem"
  sed -i "s|^\(listener.name.ssl.ssl.keystore.location\)=.*|\1=$dir/current.pem|" "$dir/1.properties"
  if require "a node starts" start_secure_nodes "$dir"; then
    try "a super user creates topics for ANONYMOUS" \
      "$security" grant "$admin" ANONYMOUS ANONYMOUS-handshakes ANONYMOUS-reload
    try "a super user creates a topic for alice" "$security" grant "$admin" alice alice-reload
    {
      login_row SSL accepted "$(address_of SSL)" SSL
      login_row SASL_SSL accepted "$(address_of SASL_SSL)" SASL_SSL SCRAM-SHA-512 alice alice-secret
    } >"$dir/logins"
    protocol_checks
    run_checks "handshakes" timeout 600 "$security" handshakes "$credentials" "$dir/logins" "${secure_nodes[0]}"
    reload_checks "$dir" "$admin"
    run_checks "revocations" timeout 300 "$security" revocations "$credentials" "$(address_of SASL_SSL)" "$admin"
    check_secure_logs "$dir/1.log"
  fi
  secure_cleanup
}

# s_client LISTENER OPTION..
s_client() {
  timeout 30 openssl s_client -connect "127.0.0.1:$(port_of "$1")" -CAfile "$credentials/ca.crt" \
    -verify_hostname localhost -verify_return_error "${@:2}" </dev/null
}

# protocol_checks: a refusal must be the broker's alert. Security level 0 makes OpenSSL offer what it would not use.
protocol_checks() {
  local version ciphers
  expect "s_client connects with TLS 1.3" "New, TLSv1.3" s_client SSL -tls1_3
  expect "s_client connects with TLS 1.2" "New, TLSv1.2" s_client SSL -tls1_2
  output_has "TLS compression is off" "Compression: NONE"
  for version in tls1 tls1_1; do
    expect_failure "s_client -$version is refused" "SSL alert number" s_client SSL -$version -cipher ALL:@SECLEVEL=0
  done
  # No encryption, no authentication, no forward secrecy, CBC, and everything else but ECDHE with an AEAD cipher.
  for ciphers in eNULL aNULL kRSA SHA1:SHA256:SHA384 'ALL:COMPLEMENTOFALL:!ECDHE+AESGCM:!ECDHE+CHACHA20'; do
    expect_failure "the ciphers $ciphers are refused" "SSL alert number" \
      s_client SSL -tls1_2 -cipher "$ciphers:@SECLEVEL=0"
  done
  expect "TLS 1.2 accepts a client certificate" "New, TLSv1.2" \
    s_client MUTUAL_TLS -tls1_2 -cert "$credentials/alice.pem"
  expect_failure "TLS 1.2 requires a client certificate" "SSL alert number" s_client MUTUAL_TLS -tls1_2
  expect_failure "the controller listener requires a client certificate" "SSL alert number" s_client CONTROLLER -tls1_2
}

# has_serial LISTENER SERIAL: succeeds if a new connection receives the certificate with this serial number.
has_serial() { s_client "$1" 2>/dev/null | openssl x509 -noout -serial | grep -x "serial=$2"; }

# reload_checks DIR ADMIN
reload_checks() {
  local dir=$1 load key=listener.name.sasl_ssl.ssl.keystore.location
  local alter=(secure_tool "$dir" admin ConfigCommand --entity-type brokers --entity-name 1 --alter)
  client_properties "$dir" admin plain.PlainLoginModule PLAIN
  "$security" load "$credentials" "$dir/logins" "$2" "$dir/stop" >"$dir/load" 2>&1 &
  load=$!
  secure_programs+=("$load")
  try "two producers start" within 60 test -e "$dir/stop.ready"

  head -c 500 "$credentials/renewed.pem" >"$dir/current.pem"
  sleep 3
  try "a partly written key store leaves the old certificate in use" has_serial SSL 1001
  cat "$credentials/renewed.key" "$credentials/node-1.crt" >"$dir/current.pem"
  sleep 3
  try "a key that does not match its certificate leaves the old certificate in use" has_serial SSL 1001
  cat "$credentials/renewed.pem" >"$dir/current.pem"
  try "new connections receive the certificate of an overwritten key store" within 15 has_serial SSL 2001
  try "another listener keeps its certificate" has_serial SASL_SSL 1001

  expect_failure "kafka-configs rejects a missing key store" "Invalid" \
    "${alter[@]}" --add-config "$key=$dir/missing.p12"
  expect "kafka-configs changes ssl.keystore.location" "Completed updating config" \
    "${alter[@]}" --add-config "$key=$credentials/renewed.p12"
  try "new connections receive the certificate of the new key store" within 15 has_serial SASL_SSL 2001
  sleep 1
  touch "$dir/stop"
  wait "$load"
  run_checks "load" sh -c "cat '$dir/load'; cat '$dir/load' >&2; exit $?"
  unset 'secure_programs[-1]'
}
