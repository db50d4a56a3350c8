#!/usr/bin/env bash
# The generators, on examples/hpc-kraken. packaging/test builds their output with cargo; this links
# it against the libraries below $BUILD, which takes seconds.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/lib.sh"

# compile FOLDER [OPTION..]
compile() {
  local library words folders=("$BUILD"/*/*/out)
  library=$(find "$BUILD/kraken" -name 'libkraken-*.rlib' -printf '%T@ %p\n' | sort -n | tail -n 1 | cut -d' ' -f2-)
  mapfile -t words < <(cargo metadata --no-deps --offline --format-version 1 --manifest-path "$1/Cargo.toml" | jq -r '.packages[0] |
    (.targets[0] | .src_path, "--crate-name=\(.name)", "--crate-type=\(.kind[0])"), "--extern=\(.dependencies[].name)"')
  rustc --edition 2024 -D warnings "${folders[@]/#/-Ldependency=}" -L . --extern "kraken=$library" "${words[@]}" "${@:2}"
}

# A power module that an operator chooses by the platform of a node.
switch_module() (
  mkdir modules/switch
  cd modules/switch
  mutation() { echo "  $1: {mutates: {/PhysState: {from: $2, to: $3}}, requires: {/Platform: test}, timeout: 10s}"; }
  {
    printf 'package_url: example.org/site/modules/switch\nmutations:\n'
    mutation Discover PHYS_UNKNOWN POWER_OFF
    mutation On POWER_OFF POWER_ON
    mutation Off POWER_ON POWER_OFF
  } >module.yaml
  kraken module generate --sdk "$ROOT"
  [[ $(grep -c '"disruptive": true' src/generated.rs) = 1 ]]
  for step in discover:OFF on:ON off:OFF; do
    sed -i 's|// \(kraken::module::report.*\)values|\1[("/physState", Some("POWER_'"${step#*:}"'".into()))]|; s|^ *Err(.*|Ok(())|' \
      "src/handlers/${step%:*}.rs"
  done
  sed -i '/^modules:/a\  - example.org/site/modules/switch' ../../tester/kraken.yaml
)

quickstart() {
  cp -R "$ROOT"/examples/hpc-kraken/* .
  (cd tester && fails 'kraken.yaml: line *kraken extension generate' kraken app generate --sdk "$ROOT")
  is kraken.yaml ls tester
  (cd extensions/rack && says 'extension "Rack.Position" generated at "."' kraken extension generate --sdk "$ROOT")
  printf 'package_url: example.org/site/extensions/rack\nname: Feed\n' >extensions/rack/feed.yaml
  for definition in feed feed extension; do (cd extensions/rack && kraken extension generate -c $definition.yaml); done
  cd modules/door
  # The update below adds this mutation again.
  sed -i '/^  Shut:/,$d' module.yaml
  says 'will not start: mutation Open: a dead end*module "door" generated at "."' kraken module generate --sdk "$ROOT"
  sed -i 's|// \(kraken::module::report.*\)values|\1[("/door", Some("SHUT".into()))]|; s|^ *Err(.*|Ok(())|' src/handlers/discover.rs
  cksum src/lib.rs src/handlers/* >before
  echo '  Shut: {mutates: {/Door: {from: OPEN, to: SHUT}}, timeout: 5s, requires: {/Platfrom: a}}' >>module.yaml
  says 'did you mean /platform' kraken module update
  cksum src/lib.rs src/handlers/* | grep -v shut.rs | diff before -
  echo '  Break: {mutates: {/PhysState: {from: POWER_ON, to: ASLEEP}}, timeout: 5s}' >>module.yaml
  fails "module.yaml: line $(wc -l <module.yaml): *ASLEEP" kraken module update
  not grep -r Break src
  cd ../..
  switch_module
  cd tester
  says 'restapi is built in*app "tester" generated at "."' kraken app generate --sdk "$ROOT"
  compile ../extensions/rack
  compile ../modules/door
  compile ../modules/switch
  compile . -o kraken
  says 'tester version: v1.0.0*extensions/rack*modules/door' ./kraken -version
}

converge() {
  kraken set n1 door=SHUT rack/slot=a7 rack/feed=b
  converged n1
  kraken set n1 door=OPEN
  soon says 'Open is not implemented' kraken why n1
  not says warning kraken apply -f - <<<'{kind: node, name: c1, cfg: {old: {platform: test}, physState: POWER_ON}}'
  converged c1
  says 'switch/On' kraken events c1
}

"$1"
