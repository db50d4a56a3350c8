#!/usr/bin/env bash
# A provider whose machines are files: provider.sh FOLDER list|get|create|destroy|tag|update
set -euo pipefail
shopt -s nullglob
mkdir -p "$1" && cd "$1"
request=$(cat)
id=$(jq -r '.id // empty' <<<"$request")

# Requests come at the same time, and a listing must be whole.
exec 9>.lock
flock 9
case $2 in
  list) jq -s . /dev/null ./*.json ;;
  get) if [[ -f $id.json ]]; then cat "$id.json"; else echo null; fi ;;
  create) id=vm-$SRANDOM && jq --arg id "$id" '{$id, tag, zone, params}' <<<"$request" >".$id" ;;
  tag) jq --argjson asked "$request" '.tag = $asked.tag' "$id.json" >".$id" ;;
  update) jq --argjson asked "$request" '.params = $asked.params' "$id.json" >".$id" ;;
  destroy) rm -f "$id.json" ;;
esac
if [[ -f .$id ]]; then mv ".$id" "$id.json"; fi
if [[ $2 = create ]]; then echo "{\"id\": \"$id\"}"; fi
