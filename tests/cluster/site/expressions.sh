# shellcheck shell=bash disable=SC2016
# Scenarios of fleet.sh with variables, expressions and Ansible's dialect.

# evaluated HEAD PATHS [OPTION..]: applies the profile web for role=web.
evaluated() {
  kraken apply "${@:3}" -f - <<<"{kind: profile, name: web, cfg: {selector: role=web, $1, node: {$2}}}"
}

# sites LIST: a file for each site that is not off, and a service that follows them.
sites() {
  echo "vars: {sites: [$1]}, files: {site: {forEach: vars.sites, when: 'item.off is not defined',
    path: '{{ item.name }}.conf', template: '{{ item.port }} {{ node.name }}'}},
    services: {web: {command: sh, restartOn: [files/site],
      args: [-c, 'echo >>$PWD/{{ node.name }}.starts; exec sleep 600']}}"
}

resumes_until() { kraken rollout resume || true; "$@"; }

# n2 gets a rollback together with later writes.
late_rollback_of_instances() {
  local before node
  other() {
    kraken apply -f - <<<"{kind: profile, name: other, cfg: {selector: role=web, expressions: true,
      node: {files: {g: {path: '$PWD/{{ node.name }}.other', content: $1}}}}}"
  }
  kraken label 'n[1-2]' role=web
  echo a=0 | tee n1.conf >n2.conf
  kraken apply -f - <<<"{kind: policy, name: web, cfg: {selector: role=web, scope: all, canary: 1 pause}}"
  before=$(revision)
  evaluated 'expressions: true' "lines: {a: {path: '$PWD/{{ node.name }}.conf', match: ^a=, line: a=bad}}" --now
  converged 'n[1-2]'
  kraken rollback "$before" --all
  soon grep a=0 n1.conf
  other one
  other two
  grep a=bad n2.conf
  soon resumes_until grep two n2.other
  for node in n1 n2; do soon grep a=0 $node.conf; done
}

# n2 gets a rollback together with the correction of the same list.
overtaken_rollback_of_instances() {
  local before
  keys() {
    evaluated 'expressions: true' "vars: {keys: [$1]}, lines: {key: {forEach: vars.keys,
      path: '$PWD/{{ node.name }}.conf', match: '^{{ item }}=', line: '{{ item }}=1'}}" "${@:2}"
  }
  kraken label 'n[1-2]' role=web
  echo b=0 | tee n1.conf >n2.conf
  keys a
  converged 'n[1-2]'
  before=$(revision)
  keys a,b
  converged 'n[1-2]'
  kraken freeze n2
  kraken rollback "$before" --all
  soon grep b=0 n1.conf
  says 'n*2*: it has not confirmed an earlier undo*restores lines/key' keys a,c
  [[ $(keys a,d 2>&1) != *'earlier undo'* ]]
}

# n1 gets the rollback of a mistyped path together with a new key.
overtaken_rollback_of_a_path() {
  local before
  one() { evaluated 'priority: 0' "files: {$1: {path: '$PWD/$2', content: new}}"; }
  kraken label n1 role=web
  echo old >typo
  one f good
  converged n1
  before=$(revision)
  one f typo
  converged n1
  kraken freeze n1
  kraken rollback "$before" --all
  says 'n1: it has not confirmed an earlier undo*restores files/f' one g good
}

revert_after_a_correction() {
  one() { evaluated 'priority: 0' "files: {$1: {path: '$PWD/$1', content: new}}"; soon grep new "$1"; }
  kraken label 'n[1-2]' role=web
  echo old | tee typo >good
  kraken apply -f - <<<"{kind: policy, name: web, cfg: {selector: role=web, scope: all, canary: 1 10m,
    onFailure: revert, check: [test, '!', -e, $PWD/fail]}}"
  one typo
  one good
  touch fail
  soon says 'reverted*except for any resources that a correction' kraken rollout status
  rm fail
  kraken rollout undo
  for file in typo good; do soon grep -x old $file; done
}

warnings_of_leaving_instances() {
  kraken label n1 role=web tier=a rack=1
  evaluated 'priority: 0' "services: {web: {when: 'node.labels.maint is not defined', command: sleep, args: ['600']}},
    files: {f: {when: 'node.labels.tier == \"a\"', path: '$PWD/f', content: x}},
    lines: {kept: {forEach: [1], path: '$PWD/l', match: ^x, line: x, create: true}}"
  converged n1
  [[ $(kraken label n1 rack=2 2>&1) != *'take away'* ]]
  says 'n1: this takes away files/f;' kraken label n1 tier=typo --plan
  says 'n1: this takes away services/web;' kraken label n1 maint=yes --plan
  says 'takes away files/f, services/web;' kraken delete profile/web --plan
  says 'takes away files/f, services/web;' kraken label n1 role=typo
  kraken set n1 services/own/{when=true,state=RUN,command=sleep,args='["600"]'}
  [[ $(kraken set n1 services/own- 2>&1) = 'warning: node n1: this takes away services/own;'* ]]
  kraken label n1 role=web
  listed KEEP,REMOVE "onLeave: '{{ item }}'"
  says 'takes away files/f--REMOVE-????????;' listed '' "onLeave: '{{ item }}'"
}

warnings_of_mistyped_variables() {
  site() {
    evaluated 'dialect: ansible' "vars: {env: $1, names: [$2], wanted: ${3:-RUN}},
      services: {web: {when: 'env == \"prod\"', command: sleep, args: ['600']},
        db: {state: '{{ wanted }}', command: sleep, args: ['601']}},
      files: {f: {forEach: '{{ names }}', path: '$PWD/{{ item }}', content: x}}" "${@:4}" 2>&1
  }
  kraken label n1 role=web
  site prod a,b
  converged n1
  [[ $(site prod b,a,c) != *'away'* ]]
  says 'takes away services/web;' site prdo a,b,c RUN --plan
  says 'takes away services/db;' site prod a,b,c STOP --plan
  says 'takes away files/f--c-*;' site prod a,b,d RUN --plan
  fails 'takes away services/web;*Continue?' typed n 'exec kraken set n1 vars/env=prdo'
  # The node keeps its instances while their list fails, and loses them when it is mended.
  converged n1
  [[ $(site prod "'{{ typo }}'") != *'away'* ]]
  says 'takes away files/f--c-*;' site prod a,b
  says 'takes away services/web;' kraken set profile/web node/vars/env=prdo
  # So it does with those of a resource that was renamed meanwhile.
  converged n1
  renamed() { evaluated 'expressions: true' "vars: {names: $1}, files: {g: {forEach: vars.names, path: '$PWD/{{ item }}', content: x}}"; }
  renamed typo
  soon says 'should be a list' kraken why n1
  says 'may take away instances of files/g' renamed '[a]'
}

# Neither end of the rollback has the instance of a mistyped item.
rollback_of_gone_instances() {
  local before corrected
  items() {
    evaluated 'expressions: true' "vars: {names: [$1]},
      files: {f: {forEach: vars.names, path: '$PWD/{{ item }}', content: ${2:-new}}}"
    converged n1
  }
  kraken label n1 role=web
  echo old >typo
  items one
  before=$(revision)
  items one other
  items one,typo
  [[ $(kraken rollback "$before" --all --plan 2>&1) != *'does not restore'* ]]
  items one,good
  says "typo*-new*+old" kraken rollback "$before" --all --plan
  [[ $(kraken rollback "$before" --all 2>&1) != *'does not restore'* ]]
  converged n1
  grep -x old typo
  [[ ! -e good && $(<one) = new ]]

  # What an undo in between has restored, somebody else may have changed.
  before=$(revision)
  items one,typo
  items one,good
  corrected=$(revision)
  items one,good other
  kraken rollback "$corrected" --all
  says 'files/f may have had other instances' kraken rollback "$before" --all
  converged n1
  fails "files/f has managed*$PWD/typo" kraken resource saved n1 files/f
  kraken resource restore n1 "files$PWD/typo"
  grep -x old typo
}

# What came and went in between may have had effects that no node can take back.
rollback_of_lasting_effects() {
  local before list
  items() {
    evaluated 'expressions: true' "vars: {names: [$1]},
      files: {f: {forEach: vars.names, path: '$PWD/{{ item }}', content: new, save: false}},
      execs: {e: {forEach: vars.names, apply: [touch, '$PWD/{{ item }}.ran'], check: [test, -e, '$PWD/{{ item }}.ran']}${2:+, $2}}"
    converged n1
  }
  kraken label n1 role=web
  echo old >typo
  items one
  before=$(revision)
  items one,typo "once: {apply: [touch, '$PWD/once'], check: [test, -e, '$PWD/once']}"
  says 'effects of files/f/save are not undone' kraken rollback "$before" --all --plan
  items one
  list='effects that execs/e--typo, execs/once, files/f--typo-*/save had meanwhile are not undone'
  says "$list" kraken rollback "$before" --all --plan
  # Somebody else may have changed the file since it left.
  fails 'also restores*Continue?' typed n "exec kraken rollback $before --all"
  says "$list" kraken rollback "$before" --all
}

rollback_of_a_failed_list() {
  local before
  items() { evaluated 'expressions: true' "vars: {names: $1}, files: {f: {forEach: vars.names, path: '$PWD/{{ item }}', content: new}}"; }
  kraken label n1 role=web
  echo old >two
  items '[one]'
  before=$(revision)
  items '[one, two]'
  converged n1
  kraken set profile/web node/vars/names=text
  soon says 'should be a list' kraken why n1
  says 'f--two-* is no longer managed: it is restored' kraken rollback "$before" --all --plan
  kraken rollback "$before" --all
  converged n1
  grep -x old two
}

# listed ITEMS [SETTINGS [OTHERS]]: a file for each item.
listed() {
  evaluated 'expressions: true' "vars: {names: [$1]}, ${3:+$3,}
    files: {f: {forEach: vars.names, path: '$PWD/{{ item }}', content: new, ${2:-}}}"
}

instance_returns_before_its_undo() {
  local before
  kraken label n1 role=web
  echo old >two
  listed one
  before=$(revision)
  for names in one,two one; do listed $names && converged n1; done
  echo mine >two
  kraken freeze n1
  kraken rollback "$before" --all
  listed one,two
  kraken thaw n1
  converged n1
  grep -x new two
}

correction_of_an_invalid_path() {
  local before
  kraken label n1 role=web
  listed one
  before=$(revision)
  for mend in 'listed one' "kraken rollback $before --all"; do
    listed one,a/../typo
    soon says 'must not contain' kraken why n1
    $mend
    converged n1
  done
  [[ ! -e typo && -e one ]]
}

restart_on_a_restored_instance() {
  local before service="services: {web: {command: sh, restartOn: [files/f],
    args: [-c, 'cat $PWD/two >$PWD/read; exec sleep 600']}}"
  kraken label n1 role=web
  echo old >two
  listed one '' "$service"
  before=$(revision)
  for names in one,two one; do listed $names '' "$service" && converged n1; done
  soon grep -x new read
  kraken rollback "$before" --all
  converged n1
  soon grep -x old read
}

rollback_past_a_removed_and_created_block() {
  local before state
  kraken label n1 role=web
  printf 'top\n# BEGIN KRAKEN a\nmine\n# END KRAKEN a\n' | tee original >conf
  before=$(revision)
  for state in ABSENT '' PRESENT ''; do
    profile web role=web "vars: {x: 1}, ${state:+blocks: {a: {path: $PWD/conf, block: ours, state: $state\}\}}"
    converged n1
  done
  not grep KRAKEN conf
  kraken rollback "$before" --all
  converged n1
  diff original conf
}

# The canary has had a mistyped item and its correction; the other node has had neither.
undo_of_a_corrected_item() {
  items() {
    evaluated 'expressions: true' "vars: {names: [$1]},
      files: {f: {forEach: vars.names, path: '$PWD/{{ node.name }}.{{ item }}', content: new}},
      lines: {l: {forEach: vars.names, path: '$PWD/{{ node.name }}.conf', match: '^{{ item }}', line: '{{ item }}'}}"
  }
  kraken label 'n[1-2]' role=web
  echo old | tee n{1,2}.{typo,conf}
  items one
  converged 'n[1-2]'
  kraken apply -f - <<<'{kind: policy, name: web, cfg: {selector: role=web, scope: all, canary: 1 pause}}'
  items one,typo
  soon grep -x typo n1.conf
  soon grep new n1.typo
  items one,good
  soon grep -x good n1.conf
  soon grep new n1.good
  [[ $(kraken rollout undo 2>&1) != *'does not restore'* ]]
  kraken rollout status --wait
  converged 'n[1-2]'
  [[ $(cat n{1,2}.{typo,conf}) = $'old\nold\none\nold\nold\none' && ! -e n1.good ]]
}

# The mistyped label is older than the resource that reads it.
rollback_past_a_corrected_label() {
  local start before
  start=$(revision)
  kraken label n1 role=web tier=typo
  before=$(revision)
  evaluated 'expressions: true' "files: {f: {forEach: '[node.labels.tier]', path: '$PWD/{{ item }}', content: new}}"
  kraken label n1 build=1
  kraken label n1 build=2
  [[ $(kraken rollback "$start" --all --plan 2>&1) != *'does not restore'* ]]
  start=$(revision)
  converged n1
  kraken label n1 tier=good
  converged n1
  [[ $(kraken rollback "$before" --all --plan 2>&1) != *'does not restore'* ]]
  # A node that gets both rollbacks at once does not see the mistyped label again.
  kraken freeze n1
  kraken rollback "$start" --all
  says 'files/f may have had other instances' kraken rollback "$before" --all --plan
}

# The undo of a reverted rollback leaves only a mark for the waiting node.
undone_rollback_of_instances() {
  local without with
  kraken label 'n[1-2]' role=web
  echo a=0 | tee n1.conf >n2.conf
  kraken apply -f - <<<"{kind: policy, name: web, cfg: {selector: role=web, scope: all, canary: 1 1s,
    onFailure: revert, check: [test, '!', -e, $PWD/fail]}}"
  without=$(revision)
  evaluated 'expressions: true' "lines: {a: {path: '$PWD/{{ node.name }}.conf', match: ^a=, line: a=1}}"
  kraken rollout status --wait
  with=$(revision)
  kraken rollback "$without" --all
  kraken rollout status --wait
  touch fail
  kraken rollback "$with" --all
  soon says 'Stopped*reverted*undeclared resources stay restored' kraken rollout status
  rm fail
  says 'already restored stay so' kraken rollout undo
  kraken rollout status --wait
  converged 'n[1-2]'
  [[ $(cat n1.conf n2.conf) = $'a=0\na=0' ]]
}

any_variables() {
  kraken apply -f - <<'END'
kind: node
name: n1
cfg:
  vars: {users: [{name: a, shell: null}, {name: b, keys: [1, 2]}], quotas: {/home: 1, "a b": 2}, open: "false"}
  files:
    t: {state: PRESENT, template: "{{ vars.users[0].shell is none }} {{ vars.quotas['/home'] }} {{ vars.open | bool }}"}
    os: {state: PRESENT, template: "{{ facts.distribution.id }}"}
END
  converged n1
  [[ $(tr '[:upper:]' '[:lower:]' <"n1/$FILES/t") = 'true 1 false' ]]
  holds n1 os "$(sed -n 's/^ID="\?\([^"]*\).*/\1/p' /etc/os-release)"
  kraken get nodes n1 -o yaml >n1.yaml
  says 'nothing to change' kraken apply -f n1.yaml
  curl -fsS -X PATCH "$URL/v1/nodes/n1" -d '{"vars": {"users": [{"shell": "sh"}], "quotas": {"/srv": 3}}}'
  curl -fsS "$URL/v1/nodes/n1" | jq -e '.cfg.vars | .users == [{shell: "sh"}] and .quotas == {"/home": 1, "/srv": 3, "a b": 2}'
  says 'with its braces; only a profile' kraken set n1 files/x/{state=PRESENT,'content={{ vars.open }}'}
  soon holds n1 x '{{ vars.open }}'
  says 'write vars.open' kraken set n1 files/y/{state=PRESENT,'template={{ open | default(1) }}'}
}

loops() {
  kraken label n1 role=web
  echo mine >"n1/$FILES/c.conf"
  local two='{name: a, port: 1}, {name: b, port: 2}' before
  sites "$two" >paths
  echo "{kind: profile, name: web, cfg: {selector: role=web, expressions: true, node: {$(<paths)}}}" >web.yaml
  says 'valid' kraken validate web.yaml
  says 'site--a.conf*+1 n1*site--b.conf*+2 n1' kraken plan -f web.yaml
  evaluated 'expressions: true' "$(sites "$two, {name: c, port: 3, off: true}")"
  converged n1
  holds n1 a.conf '1 n1' && holds n1 b.conf '2 n1' && holds n1 c.conf mine
  soon test -s n1.starts
  says 'no drift' kraken drift n1 --exit-code
  says '2 n1' kraken render n1 files/site--b.conf
  says 'site--a.conf/path*profile/web' kraken describe n1

  # An undo restores a file that an item has taken over.
  before=$(revision)
  evaluated 'expressions: true' "$(sites "$two, {name: c, port: 3}")"
  converged n1
  holds n1 c.conf '3 n1'
  kraken rollback "$before" --all
  converged n1
  holds n1 c.conf mine

  # A list that fails is not empty.
  before=$(wc -l <n1.starts)
  fails 'files/site of n1: forEach: vars.site is undefined' kraken plan -f - < <(sed 's/forEach: vars.sites/forEach: vars.site/' web.yaml)
  kraken set profile/web node/files/site/forEach=vars.site node/files/site/template=new
  soon says 'Stuck*files/site: forEach*correct the expression' kraken why n1
  exits 5 'files/site: unknown: forEach' kraken drift n1 --exit-code
  holds n1 a.conf '1 n1' && holds n1 b.conf '2 n1'
  (($(wc -l <n1.starts) == before))

  says 'site--b.conf is no longer managed: it is removed' kraken plan -f - < <(sed 's/, {name: b, port: 2}//' web.yaml)
  evaluated 'expressions: true' "$(sites '{name: a, port: 1}')"
  converged n1
  [[ ! -e n1/$FILES/b.conf ]]
  (($(wc -l <n1.starts) == before + 1))
}

# The agent is down.
lose_an_item() { evaluated 'expressions: true' "$(sites '{name: d, port: 4}')"; }

item_is_gone() {
  converged n1
  holds n1 d.conf '4 n1'
  [[ ! -e n1/$FILES/a.conf ]]
  kraken delete -k profile web --yes
  converged n1
  [[ ! -e n1/$FILES/d.conf ]]
  holds n1 c.conf mine
}

conditions() {
  kraken label 'n[1-3]' role=web
  kraken label 'n[2-3]' gpu=yes
  evaluated 'expressions: true' 'files: {gpu: {content: x}}'
  converged 'n[1-3]'
  local inode
  inode=$(stat -c %i "n2/$FILES/gpu")
  evaluated 'expressions: true' "files: {gpu: {content: x, when: 'node.labels.gpu is defined and facts.cpu.count > 0'}}"
  converged 'n[1-3]'
  [[ ! -e n1/$FILES/gpu && $(stat -c %i "n2/$FILES/gpu") = "$inode" ]]
  fails 'expression, line 1' evaluated 'expressions: true' "files: {gpu: {content: x, when: 'a ='}}"
  fails 'not true or false' kraken plan -f - <<<"{kind: node, name: n1, cfg: {vars: {on: 'false'}, files: {x: {state: PRESENT, when: vars.on}}}}"

  evaluated 'expressions: true, mode: observe' "files: {gpu: {content: x, when: vars.typo}}"
  exits 5 'files/gpu: unknown: when' kraken drift n2 --exit-code
  evaluated 'expressions: true' "files: {gpu: {content: x, when: 'node.labels.gpu is defined'}}"
  converged 'n[1-3]'

  # A node that the condition leaves out proves nothing for the others.
  kraken apply -f - <<<'{kind: policy, name: web, cfg: {selector: role=web, scope: all, canary: 1 1s}}'
  kraken set profile/web node/services/bad/{command=false,'when=node.labels.gpu is defined'}
  soon says 'Stopped*n2: ' kraken rollout status
  says Waiting kraken get nodes n3
  kraken rollout undo
  converged 'n[1-3]'
}

ansible_dialect() {
  mkdir -p site/templates
  kraken label 'n[1-2]' role=web group.web=
  printf hunter2 | kraken secret set db
  cat >site/templates/conf.j2 <<'END'
#jinja2: lstrip_blocks: True
{{ ansible_managed | comment }}
PermitRootLogin {{ 'yes' if root_login else 'no' }}
Port {{ port | default(22) }}
  {% for key, value in rules.items() %}
{{ key }} {{ value }} {{ bin }}
  {% endfor %}
{% include 'tail.j2' %}
END
  echo "{{ groups.web | join(',') }} {{ inventory_hostname }} {{ nothing is none }} {{ ansible_system }}" >site/templates/tail.j2
  cat >site/web.yaml <<'END'
kind: profile
name: web
cfg:
  selector: role=web
  dialect: ansible
  node:
    vars:
      {root_login: no, port: 2222, top: /sw, bin: "{{ top }}/bin", rules: {ssh: accept, all: drop},
       nothing: null, perms: 0640, password: '{{ secret("db") }}'}
    files:
      conf: {templateFile: templates/conf.j2, mode: "{{ perms }}"}
      copy: {source: templates/tail.j2}
      key: {template: "{{ password }} {{ item }}", forEach: "{{ rules | list }}", when: "'web' in group_names"}
END
  echo 'not: a manifest' >site/notes.yaml
  echo notes.yaml >site/.krakenignore
  kraken apply -f site
  converged 'n[1-2]'
  holds n1 conf "$(printf '%s\n' '#' '# Ansible managed' '#' 'PermitRootLogin no' 'Port 2222' \
    'ssh accept /sw/bin' 'all drop /sw/bin' 'n1,n2 n1 True Linux')"
  [[ $(stat -c %a "n1/$FILES/conf") = 640 ]]
  cmp site/templates/tail.j2 "n1/$FILES/copy"
  holds n2 key--ssh 'hunter2 ssh'
  says 'secret db) all' kraken render n2 files/key--all
  says 'nothing to change' kraken apply -f site
  kraken get -k profile web -o yaml >web.yaml
  says 'nothing to change' kraken apply -f web.yaml

  # A label stays text, and a string that may be meant as false is refused.
  kraken label n2 'group.web-'
  soon grep -q '^n1 n1' "n1/$FILES/conf"
  kraken set n1 vars/root_login=no
  soon says 'root_login has the string*dialect: ansible' kraken why n1
  grep -q 'PermitRootLogin no' "n1/$FILES/conf"
}

# imports TASKS [HEAD]: imports one play for n1 into a new folder site.
imports() {
  rm -rf site
  echo n1 >hosts
  echo "[{hosts: all, ${2:-} tasks: [$1]}]" >play.yml
  kraken import ansible play.yml --inventory hosts --out site
}

import_leftovers() {
  says 'replaces all matching lines' imports '{lineinfile: {path: /a, regexp: "^#Port", line: Port 22}}'
  not says 'replaces all' imports '{lineinfile: {path: /a, regexp: "^#?Port", line: Port 22}}'
  says 'play.yml:1: lineinfile: it changes what play.yml:1 has set' \
    imports '{lineinfile: path=/a regexp=^server state=absent}, {lineinfile: path=/a line="server new"}'
  says 'file: it changes what play.yml:1 has set' \
    imports "{get_url: 'url=http://localhost/a dest=/a checksum=sha256:$(checksum hosts)'}, {file: path=/a state=absent}"
  says 'without `creates` it has no check mode' imports '{unarchive: src=/a.tgz dest=/b remote_src=yes}'
  echo '[{set_fact: {x: 1}}, {copy: dest=/a content=a}]' >inner.yml
  says 'inner.yml:1: copy: its include has a condition on x' imports '{include_tasks: inner.yml, when: x is not defined}'
  says 'it is delegated*it reboots*0 of 2' imports '{file: path=/a state=absent, delegate_to: db},
    {reboot: {}}'
  fails 'site is not empty' kraken import ansible play.yml --inventory hosts --out site
  printf '[defaults]\nhash_behaviour = merge\n' >ansible.cfg
  fails 'ansible.cfg:2: the import cannot follow this hash_behaviour' imports '{ping: {}}'
  echo 'ansible_managed = Hands off' >ansible.cfg

  mkdir group_vars
  echo '$ANSIBLE_VAULT;1.1;AES256' >group_vars/all.yml
  fails 'all.yml:1: the file is encrypted' imports '{lineinfile: {path: /a, regexp: key, line: "{{ vault_key }}"}}'
  says 'kraken secret set vault-key' kraken import ansible play.yml --inventory hosts --out site --vault-names
  rm -r group_vars

  # A variable grows in steps, and a failed assertion protects what follows it.
  echo mine >kept
  says '2 of 2' imports "{set_fact: {all: '{{ all + [2] }}'}}, {set_fact: {all: '{{ all + [3] }}'}, when: 2 in all},
    {copy: {dest: $PWD/list, content: '{{ all | join }} {{ ansible_managed }}'}},
    {assert: {that: all | length == 1}}, {file: path=$PWD/kept state=absent}" 'vars: {all: [1]},'
  sh site/labels.sh
  sed -i 's/mode: observe/mode: enforce/' site/*.yaml
  kraken apply -f site
  soon grep -x '123 Hands off' list
  soon says 'the check at play.yml:3 fails' kraken why n1
  [[ -e kept ]]
}
