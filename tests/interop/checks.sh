# Functions that run checks, report their results and count them. scripts.py reads what they print.

passed=0
failed=0

# report NAME CODE FILE: counts a check and prints its result. On failure, also prints the last lines of FILE.
report() {
  if [ "$2" -eq 0 ]; then
    passed=$((passed + 1))
    echo "ok    $1"
  else
    failed=$((failed + 1))
    echo "FAIL  $1"
    tail -n 20 "$3" | cut -c1-600 | sed 's/^/      /'
  fi
}

# try NAME COMMAND..: passes if the command succeeds.
try() {
  local name=$1
  shift
  "$@" >"$work/out" 2>&1
  report "$name" $? "$work/out"
}

# expect NAME TEXT COMMAND..: passes if the command succeeds and its output contains TEXT.
expect() {
  local name=$1 text=$2 code
  shift 2
  "$@" >"$work/out" 2>&1
  code=$?
  grep -qF -- "$text" "$work/out" || code=1
  report "$name" $code "$work/out"
}

# expect_failure NAME TEXT COMMAND..: passes if the command fails and its output contains TEXT.
expect_failure() {
  local name=$1 text=$2 code=1
  shift 2
  "$@" >"$work/out" 2>&1 || code=0
  grep -qF -- "$text" "$work/out" || code=1
  report "$name" $code "$work/out"
}

# expect_no_match NAME PATTERN COMMAND..: passes if the command succeeds and no line of its output matches PATTERN, an
# extended regular expression.
expect_no_match() {
  local name=$1 pattern=$2 code
  shift 2
  "$@" >"$work/out" 2>&1
  code=$?
  if grep -E -- "$pattern" "$work/out" >"$work/found"; then
    report "$name" 1 "$work/found"
  else
    report "$name" $code "$work/out"
  fi
}

# run_checks NAME COMMAND..: runs a program that prints its own `ok    CHECK` and `FAIL  CHECK: reason` lines, and
# counts them. Indented lines are remarks. A nonzero exit code, or output without any result, is one more failure.
run_checks() {
  local name=$1 code ok bad
  shift
  "$@" >"$work/out" 2>"$work/errors"
  code=$?
  grep -E '^(ok    |FAIL  |      )' "$work/out" | cut -c1-600
  ok=$(grep -c '^ok    ' "$work/out")
  bad=$(grep -c '^FAIL  ' "$work/out")
  passed=$((passed + ok))
  failed=$((failed + bad))
  if [ $code -ne 0 ] || [ $((ok + bad)) -eq 0 ]; then
    report "$name: the program prints results and exits successfully (exit code $code)" 1 "$work/errors"
  fi
}
