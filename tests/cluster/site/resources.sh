# shellcheck shell=bash disable=SC2016
# Scenarios of fleet.sh: saved originals, and users' resource types.

# undone COMMAND..: makes a write, lets it converge, and rolls it back.
undone() {
  local before
  before=$(revision)
  "$@"
  converged n1
  kraken rollback "$before" --all
  converged n1
}

originals() {
  local folder=n1/$FILES before
  kraken label 'n[1-3]' role=old
  echo mine | tee n{1,2}/"$FILES"/{conf,other}
  chmod 604 n{1,2}/"$FILES"/conf
  ln -s other "$folder/link"
  echo '{kind: profile, name: old, cfg: {selector: role=old, node: {files: {conf: {content: ours, mode: "0644"}}}}}' >old.yaml
  says 'on n?1-2?:*mode is 0604, should be 0644*-mine*Repair*on n3:*ABSENT*Create' kraken plan -f old.yaml
  fails 'files/a and files/b both manage x' profile old role=old 'files: {a: {path: x, content: a}, b: {path: ./x, link: b}}'

  undone kraken set n1 files/{link,new}/{state=PRESENT,content=ours} files/other/state=ABSENT
  [[ -L $folder/link && ! -e $folder/new ]]
  holds n1 other mine

  before=$(revision)
  profile old role=old 'files: {conf: {mode: "0600"}, made: {content: ours}}'
  converged 'n[1-3]'
  for change in conf/content=typo conf/state=ABSENT made/path=other; do
    undone kraken set profile/old "node/files/$change"
    holds n1 conf mine
    holds n1 other mine
  done
  profile old role=old 'files: {a: {path: conf, content: ours}, b: {path: made, content: ours}, c: {path: other, content: ours}},
    execs: {once: {apply: ["true"]}}'
  converged 'n[1-3]'
  fails 'is enforced' kraken resource restore n1 files/a
  [[ $(kraken rollback "$before" --all --plan) != *'-> ABSENT'* ]]
  kraken freeze n2
  says 'execs/once*not undone' kraken rollback "$before" --all
  exits 5 'yet to be cleaned up or restored' kraken drift n2 --exit-code
  profile later role=old 'files: {c: {path: elsewhere, content: ours}}'
  kraken thaw n2
  converged 'n[1-3]'
  for node in n1 n2; do
    holds $node conf mine
    holds $node other mine
    [[ $(stat -c %a "$node/$FILES/conf") = 604 && ! -e $node/$FILES/made ]]
  done

  echo first >"$folder/kept"
  profile old role=old 'files: {kept: {content: ours}, other: {content: ours, onLeave: RESTORE}, made: {content: ours, onLeave: KEEP}}'
  converged n1
  echo '{kind: profile, name: audit, cfg: {selector: role=old, mode: observe, node: {files: {kept: {mode: "0600"}}}}}' >audit.yaml
  says 'ends the enforcement of files/kept' kraken plan -f audit.yaml
  kraken delete -k profile old
  converged n1
  holds n1 other mine
  [[ -e $folder/made && $(kraken resource saved n1 files/kept 1) = first ]]
  kraken resource restore n1 files/kept
  holds n1 kept first
  [[ -z $(find n1/data/modules/.ledger -perm /077) ]]

  mkfifo "$folder/pipe"
  kraken set n1 files/pipe/{state=PRESENT,content=ours}
  soon says 'cannot be saved: it is a pipe' kraken why n1
  kraken set n1 files/pipe/save=false
  converged n1

  truncate -s 65M "$folder/large"
  kraken set n1 files/large/state=ABSENT
  soon says 'cannot be saved*save: false' kraken why n1
  kraken set n1 files/large/save=false
  soon test ! -e "$folder/large"

  kraken set n1 mode=observe files/kept/{state=PRESENT,content=ours} services/idle/{state=RUN,command=true}
  converged n1
  soon exits 5 '-first*services/idle: state is STOP' kraken drift n1 --exit-code
  holds n1 kept first
}

# What is known of one file is not applied to another at the same path.
moved_files() {
  local folder=n1/$FILES before
  kraken label n1 role=old
  mkdir "$folder"/{v1,v2,saved}
  echo first >"$folder/v1/conf"
  echo second | tee "$folder"/{v2/{conf,made},saved/made}
  ln -s v1 "$folder/current"
  before=$(revision)
  profile old role=old 'files: {conf: {path: current/conf, content: ours}, made: {path: current/made, content: ours},
    moved: {path: app/made, content: ours}, swapped: {content: ours}}'
  converged n1
  ln -sfn v2 "$folder/current"
  mv "$folder"/{saved,app}/made
  soon says oursoursours cat "$folder"/{v2,app}/*
  kraken set profile/old node/files/swapped/{content-,directory=true}
  converged n1
  [[ -d $folder/swapped ]]
  kraken set profile/old mode=observe
  converged n1
  kraken rollback "$before" --all
  converged n1
  [[ $(cat "$folder"/{v1/conf,{v2,app}/*} | xargs) = 'first second second second' && ! -e $folder/swapped ]] ||
    { ls -lR "$folder" && grep -r . "$folder" && kraken events n1 && false; }

  # A mistyped label interrupts a takeover.
  echo mine >"$folder/conf"
  before=$(revision)
  profile old role=old 'files: {conf: {content: ours}}'
  converged n1
  kraken label n1 role=typo
  converged n1
  says 'conf is restored*-ours*+mine' kraken rollback "$before" --all --plan
  undone kraken label n1 role=old
  holds n1 conf ours
  kraken label n1 role=old
  converged n1
  kraken rollback "$before" --all
  converged n1
  holds n1 conf mine

  profile old role=old 'files: {conf: {mode: "0600"}}'
  undone profile second role=old 'files: {same: {path: conf, content: ours}}'
  holds n1 conf mine

  profile old role=old 'files: {conf: {content: ours}}'
  kraken apply -f - <<<'{kind: profile, name: audit, cfg: {selector: role=old, mode: observe, node: {files: {conf: {content: ours}}}}}'
  soon holds n1 conf ours
  echo drift >"$folder/conf"
  soon holds n1 conf ours
  says 'files/below: unknown: the link files/link' kraken set profile/old \
    node/files/{link/{path=current,link=v1},below/{path=current/conf,content=ours}} --plan
  kraken set profile/old node/files/early/{content=ours,onLeave=KEEP}
  kraken set profile/old node/files/early-
  says 'leaves files/early unchanged*resource restore' kraken rollback "$before" --all --plan
  converged n1
  kraken drift --exit-code
}

# A rollback restores what has been declared and dropped again since its revision.
former_files() {
  local folder=n1/$FILES before name
  kraken label n1 role=old
  for name in base dropped typo own other watched; do echo mine | install -m 604 /dev/stdin "$folder/$name"; done
  profile old role=old 'files: {base: {content: ours}}'
  profile other role=other 'files: {other: {content: ours}}'
  observed() { kraken apply -f - <<<"{kind: profile, name: w, cfg: {mode: $1, selector: role, node: {files: {watched: {content: ours}}}}}"; }
  observed observe
  converged n1
  before=$(revision)
  # Each of these is corrected by a later write, so that Cfg ends as it began.
  step() { "$@" && converged n1 && soon is_cleaned; }
  # The marks of an undo stay until the leader has seen the node converge.
  # shellcheck disable=SC2329 # soon calls it
  is_cleaned() { curl -fsS "$URL/v1/nodes/n1?view=effective" | jq -e '.state | tostring | contains("kraken.undone") | not'; }
  step profile old role=old 'files: {base: {content: ours, mode: "0600"}, dropped: {content: ours}}'
  step profile old role=old 'files: {base: {path: typo, content: ours}}'
  step profile old role=old 'files: {base: {content: ours}}'
  step kraken set n1 files/own/{state=PRESENT,content=ours}
  step kraken set n1 files/own-
  step observed enforce
  step observed observe
  step kraken label n1 role=other
  step kraken label n1 role=old
  [[ $(cat "$folder"/{dropped,typo,own,other,watched}) = oursoursoursoursours ]]

  says 'also restores*files/dropped' kraken rollback "$before" --all
  converged n1
  for name in dropped typo own other watched; do holds n1 $name mine; done
  holds n1 base ours
  says 604 stat -c %a "$folder/base"
  echo later >"$folder/dropped"
  says 'nothing to change' kraken rollback "$before" --all

  before=$(revision)
  step kraken set profile/old node/files/base/mode=0640
  step kraken set profile/old node/files/base/mode-
  says 640 stat -c %a "$folder/base"
  step kraken rollback "$before" --all
  says 604 stat -c %a "$folder/base"

  # The node has yet to remove what the rollback restores.
  before=$(revision)
  step profile old role=old 'files: {base: {content: ours}, dropped: {content: ours}}'
  kraken freeze n1
  profile old role=old 'files: {base: {content: ours}}'
  says 'also restores*files/dropped' kraken rollback "$before" --all
  step kraken thaw n1
  holds n1 dropped later

  # A mistaken rollback is taken back before the node has carried it out.
  before=$(revision)
  step kraken set profile/old node/files/own/content=ours
  step kraken set profile/old node/files/own-
  name=$(revision)
  kraken freeze n1
  kraken rollback "$before" --all
  says 'went further back' kraken rollback "$name" --all
  step kraken thaw n1
  holds n1 own ours

  # A rollout holds the rollback while another write arrives.
  before=$(revision)
  step kraken set profile/old node/files/dropped/content=ours
  step kraken set profile/old node/files/dropped-
  kraken apply -f - <<<'{kind: policy, name: all, cfg: {selector: role=old, scope: all}}'
  kraken rollout pause
  kraken rollback "$before" n1 --plan | not grep dropped
  kraken label profile/old part=yes
  kraken rollback "$before" -l part=yes
  kraken set n1 vars/note=x
  holds n1 dropped ours
  kraken rollout resume
  soon holds n1 dropped later
}

disconnected_drift() { exits 5 'n1 not connected' kraken drift --exit-code; }

service_refresh() {
  mkdir tree
  echo one >tree/a
  printf 'trap "echo reload >>$1" HUP; echo start >>$1; while sleep 0.1; do :; done' >daemon
  kraken label n1 role=app
  local node="files: {hard: {content: a}, soft: {content: a, notifyReload: [services/app]}, tree: {source: $PWD/tree}},
    services: {app: {command: sh, args: [$PWD/daemon, $PWD/app.log], restartOn: [files/hard]},
      side: {command: sh, args: [$PWD/daemon, $PWD/side.log], restartOn: [services/app], watch: {restart: [tree]}}}"
  profile app role=app "$node"
  logged start start
  echo two >tree/b
  profile app role=app "$node"
  logged '' start
  says 'services/app: it is reloaded' kraken set profile/app node/files/soft/content=b --plan
  kraken set profile/app node/files/soft/content=b
  logged reload ''
  kraken set profile/app node/files/{hard,soft}/content=c
  logged start start
  echo drift >"n1/$FILES/hard"
  logged start start
  kraken set profile/app node/files/late/content=a 'node/files/late/notify=[services/ap]'
  logged '' ''
  kraken set profile/app 'node/files/late/notify=[services/side]'
  logged '' start
  kraken set profile/app node/services/lone/{command=sh,args="[$PWD/daemon, $PWD/lone.log]"}
  converged n1
  kraken set profile/app node/files/later/content=a
  converged n1
  says 'services/lone: *restarted if' kraken set profile/app 'node/files/later/notify=[services/lone]' --plan
  kraken set profile/app 'node/files/later/notify=[services/lone]'
  soon says 'start?start' cat lone.log
  fails 'services/app: *cannot start' kraken set profile/app node/services/app/command=/typo --plan

  profile app role=app 'services: {loop: {command: sh, args: [-c, "sleep 3; exit 1"]}}'
  soon says 'before it was ready' kraken why n1
  not kraken wait n1 --timeout 8s
}

# logged APP SIDE: what the two services have logged since the last call.
logged() { soon has_logged "$@" && converged n1 && has_logged "$@" && truncate -s 0 {app,side}.log; }
has_logged() { diff <(echo "$(<app.log)/$(<side.log)") - <<<"$1/$2"; }

# own_type COMMAND..: the command validates a file.
own_type() {
  local rules=n1/data/modules/rules meet="touch $PWD/met.\$\$; until test \$(ls $PWD/met.* | wc -l) -ge 4; do sleep 0.2; done"
  kraken label n1 role=own
  kraken apply -f - <<'END'
kind: module
name: unused
extensions: [{ name: unused, paths: [{ path: /unused/*/on, type: bool }] }]
discovers: /unused/*/on
mutations: [{ name: Go, changes: { /unused/*/on: { from: any, to: cfg } }, requires: /execs/*/state = DONE }]
END
  echo mine >$rules/old
  chmod 604 $rules/old
  local before
  before=$(revision)

  # Each of these four waits for the three others.
  says 'no resource "rules/typo"' profile own role=own "vars: {port: 80},
    rules: {a: {check: '$meet'}, b: {check: '$meet', after: [rules/typo]}, plain: {},
      old: {text: \"{{ node.name }}\\n{{ vars.port }}\\n\", after: [execs/gate]}},
    execs: {c: {apply: [sh, -c, '$meet']}, d: {apply: [sh, -c, '$meet']}, gate: {apply: [test, -e, $PWD/open]}}"
  soon ls $rules/{a,b,plain}
  grep -x mine $rules/old
  touch open
  converged n1
  [[ $(xargs <$rules/old) = 'n1 80' ]]
  says 'rules/old: text differs*-80*+81' kraken set profile/own node/vars/port=81 --plan
  fails 'cannot render rules/old of n1' kraken set profile/own 'node/rules/old/text={{ port }}' --plan
  echo drift >$rules/old
  soon grep 80 $rules/old

  echo '{kind: profile, name: own, cfg: {selector: role=own, node: {rules: {old: {mode: "0600"}}}}}' >own.yaml
  says 'rules/plain is no longer managed: it is removed' kraken plan -f own.yaml
  kraken apply -f own.yaml
  converged n1
  [[ $(ls $rules) = old ]]
  kraken rollback "$before" --all
  converged n1
  [[ $(stat -c %a $rules/old) = 604 && $(<$rules/old) = mine ]]

  says valid "$@" own.yaml
  sed -i s/0600/u+w/ own.yaml
  fails 'does not match' "$@" own.yaml
  sed -i 's/mode: "u+w"/text: "{{ port }}"/' own.yaml
  fails 'cannot be rendered' "$@" own.yaml
}

# scaffold_conforms LANGUAGE
scaffold_conforms() {
  kraken module new rules --resource --lang "$1"
  kraken module test rules
}

bash_type() {
  local before rules=n1/data/modules/rules
  kraken module new rules --resource --lang bash
  sed -i 's/^apply() {/&\n  sleep 200 \&>\/dev\/null \&/' rules/main.sh
  sed -i 's/^serve$/refresh() { test ! -e "$DATA\/broken"; }\n&/' rules/main.sh
  sed -i 's/^resource:/&\n  refresh: true/' rules/module.yaml
  kraken module add rules
  converged n1
  yes | head -c 200000 >$rules/large || true
  printf 'caf\xe9\n' | tee latin >$rules/latin
  undone kraken set n1 rules/large/text='a "b" \c'
  [[ $(wc -c <$rules/large) = 200000 ]]
  kraken set n1 rules/latin/text=ours
  soon says 'not UTF-8' kraken why n1
  cmp latin $rules/latin

  kraken set n1 rules/latin- rules/large/{text=a,notifyReload='["rules/daemon"]'} rules/daemon/text=a
  converged n1
  touch $rules/broken
  kraken set n1 rules/large/text=b
  soon exits 5 'rules/daemon: it needs a reload' kraken drift --exit-code
  # The node keeps the tombstone for as long as it fails.
  before=$(revision)
  kraken set n1 rules/brief/text=a
  kraken rollback "$before" --all
  soon exits 5 'rules/daemon: it needs a reload' kraken drift --exit-code
}

greedy_type() {
  kraken module new greedy --resource --lang python
  sed -i 's/if "text" in settings or .*/if True:/' greedy/main.py
  fails 'take over ?mode?*other settings undeclared' kraken module test greedy
}

program_type() {
  local before
  before=$(revision)
  kraken module new rules --resource --lang python
  kraken module add rules
  converged n1
  own_type kraken validate rules/module.yaml

  # The program stays until it has restored its resources.
  profile own role=own 'rules: {old: {text: ours}}'
  converged n1
  kraken rollback "$before" --all
  converged n1
  grep -x mine n1/data/modules/rules/old
}

# compiled_type PROGRAM
compiled_type() {
  mkdir bin
  ln -s "$1" bin/kraken
  PATH=$PWD/bin:$PATH
  kraken module test --type rules "$ROOT/examples/rules"
  own_type kraken validate
}
