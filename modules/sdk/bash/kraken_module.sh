# shellcheck shell=bash
# Write a module for Kraken: source this file, define `discover` and `mutate`, and call `serve`.
# It needs Bash 4.4 and jq, and takes one object of one request at a time.
#
#   discover   calls `see PATH VALUE` for what it finds; `see PATH VALUE json` for a number
#   mutate     carries out $MUTATION; fails with `fail WHY`, `fail WHY permanent` or any command
#   start      if there is one, runs before all else
#
# They have $NODE, $DATA, $NAME, ${BINDINGS[0]}, ${CONFIG[key]}, ${CFG[/path]}, ${DSC[/path]} and
# ${TO[/path]}. Each runs in a subshell with `set -e`; what it prints goes to the log.
#
# A resource type defines these in their place. They have $NAME, $IDENTITY, $PRESENT (true or false)
# and ${SETTINGS[key]}:
#
#   observe    calls `absent`, or `present` and `see KEY VALUE`; perhaps `drift WHY` and `urgent`
#   apply      makes the declared settings true, or removes the instance
#   save       if there is one, calls `see KEY TEXT`; `restore` then has ${SAVED[key]}
#   refresh    does a $HOW, which is restart or reload; `recover` does the urgent work
# shellcheck disable=SC2016,SC2034

declare -A CONFIG CFG DSC TO SETTINGS SAVED

# jq is slow to start, so it encodes only strings that need escapes.
see() {
  if [[ -z ${3:-} && $1$2 != *[\"\\[:cntrl:]]* ]]; then printf '{"%s":"%s"}\n' "$1" "$2"; else
    printf %s "$2" | jq -cRs --arg path "$1" --arg how "${3:-}" '{($path): (if $how == "" then . else fromjson end)}'
  fi >&"$_result"
}

present() { echo '{"/exists":true}' >&"$_result"; }
absent() { echo '{"/exists":false}' >&"$_result"; }
urgent() { echo '{"/urgent":true}' >&"$_result"; }
drift() { see /drift "$1"; }

fail() {
  jq -cn --arg why "$1" --arg how "${2:-}" '{error: $why, permanent: ($how != "")}' >&"$_result"
  exit 1
}

# Waits so many seconds, and ends the attempt if it is cancelled or late. While a request is open,
# `cancel` is all that the agent sends.
pause() {
  read -r -t "$1" -u "$_input" _ || { [[ $? -gt 128 ]] && return; }
  fail cancelled
}

# Sets variables from JSON. Each value is quoted by jq, so none is ever run.
_load() {
  eval "$(jq -r 'def table: "(\([. // {} | to_entries[]? | @sh "[\(.key)]=\(.value | tostring)"] | join(" ")))";
    def object: @sh "NAME=\(.name)", "CFG=\(.cfg | table)", "DSC=\(.dsc | table)";'"$2" <<<"$1")"
}

# Runs a function of the module. What it says by `see` or `fail` is then in $_said.
# Its status ends that, because a daemon that it starts keeps the pipe open.
_call() {
  local line
  _said='' _code=1
  while IFS= read -r line; do
    [[ $line = '{'* ]] || { _code=$line && break; }
    _said+=${_said:+$'\n'}$line
  done < <(
    exec {_result}>&1 >&2
    (
      set -e
      "$1"
    )
    echo "$?" >&"$_result"
  )
}

_discover() {
  local object
  while read -r object; do
    _load "$object" object
    _call discover </dev/null
    if [[ $_code -eq 0 ]]; then jq -s 'add // {}' <<<"$_said"; else
      echo "cannot poll $NAME: status $_code $_said" >&2
      echo null
    fi
  done < <(jq -c '.params.objects[]' <<<"$1") | jq -cs '{seen: .}'
}

_mutate() {
  _load "$1" '.params | @sh "MUTATION=\(.mutation)",
    (.items[0] | @sh "BINDINGS=(\(.bindings))", "TO=\(.to | table)", (.object | object))'
  _call mutate
  jq -cs --argjson code "$_code" '{ended: [if $code == 0 then {}
    else map(select(.error))[0] // {error: "a command exited with status \($code)"} end]}' <<<"$_said"
}

_resource() {
  local instance action=$_action
  if ! declare -F "$action" >/dev/null; then
    case $action in save) action=true ;; restore) action=apply ;; esac
  fi
  for instance in "${_instances[@]}"; do
    eval "$instance"
    _call "$action" </dev/null
    printf '[%s,[%s]]\n' "$_code" "${_said//$'\n'/,}"
  done | jq -cs --arg action "$action" '{results: map(.[0] as $code | .[1] | (add // {}) as $all |
    if $code != 0 then {error: ($all.error // "a command exited with status \($code)")}
    elif $action == "save" then {saved: $all}
    else {exists: $all["/exists"], urgent: ($all["/urgent"] // false), drift: map(.["/drift"] | values),
      settings: ($all | del(.["/exists", "/urgent", "/drift"]))} end)}'
}

serve() {
  local line result _id _method _action _instances
  command -v jq >/dev/null || { echo 'jq is not installed; a module in Bash needs it' >&2 && exit 1; }
  set +e
  exec {_input}<&0 </dev/null
  while IFS= read -r -u "$_input" line; do
    _load "$line" '@sh "_id=\(.id) _method=\(.method)", (.params |
      (select(.config) | "CONFIG=\(.config | table)"),
      (select(.instances) | @sh "_action=\(.action) _instances=(\(.instances | map(
        @sh "NAME=\(.name) IDENTITY=\(.identity) PRESENT=\(.present) HOW=\(.how) "
        + "SETTINGS=\(.settings | table) SAVED=\(.saved | table)")))"),
      (select(.node) | @sh "NODE=\(.node) DATA=\(.data)"))'
    case $_method in
      initialize)
        _code=0 result='{"protocol":1}'
        if declare -F start >/dev/null; then _call start; fi
        [[ $_code -eq 0 ]] || { echo "start has failed $_said" >&2 && exit "$_code"; }
        ;;
      discover) result=$(_discover "$line") ;;
      resource) result=$(_resource) ;;
      mutate) result=$(_mutate "$line") ;;
      *) result='{}' ;;
    esac
    [[ $_id == null ]] || printf '{"jsonrpc":"2.0","id":%s,"result":%s}\n' "$_id" "$result"
  done
}
