# shellcheck shell=bash disable=SC2016
# A scenario of fleet.sh with tasks whose meaning an import can lose. The results are Ansible's.

# import_as NAME: imports the playbook on standard input for n1. @ stands for a folder of the test.
import_as() {
  sed "s#@#$PWD/out#g" >"$1.yml"
  kraken import ansible "$1.yml" --inventory hosts --out "$1" "${@:2}"
  sed -i 's/mode: observe/mode: enforce/' "$1"/*.yaml
}

imported_tasks() {
  mkdir out vars
  printf '[web]\nn1\n' >hosts
  echo 'word: found' >vars/all.yml
  echo copied >motd
  echo old >out/generated
  echo kept | tee out/data >out/unchanged
  import_as first <<'END'
- hosts: web
  vars: {nothing: {}}
  environment: "{{ nothing }}"
  tasks:
    - include_vars: "{{ item }}"
      loop: "{{ query('first_found', params, errors='ignore') }}"
      vars: {params: {files: [missing.yml, all.yml], paths: [vars]}}
    - {copy: {dest: "@/a", content: "{{ word }}"}, notify: generate}
    - meta: flush_handlers
    - lineinfile: {path: "@/generated", line: added}
    - lineinfile: {path: "@/order", line: one, create: true, validate: "sh -c 'sleep 2' %s"}
    - lineinfile: {path: "@/unchanged", line: kept}
    - blockinfile: {path: "@/order", block: two, marker: "#{mark}", create: true}
    - file: {path: "@/folder", state: directory}
    - copy: {src: motd, dest: "@/folder"}
    - {ini_file: {path: "@/ini", section: s, option: k, value: yes, no_extra_spaces: true}, failed_when: false}
  handlers:
    - {name: generate, shell: "sleep 1; echo generated >@/generated"}
END
  says 'its errors are no longer ignored*9 of 9 tasks' cat first/leftovers.txt
  sh first/labels.sh
  kraken apply -f first
  converged n1
  [[ $(<out/a) = found && $(<out/generated) = $'generated\nadded' && $(<out/folder/motd) = copied ]]
  [[ $(<out/order) = $'one\n#BEGIN\ntwo\n#END' && $(<out/ini) = $'\n[s]\nk=True' ]]

  mkdir -p roles/{r,inner}/{handlers,tasks}
  echo '- include_role: {name: inner}' >roles/r/tasks/main.yml
  echo "- {shell: echo included >>$PWD/out/log, listen: topic}" >roles/inner/handlers/main.yml
  printf -- '- {name: %s, shell: echo %s >>'"$PWD"'/out/log, listen: %s}\n' same role-same none \
    dup role-dup topic early role-early topic >roles/r/handlers/main.yml
  rm -r first
  import_as first <<'END'
- hosts: web
  roles: [r]
  tasks:
    - {name: d, file: {path: "@/d", state: directory}, notify: [same, topic]}
  handlers:
    - {name: same, shell: "echo play-same >>@/log"}
    - {name: same, shell: "echo play-second >>@/log"}
    - {name: dup, shell: "echo play-dup >>@/log", listen: topic}
    - {name: dup, shell: "echo play-dup-second >>@/log", listen: topic}
END
  kraken apply -f first
  converged n1
  [[ $(<out/log) = $'role-early\nplay-same\nplay-dup\nincluded' ]]

  mkdir group_vars
  printf '$ANSIBLE_VAULT;1.1;AES256\n6162\n' >group_vars/web.yml
  echo '{{ vault_key }}' >key.j2
  import_as second --vault-names <<'END'
- hosts: web
  vars: {proxy: {WORD: set}}
  tasks:
    - command: cp @/data @/backup
    - file: {path: "@/data", state: absent}
    - {copy: {dest: "@/b", content: b}, when: vault_key | length > 0}
    - {name: c, copy: {dest: "@/c", content: c}, changed_when: true, notify: other}
    - {name: link, file: {path: "@/unchanged", state: link, src: /}, environment: "{{ proxy }}"}
    - {lineinfile: {path: "@/e", line: hush}, no_log: true}
    - {copy: {dest: "@/f", content: "{{ vault_key }}"}, no_log: true}
    - lineinfile: {path: "@/g", regexp: ^k=, line: "k={{ vault_key }}", create: true}
    - template: {dest: "@/h", src: key.j2, mode: "{{ h_mode | default(omit) }}"}
    - {file: {path: "@/i", state: link, src: /}, environment: {VERBOSE: yes}}
  handlers:
    - {name: other, command: "true"}
END
  says 'yml:5*only after the leftover*yml:6*reads a vault value*yml:7*changed_when' cat second/leftovers.txt
  says 'yml:9*hides its values' cat second/leftovers.txt
  not grep 'yml:10' second/leftovers.txt
  says 'yml:11*a new file gets the mode 0600*yml:12*the mode 0600' cat second/leftovers.txt
  grep -E 'VERBOSE: .True.' second/second-web.yaml
  says "module: file*WORD: *proxy" cat second/second-web.yaml
  fails only_imported_playbook kraken apply -f second

  import_as third --vault-names <<'END'
- hosts: web
  serial: 1
  remote_user: deploy
  tasks:
    - copy: {src: motd, dest: "@/new/", owner: daemon}
    - template: {src: motd, dest: "@/whole"}
    - replace: {path: "@/whole", regexp: c, replace: d}
    - {group: {name: ops}, connection: local}
    - user: {name: ops}
    - group_by: {key: late}
    - {copy: {dest: "@/late", content: a}, when: "'late' in group_names"}
END
  while read -r expected; do
    says "third.yml:$expected" cat third/leftovers.txt
  done <<'END'
1: serial is dropped
5: without `become`, Ansible runs it as the login user
5: copy: missing parents do not get its owner
7: replace: it changes what third.yml:6 has set
8: Ansible runs this on the controller
9: user: only a new user gets a home directory; its primary group
11: copy: it may depend on the groups of third.yml:10
END
  printf '[privilege_escalation]\nbecome = True\n' >ansible.cfg
  import_as fourth --vault-names <<<'[{hosts: web, tasks: [{copy: {dest: "@/a", content: a}}]}]'
  not grep 'as root' fourth/leftovers.txt
  echo 'become_user = daemon' >>ansible.cfg
  import_as fifth --vault-names <<<'[{hosts: web, tasks: [{copy: {dest: "@/a", content: a}}]}]'
  grep 'user: daemon' fifth/fifth-web.yaml

  printf '[defaults]\nany_errors_fatal = True\n' >ansible.cfg
  printf '[web]\nn1 ansible_connection=local\n' >hosts
  import_as sixth --vault-names <<'END'
- hosts: web
  roles:
    - {role: r, throttle: 1}
  tasks:
    - {copy: {dest: "@/e", content: e}, notify: slow, vars: {ansible_connection: local}}
  handlers:
    - {name: slow, command: "true", throttle: 1}
END
  while read -r expected; do
    says "$expected" cat sixth/leftovers.txt
  done <<'END'
ansible.cfg:2: any_errors_fatal is dropped
sixth.yml:1: ansible_connection is local for n1
sixth.yml:3: throttle is dropped
sixth.yml:5: Ansible runs this on the controller
sixth.yml:7: throttle is dropped
END
}
