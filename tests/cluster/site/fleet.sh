#!/usr/bin/env bash
# Scenarios for a test cluster, run in its folder: fleet.sh SCENARIO
# shellcheck disable=SC2016 source-path=SCRIPTDIR
source "$(dirname "$0")/checks.sh"

trap '(($? == 0)) || kraken why n1 --request-timeout 5s' EXIT
FILES=data/modules/file/files
# holds NODE FILE CONTENT
holds() { diff <(echo "$(<"$1/$FILES/$2")") - <<<"$3"; }
revision() { curl -fsS "$URL/v1/nodes" | jq -e .revision; }
is_running() { [[ -s $1 ]] && grep -qs '^State:.[RSD]' "/proc/$(<"$1")/status"; }
# as TOKEN COMMAND..
as() { KRAKEN_TOKEN=$1 KRAKEN_CA=$CURL_CA_BUNDLE KRAKEN_SERVER=${URL/http:/https:} "${@:2}"; }

profiles() {
  kraken label 'n[1-2]' role=compute
  kraken label n2 gpu=yes
  echo mine >"n1/$FILES/old"
  profile base role=compute 'vars: {ntp: one}, files: {ntp: {template: "{{ vars.ntp }}"}, old: {content: x}},
    services: {idle: {command: sh, args: [-c, "echo $$ >'"$PWD"'/${node.name}.pid; exec sleep 600"]}}'
  profile gpu gpu=yes 'vars: {ntp: two}' 10
  converged 'n[1-3]'
  holds n1 ntp one
  holds n2 ntp two
  [[ ! -e n3/$FILES/ntp ]]
  says '/vars/ntp*two*profile/gpu' kraken describe n2
  fails '/vars/ntp*base and other' profile other role=compute 'vars: {ntp: three}'
  profile other other=yes 'vars: {ntp: three}'
  says 'base and other*422' curl -sS -w '%{http_code}' "$URL/v1/nodes?note=registered+when+it+first+attached" \
    -H 'content-type: application/json' -d '{"name": "n9", "labels": {"role": "compute", "other": "yes"}}'

  kraken get nodes n2 -o yaml >n2.yaml
  says 'nothing to change' kraken apply -f n2.yaml
  curl -fsS "$URL/v1/nodes/n2?view=effective" |
    jq -e '.cfg.vars == null and .state.vars.ntp == "two" and .origins["/vars/ntp"] == "profile/gpu"'

  local before
  before=$(revision)
  kraken set n2 vars/ntp=own
  kraken set profile/base node/vars/ntp=four
  converged 'n[1-2]'
  holds n1 ntp four
  holds n2 ntp own
  kraken rollback "$before" --all
  kraken label n3 role=compute
  converged 'n[1-3]'
  holds n2 ntp two
  holds n3 ntp one

  soon is_running n1.pid
  kraken freeze n3
  kraken delete -k profile base
  converged 'n[1-2]'
  not is_running n1.pid
  [[ ! -e n1/$FILES/ntp && -e n1/$FILES/old && -e n3/$FILES/ntp ]]
  kraken thaw n3
  soon test ! -e "n3/$FILES/ntp"
}

files() {
  mkdir -p 'site/tree/sub dir' site/.git empty
  head -c 1500000 /dev/urandom >site/tree/blob
  echo 'not: a manifest' | tee 'site/tree/sub dir/data.yaml' >site/.git/hidden.yaml
  install /dev/null site/tree/tool
  printf 'one\n{{ nodes("role=web") | fold }}\n' >site/peers.j2
  cat >site/web.yaml <<'END'
kind: profile
name: web
cfg:
  selector: role=web
  node:
    vars: { text: "{{ 1 + 1 }}" }
    files:
      tree: { source: tree }
      peers: { templateFile: peers.j2, check: [grep, -q, one, "${file}"] }
      literal: { template: "{% block a %}{{ vars.text }}{% endblock %} {{ node.labels.role }}" }
      password: { template: 'is {{ secret("db") }}' }
      spool: { directory: true, mode: "1777" }
      current: { link: peers }
END
  printf hush | kraken secret set db
  kraken label 'n[1-2]' role=web
  kraken validate site
  exits 5 '+is (secret db)' kraken plan -f site --exit-code
  kraken apply -f site --set-name lab
  converged 'n[1-2]'
  diff -r site/tree "n1/$FILES/tree"
  [[ -x n1/$FILES/tree/tool && -k n1/$FILES/spool && -L n1/$FILES/current ]]
  holds n1 literal '{{ 1 + 1 }} web'
  holds n1 password 'is hush'
  says 600 stat -c %a "n1/$FILES/password"
  says 'is (secret db)' kraken render n1 files/password
  says 'nothing to change' kraken apply -f site --set-name lab --prune
  kraken plan -f site --set-name lab --prune --exit-code

  kraken label n3 role=web
  printf quiet | kraken secret set db
  soon holds n1 current $'one\nn[1-3]'

  sed -i s/one/two/ site/peers.j2
  rm site/tree/blob
  says '-one*+two' kraken plan -f site
  kraken apply -f site --set-name lab
  soon says grep kraken why n1
  soon test ! -e "n1/$FILES/tree/blob"
  echo 'one {{ vars.missing }}' >site/peers.j2
  kraken apply -f site --set-name lab
  soon says 'peers.j2*line 1*undefined' kraken why n1
  holds n1 peers $'one\nn[1-3]'
  PATIENCE=150 soon holds n1 password 'is quiet'

  fails 'no manifest' kraken apply -f empty --set-name lab --prune --yes
  touch empty/lost.yaml
  fails 'lost.yaml is empty' kraken apply -f empty --set-name lab --prune --yes
  echo '{kind: profile, name: spare, cfg: {node: {vars: {a: b}}}}' >spare.yaml
  fails 'prune profile/web*--yes' kraken apply -f spare.yaml --set-name lab --prune --remove 3
  kraken apply -f site -f spare.yaml --set-name lab --prune
  curl -fsS -H 'content-type: application/yaml' --data-binary @spare.yaml "$URL/v1/apply?set=lab&prune=true&remove=3"
  converged 'n[1-3]'
  [[ -z $(ls "n1/$FILES") ]]
  kraken delete -f spare.yaml
  [[ -z $(kraken get profile -o name) ]]
  tree_settings
  large_site
}

tree_settings() {
  local name
  mkdir -p conf/tree/sub
  echo good | tee conf/tree/{sub/a,.a.swp,a~,'#a#','.#a'}
  cat >conf/conf.yaml <<END
{kind: profile, name: conf, cfg: {selector: conf=yes, node: {
  services: {app: {command: sh, args: [-c, 'cp $PWD/n1/$FILES/tree/sub/a $PWD/loaded; exec sleep 600']}},
  files: {tree: {source: tree, check: [grep, -q, good, '\${file}'], notify: [services/app], onLeave: KEEP}}}}}
END
  for name in .a.swp a~ '#a#' '.#a'; do says "tree/$name looks like" kraken validate conf; done
  kraken label n1 conf=yes
  says 'a~ looks like' kraken apply -f conf
  converged n1
  holds n1 tree/a~ good
  echo bad >conf/tree/sub/a
  kraken apply -f conf
  soon says grep kraken why n1
  holds n1 tree/sub/a good
  echo 'good again' >conf/tree/sub/a
  kraken apply -f conf
  soon grep again loaded
  kraken delete -f conf
  converged n1
  holds n1 tree/sub/a 'good again'
}

large_site() {
  local name
  for name in a b; do
    mkdir -p "large/$name"
    head -c 3200000 /dev/urandom >"large/$name/blob"
    echo "{kind: profile, name: $name, cfg: {selector: a=b, node: {files: {$name: {source: blob}}}}}" >"large/$name/p.yaml"
  done
  [[ $(kraken validate large 2>&1) = '2 objects are valid' ]]
  kraken apply -f large --parts
  [[ -z $(ls m1/data/blobs 2>/dev/null) ]]
  kraken apply -f large --set-name large
}

existing_files() {
  local files=n1/$FILES inode
  kraken label n1 role=old
  echo mine | tee "$files"/{shadow,hosts,cleared}
  inode=$(stat -c %i "$files/shadow")
  profile old role=old 'files: {shadow: {mode: "0640"}, log: {mode: "0600"}, flag: {mode: "0644"},
    cleared: {content: ""}, hosts: {content: ours}, made: {content: ours}, passed: {content: ours}}'
  converged n1
  holds n1 shadow mine
  [[ $(stat -c '%i %a' "$files/shadow") = "$inode 640" && -f $files/log && ! -s $files/cleared ]]
  echo written >>"$files/log"
  chmod 666 "$files/log"
  soon says 600 stat -c %a "$files/log"

  kraken set profile/old node/files/{hosts/path=hosts2,made/path=made2,log/path=log2} \
    node/files/{passed/path=passed2,heir/path=passed}
  converged n1
  [[ -e $files/hosts && ! -e $files/made ]]
  holds n1 log written
  holds n1 passed ours

  echo mine >"$files/lent"
  kraken set profile/old node/files/{lent,given}/content=ours node/files/{lent/onLeave=RESTORE,given/onLeave=KEEP}
  converged n1
  kraken set profile/old node/files/{lent/path=lent2,given/path=given2}
  converged n1
  says 'mine?oursoursours' cat "$files"/{lent,lent2,given,given2}

  ln -s shadow "$files/link"
  kraken set profile/old node/files/link/mode=0600
  soon says 'target of the link' kraken why n1
  echo written >"$files/log2"
  kraken delete -k profile old
  converged n1
  [[ -L $files/link && ! -e $files/flag ]]
  holds n1 shadow mine
  holds n1 log2 written
}

costly_templates() {
  local node
  kraken label m1,n1 role=any
  profile good role=any "files: {big: {content: kept}, $(seq -f 'f%g: {template: "{{ node.name }}"},' 50)}"
  converged m1,n1
  # It overflows the stack of the compiler.
  echo "{kind: node, name: n1, cfg: {files/deep/template: '{{ a$(printf '|e%.0s' {1..400000}) }}'}}" >deep.yaml
  says 'nested too deeply' curl -sS -H 'content-type: application/yaml' --data-binary @deep.yaml "$URL/v1/apply"
  profile bad role=any "files: {big: {template: '{% set s = namespace(all=[]) %}{% for i in range(10000) %}
    {% set s.all = [s.all, \"c[1-10000]\" | expand] %}{% endfor %}'}}" 10
  for node in m1 n1; do soon says 'too much memory' kraken why "$node"; done
  fails 'too much memory' kraken render n1 files/big
  kraken set profile/good 'node/files/f1/template={{ 6 * 7 }}'
  soon holds n1 f1 42
  holds n1 big kept
  kraken delete -k profile bad
  converged m1,n1
}

order() {
  kraken label n1 role=big
  fails cycle profile big role=big 'files: {a: {after: [files/b]}, b: {after: [files/a]}}'
  profile big role=big "execs: {gate: {apply: [sh, -c, 'until test -e $PWD/open; do sleep 0.2; done']},
      next: {apply: [cp, $PWD/open, $PWD/next], after: [files/late]}},
    services: {last: {command: sh, args: [-c, 'touch $PWD/last; exec sleep 600'], after: [execs/next]}},
    files: {late: {content: x, after: [execs/gate]}, broken: {path: /dev/null/x},
      $(seq -f 'f%g: {content: x, mode: "0640"},' 1500)}"
  soon says 1500 sh -c "ls n1/$FILES | grep -c ^f"
  [[ ! -e n1/$FILES/late && ! -e last ]]
  touch open
  soon ls "n1/$FILES/late" next last
  soon says broken kraken why n1
  kraken set profile/big node/files/broken/path=mended
  converged n1
  echo drift >"n1/$FILES/f777"
  soon holds n1 f777 x
}

remote() {
  local before url client
  kraken set n1 services/talk/state=RUN services/talk/command=sh \
    'services/talk/args=["-c", "echo first; until test -e '"$PWD"'/more; do sleep 0.2; done; echo second; exec sleep 600"]'
  kraken apply -f - <<<'{kind: node, name: n9}'
  converged 'n[1-3]'
  before=$(revision)
  for url in ${KRAKEN_SERVER//,/ }; do
    says 'n?1-3? (6)*same' kraken --server "$url" run 'm[1-3],n[1-3]' -- "echo >>$PWD/count; echo same"
  done
  [[ $(wc -l <count) = 18 ]]
  says 'a b; $HOME' kraken run n1 -- echo 'a b;' '$HOME'
  fails 'n1: exited with status 3' kraken run n1 -- 'exit 3'
  fails 'n9: *unreachable' kraken run n1,n9 -- true
  fails 'n1: *time' kraken run n1 --timeout 1s -- sleep 600
  says 'was dropped' sh -c 'kraken run n1 -- seq 1000000 >/dev/null'
  [[ $(kraken run n1 -- printf 'a\033[2J') != *$'\033'* ]]
  kraken run 'n[1-3]' --fanout 1 -- "mkdir $PWD/lock && sleep 0.3 && rmdir $PWD/lock"

  kraken run n2 --timeout 10m -- "sleep 600 & echo \$! >$PWD/run.pid; wait" &>run.log &
  client=$!
  soon is_running run.pid
  kill -INT "$client"
  not wait "$client"
  soon not is_running run.pid

  timeout 200 kraken logs n1 talk -f &>talk.log &
  client=$!
  soon grep first talk.log
  touch more
  soon grep second talk.log
  kill "$client"
  [[ $(kraken logs n1 talk -n 1) = second ]]
  { seq -f %0100g 12000; printf unterminated; } | tee long.log >>n1/data/modules/service/talk/out.log
  kraken logs n1 talk -n 10000 | cmp - <(tail -n 10000 long.log; echo)
  [[ $(revision) = "$before" ]]

  kraken run n3 -- "sleep 600 >/dev/null 2>&1 & echo \$! >$PWD/daemon.pid"
  kraken run n3 --timeout 10m -- "trap '' TERM; echo \$PPID >$PWD/agent.pid
    sleep 600 & echo \$! >$PWD/orphan.pid; wait" &>run.log &
  client=$!
  soon is_running orphan.pid
  kraken run n3 -- true
  kill -KILL "$(<agent.pid)"
  soon not is_running orphan.pid
  not wait "$client"
  is_running daemon.pid
  kill "$(<daemon.pid)"
}

names() {
  kraken apply -f - <<'END'
kind: module
name: users
extensions: [{ name: users, kind: node, paths: [{ path: /users/*/shell, type: int }] }]
END
  kraken set n1 users/kraken-test/shell=7 files/a/state=PRESENT 'files/a/template={{ 6 * 7 }}'
  converged n1
  holds n1 a 42
  fails authorizedKeys kraken set n1 users/kraken-test/authorizedKeys=key
  profile unused role=none 'packages: {jq: {}}'
}

permissions() {
  local deployer operator
  kraken label n1 team=web
  printf hush | kraken secret set db
  kraken role set deployer -f - <<'END'
rules:
  - { verbs: [read, update, run], kinds: [node], selector: team=web }
  - { verbs: [read, create, update], kinds: [profile] }
END
  deployer=$(kraken token create --for program --name deployer --role deployer)
  operator=$(kraken token create --for program --name operator --role operator)
  profile db role=db 'files: {password: {secret: db}}'

  as "$deployer" profile web team=web 'files: {a: {content: mine}}'
  soon holds n1 a mine
  exits 4 'all nodes that it can select' as "$deployer" profile wide later=yes 'files: {a: {content: x}}'
  exits 4 'secret db' as "$deployer" profile web team=web "files: {a: {template: \"{{ secret('db') }}\"}}"
  exits 4 'secret db' as "$deployer" kraken label n1 role=db
  exits 4 run as "$operator" kraken label n2 team=web
  as "$operator" kraken label n2 rack=r2

  hook() { kraken apply -f - <<<"{kind: extension, name: hook, paths: [{path: /hook, type: text, seenBy: nobody, $1}]}"; }
  hook 'code: true, doc: Ours.'
  exits 4 run as "$operator" kraken set n2 hook=true
  says '/hook no longer needs the verb run' hook 'doc: Reworded.'
  as "$operator" kraken set n2 hook=true

  echo private >"n2/$FILES/kept"
  kraken set n2 mode=observe files/kept/{state=PRESENT,content=x}
  says -private kraken drift n2
  soon says 'content differs*may not run' as "$operator" kraken drift n2
  exits 4 run as "$operator" kraken set n2 files/kept/state=ABSENT --plan
  kraken role set planner --verbs read,plan
  says 'estimate: you may not run' as "$(kraken token create --for program --name planner --role planner)" \
    kraken set n2 files/kept/state=ABSENT --plan
  [[ $(as "$operator" kraken drift n2) != *private* ]]
  exits 4 run as "$operator" kraken set n2 mode=enforce
  exits 4 run as "$operator" kraken resource saved n2 files/kept

  says allowed as "$deployer" kraken run n1 -- echo allowed
  not as "$deployer" kraken run n2 -- touch "$PWD/ran"
  exits 4 run as "$operator" kraken run n1 -- touch "$PWD/ran"
  exits 4 run as "$operator" kraken logs n1 sshd
  [[ ! -e ran ]]
  soon says 'token/deployer*allowed' kraken audit
}

indirect_permissions() {
  local tenant log command
  kraken label n1 team=web rack=$'r1\nmore'
  kraken label m1 role=head
  kraken role set web --verbs read,update,run --selector team=web
  tenant=$(kraken token create --for program --name web --role web)
  profile head role=head "files: {trusted: {template: \"{{ nodes('trusted=yes') | fold }}\"},
    racks: {template: \"{% for it in nodes('team=web') %}{{ it.labels.rack }}{% endfor %}\"}}"
  soon holds m1 racks 'r1\nmore'
  exits 4 'hidden node*nodes()' as "$tenant" kraken label n1 rack=r2
  exits 4 'hidden node*nodes()' as "$tenant" kraken label n1 trusted=yes
  as "$tenant" kraken label n1 note=unread

  kraken set n1 services/talk/{state=RUN,command=sh,'args=["-c", "echo first; exec sleep 600"]'}
  converged n1
  as "$tenant" timeout 100 kraken logs n1 talk -f &>talk.log &
  log=$!
  as "$tenant" kraken run n1 --timeout 100s -- "echo \$\$ >$PWD/run.pid; exec sleep 600" &>run.log &
  command=$!
  soon grep first talk.log
  soon is_running run.pid
  kraken label n1 team=db
  not wait "$log"
  not wait "$command"
  grep 'permission has ended' talk.log
  grep 'permission has ended' run.log
  soon not is_running run.pid
}

print_secret() {
  local print="cat $PWD/n1/$FILES/conf; exit 1"
  printf hunter2-hunter2 | kraken secret set db
  kraken label n1 role=db
  profile db role=db "files: {conf: {template: \"password={{ secret('db') }}\",
      check: [grep, -qv, rejected, '\${file}']}},
    services: {db: {command: sh, args: [-c, 'echo; $print'], ready: {exec: ['false']}}},
    execs: {setup: {apply: [sh, -c, '$print']}}"
}

secret_is_masked() {
  soon says 'execs/setup/output*password=(secret)' kraken describe n1
  soon says 'last line: password=(secret)' kraken events n1
  { kraken why n1; kraken get nodes n1 -o json; kraken events --limit 1000; } >shown
  not grep -r hunter2 shown m1 n1/data/{masks,modules/exec}
}

previous_secret_is_masked() {
  profile later role=db "execs: {later: {apply: [sh, -c, 'cat $PWD/n1/$FILES/conf; exit 1']}}"
  soon says 'password=(secret)' sh -c 'kraken describe n1 | grep execs/later/output'
  secret_is_masked
}

version() { profile app role=app "files: {conf: {content: $1}}, services: {app: {command: $2, args: ['600']}}"; }

rollout_stops() {
  kraken label 'n[1-3]' role=app
  version good sleep
  converged 'n[1-3]'
  kraken apply -f - <<<'{kind: policy, name: app, cfg: {selector: role=app, scope: all, canary: 1 pause}}'
  version bad /no/such/program
  fails 'Stopped*n?2-3?*n1: ' kraken rollout status --wait
  soon holds n1 conf bad
  says 'policy app' kraken why n2
}

rollout_holds() {
  rm "n2/$FILES/conf"
  soon holds n2 conf good
}

keeps_drift() { echo drift >"$1/$FILES/conf" && sleep 7 && holds "$1" conf drift; }

rollout_goes_on() {
  soon says Stopped kraken rollout status
  holds n3 conf good
  kraken rollout undo
  converged 'n[1-3]'
  holds n1 conf good
  soon says Done kraken rollout status
  version better sleep
  fails Paused kraken rollout status --wait
  holds n1 conf better
  holds n2 conf good
  kraken rollout resume
  converged 'n[1-3]'
  holds n3 conf better

  kraken set policy/app "windows=$(LC_ALL=C date -ud '3 days' +%a) 02:00-03:00 UTC"
  kraken set n3 files/conf/content=own
  says Scheduled kraken rollout status
  holds n3 conf better
  kraken set n3 mode=observe
  soon keeps_drift n3
  kraken set n3 mode-
  kraken delete -k policy app
  soon holds n3 conf own
}

source "$(dirname "$0")/resources.sh"
# A second interface does not change the address of a node.
interfaces() {
  kraken set n1 ipv4/ifaces/mgmt/{eth/mac=52:54:00:00:01:01,ip/ip=10.1.0.1} ipv4/ifaces/ib0/ip/ip=10.3.0.1
  kraken label n1 role=host
  profile hosts role=host "files: {h: {path: $PWD/hosts,
    template: \"{% for h in nodes('role=host') %}{{ h.address }} {{ h.interfaces.ib0 }}{% endfor %}\"}}"
  soon says '10.1.0.1 10.3.0.1' cat hosts
  profile hosts role=host "files: {h: {path: $PWD/hosts,
    template: \"{% for h in nodes('role=host') %}{{ h.hardware.cpus }} {{ h.hardware.memoryMiB }}{% endfor %}\"}}"
  soon says "$(getconf _NPROCESSORS_ONLN) $(awk '/^MemTotal/ { print int($2 / 1024) }' /proc/meminfo)" cat hosts
  says 'a and b both have the mount point /s' kraken set n1 boot/disks/{a,b}/mount=/s --plan
}

unchecked_files() {
  kraken set n1 files/motd/{state=PRESENT,content=x}
  converged n1
  kraken set n1 modules/file/state=STOP
  says 'n1: the module file is not running' converged n1
  rm "n1/$FILES/motd"
  exits 5 'files/?: unknown: the module file is not running' kraken drift n1 --exit-code
  kraken set n1 modules/file/state=RUN
  soon holds n1 motd x
  soon says 'no drift on 1 node' kraken drift n1 --exit-code
  [[ $(converged n1 2>&1) != *'not running'* ]]
}

looks() { kraken events n1 --type stepDone | grep -c service/Look || true; }

stopped_service_module() {
  kraken set n1 files/f/{state=PRESENT,content=old,'notify=[services/s]'} services/s/{state=RUN,command=sleep,'args=["600"]'}
  converged n1
  kraken set n1 modules/service/state=STOP
  converged n1
  looks >earlier
}

restarted_with_stopped_module() {
  kraken set n1 files/f/content=new
  soon holds n1 f new
  soon says 'module service' kraken why n1
  exits 3 'n1: ' kraken wait n1 --timeout 3s
  soon says 'kraken_objects_failing 1' kraken_metrics
  [[ $(looks) = "$(<earlier)" ]]
  kraken set n1 modules/service/state=RUN
  converged n1
}

failed_module() {
  cp -R "$ROOT/examples/rules" .
  cp "$ROOT/modules/sdk/python/kraken_module.py" rules
  sed -i "s|^module.run()|if not __import__('os').path.exists('$PWD/broken'):\n    module.run()|
    s|^    def observe.*|&\n        if __import__('os').path.exists('$PWD/broken'): __import__('os')._exit(1)\n        if __import__('os').path.exists('$PWD/slow'): __import__('time').sleep(2); __import__('os')._exit(1)\n        while __import__('os').path.exists('$PWD/hang'): open('$PWD/hanging', 'w'); __import__('time').sleep(0.1)|" rules/main.py
  kraken module add rules
  kraken set n1 rules/a/{state=PRESENT,text=x}
  converged n1
  # Its poll hangs, and nothing has timed out yet.
  touch hang
  soon test -e hanging
  soon exits 3 'module rules has not completed a recent poll' kraken wait n1 --timeout 1s
  kraken wait n1 --for attached --timeout 5s
  rm hang
  converged n1
  # It starts each time, but ends before it has answered a poll.
  touch slow
  soon says 'rules, which has failed' kraken why n1
  exits 3 'rules, which has failed' kraken wait n1 --timeout 3s
  mv slow broken
  soon says 'rules, which has failed' kraken why n1
  exits 3 'rules, which has failed' kraken wait n1 --timeout 1s
  soon says 'kraken_objects_failing 1' kraken_metrics
  rm broken
  PATIENCE=150 converged n1
}

# A module program keeps its values over two failed polls.
failed_poll() {
  kraken module new room --lang python
  echo 20 >sensor
  sed -i "s|default: sensor|default: $PWD/sensor|" room/module.yaml
  kraken module add room
  kraken set n1 room=WARM
  converged n1
  rm sensor
  soon says FileNotFoundError kraken get nodes n1 -o json
  exits 3 '' kraken wait n1 --timeout 1s
  echo 20 >sensor
  converged n1
}

wait_for_relabelled_nodes() {
  local waiting
  kraken label n1 role=web
  exits 3 'only 0 of 1' bash -o pipefail -c \
    'kraken wait -l role=web --for deleted --timeout 8s 2>&1 | tee waited' &
  waiting=$!
  soon grep '0 of 1' waited
  kraken label n1 role=other
  wait $waiting
  says 'no node matches' kraken wait -l role=typo --for deleted
}

rollback_of_unknown_nodes() {
  local before
  before=$(revision)
  kraken label n1 role=web
  fails 'node n9' kraken rollback "$before" n9
  says 'there is no node n9*1 object changed' kraken rollback "$before" n1,n9
}

failed_module_of_a_path() {
  kraken module new room --lang python
  sed -i "s|^module = Module()|if __import__('os').path.exists('$PWD/broken'): raise SystemExit(1)\n&|
    \$i __import__('threading').Thread(target=lambda: [open('$PWD/die').read(), __import__('os')._exit(1)], daemon=True).start()" room/main.py
  sed -i 's|^  limits:.*|  on: room=1|' room/module.yaml
  mkfifo die
  echo 15 >sensor
  kraken module add room
  kraken label n1 room=1
  kraken set n1 modules/room/config/{sensor="$PWD/sensor",heater="$PWD/heater"} room=COLD
  converged n1
  touch broken
  : >die
  soon says 'modules/room/error' kraken describe n1
  exits 3 'room, which has failed' kraken wait n1 --timeout 1s
  soon says 'modules/room/state*ERROR' kraken describe n1
  soon says 'room, which has failed' kraken why n1
  exits 3 'room, which has failed' kraken wait n1 --timeout 1s
}

source "$(dirname "$0")/edits.sh"
source "$(dirname "$0")/expressions.sh"
source "$(dirname "$0")/imports.sh"
source "$(dirname "$0")/private.sh"
source "$(dirname "$0")/records.sh"
source "$(dirname "$0")/rollouts.sh"
source "$(dirname "$0")/sources.sh"
"$@"
