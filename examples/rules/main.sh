#!/usr/bin/env bash
# Each instance is a file in the module's folder: replace that with what you manage.
# shellcheck source=kraken_module.sh
source "$(dirname "$0")/kraken_module.sh"

observe() {
  local file=$DATA/$IDENTITY text mode
  [[ -e $file ]] || { absent && return; }
  # Other bytes could not be restored.
  iconv -c -f UTF-8 -t UTF-8 "$file" | tr -d '\0' | cmp -s - "$file" || fail "it is not UTF-8 text"
  text=$(jq --raw-input --slurp . <"$file")
  mode=$(stat -c %04a "$file")
  present
  see text "$text" json
  see mode "$mode"
}

apply() {
  local file=$DATA/$IDENTITY
  sh -c "${SETTINGS[check]}" || fail "its check has failed"
  [[ $PRESENT = true ]] || { rm "$file"; return; }
  [[ ! -v SETTINGS[text] && -e $file ]] || printf %s "${SETTINGS[text]}" >"$file"
  [[ ! -v SETTINGS[mode] ]] || chmod "${SETTINGS[mode]}" "$file"
}

serve
