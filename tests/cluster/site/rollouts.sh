# shellcheck shell=bash disable=SC2016
# Scenarios of fleet.sh: changes that stop, and go back.

# staged LIMITS
staged() {
  kraken label 'n[1-3]' role=app
  app good 'exec sleep 300'
  converged 'n[1-3]'
  kraken apply -f - <<<"{kind: policy, name: app, cfg: {selector: role=app, scope: all, $1}}"
}

# app CONTENT SCRIPT [FILES]
app() { profile app role=app "files: {conf: {content: $1}, ${3:-}}, services: {app: {command: sh, args: [-c, '$2']}}"; }
others_hold() { holds n2 conf "$1" && holds n3 conf "$1"; }

reverts() {
  staged 'canary: 1 20s, onFailure: revert, deadline: 10m'
  echo mine | tee n{1,2,3}/"$FILES"/old
  app bad 'sleep 3; exit 1' 'old: {content: ours}, new: {content: ours}'
  soon says 'Stopped*n1: reverted' kraken rollout status
  soon holds n1 conf good
  soon holds n1 old mine
  soon test ! -e "n1/$FILES/new"
  others_hold good
  soon says 'policy app is Stopped; the change was reverted after it failed on n1' kraken events --type rollout
  says 'kraken_rollout_state{policy="app",state="Stopped"} 1' kraken_metrics
  says 'nothing to change' app bad 'sleep 3; exit 1' 'old: {content: ours}, new: {content: ours}'

  kraken set policy/app canary='1 2s'
  app better 'exec sleep 301' 'old: {content: ours}'
  kraken rollout status --wait
  others_hold better
  holds n1 old ours

  kraken set policy/app deadline=3s
  kraken set profile/app node/execs/slow/apply='["sleep", "20"]'
  soon says 'reverted: it has not converged by the deadline' kraken rollout status
  kraken rollout undo
  converged 'n[1-3]'
}

# The canary converges on a rollback, fails during its bake, and gets the rollback again.
retried_rollback() {
  local before
  kraken label n1 role=app
  echo original | tee conf other >open
  profile app role=app "files: {f: {path: $PWD/conf, mode: '0600'}},
    services: {app: {command: sh, args: [-c, 'while test -e $PWD/open; do sleep 0.2; done; exit 1']}}"
  converged n1
  kraken apply -f - <<<"{kind: policy, name: app, cfg: {selector: role=app, scope: all, canary: 1 10m, onFailure: revert}}"
  before=$(revision)
  kraken set profile/app --now node/services- node/files/{f,g}/content=ours node/files/g/path="$PWD/other"
  kraken rollout status --wait
  soon grep ours other
  kraken rollback "$before" --all
  soon says Baking kraken rollout status
  [[ $(cat conf other) = $'original\noriginal' ]]
  rm open
  soon says 'Stopped*n1: reverted' kraken rollout status
  soon grep ours conf
  soon grep ours other
  touch open
  kraken rollout retry
  soon grep original conf
  soon grep original other
}

kraken_metrics() { curl -fsS "$URL/metrics"; }

exact_undo() {
  staged 'canary: 1 pause'
  echo mine >"n1/$FILES/old"
  app bad /no/such/program 'old: {content: ours}'
  soon says Stopped kraken rollout status
  soon holds n1 old ours
  app bad /no/such/program
  kraken set n3 files/note/{state=PRESENT,content=later}
  kraken set profile/app node/vars/note=later
  kraken freeze n1
  kraken thaw n1
  others_hold good
  kraken rollout undo
  soon holds n1 conf good
  soon holds n1 old mine
  soon says Paused kraken rollout status
  kraken rollout resume
  converged 'n[1-3]'
  holds n3 note later
  says later kraken get profile app -o yaml

  # Both writes reach the node before it fails on the first.
  kraken set n1 execs/late/apply='["sh", "-c", "sleep 4; exit 1"]' execs/late/state=DONE
  kraken set n1 files/second/{state=PRESENT,content=good}
  soon holds n1 second good
  soon says Stopped kraken rollout status
  sleep 1
  kraken rollout undo
  converged n1
  says 'second' kraken get nodes n1 -o yaml
  kraken rollout status --wait

  # The same write deletes the policy.
  kraken label policy/app kraken.set=site
  echo '{kind: profile, name: extra, cfg: {priority: 1, selector: role=app, node: {files: {conf: {content: typo}}}}}' >site.yaml
  kraken apply -f site.yaml --set-name site --prune --yes
  fails Paused kraken rollout status --wait
  others_hold good
  kraken label profile/extra owner=ann
  exits 4 'nothing was undone*has changed profile extra' kraken rollout undo
  kraken label profile/extra owner-
  kraken rollout undo
  converged 'n[1-3]'
  holds n1 conf good
  kraken get policy app
}

# A failed change has a second way to the other nodes.
second_sources() {
  local node
  staged 'canary: 1 2s'
  stays_stopped() { soon says Stopped kraken rollout status && sleep 4 && others_hold good; }
  for node in n1 n2 n3; do kraken set $node files/conf/content=bad services/app/command=/no/such; done
  stays_stopped
  kraken rollout undo
  soon holds n1 conf good
  stays_stopped
  kraken set 'n[2-3]' files- services-
  converged 'n[1-3]'
  kraken rollout status --wait

  kraken set 'n[1-3]' files/conf/content=bad services/app/command=/no/such
  soon says Stopped kraken rollout status
  kraken set profile/app node/{files/conf/content=bad,services/app/command=/no/such}
  kraken rollout undo
  stays_stopped
  kraken apply -f - <<<'{kind: policy, name: two, cfg: {selector: role=app, scope: all, canary: 1 2s}}'
  exits 4 'nothing that an undo restores' kraken rollout undo two
  kraken delete -k policy app
  stays_stopped
  app good 'exec sleep 300'
  converged 'n[1-3]'
  kraken rollout status --wait

  # The first node by name does not read the variable.
  kraken label 'n[2-3]' reads=yes
  kraken set profile/app node/vars/word=old
  profile reader reads=yes 'files: {word: {template: "{{ vars.word }}"}}'
  converged 'n[1-3]'
  kraken set policy/two canary='1 pause'
  kraken set profile/app node/vars/word=new
  fails Paused kraken rollout status --wait
  holds n2 word new
  holds n3 word old
}

# The type polls too seldom to notice by itself that its resource breaks during the bake.
late_damage() {
  kraken module new rules --resource --lang python
  sed -i 's/^resource:/&\n  pollMs: 3600000/' rules/module.yaml
  kraken module add rules
  kraken set n1 files/idle/content=unused execs/idle/apply='["true"]'
  staged 'canary: 1 1s'
  app new 'exec sleep 300'
  kraken rollout status --wait
  kraken set policy/app canary='1 25s'
  kraken set profile/app node/rules/one/text=new
  soon says Baking kraken rollout status
  # The polls that follow a step are then over.
  sleep 5
  echo broken >n1/data/modules/rules/one
  fails 'Stopped*n1: rules/one differs after the bake' kraken rollout status --wait
  [[ ! -e n2/data/modules/rules/one ]]
}

hosts_file() {
  kraken label 'n[1-2]' role=web
  profile hosts role=web 'files: {hosts: {template: "{% for it in nodes(\"role=web\") %}{{ it.name }} {{ it.addresses }};{% endfor %}"},
    cpus: {template: "{{ facts.cpu.count if facts.cpu is defined else 0 }}"}}'
  converged 'n[1-2]'
  kraken ca recovery-key >key
  kraken cluster snapshot save backup
}

# The new member has never heard of n2, and the agent of n1 has just started.
restored_hosts_file() {
  local before
  before=$(stat -c '%i %y' "n1/$FILES"/{hosts,cpus})
  soon kraken cluster snapshot restore backup
  soon kraken ca recover <key
  kraken cluster confirm --yes
  soon says 'stays as it is until n2 has reported' kraken why n1
  says "$before" stat -c '%i %y' "n1/$FILES"/{hosts,cpus}
  kraken delete n2 --force
  converged n1
  not grep n2 "n1/$FILES/hosts"
}

canary_bakes() {
  staged 'canary: 1 25s'
  app new 'exec sleep 300'
  soon says Baking kraken rollout status
}

lost_canary_stops() {
  soon says 'Stopped*n1: it disconnected after the change' kraken rollout status
  others_hold good
  kraken delete n1 --force
  says 'Stopped*n1: it disconnected' kraken rollout status
  kraken rollout undo
  kraken rollout status --wait
  others_hold good
}

# The service runs on any content; only the check knows better.
checks() {
  staged "canary: 1 4s, onFailure: revert, check: [sh, -c, 'test -e $PWD/mended || ! grep -qs bad $PWD/n?/$FILES/conf']"
  app bad 'exec sleep 300'
  soon says "Stopped*n1: reverted: the policy's check exits with status 1" kraken rollout status
  soon holds n1 conf good
  says 'was reverted after it failed on n1' kraken why n2
  says 'was reverted*retry' kraken rollout resume
  says 'still waits' kraken rollout resume
  says 'the change of revision [0-9]* was reverted' kraken rollout status
  sleep 2
  holds n1 conf good
  others_hold good
  says 'Reverted*files/conf*n1: the policy' kraken rollout history

  touch mended
  kraken rollout retry
  kraken rollout status --wait
  others_hold bad
  says 'Done*files/conf' kraken rollout history
  says 'no failed change' kraken rollout retry
  says 'no rollout to resume' kraken rollout resume

  # It passes at first, and fails during the bake.
  kraken set policy/app canary='1 1h' onFailure=stop
  app bad2 'exec sleep 300'
  soon says Baking kraken rollout status
  rm mended
  soon says Stopped kraken rollout status
  soon says "failed in the rollout of policy app: the policy's check" kraken why n1
  kraken rollout undo
  converged 'n[1-3]'
  says 'Undone*Done' kraken rollout history
  says 'app*role=app*all*1 1h*stop' kraken get policy
  says 'app*role=app*0*enforce*2*files,services' kraken get profile
}

urgent_writes() {
  local before
  staged 'canary: 1 2s, onFailure: revert, maxRemoved: 1'
  before=$(revision)
  says 'nothing to change' app good 'exec sleep 300'
  kraken set m1 vars/unrelated=1 --expect "$before"

  app bad /no/such/program
  soon says 'Stopped*reverted' kraken rollout status
  says 'holds back this write*was reverted' kraken set n3 files/late/{state=PRESENT,content=late}
  not says 'h[eo]ld' kraken set n2 files/own/{state=PRESENT,content=urgent} --now --plan
  not says 'Update?conf' kraken set n2 files/own/{state=PRESENT,content=urgent} --now --plan
  says 'Create(own)' kraken set n2 files/own/{state=PRESENT,content=urgent} --now --plan
  not says 'holds back' kraken set n2 files/own/{state=PRESENT,content=urgent} --now
  kraken apply --now -f - <<<'{kind: profile, name: keys, cfg: {selector: role=app, node: {files: {key: {content: new}}}}}'
  for node in n1 n2 n3; do soon holds $node key new; done
  holds n2 own urgent
  [[ ! -e n3/$FILES/late ]]
  others_hold good
  says 'skips the stages' kraken history
  says 'Done*files/key*skips the stages*files/own' kraken rollout history
  says 'takes back revision*files/conf, services/app' kraken rollout undo --plan
  says 'takes back revision*files/conf, services/app' kraken rollout undo
  converged 'n[1-3]'
  holds n1 key new

  says 'takes resources from 3 nodes' kraken set profile/keys selector=role=typo --remove 3
  fails 'Paused*more than maxRemoved' kraken rollout status --wait
  holds n1 key new
  kraken set profile/keys selector=role=app
  kraken rollout status --wait
  kraken label n1 role=other
  converged n1
  kraken delete -k profile keys
  fails Paused kraken rollout status --wait
  says 'n?2-3? get at once what policy app has held back, although*maxRemoved' kraken delete -k policy app
  converged 'n[1-3]'
  [[ ! -e n2/$FILES/key ]]

  kraken set n1 files/list/{state=PRESENT,template='{{ nodes("role=app") | fold }}'}
  says 'on n1: files/list changes at once, through nodes()*-n?2-3?*+n3' kraken label n2 role=typo --plan
}

staged_secrets() {
  all_hold() { for node in "${@:2}"; do holds "$node" key "$1" && holds "$node" dsn "db:$1"; done; }
  printf one | kraken secret set db
  profile keys role=app 'files: {key: {secret: db}, dsn: {template: "db:{{ secret(\"db\") }}"}}'
  staged 'canary: 1 pause'
  says 'would get a new version*profile keys*on n?1-3? would change at once' kraken secret set db --plan
  printf two | kraken secret set db
  converged 'n[1-3]'
  all_hold two n1 n2 n3

  kraken set policy/app stageInputs=true
  says 'on n?1-3? would change in stages' kraken secret set db --plan
  printf three | kraken secret set db
  fails Paused kraken rollout status --wait
  all_hold three n1
  printf four | kraken secret set db
  soon all_hold four n1
  fails Paused kraken rollout status --wait
  kraken set policy/app stageInputs=false
  # A repair has to open the secret again.
  rm "n2/$FILES/key"
  soon test -e "n2/$FILES/key"
  all_hold two n2 n3
  kraken set policy/app stageInputs=true
  says 'returns to version 2' kraken rollout undo
  converged 'n[1-3]'
  all_hold two n1 n2 n3

  printf five | kraken secret set db
  fails Paused kraken rollout status --wait
  kraken rollout resume
  converged 'n[1-3]'
  all_hold five n1 n2 n3
  printf six | kraken secret set db --now
  says 'skips the stages' kraken rollout history -o json
  converged 'n[1-3]'
  all_hold six n1 n2 n3

  # Also the first version of a secret that was deleted is staged, and can be undone.
  kraken secret delete db
  printf seven | kraken secret set db
  fails Paused kraken rollout status --wait
  all_hold seven n1
  rm "n2/$FILES/key"
  soon test -e "n2/$FILES/key"
  all_hold six n2 n3
  kraken rollout undo
  converged 'n[1-3]'
  all_hold six n1 n2 n3
  kraken secret delete db
  printf eight | kraken secret set db
  soon all_hold eight n1
  kraken rollout undo
  soon all_hold six n1
}

# The nodes list those of another role.
# The canary gets two writes together, and the earlier one fails the check.
two_suspects() {
  local bad
  staged "canary: 1 2s, onFailure: revert, check: [test, '!', -e, $PWD/n1/$FILES/bad]"
  kraken rollout pause
  profile bad role=app 'files: {bad: {content: x}}'
  bad=$(revision)
  profile other role=app 'files: {other: {content: good}}'
  kraken rollout resume
  soon says "reverted after it failed on n1, which also had the change of revision $bad" kraken rollout status
  says "takes back*files/other*--revision $bad" kraken rollout undo --plan
  exits 4 'revision 1 is neither under way' kraken rollout undo --revision 1
  says 'takes back*files/bad' kraken rollout undo --revision "$bad"
  converged 'n[1-3]'
  holds n3 other good
  [[ ! -e n1/$FILES/bad ]]
}

# A label that the nodes get during a pause comes to select them, and is then mistyped.
new_selector() {
  staged 'canary: 1 pause'
  app bad 'exec sleep 300'
  soon holds n1 conf bad
  kraken label 'n[1-3]' tier=x
  soon says Paused kraken rollout status
  exits 4 'would release the changes that policy app holds back' kraken set policy/app selector=tier=y
  kraken set policy/app selector=tier=x
  kraken label 'n[2-3]' tier=typo
  fails 'Paused*waiting: *n?2-3' kraken rollout status --wait
  others_hold good
}

# All nodes are in a crash loop, and a write ends it.
repaired_crash_loop() {
  local script="grep -q bad $PWD/\${node.name}/$FILES/conf && { sleep 2; exit 1; }; exec sleep 300"
  kraken label 'n[1-3]' role=app
  profile app role=app "files: {conf: {content: bad, notify: [services/app]}}, services: {app: {command: sh, args: [-c, '$script']}}"
  soon eval "[[ \$(kraken get nodes 'n[1-3]' | grep -c BackingOff) = 3 ]]"
  kraken apply -f - <<<'{kind: policy, name: app, cfg: {selector: role=app, scope: all, canary: 1 3s, onFailure: revert}}'
  kraken set profile/app node/files/conf/content=fixed
  kraken rollout status --wait
  others_hold fixed
  kraken set profile/app node/files/conf/content=bad --now
  soon fails 'failed: *n1' kraken rollout status --wait
}

# A key is rotated with --now while another change of its profile waits.
urgent_rotation() {
  local node
  staged 'canary: 1 pause'
  kraken set profile/app node/files/key/content=old --now
  converged 'n[1-3]'
  exits 4 'made with --now*--revision' kraken rollout undo
  kraken set profile/app node/files/conf/content=next node/files/key/content=staged
  soon says Paused kraken rollout status
  exits 4 'has already written*rollout undo --revision' kraken set profile/app node/files/key/content=staged --now
  kraken label n1 rack=one
  kraken label n1 row=two --now
  kraken set profile/app node/files/key/content=rotated --now
  for node in n1 n2 n3; do soon holds $node key rotated; done
  others_hold good
  exits 4 'written with --now' kraken rollout undo
  kraken rollout resume
  soon says Done kraken rollout status
  kraken set profile/app node/files/conf/content=last
  soon says Paused kraken rollout status
  kraken set n3 files/key/owner=nosuchuser --now
  soon says 'failed: *n3' kraken rollout status
  exits 4 'the failure may come from revision*--now' kraken rollout undo
  kraken set n2 files/key/content=innocent --now
  kraken set profile/app node/vars/unread=1 --now
  soon bash -c 'kraken rollout history -o json | jq -e "map(.result) | indices(\"Failing\") == [2]"'
  soon says 'Failing*n3: *nosuchuser' kraken rollout history
  soon exits 4 'a node fails on revision' kraken rollout undo --plan
  kraken set n3 files/key/owner- --now
  soon not says Failing kraken rollout history
  kraken set n3 files/greeting/{state=PRESENT,template='x{{ vars[vars.pick] }}'} vars/pick=unread --now
  soon holds n3 greeting x1
  kraken set n3 vars/pick=typo --now
  kraken set n3 vars/other=1 --now
  soon says 'Done*vars/other*Failing*vars/pick*Done*vars/pick' kraken rollout history
}

# A policy with the default scope, on simulated machines.
disruptive_steps() {
  # shellcheck disable=SC2329 # soon calls it
  are_off() { [[ $(kraken get nodes -l role=sim -o json | jq '[.. | .dsc? | objects | select(.physState == "POWER_OFF")] | length') = "$1" ]]; }
  local second
  kraken apply -f - <<<'{kind: node, name: "s[1-6]", labels: {role: sim}, cfg: {physState: POWER_ON}}'
  converged 's[1-6]'
  kraken apply -f - <<<'{kind: policy, name: sim, cfg: {selector: role=sim, canary: 1 pause}}'
  kraken set 's[1-3]' physState=POWER_OFF
  soon says Paused kraken rollout status
  says 'policy sim may hold' kraken set 's[4-6]' physState=POWER_OFF
  second=$(curl -fsS "$URL/v1/rollouts/sim/history" | jq -e '.items | select(length == 2)[0].revision')
  soon exits 4 'would release the changes that policy sim holds back' kraken label 's[1-6]' role=typo --plan
  exits 4 'would release' kraken set policy/sim scope=all
  exits 4 'would release' kraken apply -f - <<<'{kind: policy, name: all, cfg: {selector: role=sim, scope: all}}'
  says 'this write releases' kraken delete -k policy sim --plan
  kraken rollout undo --revision "$second"
  converged 's[4-6]'
  soon says Paused kraken rollout status
  are_off 1
  kraken rollout undo
  converged 's[1-6]'
  are_off 0
  says 'Undone*Undone' kraken rollout history
  says 'nothing to change' kraken rollout undo
  soon says 'PAUSED*is Done' kraken events --type rollout

  kraken set 's[1-6]' physState=POWER_OFF
  soon says Paused kraken rollout status
  kraken rollout resume
  soon says 'resumes a rollout' kraken history
  converged 's[1-6]'
  soon says 'PAUSED*is Done*PAUSED*is Done' kraken events --type rollout
  kraken set 's[1-6]' physState=POWER_ON
  converged 's[1-6]'

  kraken set 's[1-6]' physState=POWER_OFF --now
  converged 's[1-6]'
  are_off 6
  kraken set 's[1-6]' physState=POWER_ON
  converged 's[1-6]'
  says 'pause' kraken plan -f - <<<'{kind: node, name: "s[1-6]", labels: {role: typo}, cfg: {physState: POWER_OFF}}'

  kraken set 's[1-3]' physState=POWER_OFF
  soon says Paused kraken rollout status
  kraken rollout resume
  converged 's[1-3]'
  second=$(curl -fsS "$URL/v1/rollouts/sim/history" | jq -e '.items[0].revision')
  kraken set 's[4-6]' physState=POWER_OFF
  soon says Paused kraken rollout status
  says 'wait for another rollout*pause' kraken rollout undo --revision "$second"
  kraken rollout undo --revision "$(curl -fsS "$URL/v1/rollouts/sim/history" | jq -e '.items[0].revision')"
  converged 's[1-6]'

  kraken set policy/sim scope=all canary='1 1s, 3 1s' maxInFlight=6
  says '3 waves of disruption' kraken set 's[1-6]' physState=POWER_OFF --plan
}

staged_node_lists() {
  all_hold() { for node in "${@:2}"; do holds "$node" backends "$1"; done; }
  kraken apply -f - <<<'{kind: node, name: "b[1-3]", labels: {role: db}}'
  profile gateway role=app 'files: {backends: {template: "{{ nodes(\"role=db\") | fold }}"}}'
  staged 'canary: 1 pause, stageInputs: true'
  says 'on n?1-3?: files/backends changes in stages, through nodes()' kraken label b3 role=typo --plan
  kraken label b3 role=typo
  fails Paused kraken rollout status --wait
  all_hold 'b[1-2]' n1
  rm "n2/$FILES/backends"
  soon test -e "n2/$FILES/backends"
  all_hold 'b[1-3]' n2 n3
  kraken apply -f - <<<'{kind: node, name: b4, labels: {role: db}}'
  says 'takes back*nodes/b3' kraken rollout undo
  kraken delete b4 --force
  kraken set policy/app canary='1 1s'
  kraken rollout resume
  converged 'n[1-3]'
  all_hold 'b[1-3]' n1 n2 n3

  kraken set policy/app canary='1 3s' onFailure=revert "check=[\"sh\", \"-c\", \"! grep -qx b1 $PWD/n?/$FILES/backends\"]"
  kraken delete 'b[2-3]' --force
  soon says 'Stopped*n1: reverted' kraken rollout status
  soon all_hold 'b[1-3]' n1
  all_hold 'b[1-3]' n2 n3
  exits 4 'neither adds nor deletes a node' kraken rollout undo
  kraken set policy/app check-
  kraken rollout retry
  converged 'n[1-3]'
  all_hold b1 n1 n2 n3
  kraken label b1 role=other --now
  soon all_hold '' n1 n2 n3
  says 'Done*nodes/b1*skips the stages' kraken rollout history
}

# Nodes are added while the canary of another change bakes.
growing_fleet() {
  local node
  profile gateway role=app 'files: {backends: {template: "{{ nodes(\"role=db\") | fold }}", notify: [services/proxy]}},
    services: {proxy: {command: sleep, args: ["300"]}}'
  staged 'canary: 1 25s, onFailure: revert'
  app new 'exec sleep 300'
  soon says Baking kraken rollout status
  for node in 1 2 3; do
    kraken apply -f - <<<"{kind: node, name: b$node, labels: {role: db}}"
    soon grep -q "$node" "n1/$FILES/backends"
  done
  SECONDS=0
  kraken rollout status --wait
  # The last restart has begun the bake again.
  ((SECONDS >= 20))
  others_hold new
}

# A frozen member stands in for a firewall. The policy leaves the return to the node.
self_return() {
  local member
  member=$(pgrep -f "server --exit-with-parent --config $PWD/m1/")
  staged 'canary: 1 10m, confirmWithin: 5s'
  app bad 'exec sleep 300' "new: {content: ours, path: '$PWD/\${node.name}.new'}"
  soon holds n1 conf bad
  soon test -e n1.new
  kill -STOP "$member"
  soon test ! -e n1.new
  soon holds n1 conf good
  kill -CONT "$member"
  soon says 'Stopped*returned to its previous state' kraken rollout status
  others_hold good
  kraken set profile/app node/files/key/content=new --now
  soon holds n1 key new
  holds n1 conf good
  kraken rollout undo
  kraken rollout status --wait
  holds n1 key new
}

# The node converges on a rollback before it returns from it.
self_return_from_rollback() {
  local member before
  member=$(pgrep -f "server --exit-with-parent --config $PWD/m1/")
  kraken label n1 role=app
  echo original | tee conf >other
  kraken apply -f - <<<'{kind: policy, name: app, cfg: {selector: role=app, scope: all, canary: 1 10m, confirmWithin: 5s}}'
  before=$(revision)
  kraken apply --now -f - <<<"{kind: profile, name: app, cfg: {selector: role=app, expressions: true, node: {files: {
    f: {path: $PWD/conf, content: ours}, g: {path: $PWD/other, content: ours, when: 'true'}}}}}"
  converged n1
  kraken rollout status --wait
  kraken rollback "$before" --all
  soon says Baking kraken rollout status
  kill -STOP "$member"
  soon grep ours conf
  soon grep ours other
  kill -CONT "$member"
  soon says 'Stopped*returned to its previous state' kraken rollout status
  kraken rollout retry
  soon grep original conf
  soon grep original other
}

# One operator mistypes a label while another edits the profile.
crossed_writes() {
  staged 'canary: 1 pause, maxRemoved: 1'
  app one 'exec sleep 300'
  soon holds n1 conf one
  kraken label 'n[2-3]' role=typo
  app two 'exec sleep 300'
  soon says 'takes resources from 2 nodes' kraken rollout status
  kraken rollout undo
  says two kraken get profile app -o yaml
  soon not says 'takes resources' kraken rollout status
  fails Paused kraken rollout status --wait
  kraken rollout resume
  converged 'n[1-3]'
  others_hold two
}

# A failing node also gets another operator's good write.
innocent_write() {
  staged 'canary: 1 1h'
  kraken set profile/app node/services/app/command=/no/such
  soon says Stopped kraken rollout status
  profile other role=app 'files: {other: {content: good}}'
  soon holds n1 other good
  # Time in which the leader judges the second write on its failing node.
  sleep 4
  not eval "kraken rollout history | grep 'files/other.*n1: '"
  says 'takes back*services/app' kraken rollout undo
  soon says Baking kraken rollout status
  exits 4 'would release' kraken set policy/app selector=role=typo
  not eval "kraken rollout history | grep 'files/other.*n1: '"
  exits 4 'another undo came first*--revision' kraken rollout undo
  holds n1 other good
}

# A script undoes a rollout as soon as it stops, before the leader has committed the failure.
prompt_undo() {
  staged 'canary: 1 1h'
  app bad 'until [ -e '"$PWD"'/fail ]; do sleep 0.1; done; exit 1'
  soon holds n1 conf bad
  profile other role=app 'files: {other: {content: good}}'
  soon holds n1 other good
  touch fail
  timeout 90 bash -c 'until curl -fsS "$URL/v1/rollouts" | grep -q Stopped; do :; done'
  says 'takes back*services/app' curl -fsS -X POST "$URL/v1/rollouts/app/undo"
  soon holds n1 conf good
  holds n1 other good
}

# A new service fails, and so does its correction. Good writes come in between, and last.
failed_correction() {
  staged 'canary: 1 1h'
  kraken set profile/app node/services/web/command=/no/first
  soon says Stopped kraken rollout status
  kraken set profile/app node/files/early/content=good
  soon holds n1 early good
  kraken set profile/app node/services/web/command=/no/second
  kraken set profile/app node/files/late/content=good
  soon holds n1 late good
  soon says 'Stopped*/no/second' kraken rollout status
  not eval "kraken rollout history | grep 'files/late, services'"
  says 'takes back*services/web' kraken rollout undo
  not says /no/ kraken get profile app -o yaml
  converged n1
  holds n1 early good
  holds n1 late good
}

typos() {
  local deployer
  kraken label 'n[1-3],m1' role=app
  echo '{kind: profile, name: app, cfg: {selector: role=app, node: {files: {conf: {content: good}}}}}' >app.yaml
  kraken apply -f app.yaml --set-name site
  converged 'n[1-3]'
  sed s/role=app/role=pap/ app.yaml >typo.yaml
  echo '{kind: profile, name: other}' >other.yaml
  exits 4 'profile*app would no longer select any node*m1,n?1-3?, add --remove 4' kraken apply -f typo.yaml --yes --now
  exits 4 'add --remove 4' kraken apply -f typo.yaml --remove 5
  exits 4 'add --remove 4' kraken plan -f typo.yaml
  exits 4 'app would be pruned' kraken apply -f other.yaml --set-name site --prune --yes
  exits 4 'app would leave 4 of its 4 nodes' kraken label @role=app role=pap
  exits 4 'add --remove 4' env VISUAL='sed -i s/role=app/role=pap/' kraken edit profile app --yes
  says 'remove=4*409' curl -sS -w '%{http_code}' -H 'content-type: application/yaml' --data-binary @typo.yaml "$URL/v1/apply"
  says 'takes away files/conf' kraken plan -f typo.yaml --remove 4
  others_hold good
  kraken label m1 role-
  kraken role set deployer -f - <<<'rules: [{verbs: [read, create, update, run], kinds: [node, profile]}]'
  deployer=$(kraken token create --for program --name deployer --role deployer)
  exits 4 'add --remove 3' as "$deployer" kraken apply -f typo.yaml
  as "$deployer" kraken apply -f typo.yaml --remove 3
  soon test ! -e "n3/$FILES/conf"
}

side_effects() {
  kraken label n1 role=app
  local before
  before=$(revision)
  app good 'exec sleep 300'
  converged n1
  fails 'takes away files/conf*Continue?' typed n "exec kraken rollback $before --all"
  fails 'takes away files/conf, services/app*Continue?*nothing was changed' typed n 'exec kraken label n1 role=typo'
  fails 'Continue?' typed n 'exec kraken set profile/app selector=role=typo --remove 1'
  fails 'Continue?' typed n 'exec kraken delete -k profile app'
  echo '{kind: profile, name: app, cfg: {selector: role=app}}' >app.yaml
  fails 'Continue?' typed n 'exec kraken apply -f app.yaml'
  fails 'Continue?' typed n 'exec kraken apply -f - <app.yaml'
  holds n1 conf good
  not says Continue typed n 'exec kraken label n1 rack=r1'
  says 'Continue?*1 object changed' typed y 'exec kraken label n1 role=typo'
  kraken label n1 role=app
  converged n1
  # A script is not asked, even at a terminal.
  says 'warning: node n1: this takes away files/conf*changed' typed n "exec sh -c 'kraken label n1 role=typo; true'"
  soon test ! -e "n1/$FILES/conf"

  # A node without an agent, so that no account is made here.
  kraken apply -f - <<<'{kind: node, name: away, labels: {role: login}}'
  kraken apply -f - <<<'{kind: profile, name: keys, cfg: {selector: role=login, mode: observe,
    node: {users: {ops: {authorizedKeys: [ssh-rsa AAAAold, ssh-rsa AAAAhand]}}}}}'
  says 'users/ops was only observed*exclusiveKeys' \
    profile keys role=login 'users: {ops: {groups: [sudo], authorizedKeys: [ssh-rsa AAAAold]}}, mounts: {m: {path: /a, device: tmpfs}}'
  says 'mounts/m no longer manages /a: it stays as it is' kraken set profile/keys node/mounts/m/path=/b --plan
  says 'users/ops stays in sudo' profile keys role=login 'users: {ops: {authorizedKeys: [ssh-rsa AAAAold]}}'
  kraken apply -f - <<<'{kind: policy, name: login, cfg: {selector: role=login, scope: all, canary: 1 pause}}'
  says 'revokes an SSH key in stages' profile keys role=login 'users: {ops: {authorizedKeys: []}}'
}

rollout_permissions() {
  local team
  staged 'canary: 1 pause'
  kraken role set team --verbs read,update,run --selector role=app --kinds node,policy
  team=$(kraken token create --for program --name team --role team)
  exits 4 'may not skip the stages of policy app' as "$team" kraken set n1 vars/x=1 --now
  as "$team" kraken set n1 vars/x=1
  kraken label policy/app role=app
  exits 4 'check without the verb run on all nodes' as "$team" kraken set policy/app check='["id"]'
  as "$team" kraken set n1 vars/x=2 --now

  # Two people write to one resource.
  kraken set n1 files/late/{state=PRESENT,content=one}
  as "$team" kraken set n1 files/late/mode=0600
  exits 4 'by token/team change the same resource' kraken rollout undo
}

# A service crashes on its file, and the canary has got a later write too.
crash_on_a_file() {
  staged 'canary: 1 1h, onFailure: revert'
  kraken set profile/app node/services/app/restartOn='[files/conf]' --now \
    "node/services/app/args=[\"-c\", \"until grep -qs bad $PWD/\$KRAKEN_NODE/$FILES/conf && test -e $PWD/crash; do sleep 0.2; done\"]"
  converged 'n[1-3]'
  kraken set profile/app node/files/conf/content=bad
  soon holds n1 conf bad
  profile other role=app 'files: {other: {content: good}}'
  soon holds n1 other good
  touch crash
  soon says 'n1: reverted' kraken rollout status
  profile other role=app 'files: {other: {content: better}}'
  fails 'Stopped*n1: reverted' kraken rollout status --wait
  says 'takes back*files/conf*may be the cause too' kraken rollout undo
  soon holds n1 other better
  holds n1 conf good
}

namesakes() {
  staged 'canary: 1 1h'
  # A correction with --now is not undone by whoever reacts late to the failure.
  kraken set profile/app node/services/app/command=/no/such
  soon says Stopped kraken rollout status
  kraken set profile/app node/services/app/command=/bin/sh --now
  soon says Done kraken rollout status
  exits 4 'with --now' kraken rollout undo

  # A file has the name of the service that fails.
  kraken set profile/app node/services/app/command=/no/such
  soon says Stopped kraken rollout status
  kraken set profile/app node/files/app/content=harmless
  soon holds n1 app harmless
  # Time in which the leader judges the second write on its failing node.
  sleep 4
  says 'takes back*services/app' kraken rollout undo
  says harmless kraken get profile app -o yaml
}

# A write with --now breaks all nodes, before or after a harmless one has reached its canary.
urgent_failure() {
  local urgent script="until grep -qs bad $PWD/\$KRAKEN_NODE/$FILES/motd; do sleep 0.2; done; exit 1"
  staged 'canary: 1 pause'
  kraken set profile/app "node/services/app/args=[\"-c\", \"$script\"]" node/files/motd/content=good \
    node/services/app/restartOn='[files/conf]' --now
  converged 'n[1-3]'
  kraken set profile/app node/files/conf/content=next
  soon says Paused kraken rollout status
  urgent=$(kraken set profile/app node/files/motd/content=bad --now | grep -oP '^revision \K\d+')
  soon says 'failed: *n1*has failed on n1' kraken rollout status
  soon exits 4 "revision $urgent," kraken rollout undo --plan
  says next kraken get profile app -o yaml
}

# A new service never becomes ready, and its own timeout is longer than the deadline.
hung_start() {
  staged 'canary: 1 1s, onFailure: revert, deadline: 5s'
  kraken set profile/app node/services/hung/args='["300"]' \
    node/services/hung/{command=sleep,ready/tcp=127.0.0.1:9,ready/timeoutMs=300000}
  soon says 'Stopped*n1: reverted' kraken rollout status
  kraken rollout undo
  converged 'n[1-3]'
}

broken_canary() {
  kraken set n1 services/own/{command=/no/such,state=RUN}
  soon says BackingOff kraken get nodes n1
  kraken label 'n[1-3]' role=app
  kraken apply -f - <<<'{kind: policy, name: app, cfg: {selector: role=app, scope: all, canary: 1 pause}}'
  soon says 'failures:  [3-9]' kraken why n1
  app good 'exec sleep 300'
  soon says Paused kraken rollout status
  holds n2 conf good
  [[ ! -e n1/$FILES/conf ]]
  # The write that waits has not ended its back-off.
  not says 'failures:  [12][!0-9]' kraken why n1
}

# The service of n1 is stopped and n2 only observes, so n3 alone can prove a change.
poor_canaries() {
  staged 'canary: 1 2s'
  kraken set n1 services/app/state=STOP
  kraken set n2 mode=observe
  kraken rollout status --wait
  app bad 'exit 1'
  soon says 'Stopped*n3: ' kraken rollout status
  holds n1 conf good
}

# The bad change alters nothing on n1: first as its template has no use for the variable, and then
# as n1 already has the line.
unchanged_canary() {
  kraken label 'n[1-3]' role=app
  kraken label 'n[2-3]' gpu=a100
  local conf="files: {conf: {template: 'good{% if node.labels.gpu is defined %} {{ vars.word }}{% endif %}'}}"
  local line="lines: {l: {path: '$PWD/{{ node.name }}.conf', match: ^mode, line: mode new, onLeave: RESTORE}}"
  profile app role=app "vars: {word: one}, $conf"
  converged 'n[1-3]'
  kraken apply -f - <<<"{kind: policy, name: app, cfg: {selector: role=app, scope: all, canary: 1 2s,
    check: [sh, -c, 'cd $PWD; test \$KRAKEN_NODE = n1 || ! grep -qs -e bad -e new \$KRAKEN_NODE/$FILES/conf \$KRAKEN_NODE.conf']}}"
  profile app role=app "vars: {word: bad}, $conf"
  soon says 'Stopped*n2: ' kraken rollout status
  holds n3 conf 'good one'
  kraken rollout undo
  kraken rollout status --wait

  echo 'mode new' >n1.conf
  echo 'mode old' | tee n2.conf >n3.conf
  kraken apply -f - <<<"{kind: profile, name: line, cfg: {selector: role=app, expressions: true, node: {$line}}}"
  soon says 'Stopped*n2: ' kraken rollout status
  grep old n3.conf
  kraken rollout undo
  kraken rollout status --wait

  # An exec that has nothing to do on n1, and its correction.
  for word in new newer; do
    kraken apply -f - <<<"{kind: profile, name: exec, cfg: {selector: role=app, expressions: true, node: {execs: {e: {
      check: [grep, -q, new, '$PWD/{{ node.name }}.conf'], apply: [sh, -c, 'echo $word >$PWD/{{ node.name }}.conf']}}}}}"
    soon says 'Stopped*n2: ' kraken rollout status
    sleep 4
    grep old n3.conf
  done
  kraken rollout undo
  echo 'mode old' >n2.conf
  kraken rollout status --wait

  # The pause comes again at the first node that is altered.
  kraken set policy/app canary='1 pause' check-
  kraken apply -f - <<<"{kind: profile, name: line, cfg: {selector: role=app, expressions: true, node: {$line}}}"
  soon says 'Paused*altered no canary' kraken rollout status
  kraken rollout resume
  soon grep new n2.conf
  soon says 'Paused*waiting:   n3' kraken rollout status
  sleep 2
  grep old n3.conf
  kraken rollout resume
  kraken rollout status --wait

  # The original of n1 is what it has.
  kraken delete profile/line
  soon says 'Paused*altered no canary' kraken rollout status
  kraken rollout resume
  soon grep old n2.conf
  soon says 'Paused*waiting:   n3' kraken rollout status
  kraken rollout resume
  kraken rollout status --wait

  # So it does for a correction, although only n2 has an instance so far.
  for word in new newer; do
    kraken apply -f - <<<"{kind: profile, name: when, cfg: {selector: role=app, expressions: true, node: {lines: {w: {
      when: 'node.name != \"n1\"', path: '$PWD/{{ node.name }}.conf', match: ^mode, line: mode $word}}}}}"
    soon says 'Paused*altered no canary' kraken rollout status
    kraken rollout resume
    soon grep -x "mode $word" n2.conf
    soon says 'Paused*waiting:   n3' kraken rollout status
    grep old n3.conf
  done
  kraken rollout resume
  kraken rollout status --wait
  kraken set policy/app canary='1 1s'

  # A change that alters no node gets through.
  profile app role=app "vars: {word: one, unused: 1}, $conf"
  kraken rollout status --wait
  converged 'n[1-3]'
}

# The only node that runs the service is frozen.
only_poor_canaries() {
  staged 'canary: 1 pause'
  kraken set 'n[1-3]' services/app/state=STOP --now
  kraken label m1 role=app --now
  kraken rollout status --wait
  kraken freeze m1
  kraken set profile/app node/files/conf/content=new node/services/app/env/NEW=1
  soon says Paused kraken rollout status
  holds n3 conf good
}

local_fix() {
  staged 'canary: 1 2s'
  app bad 'test -n "$FIXED" && exec sleep 300'
  soon says Stopped kraken rollout status
  kraken set n1 services/app/env/FIXED=yes
  soon says 'Stopped*n1: *after a write that other nodes do not get' kraken rollout status
  sleep 5
  others_hold good
  kraken rollout retry
  soon says 'Stopped*n2: ' kraken rollout status
  holds n3 conf good
}

# A service that crashes on its file.
reads_conf() {
  profile app role=app "files: {conf: {path: '$PWD/\${node.name}.conf', content: $1}}, services: {app: {command: sh,
    args: [-c, 'grep -q bad $PWD/\${node.name}.conf || exec sleep 300'], restartOn: [files/conf]}}"
}

fails_on_bad_conf() {
  kraken label 'n[1-3]' role=app
  reads_conf good
  converged 'n[1-3]'
  kraken apply -f - <<<'{kind: policy, name: app, cfg: {selector: role=app, scope: all, canary: 1 2s}}'
  reads_conf bad
  soon says Stopped kraken rollout status
}

stays_stopped() {
  sleep 6
  says Stopped kraken rollout status
  grep good n2.conf
  grep good n3.conf
}

idle_canary() {
  fails_on_bad_conf
  kraken set 'n[1-3]' services/app/state=STOP
  soon says 'Stopped*n1: *no longer runs what has failed' kraken rollout status
  stays_stopped
  reads_conf better
  kraken rollout status --wait
  grep better n3.conf
}

retry_of_an_idle_canary() {
  fails_on_bad_conf
  kraken set 'n[1-3]' services/app/state=STOP
  soon says 'Stopped*n1: *no longer runs what has failed' kraken rollout status
  kraken rollout retry
  stays_stopped
  kraken rollout resume
  soon grep bad n3.conf
}

# The other nodes still run the service, so one of them can try the change.
retry_beside_an_idle_canary() {
  fails_on_bad_conf
  kraken set n1 services/app/state=STOP
  soon says 'Stopped*n1: *it has converged since' kraken rollout status
  kraken rollout retry
  soon says 'Stopped*failed:*n2: ' kraken rollout status
  grep good n3.conf
}

other_setting_of_an_idle_canary() {
  fails_on_bad_conf
  kraken set profile/app node/services/app/state=STOP
  soon says 'Stopped*n1: *no longer runs what has failed' kraken rollout status
  kraken set profile/app node/files/conf/mode=0640
  stays_stopped
  kraken set profile/app node/files/conf/content=better
  kraken rollout status --wait
  grep better n3.conf
}

observing_canary() {
  fails_on_bad_conf
  kraken set 'n[1-3]' mode=observe
  soon says 'Stopped*n1: *no longer runs what has failed' kraken rollout status
  stays_stopped
}

other_setting_after_a_local_fix() {
  fails_on_bad_conf
  kraken set n1 files/conf/content=good
  soon grep good n1.conf
  kraken set profile/app node/files/conf/mode=0640
  stays_stopped
  reads_conf better
  kraken rollout status --wait
  grep better n3.conf
}

# The canary hides the bad value, so it cannot prove a new version that still has that.
partial_correction_after_a_local_fix() {
  kraken label 'n[1-3]' role=app
  reads_conf good
  converged 'n[1-3]'
  kraken apply -f - <<<'{kind: policy, name: app, cfg: {selector: role=app, scope: all, canary: 1 2s}}'
  kraken set profile/app node/files/conf/{content=bad,mode=0600}
  soon says Stopped kraken rollout status
  kraken set n1 files/conf/content=good
  soon grep good n1.conf
  kraken set profile/app node/files/conf/mode=0640
  soon says 'Stopped*failed:*n2: ' kraken rollout status
  sleep 4
  grep good n3.conf
}

# A script fixes the canary as soon as it fails, before the leader has committed the failure.
prompt_local_fix() {
  staged 'canary: 1 1h'
  app bad 'test -n "$FIXED" && exec sleep 300; until [ -e '"$PWD"'/fail ]; do sleep 0.1; done; exit 1'
  soon holds n1 conf bad
  touch fail
  timeout 90 bash -c 'until curl -fsS "$URL/v1/rollouts" | grep -q Stopped; do :; done'
  kraken set n1 services/app/env/FIXED=yes
  soon says 'Stopped*n1: *after a write that other nodes do not get' kraken rollout status
}

late_revert() {
  staged 'canary: 1 pause, onFailure: revert'
  app bad "until test -e $PWD/crash; do sleep 0.2; done; exit 1"
  soon says Paused kraken rollout status
  kraken set n1 files/key/{state=PRESENT,content=later}
  soon eval "kraken rollout history | grep 'Done.*files/key'"
  touch crash
  soon holds n1 conf good
  soon says 'reverted' kraken rollout status
  sleep 2
  holds n1 key later
}

# The mistake is in a branch of a template that the first canary does not take.
variants() {
  kraken label 'n[1-3]' role=app
  kraken label 'n[2-3]' gpu=a100
  local service="services: {app: {command: sh, args: [-c, 'grep -q bad $PWD/\${node.name}.conf || exec sleep 300'], restartOn: [files/conf]}}"
  conf() { profile app role=app "files: {conf: {path: '$PWD/\${node.name}.conf', template: 'good{% if ${2:-node.labels.gpu is defined} %} $1{% endif %}'}}, $service"; }
  conf gpu
  converged 'n[1-3]'
  kraken apply -f - <<<'{kind: policy, name: app, cfg: {selector: role=app, scope: all, canary: 1 3s}}'
  conf bad
  soon says 'Stopped*n2: ' kraken rollout status
  grep 'good gpu' n3.conf
  conf better
  kraken rollout status --wait
  grep better n3.conf

  # The nodes of the branch are away while the other passes all stages.
  kraken freeze 'n[2-3]'
  conf bad
  kraken rollout status --wait
  kraken thaw 'n[2-3]'
  soon says 'Stopped*n2: ' kraken rollout status
  grep better n3.conf
  conf best
  kraken rollout status --wait

  # The name tells the canary from the others.
  conf bad 'node.name != "n1"'
  soon says 'Stopped*n2: ' kraken rollout status
  grep best n3.conf
  conf best
  kraken rollout status --wait
  # computed WORD: only n2 and n3 get it, and it breaks their service if it is bad.
  computed() {
    profile app role=app "files: {conf: {path: '$PWD/\${node.name}.conf', content: $1, when: 'node.name[-1] | int > 1'}}, $service"
  }
  computed best
  kraken rollout status --wait
  computed bad
  soon says 'Stopped*n2: ' kraken rollout status
  grep best n3.conf
  conf best
  kraken rollout status --wait

  kraken apply -f - <<END
{kind: node, name: n1, labels: {role: app}, cfg: {services: {own: {state: RUN, command: sleep, args: ['300']}}}}
---
{kind: node, name: n2, labels: {role: app, gpu: a100}, cfg: {services: {own: {state: RUN, command: /no/such, args: ['300']}}}}
---
{kind: node, name: n3, labels: {role: app, gpu: a100}, cfg: {services: {own: {state: RUN, command: /no/such, args: ['300']}}}}
END
  soon says 'Stopped*waiting:   n3' kraken rollout status
}

paused_removal() {
  staged 'canary: 1 1s, maxRemoved: 1'
  kraken rollout pause
  kraken set profile/app selector=role=typo --remove 3
  kraken rollout resume
  fails 'more than maxRemoved' kraken rollout status --wait
  holds n1 conf good
  kraken rollout resume
  soon test ! -e "n3/$FILES/conf"
}

lost_removal() {
  kraken label n1 role=app
  profile app role=app 'files: {old: {content: a}}'
  converged n1
  kraken freeze n1
  profile app role=app 'files: {old: {state: ABSENT}}'
  says 'n1: files/old is not yet as declared' kraken set profile/app node- --plan
  says 'n1: files/old is not yet as declared' kraken set profile/app node-
  profile app role=app 'files: {old: {state: ABSENT}}'
  kraken thaw n1
  converged n1
  not says 'not yet as declared' kraken set profile/app node-
}

# A stopped change is hidden for a while, and then gets another profile.
ways_back() {
  local hotfix
  staged 'canary: 1 2s'
  kraken set profile/app node/files/conf/{content=bad,check='["grep", "-qv", "bad", "${file}"]'}
  soon says Stopped kraken rollout status
  hotfix=$(kraken apply --now -f - <<<'{kind: profile, name: hot, cfg: {selector: role=app, priority: 9,
    node: {files: {conf: {content: hot, check: [cat, "${file}"]}}}}}' | grep -oP '^revision \K\d+')
  converged 'n[1-3]'
  kraken rollout undo --revision "$hotfix"
  soon says 'Stopped*waiting:   n?*3' kraken rollout status
  sleep 3
  not says BackingOff kraken get nodes 'n[2-3]'
}

renamed_profile() {
  staged 'canary: 1 pause'
  kraken label profile/app kraken.set=site
  kraken set profile/app node/files/conf/content=bad
  soon says Paused kraken rollout status
  kraken get profile app -o json | jq '(.items[0] // .) | {kind, name: "web", cfg}' >site.json
  kraken apply -f site.json --set-name site --prune --yes
  kraken apply -f - <<<'{kind: node, name: new, labels: {role: app}}'
  says 'skipped: *new' kraken rollout status
  others_hold good
}

# One write changes a file and has it restart the service for the first time.
reverted_link() {
  local conf="path: '$PWD/\${node.name}.conf'"
  local app="services: {app: {command: sh, args: [-c, 'cp $PWD/\${node.name}.conf $PWD/\${node.name}.read; exec sleep 300'], after: [files/conf]}}"
  kraken label n1 role=app
  profile app role=app "files: {conf: {$conf, content: good}}, $app"
  converged n1
  kraken apply -f - <<<'{kind: policy, name: app, cfg: {selector: role=app, scope: all, canary: 1 1s}}'
  profile app role=app "files: {conf: {$conf, content: bad, notify: [services/app]}}, $app"
  soon grep bad n1.read
  kraken rollout undo
  soon grep good n1.read
  converged n1
}

# Only n3 runs the module, so only it can prove a release.
stopped_modules() {
  local version
  kraken label 'n[1-3]' role=app
  kraken module new door --lang python
  kraken module add door
  kraken set 'n[1-2]' modules/door/state=STOP
  converged 'n[1-3]'
  has() { kraken get nodes "$1" -o json | jq -r '.. | .dsc?.modules.door.program // empty' | grep "^$2@"; }
  for version in 2.0.0:disruptive 3.0.0:disruptive 4.0.0:all; do
    kraken apply -f - <<<"{kind: policy, name: app, cfg: {selector: role=app, scope: ${version#*:}, canary: 1 pause}}"
    sed -i "s/^version: .*/version: ${version%:*}/" door/module.yaml
    kraken module add door
    soon says Paused kraken rollout status
    has n3 "${version%:*}"
    not has n1 "${version%:*}"
    kraken rollout resume
    converged 'n[1-3]'
  done
}
