#!/usr/bin/env bash
# shellcheck source=kraken_module.sh
source "$(dirname "$0")/kraken_module.sh"

heater() { echo "$1" >"${CONFIG[heater]}"; }

room() {
  local slack=0
  [[ ${DSC[/thermostat]} != WARM ]] || slack=2 # no flapping
  jq -er --argjson warm "${CONFIG[warm]}" --argjson slack "$slack" \
    'if . >= $warm - $slack then "WARM" else "COLD" end' <"${CONFIG[sensor]}"
}

start() { heater 0; } # a crash may have left it on

discover() {
  room=$(room)
  see /thermostat "$room"
}

mutate() {
  trap 'heater 0' EXIT
  [[ $MUTATION != Heat ]] || heater 1
  until [[ $(room) == "${TO[/thermostat]}" ]]; do
    pause 1 # ends the attempt when cancelled or late
  done
}

serve
