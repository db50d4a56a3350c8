# shellcheck shell=bash disable=SC2016,SC2034,SC2154
# Scenarios of machines.sh with real Ansible on the machines.

# playbook MACHINE [OPTION..]: runs the playbook that is in /playbook there.
playbook() {
  on "$1" env LC_ALL=C.UTF-8 ANSIBLE_PIPELINING=true /usr/local/bin/ansible-playbook --inventory /playbook/inventory \
    --connection local --limit "$1" /playbook/site.yml "${@:2}" </dev/null 2>&1 | cat
}

no_drift() { soon says 'no drift' kraken drift "$1" --exit-code; }

# imported FOLDER MEND: Ansible configures n1, and the import of its playbook configures n2.
imported() {
  layer=$checkout/target/site/ansible
  boot_member
  boot_leaf 1
  boot_leaf 2
  on n2 apt-get -qq update
  cp -R "$1" n1/playbook
  cp -R "$1" n2/playbook
  on n1 apt-get -qq update
  says 'failed=0' playbook n1
  kraken import ansible "$1/site.yml" --inventory "$1/inventory" --out site
  "$2"
  kraken validate site
  sh site/labels.sh
  kraken apply -f site
  no_drift n1
  exits 5 '' kraken drift n2 --exit-code

  sed -i 's/mode: observe/mode: enforce/' site/*.yaml
  kraken apply -f site
  PATIENCE=300 converged 'n[1-2]'
  says 'changed=0*failed=0' playbook n2 --check --diff
}

kernel_note() {
  (($(grep -c 'not translated' site/leftovers.txt) == 1))
  grep -q 'base/tasks/main.yml:43: Note the kernel: it depends on base_kernel, which is registered at' site/leftovers.txt
  cat >site/kernel.yaml <<'END'
kind: profile
name: kernel
cfg:
  selector: group.lab
  mode: observe
  node:
    files: {kernel: {path: /etc/kernel-seen, template: "{{ facts.kernel }}"}}
END
}

from_ansible() {
  imported "$checkout/tests/cluster/site/playbook" kernel_note
  says 'shop of n1 n2' curl -fsS http://10.77.0.12:8080
  says 'role=web' kraken describe n2
  says 'permitrootlogin no' on n2 sshd -T
  [[ $(<n2/etc/search) = $'zulu\nalpha\nmike' && $(<n2/var/log/chain) = $'first\nsecond' ]]
  says 'adm' stat -c %G n2/srv/www
  # A handler runs for a change, and taking a machine over is none.
  (($(cat n[12]/var/log/journal-changes | wc -l) == 2))
}

# task NAME SETTINGS: applies one resource to all nodes of the lab.
task() { profile tasks site=lab "ansible: {$1: {$2}}"; }

ansible_modules() {
  layer=$checkout/target/site/ansible
  boot_member
  boot_leaf 1
  boot_leaf 2
  local limits='module: community.general.pam_limits, args: {domain: ops, limit_type: soft, limit_item: nofile, value'
  echo >plan.yaml "{kind: node, name: n1, cfg: {ansible: {limits: {$limits: 77}}}}}"
  soon says 'it would change*+ops*cannot be undone' kraken plan -f plan.yaml
  not grep ^ops n1/etc/security/limits.conf
  task limits "$limits: 77}, intervalMs: 5000"
  converged 'n[1-2]'
  sed -i /^ops/d n1/etc/security/limits.conf
  soon grep '^ops.*77' n1/etc/security/limits.conf
  task limits "$limits: 78}"
  converged 'n[1-2]'
  sed -i /^ops/d n1/etc/security/limits.conf
  soon exits 5 'ansible/limits*+ops' kraken drift n1 --exit-code

  # Ansible does not evaluate the result of a template again.
  kraken set 'n[1-2]' 'vars/word=a {{ 6 * 7 }}'
  task word 'module: copy, args: {dest: /word, content: "{{ vars.word }}"}'
  converged 'n[1-2]'
  [[ $(<n1/word) = 'a {{ 6 * 7 }}' ]]

  # Each step checks anew, also right after the last one.
  local round
  for round in 1 2 3; do
    profile chain site=lab "execs: {brings: {apply: [sh, -c, 'touch /brought; : $round']}},
      ansible: {removes: {module: command, args: {cmd: rm /brought, removes: /brought}, after: [execs/brings]}}"
    converged n1
    [[ ! -e n1/brought ]]
  done
  kraken delete -k profile chain

  # The check of a plan is from before the other changes of its write.
  touch n1/planned
  echo >plan.yaml "{kind: profile, name: chain, cfg: {selector: site=lab, node: {execs: {removes: {apply: [rm, -f, /planned]}},
    ansible: {brings: {module: command, args: {cmd: touch /planned, creates: /planned}, after: [execs/removes]}}}}}"
  kraken plan -f plan.yaml
  kraken apply -f plan.yaml
  converged n1
  [[ -e n1/planned ]]
  kraken delete -k profile chain

  # No other resource shows a secret that a module has written.
  local plan
  export KRAKEN_SERVER=unix:/proc/${init[m1]}/root/var/lib/kraken/server/kraken.sock
  kraken security enable
  printf hunter2 | kraken secret set pw
  printf '[defaults]\nlog_path = /ansible.log\n' | install -D /dev/stdin n1/etc/ansible/ansible.cfg
  task secret "module: copy, args: {dest: /secret, content: '{{ secret(\"pw\") | reverse }}'}"
  converged 'n[1-2]'
  grep 2retnuh n1/secret
  not grep -s 2retnuh n1/ansible.log
  echo 'key Zq7vX1kLp0' | install -m 600 /dev/stdin n1/private
  plan=$(kraken set n1 ansible/p/{module=lineinfile,state=DONE} 'ansible/p/args=path=/private regexp=^key line=x' --plan)
  [[ $plan = *'ansible/p'* && $plan != *Zq7vX1kLp0* ]]
  plan=$(kraken set n1 files/f/{state=PRESENT,path=/secret,content=x} --plan)
  [[ $plan = *'files/f: content differs'* && $plan != *2retnuh* ]]

  plan=$(kraken set n1 ansible/l/{module=lineinfile,state=DONE} 'ansible/l/args=path=/secret regexp=^2 line=x' --plan)
  [[ $plan = *'ansible/l'* && $plan != *2retnuh* ]]
  plan=$(kraken set n1 ansible/c/{module=copy,state=DONE} 'ansible/c/args=src=/secret dest=/copied' --plan)
  [[ $plan = *'ansible/c'* && $plan != *2retnuh* ]]

  task tee "module: command, args: {argv: [tee, /echoed, /done], stdin: '{{ secret(\"pw\") | reverse }}', creates: /done}"
  converged 'n[1-2]'
  plan=$(kraken set n1 files/f/{state=PRESENT,path=/echoed,content=x} --plan)
  [[ $plan = *'files/f: content differs'* && $plan != *2retnuh* ]]

  # No command line has the environment. This sudo logs its arguments and drops the variables.
  install -m 755 /dev/stdin n1/usr/local/bin/sudo <<'END'
#!/bin/sh
echo "$*" >>/sudo.log
shift 4
user=$1
shift
exec env -i /usr/sbin/runuser -u "$user" -- "$@"
END
  cp {n1,n2}/usr/local/bin/sudo
  local user env="{PW: '{{ secret(\"pw\") }}', ODD: \"it's\\n\$a \\\\n\"}"
  local shows='printenv PW ODD >/tmp/$0; id -un >>/tmp/$0; cat /proc/[0-9]*/cmdline >/tmp/$0.ps; true'
  for user in root daemon; do
    kraken apply -f - <<<"{kind: profile, name: env, cfg: {selector: site=lab, node: {ansible: {env: {
      module: command, user: $user, env: $env, args: {argv: [sh, -c, '$shows', $user], creates: /tmp/$user}}}}}}"
    converged 'n[1-2]'
    [[ $(on n1 cat "/tmp/$user") = $'hunter2\nit\'s\n$a \\n\n'$user ]]
    on n1 grep -q python "/tmp/$user.ps"
    not on n1 grep -q hunter2 "/tmp/$user.ps"
  done
  grep -q python n1/sudo.log
  not grep hunter2 n1/sudo.log
  kraken delete profile/env

  # A map keeps its order.
  kraken apply -f - <<<"{kind: profile, name: map, cfg: {selector: site=lab, dialect: ansible, node: {
    vars: {data: {z: 1, a: {q: 2, b: 3}}}, ansible: {map: {module: copy, args: {dest: /map, content: '{{ data }}'}}}}}}"
  converged 'n[1-2]'
  [[ $(<n1/map) = '{"z": 1, "a": {"q": 2, "b": 3}}' ]]
  kraken delete profile/map

  soon fails 'Unsupported parameters' kraken set n1 ansible/typo/{module=file,state=DONE} 'ansible/typo/args=path=/word mdoe=0600' --plan

  # A hook runs in place of a handler that has failed, and the other way round.
  # follows CONTENT FOLLOWER RESOURCES
  follows() { profile follow site=lab "files: {f: {path: /followed, content: $1, notify: [$2]}}, $3"; }
  follows one ansible/h "ansible: {h: {module: command, args: 'false', handler: true}}"
  soon says 'non-zero return code' kraken why n1
  follows one hooks/h "hooks: {h: {command: [sh, -c, 'touch /hooked; false']}}"
  soon test -e n1/hooked
  follows one ansible/other "ansible: {other: {module: command, args: touch /handled, handler: true}}"
  converged 'n[1-2]'
  [[ -e n1/handled ]]
  # A file that Kraken has created stays when a module edits it from then on.
  profile follow site=lab "ansible: {l: {module: lineinfile, args: {path: /followed, line: two}}}"
  converged 'n[1-2]'
  [[ $(<n1/followed) = $'one\ntwo' ]]
  kraken delete profile/follow

  for node in n1 n2; do tar czf "$node/word.tgz" -C "$node" word; done
  task unpack 'module: unarchive, args: {src: /word.tgz, dest: /srv, remote_src: true, creates: /srv/word}'
  converged 'n[1-2]'
  cmp n1/word n1/srv/word

  task once 'module: shell, args: "echo >>/runs"'
  soon says 'shell does not support check mode' kraken why n1
  [[ ! -e n1/runs ]]
  task once 'module: shell, args: "echo >>/runs creates=/never"'
  soon says 'is not run again although it would change' kraken why n1
  task once 'module: community.general.pam_limit'
  soon says "couldn't resolve module" kraken why n1
  (($(wc -l <n1/runs) == 1))
  kraken delete -k profile tasks --yes
  converged 'n[1-2]'

  kraken apply -f - <<<'{kind: policy, name: lab, cfg: {selector: site=lab, scope: all, canary: 1 1s}}'
  task bad 'module: shell, args: "touch /harm; false creates=/never"'
  soon says 'Stopped*n1: non-zero return code*bad' kraken rollout status
  [[ -e n1/harm && ! -e n2/harm ]]

  rm m1/usr/local/bin/ansible-playbook
  kraken set m1 ansible/ping/{state=DONE,module=ping}
  soon says 'install ansible-core on this node' kraken why m1
  samples sample 'module: copy, args: "dest=/sample content=one"' 'module: copy, args: "dest=/sample content=two"' 'cat /sample' >n2/root/test.yaml
  echo '  createdOnly: true' >>n2/root/test.yaml
  on n2 /usr/local/bin/kraken module test --type ansible /root
}
