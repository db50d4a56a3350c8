# shellcheck shell=bash disable=SC2016
# Scenarios of fleet.sh about who can read what Kraken stores, copies and reports.

# Prints what other users could read in the data folders. Declared files and working folders are the users' own.
readable() {
  find {m1,n1}/data \( -path '*/modules/file/files' -o -name work \) -prune -o \
    \( -type d -perm /066 -o -type f -perm /077 \) -printf '%m %p\n' | grep .
}
as_nobody() { setpriv --reuid=65534 --regid=65534 --clear-groups "$@"; }

stored_data() {
  kraken label n1 role=web
  head -c 5000000 /dev/urandom >large
  echo a=1 >conf
  kraken apply -f - <<<"{kind: profile, name: web, cfg: {selector: role=web, node: {
    files: {shared: {content: hello}, key: {content: Zq7vX1kLp0, mode: '0600'}, large: {source: $PWD/large}},
    lines: {a: {path: $PWD/conf, match: ^a=, line: a=2}}, execs: {once: {apply: [touch, $PWD/by-exec]}},
    services: {web: {user: nobody, command: sh, args: [-c, 'cat $PWD/n1/$FILES/shared >\${service.data}/copy; exec sleep 600']}}}}}"
  converged n1
  soon grep -q hello n1/data/modules/service/web/work/copy
  soon grep -qa Zq7vX1kLp0 n1/data/sync/cfg
  not readable
  [[ $(stat -c %a {m1,n1}/data by-exec n1/data/modules/service/web/work/copy | xargs) = '711 711 644 644' ]]
}

# Gives the folders the modes of an earlier release, and a link that leads out of one.
open_data() {
  find {m1,n1}/data -path '*/modules/file/files' -prune -o \( -type d -o -type f \) \
    \( -not -path '*/modules/*/*' -o -name out.log \) -exec chmod go+rX {} +
  install -m 644 /dev/null outside
  ln -s "$PWD/outside" n1/data/sync/link
  readable
}

tightened_data() {
  converged n1
  not readable
  [[ $(stat -c %a {m1,n1}/data outside) = $'711\n711\n644' ]]
  says hello as_nobody cat "$PWD/n1/$FILES/shared" "$PWD/n1/data/modules/service/web/work/copy"
}

# The data folder is a home by mistake. The parent's port is closed, as the agent only has to start.
foreign_data_folder() {
  local round pid before
  mkdir -p home/{sync,modules/gcc,backups}
  touch home/{notes,sync/photo}
  before=$(stat -c '%a %n' home home/{notes,sync,sync/photo,modules,modules/gcc,backups})
  for round in 1 2; do
    rm -f home/agent.sock
    kraken agent --name "x$round" --data home -s 'agent.parents=["127.0.0.1:1"]' 2>>agent.log &
    pid=$!
    soon test -S home/agent.sock
    kill "$pid"
    wait "$pid"
  done
  [[ $(stat -c '%a %n' home home/{notes,sync,sync/photo,modules,modules/gcc,backups}) = "$before" ]]
}

private_values() {
  local at="path: $PWD/my.cnf"
  kraken label n1 role=web
  printf '[client]\npassword = Zq7vX1kLp0\n# BEGIN KRAKEN b\nZq7vX1kLp0\n# END KRAKEN b\nkey Zq7vX1kLp0\n' >my.cnf
  mkdir -m 700 closed
  echo 'key Zq7vX1kLp0' | tee whole closed/whole >closed/conf
  echo 'key visible' >public
  chmod 600 whole
  chmod 640 my.cnf
  cat >site.yaml <<END
{kind: profile, name: web, cfg: {selector: role=web, mode: observe, node: {
  iniKeys: {password: {$at, section: client, value: new}}, blocks: {b: {$at, block: new}},
  lines: {key: {$at, match: ^key, line: key new, check: [sh, -c, 'cat \${file}; false']},
    public: {path: $PWD/public, match: ^key, line: key new}},
  files: {whole: {path: $PWD/whole, content: new}}}}}
END
  kraken plan -f site.yaml >shown
  kraken apply -f site.yaml
  soon says 'line is key visible, should be key new' kraken describe n1
  says 'whole: content differs*password: value differs*-key visible' kraken drift n1
  kraken drift n1 >>shown
  kraken set profile/web node/lines/behind/{path="$PWD/closed/conf",match=^key,line=key}
  soon says 'lines/behind*line differs' kraken describe n1
  { kraken describe n1; kraken get nodes n1 -o json; } >>shown
  ln -s closed link
  kraken set profile/web node/files/behind/{path="$PWD/link/whole",content=new} --plan >>shown
  kraken set profile/web node/files/behind/{path="$PWD/closed/whole",content=new}
  soon says 'files/behind: content differs' kraken drift n1
  kraken drift n1 >>shown
  # The check quotes the rest of the file.
  kraken set profile/web mode=enforce node/{iniKeys/password,blocks/b}-
  soon says "in the agent's log" kraken events n1
  { kraken why n1; kraken get nodes n1 -o json; kraken events --limit 1000; } >>shown
  not grep Zq7vX1kLp0 shown
}

private_sources() {
  local file round
  kraken label n1 role=web
  mkdir -p site/{tree/closed,strict}
  echo Zq7vX1kLp0 | tee site/{key,tree/key,tree/closed/key} >site/strict/key
  printf 'Zq7vX1kLp0\n{{ node.name }}\n' >site/key.j2
  head -c 5000000 /dev/urandom >site/large
  echo hello >site/tree/public
  install -D -m 644 site/key site/vault/key
  chmod 700 site/vault
  chmod -R go= site/{key,key.j2,large,strict,tree/key,tree/closed}
  declared() { echo "{kind: profile, name: web, cfg: {selector: role=web, node: {files: {$1}}}}" >site/web.yaml; }
  for file in 'source: key' 'source: large' 'source: strict' 'source: vault/key' 'templateFile: key.j2'; do
    declared "x: {$file}"
    fails 'is private*files/x has no mode' kraken apply -f site/web.yaml
  done
  declared "key: {source: key, mode: '0640'}, rendered: {templateFile: key.j2, mode: '0600'}, tree: {source: tree},
    strict: {source: strict, mode: '0750'}, large: {source: large, mode: '0644'}"
  for round in 1 2; do
    kraken plan -f site/web.yaml >>shown
    kraken plan -f site/web.yaml -o json >>shown
    kraken apply -f site/web.yaml
    echo "round $round" | tee -a site/key{,.j2}
  done
  not grep Zq7vX1kLp0 shown
  converged n1
  [[ $(cd "n1/$FILES" && stat -c %a key tree/{key,closed,public} strict/key large | xargs) = '640 600 700 644 640 644' ]]
}

secrets_in_public_files() {
  local line="match: ^pw, line: 'pw {{ secret(\"db\") }}'" whole="template: '{{ secret(\"db\") }}', dialect: ansible"
  kraken label n1 role=web
  printf hunter2 | kraken secret set db
  echo old | tee closed open >whole
  # A plan can only open a secret that the node already uses.
  kraken set n1 files/named/{state=PRESENT,secret=db}
  converged n1
  # shellcheck disable=SC2329 # `fails` calls it.
  planned() { kraken plan -f - <<<"{kind: profile, name: new, cfg: {selector: role=web, node: {$1}}}"; }
  fails 'every user can read*declare the file' planned "lines: {l: {path: $PWD/closed, $line}}"
  fails 'lets every user read it; set a mode' planned "files: {f: {path: $PWD/whole, $whole}}"
  declares "lines: {l: {path: $PWD/closed, $line}}, files: {f: {path: $PWD/whole, $whole}}"
  soon says 'every user can read' kraken events n1
  soon says 'set a mode' kraken events n1
  not grep hunter2 closed whole
  settles "lines: {l: {path: $PWD/closed, $line}, o: {path: $PWD/open, $line},
      a: {path: $PWD/new, create: true, match: ^a, line: a}, z: {path: $PWD/new, create: true, $line}},
    files: {l: {path: $PWD/closed, mode: '0640'}, o: {path: $PWD/open, mode: '0644'}, f: {path: $PWD/whole, $whole, mode: '0600'}}"
  [[ $(grep -l hunter2 closed open new whole | xargs stat -c %a | xargs) = '640 644 600 600' ]]
}

restored_modes_keep_secrets_private() {
  local before line="lines: {l: {path: $PWD/conf, match: ^pw, line: 'pw {{ secret(\"db\") }}'}}"
  local file="files: {f: {path: $PWD/conf, mode: '0600', onLeave: RESTORE}}"
  kraken label n1 role=web
  printf hunter2 | kraken secret set db
  echo old | install -m 644 /dev/stdin conf
  before=$(kraken get nodes -o json | jq .revision)
  settles "$line, $file"
  kraken rollback "$before" --all
  converged n1
  [[ $(stat -c %a conf) = 644 && $(<conf) = old ]]

  settles "$line, $file"
  declares "$line"
  soon says 'has a secret, which its earlier mode 0644' kraken events n1
  [[ $(stat -c %a conf) = 600 ]]
}
