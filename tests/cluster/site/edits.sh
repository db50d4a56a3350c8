# shellcheck shell=bash disable=SC2016
# Scenarios of fleet.sh and machines.sh with lines, blocks, iniKeys, hooks, downloads and repositories.

checksum() { sha256sum <"$1" | cut -d' ' -f1; }

# serve ADDRESS FOLDER: serves a folder at $SERVED until the scenario ends.
serve() {
  python3 -uc 'import functools, http.server as h, os, socketserver, sys
server = socketserver.TCPServer((sys.argv[1], 0), functools.partial(h.SimpleHTTPRequestHandler, directory=sys.argv[2]))
print(server.server_address[1])
server.timeout, parent = 0.2, os.getppid()
while os.getppid() == parent: server.handle_request()' "$1" "$2" >port 2>requests &
  soon test -s port
  SERVED=http://$1:$(<port)
}

# declares PATHS: makes them the profile of n1. settles also waits for them.
declares() { profile edits role=web "$1"; }
settles() { declares "$1" && converged n1; }

edited_files() {
  local before at="path: $PWD/link" new="path: $PWD/sub/new, create: true" all
  kraken label n1 role=web
  printf 'top=0\r\n#Port 22\r\n\xff\r\n[s]\r\n;k=0\r\nlast' | tee original >conf
  chmod 640 conf
  ln -s conf link
  printf hunter2 | kraken secret set db
  before=$(revision)
  all="lines: {port: {$at, match: '^#?Port ', line: Port 2222, check: [grep, -q, last, '\${file}']}},
    blocks: {b: {$at, block: \"one\\ntwo\\n\", insertBefore: BOF}},
    iniKeys: {k: {$at, section: s, value: '{{ secret(\"db\") }}'}, top: {$at, section: '', value: '1'},
      x: {$new, section: t, value: '1'}, y: {$new, section: t, value: '2'}}"
  settles "$all"
  printf '%b\r\n' '# BEGIN KRAKEN b' one two '# END KRAKEN b' 'top = 1' 'Port 2222' '\xff' '[s]' 'k = hunter2' |
    cat - <(printf last) | cmp - conf
  [[ -L link && $(stat -c %a conf) = 640 && $(wc -l <sub/new) = 3 ]]
  kraken drift n1 --exit-code
  says 'value is (secret), should be plain' kraken set profile/edits node/iniKeys/k/value=plain --plan
  # Another resource finds the secret, in an encoding that no mask knows.
  local token="path: $PWD/token, create: true, match: ^token" plan
  kraken set n1 lines/token/{state=PRESENT,path="$PWD/token",create=true,match=^token} \
    'lines/token/line=token {{ secret("db") | reverse }}'
  soon grep -q 2retnuh token
  plan=$(kraken plan -f - <<<"{kind: node, name: n1, labels: {role: web}, cfg: {lines: {other: {state: PRESENT, $token., line: token plain}}}}")
  [[ $plan = *'lines/other: line differs'* && $plan != *2retnuh* ]]
  kraken set n1 lines/token-
  plan=$(kraken set n1 files/token/{state=PRESENT,path="$PWD/token",content=x} --plan)
  [[ $plan = *'files/token: content differs'* && $plan != *2retnuh* ]]
  kraken set n1 files/whole/{state=PRESENT,path="$PWD/whole",onLeave=KEEP} 'files/whole/template=token {{ secret("db") | reverse }}'
  converged n1
  plan=$(kraken set n1 files/whole- lines/part/{state=PRESENT,path="$PWD/whole",match=^token,line=token} --plan)
  [[ $plan = *'lines/part: line differs'* && $plan != *2retnuh* ]]
  plan=$(kraken set n1 files/whole/path="$PWD/moved" --plan)
  [[ $plan != *'is removed'* ]]
  echo public >moved
  says '-public*+x' kraken set n1 files/whole/{path="$PWD/moved",content=x} files/whole/template- --plan
  # The secret comes back with an original.
  kraken set n1 files/plain/{state=PRESENT,path="$PWD/token",content=x,onLeave=RESTORE}
  converged n1
  kraken set n1 files/plain-
  soon grep -q 2retnuh token
  plan=$(kraken set n1 lines/part/{state=PRESENT,path="$PWD/token",match=^tok,line=token} --plan)
  [[ $plan = *'lines/part: line differs'* && $plan != *2retnuh* ]]
  ln conf linked
  says 'other hard links' kraken set profile/edits node/lines/port/line='Port 3' --plan
  rm linked
  sed -i 's/^Port 2222/Port 1/; s/^\[s\]/theirs\r\n&/' conf
  soon grep -q 'Port 2222' conf
  kraken rollback "$before" --all
  converged n1
  sed 's/^\[s\]/theirs\r\n&/' original | cmp - conf
  [[ ! -e sub/new ]]

  settles "blocks: {b: {$new, block: gone}}"
  settles ''
  [[ ! -e sub/new ]]

  echo k=1 >n1.conf
  before=$(revision)
  kraken apply -f - <<<"{kind: profile, name: computed, cfg: {selector: role=web, expressions: true, node: {
    lines: {l: {path: '$PWD/{{ node.name }}.conf', match: ^k=, line: k=1}},
    blocks: {b: {path: '$PWD/{{ node.name }}.conf', forEach: [p, q], block: '{{ item }}'}}}}}"
  converged n1
  [[ $(grep -v '#' n1.conf) = $'k=1\np\nq' ]]
  kraken rollback "$before" --all
  converged n1
  [[ $(<n1.conf) = k=1 ]]
  not says 'did not last' kraken events n1

  before=$(revision)
  declares "lines: {unmatched: {$at, line: a}}"
  soon says match kraken why n1
  kraken rollback "$before" --all
  converged n1

  fails 'regular expression' declares "lines: {l: {$at, match: '^(Port', line: a}}"
  echo '# BEGIN KRAKEN b' >lone
  cp conf original
  declares "blocks: {b: {path: $PWD/lone, state: ABSENT}}"
  soon says 'correct the markers' kraken why n1
  declares "lines: {l: {path: $PWD/none, match: a, line: a}}"
  soon says 'set create: true' kraken why n1
  declares "lines: {l: {$at, match: ^a, line: a, check: [test, '!', -s, '\${file}']}}"
  soon says 'check failed' kraken why n1
  cmp original conf
  declares "files: {f: {path: $PWD/conf, content: all}}, lines: {l: {$at, match: ^a, line: a, after: [files/f]}}"
  soon says 'files/f declares all' kraken why n1
  fails 'cannot apply lines/l on n1: files/f declares all' kraken set profile/edits node/lines/l/path="$PWD/conf" --plan

  printf 'server old\nserver older\nrest\n' | tee original >ntp
  settles ''
  declares "lines: {gone: {path: $PWD/ntp, match: ^server, state: ABSENT},
    new: {path: $PWD/ntp, match: ^server new, line: server new, after: [lines/gone]}}"
  soon says "would undo each other's changes" kraken why n1
  cmp original ntp
  says '-server old*-server older' kraken set profile/edits node/lines/new- node/lines/gone/match=^serve --plan
}

moved_absence() {
  kraken label n1 role=web
  settles "files: {a: {path: $PWD/none, state: ABSENT}}"
  for name in one two three; do
    touch "$name"
    settles "files: {a: {path: $PWD/$name, state: ABSENT}},
      execs: {$name: {after: [files/a], apply: [sh, -c, 'test ! -e $PWD/$name || touch $PWD/early']}}"
    [[ ! -e $name && ! -e early ]]
  done
  settles "files: {a: {path: $PWD/kept, content: a}}"
  says 'kept is kept' kraken set profile/edits node/files/a/{path="$PWD/none",state=ABSENT} --plan
  settles "files: {a: {path: $PWD/none, state: ABSENT}}"
  [[ -e kept ]]
  settles "files: {a: {path: './\${node.name}//none/', state: ABSENT}}"
}

failing_plans() {
  kraken label n1 role=web
  # planned RESOURCES
  planned() { kraken plan -f - <<<"{kind: profile, name: new, cfg: {selector: role=web, node: {$1}}}"; }
  local from row
  from="url: 'http://127.0.0.1:1/a', sha256: '$(printf %064d 0)'"
  mkdir -p folder/inside
  mkfifo fifo
  truncate -s 70M large
  echo a=1 | tee plain >conf
  echo '# BEGIN KRAKEN b' >lone
  settles "lines: {gone: {path: $PWD/conf, match: ^c=, state: ABSENT}}"
  while read -r row; do
    fails "cannot apply */x on n1: *${row%%|*}" planned "${row#*|}"
  done <<END
undo each other|lines: {x: {path: $PWD/conf, match: ^c=2, line: c=2}}
undo each other|lines: {x: {path: $PWD/plain, match: ^c=2, line: c=2}, y: {path: $PWD/plain, match: ^c=, state: ABSENT}}
set create: true|lines: {x: {path: $PWD/none, match: a, line: a}}
directory|lines: {x: {path: $PWD/plain/below, create: true, match: a, line: a}}
not a regular file|lines: {x: {path: $PWD/fifo, match: a, line: a}}
correct the markers|blocks: {x: {path: $PWD/lone, marker: '# {mark} KRAKEN b', block: a}}
single line|iniKeys: {x: {path: $PWD/conf, section: s, value: "a\\nb"}}
does not exist|files: {x: {path: $PWD/new, content: a, owner: nobody-here}, other: {path: $PWD/other, content: a}}
is a folder|files: {x: {path: $PWD/folder, state: ABSENT}}
has more than|files: {x: {path: $PWD/large, state: ABSENT}}
set create: true|lines: {x: {path: $PWD/none, match: a, line: a}}, execs: {e: {apply: ['true'], after: [lines/x]}}
is not empty|files: {x: {path: $PWD/folder, directory: true, state: ABSENT}}
move it away|files: {x: {path: $PWD/folder, content: a}}
is not a directory|files: {x: {path: $PWD/plain/below, content: a}}
does not exist|downloads: {x: {path: $PWD/new, $from, owner: nobody-here}}
not a directory|downloads: {x: {path: $PWD/plain, $from, unpack: true}}
cannot execute|files: {f: {path: $PWD/new, content: a, notify: [hooks/x]}}, hooks: {x: {command: [/no/such]}}
was not found|files: {f: {path: $PWD/new, content: a, notifyReload: [hooks/x]}}, hooks: {x: {command: [no-such]}}
is not a directory|execs: {x: {apply: ['true'], folder: $PWD/none}}
check cannot run|files: {x: {path: $PWD/new, content: a, check: [no-such, '\${file}']}}
was not found|execs: {x: {check: ['false'], apply: [no-such]}}
does not exist|files: {f: {path: $PWD/new, content: a}}, services: {x: {command: /no/such}}
no secret typo|services: {x: {command: sleep, args: ['9'], secrets: {A: typo}}}
no secret typo|files: {x: {path: $PWD/new, secret: typo}}
no secret typo|files: {x: {path: $PWD/new, template: "{{ secret('typo') }}"}}
new a file|files: {f: {path: $PWD/new, content: a}, x: {path: $PWD/new/below, content: a}}
new a directory|files: {d: {path: $PWD/new, directory: true}}, downloads: {x: {path: $PWD/new, $from}}
END
  if chattr +i plain 2>/dev/null; then
    for row in "files: {x: {path: $PWD/plain, content: b}}" "lines: {x: {path: $PWD/plain, match: a, line: b}}"; do
      fails 'is immutable' planned "$row" || { chattr -i plain && return 1; }
    done
    chattr -i plain
  fi

  # Another change of the write may remove the cause.
  says 'unless another step*set create: true' planned "files: {f: {path: $PWD/none}},
    lines: {x: {path: $PWD/none, match: a, line: a}}"
  says 'unless another step*nobody-here' planned "execs: {user: {check: ['false'], apply: ['true']}},
    files: {x: {path: $PWD/new, content: a, owner: nobody-here}}"
  [[ $(planned "users: {nobody-here: {}}, files: {x: {path: $PWD/new, content: a, owner: nobody-here}}") != *fail* ]]
  planned "files: {x: {path: $PWD/large, content: a, save: false}}"
  says 'unless another step' planned "files: {f: {path: $PWD/tool, content: a, mode: '0755', notify: [hooks/x]}},
    hooks: {x: {command: [$PWD/tool]}}"
  planned "hooks: {idle: {command: [/no/such]}}"
  printf a:b | kraken secret set pair
  planned "files: {x: {path: $PWD/new, dialect: ansible, template: \"{{ secret('pair').split(':')[1] }}\"}}"
  profile later role=later "files: {x: {path: $PWD/plain/below, content: a}}"
  fails 'cannot apply files/x' kraken label n1 role=later --plan
  says 'only observed' kraken plan -f - <<<"{kind: profile, name: new, cfg: {selector: role=web, mode: observe,
    node: {files: {x: {path: $PWD/plain/below, content: a}}}}}"
  [[ $(<conf) = a=1 && ! -e new && ! -e none ]]
  converged n1

  declares "execs: {build: {apply: [sh, -c, 'until test -e $PWD/go; do sleep 0.1; done']}}"
  soon says 'Apply(build)' kraken why n1
  says 'unless another step' planned "execs: {x: {apply: [$PWD/built], after: [execs/build]}}"
  touch go

  declares "execs: {bad: {apply: ['false']}}"
  soon says 'Apply(bad)' kraken why n1
  soon fails 'waits for execs/bad, which fails' planned "files: {x: {path: $PWD/new, content: a, after: [execs/bad]}}"
  planned "files: {x: {path: $PWD/new, content: a}}"
  kraken set profile/edits 'node/execs/bad/apply=["true"]' node/files/x/{content=a,'after=[execs/bad]'} --plan

  settles "files: {x: {path: $PWD/watched, content: a, onDrift: REPORT}, r: {path: $PWD/plain, content: b, onLeave: RESTORE}}"
  echo edited >watched
  fails 'onDrift is REPORT' kraken set profile/edits node/files/x/content=b --plan
  kraken freeze n1
  soon says Frozen kraken get nodes n1
  rm plain
  mkdir -p plain/inside
  fails 'plain is not empty' kraken delete profile/edits --plan
}

# A file that Kraken has created stays when only a line of it is managed from then on.
file_becomes_line() {
  kraken label n1 role=web
  settles "files: {f: {path: $PWD/conf, content: \"a=1\\nb=1\\n\"}}"
  local line="lines: {l: {path: $PWD/conf, match: ^b=, line: b=2}}"
  [[ $(kraken plan -f - <<<"{kind: profile, name: edits, cfg: {selector: role=web, node: {$line}}}") != *'conf is removed'* ]]
  declares "${line/b=2/b=2, when: vars.typo}"
  soon says 'typo is undefined' kraken why n1
  sleep 1
  settles "$line"
  [[ $(<conf) = $'a=1\nb=2' ]]

  mkdir real
  ln -s real link
  settles "files: {g: {path: $PWD/real/g, content: \"a=1\\n\"}}"
  settles "lines: {g: {path: $PWD/link/g, match: ^b=, line: b=2}}"
  [[ $(<real/g) = $'a=1\nb=2' ]]

  # A file that is declared whole keeps a block that it has.
  local hook="hooks: {h: {command: [touch, $PWD/notified]}}"
  settles "blocks: {b: {path: $PWD/conf, block: kept}}"
  settles "files: {f: {path: $PWD/conf, content: $(jq -Rs . conf), notify: [hooks/h]}}, $hook"
  kraken drift n1 --exit-code
  grep -q kept conf
  [[ ! -e notified ]]

  # In Ansible's dialect, a new INI file begins with a blank line.
  local before
  before=$(revision)
  settles "iniKeys: {k: {path: $PWD/ini, create: true, section: s, value: '1', dialect: ansible}}"
  cmp ini - <<<$'\n[s]\nk = 1'
  kraken rollback "$before" --all
  converged n1
  [[ ! -e ini ]]
  printf '[s]\r\n' >ini
  says 'Ansible would also turn all line endings' kraken set n1 iniKeys/k/{state=PRESENT,path="$PWD/ini",section=s,value=a,dialect=ansible} --plan
  printf '[s]\n;k\n' >ini
  says 'Ansible would also remove a comment' kraken set n1 iniKeys/k/{state=PRESENT,path="$PWD/ini",section=s,value=a,dialect=ansible} --plan

  # A file that a block has created stays for a line that may not create it.
  settles "blocks: {b: {path: $PWD/made, create: true, block: gone, onLeave: RESTORE}}"
  settles "lines: {l: {path: $PWD/made, match: ^b=, line: b=2}}"
  [[ $(<made) = b=2 ]]

  # A resource that only observes a created file does not keep it.
  kraken set profile/edits mode=observe
  kraken set profile/edits node/files/seen/{path="$PWD/created",content=a}
  before=$(revision)
  settles "files: {other: {path: $PWD/created, content: a}}"
  [[ -e created ]]
  kraken rollback "$before" --all
  converged n1
  [[ ! -e created ]]

  # In Ansible's dialect, only a new file with a secret becomes private.
  printf hunter2 | kraken secret set db
  install -m 640 /dev/null old
  local secret="template: '{{ secret(\"db\") }}', dialect: ansible"
  settles "files: {old: {path: $PWD/old, $secret}, new: {path: $PWD/new, $secret}}"
  [[ $(stat -c %a old new) = $'640\n600' && $(<old) = hunter2 ]]
}

# Several resources have managed one file in turn.
rolled_back_edits() {
  local before good at="path: $PWD/conf" first="match: ^a, line: a=1" later
  kraken label n1 role=web
  for later in "lines: {l: {$at, match: ^a=, line: a=2}}" "files: {f: {$at, content: a=2}}" \
    "iniKeys: {a: {$at, section: '', value: '2'}}"; do
    echo a=original >conf
    before=$(revision)
    settles "lines: {l: {$at, $first}}"
    settles "$later"
    [[ $later = lines* ]] || says 'lines/l is restored after' kraken rollback "$before" --all --plan
    kraken rollback "$before" --all
    converged n1
    [[ $(<conf) = a=original ]]
  done

  before=$(revision)
  settles "lines: {l: {$at, $first}}"
  settles "files: {f: {$at, content: a=2}}"
  settles "lines: {l: {$at, ${first/1/3}}}"
  kraken rollback "$before" --all
  converged n1
  [[ $(<conf) = a=original ]]

  before=$(revision)
  settles "iniKeys: {a: {$at, section: '', value: '0'}}"
  for later in "lines: {l: {$at, $first}}" "files: {f: {$at, content: a=2}}" "lines: {l: {$at, ${first/1/3}}}" ''; do
    settles "$later"
  done
  kraken rollback "$before" --all
  converged n1
  [[ $(<conf) = a=original ]]

  before=$(revision)
  settles "files: {n: {path: $PWD/new, content: \"a=1\\n\"}}"
  good=$(revision)
  settles "blocks: {b: {path: $PWD/new, block: bad}}"
  for later in "$good" "$before"; do
    kraken rollback "$later" --all
    converged n1
    not grep -s bad new
  done

  settles "blocks: {b: {$at, block: mine}, c: {$at, block: next}, d: {$at, block: last}}"
  echo 'Match User bob' >>conf
  cp conf original
  good=$(revision)
  settles ''
  kraken rollback "$good" --all
  converged n1
  cmp conf original
  for later in "$before" "$good"; do
    kraken rollback "$later" --all
    converged n1
  done
  cmp conf original

  at="path: $PWD/made, create: true"
  later="blocks: {a: {$at, block: a}, b: {$at, block: b}, c: {$at, block: c}}"
  settles "$later"
  cp made original
  settles ''
  settles "$later"
  cmp made original
}

# Each rollback gives the bytes that two files had at its revision.
rolled_back_moves() {
  local at="path: $PWD/conf" line="match: ^a, line: a=1" gone="path: $PWD/conf, match: ^a, state: ABSENT" step
  kraken label n1 role=web
  # returns POINTS STEP..: takes the steps, and rolls back to before each of those with the POINTS.
  returns() {
    local revisions=() contents=()
    printf 'top\na=0\nend' | tee conf >other
    for step in "${@:2}"; do
      revisions+=("$(revision)") contents+=("$(head conf other)")
      settles "$step"
    done
    for step in $1; do
      kraken rollback "${revisions[step]}" --all
      converged n1
      [[ $(head conf other) = "${contents[step]}" ]]
    done
  }
  returns 0 "lines: {l: {$at, $line}}" "lines: {l: {path: $PWD/other, ${line/1/2}}}" ''
  returns 0 "lines: {l: {$at, match: ^a, state: ABSENT}}" "lines: {l: {$at, $line}}"
  returns '2 0' "lines: {l: {$at, $line}}" '' "lines: {l: {$at, ${line/1/2}}}"
  returns '2 0' "lines: {l: {$at, $line}}" "lines: {l: {$at, match: ^a=, line: a=1}}" "lines: {l: {$at, $line}}"
  returns '1 0' "blocks: {b: {$at, block: b}}" ''
  returns 0 "lines: {l: {$at, match: ^a=, line: a=3}}" "files: {f: {$at, content: a=4}}" "lines: {l: {$at, $line}}"
  returns '2 0' "lines: {l: {$gone}}" "lines: {l: {$at, match: ^a=, line: a=3}}" "lines: {l: {$gone}}"
  returns 0 "lines: {l: {$at, $line}}" "files: {f: {$at, content: a=2}}" "lines: {l: {$gone}}" "files: {f: {$at, content: a=2}}"
  returns '1 0' "blocks: {b: {$at, block: b}}" '' "files: {f: {$at, content: a=2}}" "blocks: {b: {$at, block: c}}"
  returns '2 1 0' "blocks: {b: {$at, block: b}}" "files: {f: {$at, content: a=2}}" \
    "blocks: {b: {$at, block: c}}, lines: {l: {$at, $line}}"
  returns '1 0' "lines: {l: {$at, match: ^a=1, state: ABSENT}}" "lines: {l: {$at, $line}}"
  returns 1 "lines: {l: {$at, match: ^a, state: ABSENT}}" "lines: {l: {$at, $line}}" "files: {f: {$at, content: a=2}}"
  returns 1 "files: {f: {$at, mode: '0600'}}" "lines: {l: {$at, $line}}" "files: {f: {$at, content: a=2}}"
  returns 0 "files: {f: {$at, mode: '0600'}}" "files: {f: {$at, mode: '0600'}}, lines: {l: {$at, $line}}" \
    "files: {f: {$at, mode: '0600', content: a=2}}"
}

is_at_rest() {
  curl -fsS "$URL/v1/nodes/n1" |
    jq -e '.status.revision >= .revision and .status.phase != "InFlight" and (.status.step | test("never"))'
}

# The marks of a rollback stay in the Cfg of a node as long as any of its resources fails.
rolled_back_while_failing() {
  local before match
  kraken label n1 role=web
  profile failing role=web "execs: {never: {check: ['false'], apply: ['false']}}"
  echo a=0 >conf
  before=$(revision)
  for _ in 1 2; do
    for match in ^a ^a=; do
      declares "lines: {l: {path: $PWD/conf, match: $match, line: a=1}}"
      soon is_at_rest
      soon grep a=1 conf
    done
    kraken rollback "$before" --all
    soon grep a=0 conf
  done
}

conf_is() { [[ "$(stat -c %a conf) $(<conf)" = "$1 $2" ]]; }

# A mark that the node has carried out does not take back the writes that follow it.
rolled_back_only_once() {
  local before at="path: $PWD/conf"
  kraken label n1 role=web
  profile failing role=web "execs: {never: {check: ['false'], apply: ['false']}}"
  # gives SETTINGS MODE CONTENT: declares the file, and waits until it is like that.
  gives() { declares "files: {f: {$at, $1}}" && soon conf_is "$2" "$3" && soon is_at_rest; }
  returns() { kraken rollback "$before" --all && soon conf_is "$1" "$2" && soon is_at_rest; }
  echo original >conf
  gives "mode: '0600'" 600 original
  before=$(revision)
  gives "mode: '0600', content: first" 600 first
  returns 600 original
  gives "mode: '0600', content: second" 600 second
  gives "mode: '0640'" 640 second
  before=$(revision)
  gives "mode: '0600', content: third" 600 third
  returns 640 second
}

# rekeyed PROFILE PATHS: applies a profile with expressions.
rekeyed() { kraken apply -f - <<<"{kind: profile, name: $1, cfg: {selector: role=web, expressions: true, node: {$2}}}"; }
both_keys() { rekeyed edits "files: {$1: {path: $PWD/conf, content: $1}, $1-new: {path: $PWD/new, content: $1},
  $1-if: {path: $PWD/other, content: $1, when: 'true'}}"; }

# The first of three parts. The agent is down during the second, which gives its files other keys.
renamed_keys() {
  kraken label n1 role=web
  echo original | tee conf >other
  revision >first
  both_keys one
  converged n1
  revision >second
  both_keys two
  converged n1
}

missed_rollbacks() {
  kraken rollback "$(<second)" --all
  kraken rollback "$(<first)" --all
  rekeyed later "files: {three: {path: $PWD/other, mode: '0640', when: 'true'}}"
}

after_missed_rollbacks() {
  converged n1
  [[ ! -e new && $(cat conf other) = $'original\noriginal' ]]
}

# A rollback into observe mode is not taken further by one of an unrelated write.
rolled_back_to_observing() {
  local before f="path: $PWD/conf"
  kraken label n1 role=web
  profile failing role=web "execs: {never: {check: ['false'], apply: ['false']}}"
  echo original >conf
  declares "files: {f: {$f, content: one}}"
  soon grep one conf
  kraken set profile/edits mode=observe
  soon is_at_rest
  before=$(revision)
  kraken set profile/edits mode- node/files/f/content=two
  soon grep two conf
  kraken rollback "$before" --all
  soon grep one conf
  soon is_at_rest
  before=$(revision)
  profile other role=web "files: {g: {path: $PWD/other, content: x}}"
  soon test -e other
  kraken rollback "$before" --all
  soon test ! -e other
  soon is_at_rest
  grep one conf
}

# The file at the earlier path is already as declared.
moved_back() {
  local before
  kraken label n1 role=web
  echo original >conf
  settles "files: {f: {path: $PWD/conf, content: ours}}"
  ln conf second
  before=$(revision)
  settles "files: {f: {path: $PWD/typo, content: later}}"
  says 'typo is removed' kraken rollback "$before" --all --plan
  kraken rollback "$before" --all
  converged n1
  [[ ! -e typo && $(<conf) = ours && conf -ef second ]]
  # A second name of a created file is no move.
  ln -s . link
  settles "files: {g: {path: $PWD/made, content: ours}}"
  before=$(stat -c %i made)
  settles "files: {g: {path: $PWD/link/made, content: ours}}"
  [[ $(stat -c %i made) = "$before" ]]
}

# What a resource's predecessor brings is seen before the later ones go on.
rechecked_successors() {
  kraken label n1 role=web
  echo kept >conf
  chain() {
    kraken apply -f - <<<"{kind: profile, name: edits, cfg: {selector: role=web, dialect: ansible, node: {
      execs: {install: {folder: $PWD, apply: [sh, -c, 'sleep 1; echo $1 | tee default >>conf']},
        gone: {folder: $PWD, check: [test, '!', -e, marker], apply: [rm, marker], after: [execs/record]},
        record: {folder: $PWD, apply: [sh, -c, 'cat default conf >seen$1 2>/dev/null; touch marker'], after: [lines/l]}},
      files: {f: {path: $PWD/default, state: ABSENT, after: [execs/install]}},
      lines: {l: {path: $PWD/conf, match: ^$1, state: ABSENT, after: [files/f]}}}}}"
    converged n1
    [[ $(<"seen$1") = kept && ! -e default && ! -e marker ]]
  }
  chain one
  chain two

  mkdir -m 2775 shared
  settles "files: {d: {path: $PWD/shared/d, directory: true}}, lines: {e: {path: $PWD/shared/e/l, create: true, match: a, line: a}}"
  [[ -g shared/d && -g shared/e ]]

  # A step that fails may have done its work.
  settles "execs: {half: {folder: $PWD, check: [test, -e, half], apply: [sh, -c, 'sleep 1; touch half default; false']}},
    files: {f: {path: $PWD/default, state: ABSENT, after: [execs/half]}}"
  [[ ! -e default ]]

  # A file waits for a hook that cannot be evaluated, which would otherwise miss its run.
  local hooked="files: {f: {path: $PWD/hooked, content: a, notify: [hooks/h]}}, hooks: {h: {command: [touch, $PWD/ran]"
  declares "$hooked, when: vars.typo}}"
  soon says 'typo is undefined' kraken why n1
  sleep 1
  settles "$hooked, when: 'true'}}"
  [[ -e ran ]]
}

hooks() {
  kraken label n1 role=web
  # hooked FIRST SECOND WORD
  hooked() {
    declares "files: {f: {path: $PWD/f, content: $1, notify: [hooks/h]}},
      lines: {l: {path: $PWD/l, create: true, match: ., line: $2}},
      hooks: {idle: {command: [touch, $PWD/idle]}, h: {restartOn: [lines/l], folder: $PWD, env: {WORD: $3},
        command: [sh, -c, 'test ! -e broken && echo \$WORD \$(cat f l) >>runs']}}"
  }
  hooked a b first
  converged n1
  [[ $(<runs) = 'first ab' ]]
  hooked a b second
  converged n1
  kraken drift n1 --exit-code
  says 'hooks/h' kraken set profile/edits node/lines/l/line=c --plan
  touch broken
  hooked c d second
  soon says 'hooks/Apply(h)*sh failed' kraken why n1
  rm broken
  converged n1
  [[ $(<runs) = $'first ab\nsecond cd' && ! -e idle ]]

  # renamed KEY WORDS
  renamed() {
    declares "files: {$1: {path: $PWD/f, content: e, notify: [hooks/$1]}}, hooks: {$1: {command: [sh, -c, '$2']}}"
  }
  renamed wrong false
  soon says 'hooks/Apply(wrong)*sh failed' kraken why n1
  renamed right "test -d \"\$HOME\" && echo >>$PWD/inherited"
  converged n1
  renamed later "echo >>$PWD/inherited"
  converged n1
  (($(wc -l <inherited) == 1))

  # One write changes the file again and renames the hook, while that runs.
  overlaps() {
    declares "files: {f: {path: $PWD/f, content: ${2:-$1}, notify: [hooks/$1]}},
      hooks: {$1: {state: ${3:-PRESENT}, folder: $PWD, command: [sh, -c, 'echo $1 >>overlap; until test -e go; do sleep 0.1; done']}}"
  }
  overlaps old
  soon grep old overlap
  overlaps new
  soon grep new f
  sleep 2
  touch go
  converged n1
  [[ $(<overlap) = $'old\nnew' ]]

  # overlapped STATE KEY..: during a run of `first`, the file changes and the hook gets each key.
  overlapped() {
    rm go overlap
    overlaps first
    soon grep first overlap
    for key in "${@:2}"; do
      overlaps "$key" changed
      soon grep changed f
      sleep 1
    done
    overlaps "$key" changed "$1"
    sleep 2
    touch go
    converged n1
  }
  overlapped PRESENT second third fourth
  [[ $(<overlap) = $'first\nfourth' ]]
  overlapped ABSENT first
  [[ $(<overlap) = first ]]
  overlapped ABSENT fifth
  [[ $(<overlap) = first ]]

  # The hook becomes due while it waits for a file that fails, and is renamed at once.
  waits() {
    declares "files: {f: {path: $PWD/f, content: $2, notify: [hooks/$1]},
      g: {path: $PWD/g, content: $2, check: [$3, '\${file}'], notify: [hooks/$1]}},
      hooks: {$1: {command: [sh, -c, 'echo $1 >>$PWD/waited']}}"
  }
  waits early one '"true"'
  converged n1
  waits early two '"false"'
  soon grep -q two f
  declares "files: {f: {path: $PWD/f, content: two, notify: [hooks/late]}},
    hooks: {late: {command: [sh, -c, 'echo late >>$PWD/waited']}}"
  converged n1
  [[ $(<waited) = $'early\nlate' ]]

  # A failing hook is declared absent in the write that names its successor.
  declares "files: {f: {path: $PWD/f, content: again, notify: [hooks/bad]}}, hooks: {bad: {command: ['false']}}"
  soon says 'hooks/Apply(bad)*failed' kraken why n1
  says 'pending run is cancelled' kraken set profile/edits node/hooks/bad/state=ABSENT --plan
  settles "files: {f: {path: $PWD/f, content: again, notify: [hooks/good]}},
    hooks: {bad: {command: ['false'], state: ABSENT}, good: {command: [sh, -c, 'echo >>$PWD/succeeded']}}"
  (($(wc -l <succeeded) == 1))

  # A hook is added beside one that keeps failing, and takes its place in the next write.
  local file="path: $PWD/f, content: three" heir="b: {command: [sh, -c, 'echo >>$PWD/beside']}"
  declares "files: {f: {$file, notify: [hooks/a]}}, hooks: {a: {command: ['false']}}"
  soon says 'hooks/Apply(a)*failed' kraken why n1
  declares "files: {f: {$file, notify: [hooks/a, hooks/b]}}, hooks: {a: {command: ['false']}, $heir}"
  sleep 2
  declares "files: {f: {$file, notify: [hooks/b]}}, hooks: {a: {command: ['false']}, $heir}"
  sleep 2
  settles "files: {f: {$file, notify: [hooks/b]}}, hooks: {$heir}"
  settles "files: {f: {$file, notify: [hooks/a]}}, hooks: {${heir/b:/a:}}"
  (($(wc -l <beside) == 1))

  # slow KEY TIMEOUT [CONTENT]
  slow() {
    declares "files: {f: {path: $PWD/f, content: ${3:-four}, notify: [hooks/$1]}}, hooks: {$1: {timeoutMs: $2, folder: $PWD,
      command: [sh, -c, 'echo start >>slow; until test -e go; do sleep 0.1; done; echo end >>slow']}}"
  }
  slow one 200000
  soon test -e slow
  slow one 300000
  sleep 1
  slow late 300000
  sleep 2
  touch go
  converged n1
  [[ $(<slow) = $'start\nend' ]]
  # A second change during the run asks for one more, whatever its name is by then.
  rm go slow
  slow one 200000 five
  soon test -e slow
  slow one 200000 six
  soon grep -q six f
  slow late 200000 six
  sleep 1
  touch go
  converged n1
  [[ $(<slow) = $'start\nend\nstart\nend' ]]

  fails 'cannot apply hooks/late on n1: folder must be' kraken set profile/edits node/hooks/late/folder=here --plan
}

downloads() {
  kraken label n1 role=web
  mkdir -p www v/bin
  install /dev/null v/bin/old
  tar czf www/1.tgz v
  mv v/bin/old v/bin/new
  ln v/bin/new v/hard
  ln -s bin/new v/soft
  tar cJf www/2.txz v
  serve 127.0.0.1 www
  # fetches NAME CHECKSUM-OF
  fetches() {
    local from
    from="url: '$SERVED/$1', sha256: '$(checksum "www/$2")'"
    declares "downloads: {file: {path: $PWD/file, $from, mode: '0600'},
      tree: {path: $PWD/opt/tree, $from, unpack: true, stripComponents: 1}},
      hooks: {h: {command: [sh, -c, 'echo >>$PWD/notified'], restartOn: [downloads/file, downloads/tree]}}"
  }
  fetches 1.tgz 1.tgz
  converged n1
  [[ -x opt/tree/bin/old && $(stat -c %a file) = 600 ]]
  touch opt/tree/bin/mine
  fetches 1.tgz 2.txz
  soon says 'has the SHA-256' kraken why n1
  cmp www/1.tgz file
  fetches 1.tgz 1.tgz
  converged n1
  (($(wc -l <notified) == 1))
  fetches 2.txz 2.txz
  converged n1
  [[ ! -e opt/tree/bin/old && -L opt/tree/soft && opt/tree/hard -ef opt/tree/bin/new ]]
  echo drift >file
  rm opt/tree/hard
  soon cmp www/2.txz file
  soon test -e opt/tree/hard
  settles "downloads: {file: {path: $PWD/file, state: ABSENT}, tree: {path: $PWD/opt/tree, state: ABSENT}}"
  [[ ! -e file && $(find opt/tree ! -type d) = opt/tree/bin/mine ]]

  # edited NAME: unpacks an archive, and edits one of its files.
  edited() {
    settles "downloads: {tree: {path: $PWD/app, url: '$SERVED/$1', sha256: '$(checksum "www/$1")', unpack: true}},
      lines: {l: {path: $PWD/current/conf, match: ^auth=, line: auth=on, after: [downloads/tree]}}"
    kraken drift n1 --exit-code
    [[ $(<app/conf) = auth=on && $(<app/version) = "$1" ]]
  }
  echo auth=off >conf
  ln -s app current
  for name in 3.tar.zst 4.tar.bz2 5.zip; do
    echo "$name" >version
    [[ $name = *.zip ]] || tar caf "www/$name" conf version
    [[ $name != *.zip ]] || python3 -m zipfile -c "www/$name" conf version
    edited "$name"
  done
  ln -s version link
  declares "downloads: {file: {path: $PWD/link, url: '$SERVED/1.tgz', sha256: '$(checksum www/1.tgz)'}}"
  soon says 'it is a symbolic link' kraken why n1
  [[ $(<version) = 5.zip ]]
}

logins_and_sources() {
  local before shorter key hash='$6$salt$0123456789abcdefghijklmnopqrstuv'
  boot_member
  boot_leaf 1
  on n1 sh -ec 'useradd -p earlier -G adm ops; chage --lastday 100 ops; touch /hosts /etc/hosts; mount --bind /hosts /etc/hosts'
  grep ^ops: n1/etc/shadow >original
  before=$(revision)
  settles "vars: {hash: '$hash'}, users: {ops: {password: '{{ vars.hash }}', addGroups: [sudo]}, neo: {password: '$hash', addGroups: [adm]}},
    lines: {hosts: {path: /etc/hosts, match: db, line: 10.77.0.9 db}}"
  [[ $(grep -cF ":$hash:" n1/etc/shadow) = 2 ]]
  grep -q db n1/hosts
  says 'password differs' kraken set profile/edits 'node/users/ops/password=!' --plan
  on n1 gpasswd --add ops users
  shorter=$(revision)
  kraken set profile/edits 'node/users/ops/addGroups=["sudo","adm","staff"]'
  converged n1
  says 'ops adm sudo staff users' on n1 id -Gn ops
  undo_to "$shorter"
  says 'ops adm sudo users' on n1 id -Gn ops
  undo_to "$before"
  says 'ops adm users' on n1 id -Gn ops
  grep ^ops: n1/etc/shadow | diff original -
  not on n1 id neo
  [[ ! -s n1/hosts ]]
  declares 'users: {ops: {password: plain}}'
  soon says 'password must be a hash' kraken why n1

  cp -R n1/srv/apt signed
  mkdir -m 700 gnupg
  sign() { gpg --homedir gnupg --batch --quiet "$@"; }
  sign --passphrase '' --quick-generate-key lab ed25519
  printf 'Date: %s\nSHA256:\n %s %s Packages\n' "$(date -Ru)" "$(checksum signed/Packages)" "$(stat -c %s signed/Packages)" |
    sign --clearsign >signed/InRelease
  mkdir -p signed/dists/lab
  printf 'Date: %s\nComponents: main\nSHA256:\n %s 0 main/Contents\n' "$(date -Ru)" "$(checksum /dev/null)" |
    sign --clearsign >signed/dists/lab/InRelease
  key=$(sign --export --armor | jq -Rs .)
  gpgconf --homedir gnupg --kill gpg-agent
  serve 10.77.0.100 signed
  settles "repositories: {lab: {url: '$SERVED', suites: [./], key: $key}}"
  says "$SERVED" on n1 apt-cache policy probe-tool
  declares "repositories: {lab: {url: '$SERVED/typo', suites: [./], key: $key}}"
  soon says 'taken back' kraken why n1
  soon not grep typo n1/etc/apt/sources.list.d/lab.sources
  declares "repositories: {lab: {url: '$SERVED', suites: [lab], components: [mian], key: $key}}"
  soon says "taken back*doesn't have the component 'mian'" kraken why n1
  undo_to "$before"
  [[ ! -e n1/etc/apt/sources.list.d/lab.sources && ! -e n1/etc/apt/keyrings/lab.asc ]]

  # Without apt, the node uses dnf.
  mv n1/usr/bin/apt-get{,.aside}
  settles "repositories: {rpms: {url: '$SERVED', key: $key}}"
  says "Repo-baseurl*$SERVED" on n1 dnf --releasever 9 --cacheonly repoinfo rpms
  undo_to "$before"
  [[ ! -e n1/etc/yum.repos.d/rpms.repo ]]
}
