# shellcheck shell=bash
# Assertions for the scenarios.
set -Eeuo pipefail
trap 'echo "failed: $BASH_COMMAND, at line $LINENO, from ${BASH_LINENO[*]}" >&2' ERR

# Repeats a command until it succeeds.
soon() {
  local until=$((SECONDS + ${PATIENCE:-90}))
  until "$@" &>/dev/null; do
    ((SECONDS < until)) || { "$@"; return; }
    sleep 0.5
  done
}

# exits STATUS PATTERN COMMAND..: the pattern may contain *.
exits() {
  local output status=0
  output=$("${@:3}" 2>&1) || status=$?
  # shellcheck disable=SC2053
  [[ $status = "$1" && $output = *$2* ]] && return
  printf 'expected status %s and "%s" of %s; got %s:\n%s\n' "$1" "$2" "${*:3}" "$status" "$output" >&2
  return 1
}

says() { exits 0 "$@"; }
fails() { exits 1 "$@"; }
# typed ANSWER COMMAND: runs it at a terminal.
typed() { script --quiet --return --command "$2" /dev/null <<<"$1"; }
not() { ! "$@"; }
converged() { kraken wait --timeout "${PATIENCE:-90}s" "$@"; }

# profile NAME SELECTOR PATHS [PRIORITY]
profile() {
  kraken apply -f - <<<"{kind: profile, name: $1, cfg: {selector: '$2', priority: ${4:-0}, node: {$3}}}"
}

# samples NAME FIRST SECOND SHOW: prints the test.yaml of a resource type.
samples() { printf 'resource:\n  name: %s\n  samples: [{%s}, {%s}]\n  show: |\n    %s\n' "$@"; }
