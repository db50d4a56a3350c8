# shellcheck shell=bash disable=SC2016
# Scenarios of machines.sh: a server that was set up by hand.

set_up_by_hand() {
  boot_member
  boot_leaf 1
  on n1 sh -ec 'cd /root; for key in old new; do ssh-keygen -q -t ed25519 -N "" -C $key -f $key; done
    useradd -m -p "*" ops; install -d -o ops -g ops -m 700 ~ops/.ssh
    install -o ops -g ops -m 644 old.pub ~ops/.ssh/authorized_keys
    printf "tmpfs\t/data\ttmpfs\tsize=2m,noatime\t0 0\n" >>/etc/fstab; mount --mkdir /data; echo kept >/data/file
    rm -f /run/nologin; systemctl start ssh; apt-get -qq update'
}

# logs_in KEY [PORT [USER]]
logs_in() { on n1 ssh -n -i "/root/$1" -p "${2:-22}" -o BatchMode=yes -o StrictHostKeyChecking=no "${3:-ops}@127.0.0.1" true; }
key() { echo "'$(<"n1/root/$1.pub")'"; }
revision() { curl -fsS "$KRAKEN_SERVER/v1/nodes" | jq .revision; }
undo_to() { kraken rollback "$1" --all && converged n1; }
invocation() { on n1 systemctl show --value --property InvocationID "$1"; }
daemon() { printf '[Unit]\n%s\n[Service]\nExecStart=sleep infinity\n' "${2:-}" >"n1/etc/systemd/system/$1.service"; }

# Each file with its owner, mode and checksum, but for the backups of the shadow tools.
inventory() {
  (cd n1 && find etc home var/www ! -name '*-' -printf '%p %U:%G %m %l' \
    \( -type f -exec sh -c 'cksum <"$0"' {} \; -o -printf '\n' \) | sort)
  on n1 findmnt -no TARGET,OPTIONS /data
}

takeover() {
  local before sshd
  set_up_by_hand
  on n1 sh -ec 'apt-get -qqy install nginx; systemctl start nginx
    echo by hand >/var/www/html/index.html; chown ops: /var/www/html/index.html; chmod 664 /var/www/html/index.html'
  inventory >original
  sshd=$(invocation ssh)
  cat >web.yaml <<END
kind: profile
name: web
cfg:
  selector: site=lab
  mode: observe
  node:
    packages: { nginx: {}, probe-tool: {} }
    users: { ops: { shell: /bin/bash, authorizedKeys: [$(key new)], exclusiveKeys: true } }
    mounts: { data: { path: /data, device: tmpfs, options: "size=4m,nosuid" } }
    files:
      sshd: { path: /etc/ssh/sshd_config, content: "Port 2222\n", mode: "0600", notify: [units/ssh] }
      page: { path: /var/www/html/index.html, template: "{{ node.name }}\n", owner: "root:root" }
      site: { path: /etc/nginx/conf.d/new.conf, content: "server { listen 81; root /var/www/html; }\n" }
      shadow: { path: /etc/shadow, mode: "0640" }
    units: { ssh: { enabled: true }, nginx: { reloadOn: [files/site] } }
END
  kraken apply -f web.yaml
  converged n1
  exits 5 '-by hand*+n1*mode is 0644, should be 0600*shell is /bin/sh, should be /bin/bash' kraken drift --exit-code
  diff <(kraken drift -o name) <(printf 'n1 %s\n' files/{page,site,sshd} mounts/data packages/probe-tool units/ssh users/ops)
  before=$(revision)
  says 'units/nginx: it is reloaded' kraken set profile/web mode=enforce --plan
  inventory | diff original -
  [[ $(invocation ssh) = "$sshd" ]]

  kraken set profile/web mode=enforce
  converged n1
  kraken drift --exit-code
  logs_in new 2222
  not logs_in old 2222
  says n1 curl -fsS http://10.77.0.11:81
  inventory | sort original - | uniq -u | cut -d' ' -f1 | sort -u | diff - <(printf '%s\n' /data \
    etc/{fstab,nginx/conf.d/new.conf,passwd,ssh/sshd_config,systemd/system/{multi-user.target.wants/ssh,sshd}.service} \
    etc/rc{2..5}.d/{K,S}01ssh home/ops/.ssh/authorized_keys var/www/html/index.html | sort)

  on n1 systemctl kill --signal KILL kraken-agent
  undo_to "$before"
  inventory | diff original -
  logs_in old
  not logs_in new
  says 'by hand' curl -fsS http://10.77.0.11
  not curl -fsS http://10.77.0.11:81
  not on n1 dpkg --status probe-tool
  says kept on n1 cat /data/file
  [[ $(kraken events n1 --limit 1000) != *stepFailed* ]]

  kraken delete -k profile web
  before=$(revision)
  have ssh 'files: {sshd: {path: /etc/ssh/sshd_config, content: Port 2222, notify: [units/ssh]}}, units: {ssh: {}}'
  kraken set profile/ssh mode=observe
  converged n1
  undo_to "$before"
  logs_in old

  before=$(revision)
  have agent 'units: {kraken-agent: {dropIns: {nice: "[Service]\nNice=1\n"}}}'
  undo_to "$before"
  have agent 'files: {agent: {content: a, notify: [units/kraken-agent]}}, units: {kraken-agent: {}}'
  undo_to "$before"

  # A first takeover that breaks the daemon.
  kraken apply -f - <<<'{kind: policy, name: lab, cfg: {selector: site=lab, scope: all, canary: "1"}}'
  want ssh 'files: {sshd: {path: /etc/ssh/sshd_config, content: Prot}}, units: {ssh: {restartOn: [files/sshd]}}'
  fails Stopped kraken rollout status --wait
  kraken rollout undo
  converged n1
  logs_in old
  inventory | diff original -
}

access() {
  says 'undeclared keys stay unless exclusiveKeys is true: "old"' \
    kraken set n1 "users/ops/authorizedKeys=[\"$(<n1/root/new.pub)\"]" --plan
  have access "users: {ops: {authorizedKeys: [$(key old)]}, robot: {system: true, authorizedKeys: [$(key new)]},
    aa: {}, zz: {uid: 1001, groups: ['4']}}"
  logs_in new 22 robot
  chmod 666 n1/home/ops/.ssh/authorized_keys
  soon logs_in old
  on n1 chage --lastday 0 ops
  not logs_in old
  soon says 'password has expired' kraken why n1
  on n1 chage --lastday 100 --maxdays -1 --expiredate 0 ops
  not logs_in old
  soon says 'account has expired' kraken why n1
  on n1 chage --expiredate -1 ops
  for permit in no forced-commands-only; do
    echo PermitRootLogin $permit >n1/etc/ssh/sshd_config.d/root.conf
    says "PermitRootLogin $permit" kraken set n1 "users/root/authorizedKeys=[\"$(<n1/root/new.pub)\"]" --plan
  done
  rm n1/etc/ssh/sshd_config.d/root.conf
  converged n1
  logs_in old
  fails 'root has the gid 0*group admn does not exist*ops has the uid 1000' \
    kraken set n1 userGroups/second/gid=0 'users/new/groups=[admn]' users/other/uid=1000 --plan
  want access 'execs: {never: {apply: ["false"]}}, users: {ops: {authorizedKeys: [], comment: late, after: [execs/never]}, robot: {}}'
  soon not logs_in old
  soon not logs_in new 22 robot
  not grep late n1/etc/passwd

  have access "users: {ops: {authorizedKeys: [$(key old)], exclusiveKeys: true}}"
  want access 'users: {ops: {exclusiveKeys: true}}'
  soon not logs_in old
  soon says 'exclusiveKeys needs authorizedKeys' kraken why n1

  have access "users: {ops: {authorizedKeys: [$(key old)]}}"
  on n1 systemctl start busy
  want access 'users: {ops: {state: ABSENT}}'
  soon says 'no longer log in' kraken why n1
  not logs_in old
  have access 'users: {ops: {}, zz: {state: ABSENT}}'
  have access "users: {ops: {authorizedKeys: [$(key old)]}}"
  logs_in old
}

# An undo takes back Kraken's changes of keys, and nobody else's.
undone_keys() {
  local first second keys=n1/home/aa/.ssh/authorized_keys
  on n1 runuser -u aa -- sh -c 'mkdir ~/.ssh; printf "ssh-rsa AAAA%s\n" kept revoked >~/.ssh/authorized_keys'
  first=$(revision)
  have keys 'users: {aa: {authorizedKeys: [ssh-rsa AAAAours]}}'
  sed -i s/revoked/added/ $keys
  second=$(revision)
  want keys 'users: {aa: {authorizedKeys: [ssh-rsa AAAAours], exclusiveKeys: true}}'
  soon says 'is incomplete' kraken why n1
  have keys "users: {aa: {authorizedKeys: [$(key new)], exclusiveKeys: true}}"
  not grep kept $keys
  undo_to "$second"
  says 'kept*added*ours' cat $keys
  undo_to "$first"
  printf 'ssh-rsa AAAA%s\n' kept added | diff - $keys

  # A rollback to a shorter list keeps a key that the user had before. Any other write revokes it.
  cat n1/root/old.pub >>$keys
  have keys 'users: {aa: {authorizedKeys: [ssh-rsa AAAAours]}}'
  second=$(revision)
  have keys "users: {aa: {authorizedKeys: [ssh-rsa AAAAours, $(key old), $(key new)]}}"
  says 'stays, because it was added by hand: ssh-ed25519 * old' kraken rollback "$second" --all --plan
  undo_to "$second"
  logs_in old 22 aa
  not logs_in new 22 aa
  have keys "users: {aa: {authorizedKeys: [ssh-rsa AAAAours, $(key old)]}}"
  on n1 systemctl stop kraken-agent
  kraken rollback "$second" --all
  want keys "users: {aa: {authorizedKeys: [ssh-rsa AAAAours, $(key old)]}}"
  want keys 'users: {aa: {authorizedKeys: [ssh-rsa AAAAours]}}'
  on n1 systemctl start kraken-agent
  converged n1
  not logs_in old 22 aa

  # The node creates an account together with a group that a later write has added.
  kraken freeze n1
  want late 'users: {neo: {}}'
  second=$(revision)
  want late 'users: {neo: {groups: [sudo], comment: Neo}}'
  kraken thaw n1
  soon says sudo on n1 id neo
  says 'comment stays, because it has no earlier value' kraken rollback "$second" --all --plan
  undo_to "$second"
  says '=neo=' on n1 sh -c 'echo "=$(id -Gn neo)="'
  undo_to "$first"
}

removed_users() {
  local before
  on n1 sh -ec 'groupadd own; useradd -m same; useradd -m one; useradd -d ~one/two two; useradd -m -G adm linked
    mkdir ~linked/.ssh; ln -s ../keys ~linked/.ssh/authorized_keys; mount --mkdir --bind /data ~same/data'
  on n1 sh -ec 'groupadd --password hash club; gpasswd --administrators two --members one,two club'
  sort n1/etc/{group,gshadow,passwd} >accounts
  before=$(revision)
  have removals 'users: {own: {}, same: {state: ABSENT}}, userGroups: {same: {state: ABSENT}, club: {state: ABSENT}}'
  undo_to "$before"
  sort n1/etc/{group,gshadow,passwd} | diff accounts -

  want failing 'users: {hand: {groups: [typo]}}'
  # The attempts are now seconds apart.
  soon says 'failures:  [4-9]*does not exist' kraken why n1
  on n1 useradd hand
  undo_to "$before"
  on n1 id hand

  want shared 'users: {one: {state: ABSENT, removeHome: true}}'
  soon says 'contains the home of two' kraken why n1
  want shared 'users: {same: {state: ABSENT, removeHome: true}}'
  soon says 'contains the mount point' kraken why n1
  on n1 umount /home/same/data
  want shared 'users: {linked: {authorizedKeys: [], groups: []}}'
  soon not grep 'adm.*linked' n1/etc/group
  have shared 'users: {linked: {home: /home/linked/}}'
}

# What the shadow tools do besides changing an account.
account_details() {
  local before ranges
  on n1 sh -ec 'useradd -m -p "*" mover; useradd -m gone; cd ~mover; cp /bin/true kept; cp kept edited; touch shared; mkdir .ssh
    chown -R mover: .; chgrp adm shared; chmod 6755 kept edited; install -o mover -m 644 /root/old.pub .ssh/authorized_keys
    groupadd staffers; gpasswd --administrators gone staffers'
  details() { on n1 sh -c 'cd ~mover; stat -c "%n %u:%g %a" kept shared; sort /etc/subuid /etc/subgid /etc/gshadow'; }
  details >original
  before=$(revision)
  have details "users: {mover: {authorizedKeys: [$(key new)]}}"
  says mover:root on n1 stat -c %U:%G /home/mover/.ssh/authorized_keys
  ranges=$(grep -oP '^gone\K:.*' n1/etc/subuid)
  have details 'users: {mover: {uid: 9003, group: adm}, gone: {state: ABSENT}, fresh: {after: [users/gone]}}'
  not grep "$ranges" n1/etc/subuid
  says '9003:4 755' on n1 stat -c '%u:%g %a' /home/mover/kept
  echo >>n1/home/mover/edited
  undo_to "$before"
  details | diff original -
  says '-rwxr-xr-x' stat -c %A n1/home/mover/edited

  ranges=$(grep -oP '^staffers:x\K:.*:' n1/etc/group)
  have details 'userGroups: {staffers: {state: ABSENT}, heirs: {after: [userGroups/staffers]}}, users: {heir: {after: [userGroups/staffers]}}'
  not grep "$ranges" n1/etc/group
  undo_to "$before"

  # The agent is killed before useradd has filled the home.
  on n1 sh -ec 'printf "#!/bin/sh\nrm \$0\n/usr/sbin/useradd \"\$@\"\nrm -r /home/cut/.[a-z]*\nsystemctl kill -s KILL kraken-agent\n" >/usr/local/sbin/useradd
    chmod +x /usr/local/sbin/useradd'
  have details 'users: {cut: {}}'
  [[ ! -e n1/usr/local/sbin/useradd ]]
  says cut:cut on n1 stat -c %U:%G /home/cut/.profile
  undo_to "$before"
}

daemons() {
  local sshd port='path: /etc/ssh/sshd_config.d/port.conf, check: [sshd, -t, -f, "${file}"]'
  have daemons "files: {port: {$port, content: Port 2222}}, units: {ssh: {restartOn: [files/port]}}"
  sshd=$(invocation ssh)
  have daemons "files: {renamed: {$port, content: Port 2222}}, units: {sshd: {name: ssh.service, restartOn: [files/renamed]}}"
  have second 'packages: {dpkg: {}}, units: {sshd: {restartOn: [packages/dpkg]}}'
  [[ $(invocation ssh) = "$sshd" ]]
  on n1 sh -c 'echo Port 23 >/etc/ssh/sshd_config.d/port.conf; systemctl restart ssh'
  soon logs_in old 2222
  kraken set profile/daemons node/files/renamed/content=Prot
  soon says 'check failed' kraken why n1
  on n1 systemctl stop ssh
  soon logs_in old 2222
  kraken delete -k profile second
  have daemons 'units: {sshd: {name: ssh}}'
  logs_in old 22

  # A file changes while its unit is starting.
  want slow 'files: {slow: {content: one}}, units: {slow: {restartOn: [files/slow]}}'
  soon says activating on n1 systemctl show slow --property ActiveState
  on n1 sh -c 'echo drift >/var/lib/kraken/agent/modules/file/files/slow'
  converged n1

  want daemons 'units: {crashing: {}}'
  soon says 'systemd restarted it' kraken why n1
  not kraken wait n1 --timeout 7s
  want daemons 'units: {dying: {}}'
  soon says 'Kraken restarted it' kraken why n1
  not kraken wait n1 --timeout 7s
  want daemons 'units: {late: {minUptimeMs: 20000}}'
  soon on n1 systemctl is-active late
  on n1 systemctl restart kraken-agent
  not kraken wait n1 --timeout 7s
  soon says 'did not stay up' kraken why n1
  says 'no such unit is installed; check its name' kraken set n1 units/sshh/state=STOP --plan

  # nginx accepts the reload, and only then finds that the port is taken.
  local site='path: /etc/nginx/conf.d/late.conf, notifyReload: [units/nginx]'
  have daemons 'packages: {nginx: {}}, units: {nginx: {after: [packages/nginx]}}'
  want daemons "files: {late: {$site, content: 'server { listen 22; }'}},
    units: {nginx: {check: [sh, -c, '! tail -1 /var/log/nginx/error.log | grep bind']}}"
  soon says 'its check fails*bind' kraken why n1
  want daemons 'units: {busy: {enabled: true}}'
  soon says 'nothing starts it at boot' kraken why n1
  have daemons 'units: {late: {state: STOP, dropIns: {nice: "[Service]\nNice=5"}}}'
  grep Nice n1/etc/systemd/system/late.service.d/kraken-nice.conf
  have daemons ''
  local before ended
  daemon db && daemon web Requires=db.service && daemon old && daemon new Conflicts=old.service
  on n1 systemctl start web old
  before=$(revision)
  says 'also stops web.service*also stops old.service' kraken set n1 units/db/state=STOP units/new/state=RUN --plan
  have rivals 'units: {db: {state: STOP}, new: {}}'
  not on n1 systemctl is-active web old
  undo_to "$before"
  for unit in db web old; do on n1 systemctl is-active $unit; done
  have rivals 'units: {db: {state: STOP}}'
  echo ExecStartPre=false >>n1/etc/systemd/system/web.service
  want rivals 'units: {db: {}}'
  soon says 'failures:  [2-9]*web.service does not start again' kraken why n1
  daemon web Requires=db.service && on n1 systemctl daemon-reload
  undo_to "$before"
  on n1 systemctl is-active web
  daemon cache && daemon shop Requires=cache.service
  have cache 'units: {cache: {}}'
  on n1 systemctl start shop
  says 'also stops shop.service' kraken delete profile cache --plan
  daemon till Requires=cache.service
  have till 'units: {till: {}}'
  says 'keeps running, because till.service' kraken delete profile cache --plan
  have cache ''
  on n1 systemctl is-active shop
  have till ''

  # The units that a failed restart has stopped come back with the correction.
  local conf='files: {db: {path: /etc/db.conf, content: CONTENT}}, units: {db: {restartOn: [files/db]}}'
  daemon web $'Requires=db.service\nAfter=db.service'
  echo 'ExecStartPre=grep -q good /etc/db.conf' >>n1/etc/systemd/system/db.service
  on n1 systemctl daemon-reload
  have rivals "${conf/CONTENT/good}"
  says 'also restarts web.service' kraken set profile/rivals node/files/db/content=typo --plan
  want rivals "${conf/CONTENT/typo}"
  soon says 'failures:  [1-9]' kraken why n1
  not on n1 systemctl is-active web
  have rivals "${conf/CONTENT/good again}"
  on n1 systemctl is-active web
  daemon db && on n1 systemctl daemon-reload
  want rivals 'units: {db: {dropIns: {user: "[Service]\nUser=nobdy"}}}'
  soon on n1 systemctl is-failed db
  have rivals ''
  on n1 systemctl is-active db
  want rivals 'units: {db: {state: STOP}, web: {}}'
  soon says 'which is declared' kraken why n1
  on n1 systemctl is-active db web
  daemon proxy BindsTo=web.service
  on n1 systemctl start proxy
  want rivals 'units: {db: {state: STOP}, proxy: {}}'
  soon says 'would stop proxy.service' kraken why n1
  on n1 systemctl is-active proxy
  undo_to "$before"

  # A crash takes the bound unit with it, and a restart makes one fail that requires the unit.
  have rivals 'units: {web: {}}'
  ended=$(invocation proxy)
  on n1 systemctl kill --signal KILL web
  soon not says "$ended" invocation proxy
  soon on n1 systemctl is-active proxy
  converged n1
  have rivals 'units: {web: {dropIns: {a: "[Service]\nNice=1"}}}'
  on n1 systemctl kill --signal KILL proxy
  soon says "proxy.service failed after Kraken's restart" kraken why n1
  undo_to "$before"
  on n1 systemctl is-active proxy

  # A person stops a unit that fails on that, and later repairs another that took one with it.
  printf '[Unit]\nRequires=web.service\n[Service]\nExecStart=sh -c "trap \\"exit 143\\" TERM; sleep 300 & wait"\n' \
    >n1/etc/systemd/system/java.service
  daemon edge $'BindsTo=proxy.service\nAfter=proxy.service'
  printf '[Unit]\nRequires=web.service\n[Service]\nExecStart=sh -c "until rm /run/quit 2>&-; do sleep 0.5; done"\n[Install]\nWantedBy=multi-user.target\n' \
    >n1/etc/systemd/system/quitter.service
  on n1 sh -ec 'systemctl start java edge; systemctl enable --now quitter'
  have rivals 'units: {web: {dropIns: {a: "[Service]\nNice=2"}}}'
  on n1 sh -ec 'touch /run/quit; systemctl stop java; systemctl is-failed java; systemctl kill --signal KILL proxy'
  soon says "edge.service, proxy.service, quitter.service failed after" kraken why n1
  on n1 systemctl start proxy
  soon on n1 systemctl is-active edge
  undo_to "$before"
  not on n1 systemctl is-active java
  on n1 sh -ec 'systemctl is-active quitter; systemctl disable quitter'

  # systemd forgets how a unit has ended that is not enabled.
  daemon worker Requires=quitter.service
  on n1 systemctl start worker
  have rivals 'units: {web: {dropIns: {a: "[Service]\nNice=3"}}}'
  on n1 sh -ec 'systemctl stop edge; touch /run/quit'
  soon says "quitter.service failed after" kraken why n1
  on n1 systemctl stop worker
  undo_to "$before"
  not on n1 systemctl is-active edge worker
  on n1 sh -ec 'systemctl is-active quitter; systemctl stop quitter'
  have one 'units: {old: {dropIns: {a: "[Service]\nNice=1"}}}'
  says 'dropIns/a is set, should be unset; it is restarted' kraken rollback "$before" --all --plan
  says 'its drop-ins are removed, without a restart' kraken set profile/one node- --plan
  have two 'units: {old.service: {dropIns: {b: "[Service]\nUMask=077"}}}'
  converged n1
  ls n1/etc/systemd/system/old.service.d/kraken-{a,b}.conf
  undo_to "$before"
  not compgen -G 'n1/etc/systemd/system/old.service.d/*'

  daemon front Requires=nginx.service
  rm -f n1/etc/nginx/conf.d/late.conf
  on n1 systemctl start front
  soon says 'also stops front.service' kraken set n1 packages/nginx{,-common}/state=ABSENT --plan
  have nginx 'packages: {nginx: {state: ABSENT}, nginx-common: {state: ABSENT}}'
  not on n1 systemctl is-active front
  undo_to "$before"
  on n1 systemctl is-active front
  [[ $(grep -a Commandline n1/var/log/apt/history.log | tail -1) = *nginx*=*nginx*=* ]]
  have daemons 'units: {sysv: {enabled: true}}'
  ls n1/etc/rc2.d/S*sysv
}

# Undeclared units that a step reaches through others.
indirect_effects() {
  local before
  before=$(revision)
  daemon store && daemon api Requires=store.service && daemon 'job\x2done' Requires=api.service
  daemon head PropagatesStopTo=tail.service && daemon tail
  daemon wrapper Wants=modern.service && daemon modern Conflicts=legacy.service && daemon legacy
  on n1 systemctl start 'job\x2done' head tail legacy
  have chain 'files: {store: {path: /etc/store.conf, content: a, notifyReload: [units/store]}}, units: {store: {}}'
  says 'units/store: it is restarted*also restarts api.service, job?x2done.service' \
    kraken set profile/chain node/files/store/content=b --plan
  says 'also stops tail.service*also stops legacy.service' kraken set n1 units/{head/state=STOP,wrapper/state=RUN} --plan
  have others 'units: {head: {state: STOP}, wrapper: {}}'
  not on n1 systemctl is-active tail legacy
  undo_to "$before"
  on n1 sh -ec 'systemctl is-active tail; systemctl is-active legacy'
}

# The undo comes before a poll has seen that a unit has taken another with it.
unseen_exit() {
  local before
  daemon queue && daemon reader $'BindsTo=queue.service\nAfter=queue.service'
  on n1 sh -ec 'echo one >/etc/queue; systemctl start reader; useradd -md /srv/site webmaster'
  says 'its home /srv/site is deleted' kraken set n1 users/webmaster/{state=ABSENT,removeHome=true} --plan
  before=$(revision)
  have queue 'files: {queue: {path: /etc/queue, content: two, notify: [units/queue]}}, units: {queue: {}}'
  on n1 systemctl kill --signal KILL queue
  undo_to "$before"
  on n1 systemctl is-active reader
}

# Daemons whose exit the declared unit does not show.
hidden_daemons() {
  local before units=n1/etc/systemd/system
  before=$(revision)
  install /dev/stdin n1/usr/local/bin/picky <<<$'#!/bin/bash\ntrap "grep -q bad /etc/$1 && exit 1" HUP\nkill -HUP $$\nwhile sleep 0.3; do :; done'
  printf '[Unit]\nWants=pg-main.service\n[Service]\nType=oneshot\nExecStart=true\nExecReload=true\nRemainAfterExit=yes\n' >$units/pg.service
  printf '[Unit]\nPartOf=pg.service\nReloadPropagatedFrom=pg.service\n[Service]\nExecStart=picky pg\nExecReload=kill -HUP $MAINPID\n' >$units/pg-main.service
  printf '%s\n' '#!/bin/sh' 'case $1 in start) set -- -Sbm -a /usr/local/bin/picky -- old;; stop) set -- -Ko;; *) set -- -T;; esac' \
    'exec start-stop-daemon -p /run/old.pid "$@"' | install /dev/stdin n1/etc/init.d/olden
  on n1 sh -ec 'touch /etc/pg /etc/old; systemctl daemon-reload; systemctl start pg olden'
  have hidden 'units: {pg: {}, olden: {}}'
  want hidden 'files: {pg: {path: /etc/pg, content: bad, notifyReload: [units/pg]}}, units: {pg: {}, olden: {}}'
  soon says "pg-main.service failed after" kraken why n1
  want hidden 'files: {pg: {path: /etc/pg, content: good, notifyReload: [units/pg]}, old: {path: /etc/old, content: bad, notify: [units/olden]}}, units: {pg: {}, olden: {}}'
  soon says 'its daemon has exited' kraken why n1
  soon on n1 systemctl is-active pg-main
  undo_to "$before"
  on n1 /etc/init.d/olden status
}

# A unit is restarted if, and only if, it has not read the bytes that its file has now.
same_bytes() {
  local before started
  before=$(revision)
  daemon steady
  on n1 sh -ec 'echo one >/etc/steady; systemctl start steady'
  started=$(invocation steady)
  steady() { have steady "files: {steady: {path: /etc/steady, $1}}, units: {steady: {${2-restartOn: [files/steady]}}}"; }
  steady 'content: "one\n", mode: "0600"'
  steady 'template: "{{ \"one\" }}\n"'
  steady 'mode: "0644"'
  steady 'content: "one\n"'
  kraken drift --exit-code
  [[ $(invocation steady) = "$started" ]]
  undo_to "$before"
  steady 'content: two, notify: [units/staedy]' ''
  started=$(invocation steady)
  says 'units/steady: *restarted if Kraken has changed files/steady' kraken set profile/steady 'node/files/steady/notify=[units/steady]' --plan
  steady 'content: two, notify: [units/steady]' ''
  soon not says "$started" invocation steady
  undo_to "$before"
}

# The new version of a package has a daemon that crashes.
bad_upgrade() {
  local version
  for version in 1 2; do
    install -D /dev/stdin n1/tmp/db/DEBIAN/postinst <<<$'#!/bin/sh\nsystemctl daemon-reload; systemctl restart probe-db'
    printf 'Package: probe-db\nVersion: %s\nArchitecture: all\nMaintainer: Kraken\nDescription: test\n' $version >n1/tmp/db/DEBIAN/control
    printf '[Service]\nExecStart=sh -c "test %s = 1 && exec sleep infinity; sleep 2; false"\n' $version |
      install -Dm 644 /dev/stdin n1/tmp/db/lib/systemd/system/probe-db.service
    dpkg-deb --build n1/tmp/db n1/srv/apt
  done
  (cd n1/srv/apt && dpkg-scanpackages --multiversion . >Packages)
  daemon client $'BindsTo=probe-db.service\nAfter=probe-db.service'
  on n1 sh -ec 'apt-get -qq update; apt-get -qqy install probe-db=1; systemctl start client'
  have db 'packages: {probe-db: {version: "1"}}'
  says 'may restart client.service, probe-db.service' kraken set profile/db 'node/packages/probe-db/version="2"' --plan
  want db 'packages: {probe-db: {version: "2"}}'
  soon says 'probe-db.service failed after' kraken why n1
  have db 'packages: {probe-db: {version: "1"}}'
  on n1 systemctl is-active client
}

# The units bound and needs run on /vol.
bound_units() {
  local before
  before=$(revision)
  have binds 'mounts: {vol: {path: /vol, state: ABSENT}}'
  soon not on n1 systemctl is-active bound needs
  says 'also starts bound.service, needs.service' kraken rollback "$before" --all --plan
  undo_to "$before"
  on n1 systemctl is-active needs
  says 'replacing it restarts bound.service' kraken set n1 mounts/vol/device=/opt --plan

  # One unit keeps the mount busy, and another only requires it.
  printf '[Unit]\nBindsTo=vol.mount\n[Service]\nWorkingDirectory=/vol\nExecStart=sleep 300\n' >n1/etc/systemd/system/inside.service
  printf '[Unit]\nRequires=vol.mount\n[Service]\nExecStart=sh -c "ls /vol >/run/loose; exec sleep 300"\n' \
    >n1/etc/systemd/system/loose.service
  on n1 systemctl start inside loose
  says 'required by loose.service, which Kraken does not stop' kraken set n1 mounts/vol/state=ABSENT --plan
  have binds 'mounts: {vol: {path: /vol, device: /second, options: bind}}'
  on n1 systemctl is-active inside
  soon says replaced on n1 cat /run/loose
  undo_to "$before"
  on n1 systemctl stop inside loose

  # A unit takes some seconds to find that its data is gone.
  printf '[Unit]\nBindsTo=vol.mount\nAfter=vol.mount\n[Service]\nExecStart=sh -c "test -e /vol/only && exec sleep 300; sleep 3; false"\n' \
    >n1/etc/systemd/system/tardy.service
  on n1 systemctl start tardy
  want binds 'mounts: {vol: {path: /vol, device: /second, options: bind}}'
  soon says 'tardy.service does not start again' kraken why n1
  undo_to "$before"
  on n1 systemctl is-active tardy

  # Another fails only after the node has converged, and takes a third with it.
  printf '[Unit]\nRequires=vol.mount\n[Service]\nExecStart=sh -c "while test -e /vol/only -o ! -e /run/fail; do sleep 0.2; done; false"\n' \
    >n1/etc/systemd/system/later.service
  printf '[Unit]\nBindsTo=later.service\nAfter=later.service\n[Service]\nExecStart=sleep 300\n' >n1/etc/systemd/system/last.service
  on n1 sh -ec 'systemctl stop tardy; systemctl start last'
  have binds 'mounts: {vol: {path: /vol, device: /second, options: bind}}'
  on n1 touch /run/fail
  soon says "later.service failed after Kraken's restart" kraken why n1
  says 'also starts last.service, later.service' kraken rollback "$before" --all --plan
  undo_to "$before"
  on n1 sh -ec 'systemctl is-active later; systemctl is-active last; systemctl stop later'

  on n1 systemd-run --quiet --unit once -p BindsTo=vol.mount -p After=vol.mount sleep 300
  says 'stops once.service (transient' kraken set n1 mounts/vol/device=/opt --plan
  printf '[Service]\nExecStart=\nExecStart=sh -ec "test -e /vol/only; exec sleep 300"\n' >>n1/etc/systemd/system/bound.service
  on n1 systemctl daemon-reload
  want binds 'mounts: {vol: {path: /vol, device: /second, options: bind}}'
  soon says 'failures:  [2-9]*bound.service does not start again' kraken why n1
  says 'also starts bound.service' kraken rollback "$before" --all --plan
  undo_to "$before"
  on n1 systemctl is-active needs

  # While bound waits for its restart, a stop still reaches needs through it.
  printf 'Restart=always\nRestartSec=20\n' >>n1/etc/systemd/system/bound.service
  on n1 systemctl daemon-reload
  on n1 systemctl kill bound
  soon says auto-restart on n1 systemctl show -p SubState bound
  on n1 systemctl is-active needs
  says 'unmounting stops needs.service' kraken set n1 mounts/vol/state=ABSENT --plan
  on n1 systemctl restart bound needs

  on n1 sh -ec 'cp /usr/bin/systemctl /systemctl; mount --bind /bin/false /usr/bin/systemctl'
  fails 'would fail, because cannot find the units' kraken set n1 mounts/vol/state=ABSENT --plan
  want binds 'mounts: {vol: {path: /vol, state: ABSENT}}'
  soon says 'cannot find the units' kraken why n1
  on n1 /systemctl is-active bound
  kraken rollback "$before" --all
  on n1 umount --lazy /usr/bin/systemctl
  converged n1
}

file_systems() {
  local typo tmpfs='device: tmpfs, type: tmpfs'
  have disks "mounts: {inner: {path: /m/inner, $tmpfs}, data: {path: /data, $tmpfs, options: 'rw,nosuid'}}"
  [[ $(on n1 findmnt -no OPTIONS /data) != *@(noatime|size=2048k)* ]]
  on n1 mount -o remount,ro /data
  soon on n1 touch /data/file
  on n1 sh -ec 'cp /bin/true /data; mount -o remount,noexec /data'
  soon on n1 /data/true
  want disks "mounts: {data: {path: /data, $tmpfs, options: mode=700}}"
  soon says 'cannot set mode=700' kraken why n1
  have disks "mounts: {inner: {path: /m/inner, $tmpfs}, outer: {path: /m, $tmpfs}}"
  soon on n1 mountpoint /m/inner
  on n1 sh -ec 'mkdir -p /vol/sub /disk/sub; echo hidden >/vol/sub/f; echo real >/disk/sub/f'
  have binds 'execs: {slow: {apply: [sleep, "2"]}}, mounts: {abind: {path: /abind, device: /vol/sub, options: bind},
    vol: {path: /vol, device: /disk, options: bind, after: [execs/slow]}}'
  says real on n1 cat /abind/f
  mkdir n1/disk/only
  printf '[Unit]\nBindsTo=vol.mount\nAfter=vol.mount\n[Service]\nExecStart=sh -c "ls /vol >/run/bound; exec sleep 300"\n' \
    >n1/etc/systemd/system/bound.service
  printf '[Unit]\nRequires=bound.service\n[Service]\nExecStart=sleep 300\n' >n1/etc/systemd/system/needs.service
  on n1 systemctl start bound needs
  says 'unmounting stops bound.service, needs.service' kraken set n1 mounts/vol/state=ABSENT --plan
  says 'replacing it restarts bound.service' kraken set n1 mounts/vol/device=/opt --plan
  for typo in 'device: /dsik, options: "bind,nofail"' 'device: tmpfs, type: tmfs, options: rw' 'device: /vol/only, options: bind'; do
    want binds "mounts: {vol: {path: /vol, $typo}}"
    soon says 'failures:  [2-9]' kraken why n1
    on n1 systemctl is-active bound
  done
  mkdir -p n1/second/replaced
  have binds 'mounts: {vol: {path: /vol, device: /second, options: bind}}'
  soon says replaced on n1 cat /run/bound
  soon on n1 systemctl is-active needs
  have binds 'mounts: {vol: {path: /vol, device: /disk, options: bind}}'
  soon says only on n1 cat /run/bound
  soon on n1 systemctl is-active needs
  bound_units
  have binds ''
  on n1 sh -ec 'mkdir -p /far/sub; echo hidden >/far/sub/f; ln -s far /near'
  have links 'execs: {slower: {apply: [sleep, "2"]}}, mounts: {alink: {path: /alink, device: /near/sub, options: bind},
    far: {path: /far, device: /disk, options: bind, after: [execs/slower]}}'
  says real on n1 cat /alink/f
  on n1 mount --mkdir -t tmpfs -o size=3m tmpfs /hand
  have disks "mounts: {hand: {path: /hand, $tmpfs}}"
  grep '/hand.*size=3072k' n1/etc/fstab
  have disks 'mounts: {copy: {path: /copy, device: /m, options: rbind}}'
  have disks 'mounts: {copy: {path: /copy, state: ABSENT}}'
  on n1 mountpoint /m/inner
  on n1 sh -ec 'mount --mkdir -t tmpfs lower /stack; mount -t tmpfs upper /stack'
  want disks 'mounts: {stack: {path: /stack, state: ABSENT}}'
  soon says 'lower is mounted below it' kraken why n1
  ln -s hand n1/linked
  have disks "mounts: {hand: {path: /linked, $tmpfs, options: size=5m}}"
  [[ $(grep '/hand\|/linked' n1/etc/fstab) = 'tmpfs /hand tmpfs size=5m'* ]]
  says 'unmounting destroys the files in /data*no such unit' kraken set n1 mounts/data/{path=/data,state=ABSENT} units/shh/state=RUN --plan
  fails '/dev/typo does not exist*LABEL=typo does not exist' \
    kraken set n1 mounts/a/{path=/a,device=/dev/typo} mounts/b/{path=/b,device=LABEL=typo} --plan
  local before
  before=$(revision)
  have disks "mounts: {hand: {path: /linked, $tmpfs, options: 'size=5m,nr_inodes=50'}}"
  undo_to "$before"
  [[ $(on n1 findmnt -no OPTIONS /hand) != *nr_inodes=50* ]]
  want disks 'mounts: {data: {path: /data, device: LABEL=typo}}'
  soon says 'and not LABEL=typo' kraken why n1
  not grep typo n1/etc/fstab
  have disks 'mounts: {data: {path: /data, state: ABSENT}}, units: {busy: {state: STOP, after: [mounts/data]}}'
}

transactions() {
  local before
  before=$(revision)
  plans() {
    echo "{kind: profile, name: apt, cfg: {selector: site=lab, node: {packages: {$2}}}}" >apt.yaml
    soon says "$1" kraken plan -f apt.yaml
  }
  plans 'packages/probe-app: *also installs or upgrades 1 package: probe-lib*Unable to locate package probe-typo' \
    'probe-app: {}, probe-typo: {}'
  on n1 apt-get -qqy install probe-mailer-a probe-client probe-app
  plans 'this fails: it is needed by probe-app' 'probe-lib: {state: ABSENT}'
  plans 'this fails: ssh-server is a virtual package' 'ssh-server: {}'
  # A removal is withdrawn while it waits for the lock.
  on n1 python3 -c 'import fcntl, os, time
fcntl.lockf(lock := open("/var/lib/dpkg/lock-frontend", "w"), fcntl.LOCK_EX); open("/locked", "w")
while os.path.exists("/locked"): time.sleep(0.1)' &
  soon test -e n1/locked
  want apt 'packages: {probe-app: {state: ABSENT}}'
  soon says 'packages/Apply' kraken why n1
  sleep 3
  have apt 'packages: {}'
  rm n1/locked
  have apt 'packages: {probe-tool: {}}'
  says 'install ok installed' on n1 dpkg --status probe-app
  on n1 apt-mark hold probe-lib
  plans 'this fails: *Held packages' 'probe-lib: {version: "1.0"}'
  on n1 apt-mark unhold probe-lib
  want apt 'packages: {probe-lib: {version: "1.0"}, probe-new: {after: [packages/probe-lib]}}'
  soon says 'needs probe-lib 2.0, but 1.0 is declared' kraken why n1
  says probe-lib on n1 apt-mark showmanual
  want apt 'packages: {probe-mailer-c: {}}'
  soon says 'conflicts with probe-mailer-a' kraken why n1
  have apt 'packages: {probe-mailer-c: {}, probe-mailer-a: {state: ABSENT}, no-such-package: {state: ABSENT}}'
  on n1 dpkg --status probe-client probe-mailer-c
  undo_to "$before"
  on n1 dpkg --status probe-client probe-mailer-a
  on n1 apt-get -qqy --allow-downgrades install probe-app- probe-lib=1.0
  have apt 'packages: {probe-lib: {state: ABSENT}}'
  undo_to "$before"
  says 1.0 on n1 dpkg-query --show probe-lib
  on n1 sh -ec 'apt-mark hold probe-lib; dpkg --unpack /srv/apt/probe-new*.deb'
  want apt 'packages: {probe-new: {}}'
  soon says 'Unmet dependencies' kraken why n1
  undo_to "$before"
  on n1 sh -ec 'dpkg --remove probe-new; apt-mark unhold probe-lib'
}

behaviour() {
  set_up_by_hand
  printf '[Service]\nUser=ops\nWorkingDirectory=/data\nExecStart=sleep infinity\n' >n1/etc/systemd/system/busy.service
  printf '[Service]\nExecStart=sh -c "sleep 3; exit 1"\nRestart=always\n' >n1/etc/systemd/system/crashing.service
  printf '[Service]\nExecStart=sh -c "sleep 3; exit 1"\n' >n1/etc/systemd/system/dying.service
  cp n1/etc/systemd/system/{dying,late}.service
  printf '[Service]\nExecStartPre=sleep 8\nExecStart=sleep infinity\n' >n1/etc/systemd/system/slow.service
  printf '%s\n' '#!/bin/sh' '### BEGIN INIT INFO' '# Default-Start: 2 3 4 5' '### END INIT INFO' | install /dev/stdin n1/etc/init.d/sysv
  access
  undone_keys
  removed_users
  daemons
  file_systems
  fails 'no such parameter' kraken set n1 sysctl/typo/{name=net.ipv4.ip_forwrd,value=1} --plan
  want kernel 'sysctl: {net.ipv4.ip_default_ttl: {value: "70"}, ttl: {name: net/ipv4/ip_default_ttl, value: "71"}}'
  soon says 'sysctl/ttl and sysctl/net.ipv4.ip_default_ttl both manage' kraken why n1
  have kernel ''
  transactions
}

# rotates USER: replaces the key `old` of a user by `new`, and undoes that.
rotates() {
  local before
  logs_in old 22 "$1"
  inventory >original
  before=$(revision)
  have keys "users: {$1: {authorizedKeys: [$(key new)], exclusiveKeys: true}}"
  logs_in new 22 "$1"
  not logs_in old 22 "$1"
  cmp n1/root/old.pub n1/etc/team.pub
  undo_to "$before"
  inventory | diff original -
}

key_files() {
  local user
  on n1 sh -ec 'for user in locked dotfiles shared central full; do useradd -m -p "*" $user; mkdir /home/$user/.ssh; done
    mkdir /etc/ssh/keys /var/www
    tee </root/old.pub ~locked/.ssh/authorized_keys ~dotfiles/keys /etc/team.pub /etc/ssh/keys/central
    ln -s ../keys ~dotfiles/.ssh/authorized_keys; ln -s /etc/team.pub ~shared/.ssh/authorized_keys
    chown -Rh dotfiles: ~dotfiles; chown -Rh shared: ~shared
    printf "Match User central\nAuthorizedKeysFile /etc/ssh/keys/%%u\n" >>/etc/ssh/sshd_config; systemctl restart ssh
    mount -t tmpfs -o size=16k,mode=700,uid=full tmpfs ~full'
  for user in locked dotfiles shared central; do rotates $user; done

  have keys "users: {locked: {authorizedKeys: [$(key new)], exclusiveKeys: true}}"
  for _ in {1..5}; do
    cat n1/root/old.pub >>n1/home/locked/.ssh/authorized_keys
    soon not grep ' old$' n1/home/locked/.ssh/authorized_keys
  done
  kraken set profile/keys node/files/rival/{path=/home/locked/.ssh/authorized_keys,content=none}
  soon says 'files/rival also manages' kraken why n1

  have keys "users: {full: {authorizedKeys: [$(key old), $(key new)]}}"
  not on n1 cp /dev/zero /home/full/ballast
  have keys "users: {full: {authorizedKeys: [$(key new)]}}"
  not logs_in old 22 full
  logs_in new 22 full
  on n1 sh -ec 'rm ~full/ballast; chgrp adm ~full; chmod 770 ~full'
  not logs_in new 22 full
  soon says 'others may write to /home/full' kraken why n1

  fails 'is incomplete' want keys "users: {ops: {authorizedKeys: [$(head -c 60 n1/root/new.pub)]}}"
  fails 'option no-ptty' want keys "users: {ops: {authorizedKeys: [no-ptty $(<n1/root/new.pub)]}}"
  want keys 'users: {ops: {shell: /bin/bsah}}'
  soon says 'failures:*/bin/bsah does not exist' kraken why n1
  logs_in old
  have keys 'users: {ops: {state: ABSENT}, full: {state: ABSENT}}'
  have keys "users: {ops: {authorizedKeys: [$(key new)]}, fresh: {}}"
  logs_in new
  says UNKNOWN on n1 stat -c %U /home/full
  on n1 sh -c 'useradd -o -u "$(id -u ops)" -g ops -d ~ops twin'
  have keys "users: {ops: {authorizedKeys: [$(key new)]}, twin: {shell: /bin/bash}}"
  logs_in new
  on n1 sh -ec 'passwd --lock ops; echo UsePAM no >/etc/ssh/sshd_config.d/pam.conf; systemctl restart ssh'
  not logs_in new
  soon says 'password is locked' kraken why n1

  # A user cannot lead the agent to a directory of root's.
  on n1 sh -ec 'rm -r ~shared/.ssh; ln -s /etc/ssh/keys ~shared/.ssh'
  want keys "users: {shared: {authorizedKeys: [$(key new)]}}"
  soon says 'Permission denied' kraken why n1
  [[ $(ls n1/etc/ssh/keys) = central ]]
  have keys ''
}

unit_links() {
  local before port
  printf '[Service]\nExecStart=sleep infinity\n[Install]\nWantedBy=multi-user.target\n' >n1/opt/linked.service
  on n1 sh -ec 'systemctl enable --now ssh /opt/linked.service; systemctl add-wants graphical.target ssh'
  inventory >original
  before=$(revision)
  have links 'units: {ssh: {enabled: false}, linked: {enabled: false}}'
  on n1 systemctl restart linked
  undo_to "$before"
  inventory | diff original -
  cp n1/opt/linked.service n1/etc/systemd/system/fleeting.service
  on n1 systemctl enable --now --runtime fleeting
  says 'enabled until the next boot' kraken set n1 units/fleeting/{state=RUN,enabled=false} --plan
  have links 'units: {fleeting: {enabled: false}}'
  says '=disabled' on n1 systemctl show fleeting --property UnitFileState
  undo_to "$before"
  says '=enabled-runtime' on n1 systemctl show fleeting --property UnitFileState
  printf '[Service]\nExecStart=sleep infinity\n' >n1/etc/systemd/system/timed.service
  printf '[Timer]\nOnActiveSec=1h\n[Install]\nWantedBy=timers.target\n' >n1/etc/systemd/system/timed.timer
  on n1 systemctl start timed.timer
  want links 'units: {timed: {enabled: true}}'
  soon says 'nothing starts it at boot' kraken why n1
  have links 'units: {timed: {enabled: true}, timed.timer: {enabled: true}}'
  want links 'units: {sshd: {enabled: false}}'
  soon says 'set name: ssh.service' kraken why n1
  on n1 sh -ec 'systemctl stop ssh; systemctl start ssh.socket'
  on n1 ssh-keyscan 127.0.0.1
  want links 'units: {ssh: {state: STOP}}'
  soon says 'ssh.socket starts it' kraken why n1
  have links 'units: {ssh: {state: STOP}, ssh.socket: {state: STOP}}'
  not on n1 ssh-keyscan 127.0.0.1
  have links 'units: {ssh: {}}'
  printf '[Service]\nExecStart=sleep infinity\n' >n1/etc/systemd/system/port.service
  for port in 7001 7002; do
    have links "files: {port: {path: /etc/systemd/system/port.socket, content: \"[Socket]\\nListenStream=$port\"}},
      units: {port.socket: {restartOn: [files/port]}, port: {after: [units/port.socket]}}"
    says ":$port" on n1 ss -ltn
  done
  printf '[Service]\nType=oneshot\nExecStart=sh -c "sleep 12; touch /finished"\n' >n1/etc/systemd/system/job.service
  printf '[Timer]\nOnActiveSec=1\nAccuracySec=1\n' >n1/etc/systemd/system/job.timer
  have links 'units: {job.timer: {}, job: {state: STOP}}'
  soon test -e n1/finished
  want links 'units: {job: {state: STOP, dropIns: {nice: Nice=5}}}'
  soon says 'ignores the drop-in nice' kraken why n1
  have links 'units: {job: {state: STOP}}'
  on n1 systemctl mask --runtime fstrim.timer
  have links 'units: {fstrim.timer: {state: STOP, masked: true}}'
  [[ -L n1/etc/systemd/system/fstrim.timer ]]
  have links 'units: {fstrim.timer: {state: STOP, masked: false}}'
}

# A mount puts other files at the managed paths.
hidden_files() {
  local before
  on n1 sh -ec 'mkdir /app /volume; echo below >/app/conf; echo above | tee /volume/conf /volume/made'
  before=$(revision)
  have hidden 'files: {conf: {path: /app/conf, content: ours}, made: {path: /app/made, content: ours}}'
  on n1 mount --bind /volume /app
  soon says oursours cat n1/volume/{conf,made}
  undo_to "$before"
  on n1 umount /app
  [[ $(cat n1/{app,volume}/* | xargs) = 'below above above' ]]

  on n1 runuser -u fresh -- sh -ec 'for home in ~ ~/late; do mkdir -p $home/.ssh; echo "ssh-rsa AAAA$home" >$home/.ssh/authorized_keys; done'
  inventory >original
  have hidden "users: {fresh: {authorizedKeys: [$(key new)], exclusiveKeys: true}}"
  on n1 mount --bind /home/fresh/late /home/fresh
  soon logs_in new 22 fresh
  undo_to "$before"
  on n1 umount /home/fresh
  inventory | diff original -
}

# A home that is mounted late has Kraken's block: from this node, or from another.
shared_homes() {
  local before keys=n1/srv/shared/.ssh/authorized_keys declared
  declared="users: {fresh: {authorizedKeys: [$(key new)], exclusiveKeys: true}}"
  before=$(revision)
  have homes "$declared"
  on n1 sh -ec 'cp -a /home/fresh /srv/shared; mount --bind /srv/shared /home/fresh'
  undo_to "$before"
  says AAAA/home/fresh cat $keys
  on n1 umount /home/fresh

  have homes "$declared"
  cat n1/home/fresh/.ssh/authorized_keys | tee $keys >theirs
  on n1 mount --bind /srv/shared /home/fresh
  undo_to "$before"
  cmp theirs $keys
  says 'another node may have written' kraken events n1

  have homes "users: {fresh: {authorizedKeys: [$(key old)]}}"
  on n1 umount /home/fresh
  soon logs_in old 22 fresh
  undo_to "$before"
  says 'earlier key file at /home/fresh/.ssh/authorized_keys is not restored' kraken events n1
}

full_data_disk() {
  local before folder folders=(/var/lib/kraken/agent/modules/{.ledger,users})
  for folder in "${folders[@]}"; do on n1 mount --mkdir -t tmpfs -o size=2m tmpfs "$folder"; done
  on n1 systemctl restart kraken-agent
  soon on n1 ls "${folders[0]}"/{users,units}/reserve "${folders[1]}/reserve"
  for folder in "${folders[@]}"; do not on n1 cp /dev/zero "$folder/ballast"; done
  before=$(revision)
  want keys "users: {ops: {authorizedKeys: [$(key new)], exclusiveKeys: true}}"
  soon says 'cannot be saved' kraken why n1
  not logs_in old
  on n1 systemctl restart kraken-agent
  on n1 rm "${folders[@]/%//ballast}"
  converged n1
  on n1 systemctl restart kraken-agent
  undo_to "$before"
  logs_in old
  not logs_in new
}

late_undos() {
  local before
  on n1 usermod --groups adm ops
  before=$(revision)
  have keys 'users: {ops: {state: ABSENT}}'
  have keys "users: {ops: {authorizedKeys: [$(key new)], exclusiveKeys: true}}"
  undo_to "$before"
  says adm on n1 id ops
  logs_in old

  have keys 'users: {ops: {state: ABSENT}}'
  have keys 'users: {ops: {shell: /bin/bash}}'
  kraken set profile/keys mode=observe
  converged n1
  undo_to "$before"
  says adm on n1 id ops

  have keys "users: {second: {uid: $(on n1 id -u ops), home: /home/ops, authorizedKeys: [$(key new)], exclusiveKeys: true}}"
  undo_to "$before"
  logs_in old
  not logs_in new

  on n1 cp -a /home /srv/homes
  have keys "users: {ops: {authorizedKeys: [$(key new)], exclusiveKeys: true}}, mounts: {h: {path: /home, device: /srv/homes, options: bind}}"
  undo_to "$before"
  diff -r n1/home n1/srv/homes

  printf '[Service]\nExecStart=sleep infinity\n' >n1/etc/systemd/system/idle.service
  on n1 sh -ec 'useradd gone; systemctl start idle; ip link add br9 type bridge'
  have keys "users: {ops: {authorizedKeys: [$(key new)], exclusiveKeys: true}, gone: {shell: /bin/bash}},
    units: {idle: {}}, sysctl: {net.ipv4.conf.br9.arp_ignore: {value: '2'}}"
  kraken set profile/keys mode=observe
  converged n1
  on n1 sh -ec 'usermod -m -d /home/moved ops; userdel gone; systemctl stop idle; ip link delete br9'
  undo_to "$before"
  logs_in old
  not on n1 id gone
  not on n1 systemctl is-active idle

  on n1 groupadd --users ops team
  have keys "users: {ops: {groups: [], authorizedKeys: [$(key new)], exclusiveKeys: true}}"
  have keys ''
  # An agent that misses this Cfg sees only that the keys are unset.
  soon not eval 'kraken get nodes n1 -o json | jq -e ".. | .dsc?.users.ops // empty"'
  have keys 'users: {ops: {shell: /bin/bash}}'
  logs_in new
  on n1 groupdel team
  kraken rollback "$before" --all
  soon logs_in old
  on n1 groupadd team
  converged n1

  # The node gets the undo together with the next write.
  have keys "users: {ops: {authorizedKeys: [$(key new)], exclusiveKeys: true}}, files: {a: {path: /data/file, content: ours}}"
  on n1 systemctl stop kraken-agent
  kraken rollback "$before" --all
  want keys 'users: {ops: {shell: /bin/bash}}, files: {a: {path: /data/file, mode: "0600"}}'
  on n1 systemctl start kraken-agent
  converged n1
  logs_in old
  says kept on n1 cat /data/file
  undo_to "$before"
}

lost_ledger() {
  local before lost name
  for lost in modules/.ledger 'modules sync'; do
    on n1 sh -c 'echo mine >/lost; usermod --comment mine ops'
    before=$(revision)
    have lost 'files: {lost: {path: /lost, content: ours}}, users: {ops: {comment: ours}}'
    [[ $lost = *ledger ]] || have lost ''
    [[ $(kraken rollback "$before" --all --plan) != *'no saved original'* ]]
    on n1 sh -ec "systemctl stop kraken-agent; cd /var/lib/kraken/agent; rm -r $lost; systemctl start kraken-agent"
    soon says '/lost has no saved original*ops has no saved original' kraken rollback "$before" --all --plan
    says 'n1: /lost has no saved original*n1: ops has no saved original' kraken rollback "$before" --all
    converged n1
    says ours cat n1/lost
    for name in /lost ops; do says "$name has no saved original" kraken events n1 --limit 30; done
  done
}

# The resources have left the node before the rollback.
former_resources() {
  local before accounts
  on n1 sh -ec 'useradd -m -p "*" once; useradd kept; groupadd crew; echo precious >/precious'
  have former 'users: {once: {comment: a}}'
  before=$(revision)
  have former "users: {once: {comment: a, groups: [adm], authorizedKeys: [$(key new)]}}"
  kraken label n1 site=lba
  converged n1
  logs_in new 22 once
  undo_to "$before"
  not logs_in new 22 once
  not grep 'adm.*once' n1/etc/group

  accounts=$(sort n1/etc/passwd)
  have former 'users: {once: {state: ABSENT}, kept: {state: ABSENT}}, userGroups: {crew: {state: ABSENT}},
    files: {precious: {path: /precious, state: ABSENT}}'
  have former ''
  undo_to "$before"
  says precious cat n1/precious
  on n1 sh -ec 'id once; id kept; getent group crew'
  diff <(sort n1/etc/passwd) - <<<"$accounts"

  have former 'users: {once: {comment: a}, ours: {}, theirs: {}}, mounts: {t: {path: /t, device: tmpfs, type: tmpfs}}'
  have former 'users: {once: {comment: a}}'
  on n1 sh -ec 'userdel theirs; useradd --uid 7000 theirs; touch /t/work'
  says 'unmounting destroys the files in /t*theirs is not removed' kraken rollback "$before" --all --plan
  undo_to "$before"
  not on n1 id ours
  says 7000 on n1 id theirs

  before=$(revision)
  have former 'users: {once: {comment: a}, kept: {state: ABSENT}, keyed: {}, known: {}}, userGroups: {guild: {}, club: {}}'
  have former 'users: {once: {comment: a}}'
  on n1 sh -ec 'useradd --uid 7500 -g users kept; echo known:secret | chpasswd; usermod -aG guild theirs; usermod -aG club known
    install -D -o keyed /root/new.pub ~keyed/.ssh/authorized_keys'
  says 'guild is not removed*kept is not restored*given it a key*given it a password' kraken rollback "$before" --all --plan
  undo_to "$before"
  says '7500*keyed*known*club*guild' on n1 id kept keyed known theirs

  before=$(revision)
  have former 'users: {once: {comment: a}, made: {group: core, groups: [all]}, pair: {}},
    userGroups: {joined: {}, first: {}, all: {}, core: {}, pair: {}}'
  on n1 sh -ec 'useradd -g first -G joined guest; echo made:secret | chpasswd'
  says 'first is not removed*joined is not removed*made: *removed although*password' kraken rollback "$before" --all --plan
  undo_to "$before"
  says 'first*joined' on n1 id guest
  not grep -E '^(all|core|pair|made):' n1/etc/{group,passwd}

  # A rollback and a later write arrive together.
  before=$(revision)
  have later 'users: {kept: {shell: /bin/bash}}'
  kraken freeze n1
  kraken rollback "$before" --all
  want later 'users: {kept: {comment: later}}'
  kraken thaw n1
  converged n1
  undo_to "$before"
  not grep later n1/etc/passwd

  # Others change a user, replace a mount and uninstall a unit after these have left.
  printf '[Service]\nExecStart=sleep infinity\n' >n1/etc/systemd/system/gone.service
  on n1 sh -ec 'systemctl start gone; mkdir -p /disk /swapped; echo /disk /swapped none bind >>/etc/fstab; mount /swapped; touch /disk/data'
  before=$(revision)
  have later 'users: {kept: {shell: /bin/bash, comment: ours}}, units: {gone: {state: STOP}},
    mounts: {data: {path: /data, device: tmpfs, options: size=7m}}'
  have later 'mounts: {swapped: {path: /swapped, device: tmpfs, type: tmpfs, options: size=1m}}'
  on n1 sh -ec 'usermod -s /usr/sbin/nologin kept; rm /etc/systemd/system/gone.service; systemctl daemon-reload
    umount /data; sed -i "s|.*/data.*|/disk /data none bind|" /etc/fstab; mount /data'
  says '/data is not restored*destroys the files in /swapped*no longer installed*shell stays' kraken rollback "$before" --all --plan
  undo_to "$before"
  says 'kept:x:7500:100::/home/kept:/usr/sbin/nologin' on n1 getent passwd kept
  on n1 ls /data/data /swapped/data

  on n1 usermod -G mail kept
  before=$(revision)
  have later 'users: {kept: {groups: [adm]}}'
  have later ''
  on n1 usermod -aG news kept
  undo_to "$before"
  [[ $(on n1 id -nG kept) = 'users mail news'* ]]
  not says adm on n1 id kept

  mkdir n1/shared
  setfacl --default --modify user:7500:rwx n1/shared
  before=$(revision)
  have later 'files: {shared: {path: /shared, directory: true, state: ABSENT}}'
  undo_to "$before"
  says default:user:7500:rwx getfacl n1/shared

  # The options that are in effect differ from the defaults, and from the table.
  on n1 sh -ec 'mount --mkdir -t tmpfs -o strictatime tmpfs /a; echo tmpfs /b tmpfs defaults >>/etc/fstab
    mount --mkdir /b; mount -o remount,size=5m,noexec /b'
  before=$(revision)
  have former "users: {once: {comment: a}}, mounts: {a: {path: /a, device: tmpfs, options: 'size=4m,noexec,noatime'},
    b: {path: /b, device: tmpfs, options: size=7m}}"
  undo_to "$before"
  [[ $(on n1 findmnt -no OPTIONS /a) != *@(atime|noexec|size=4096k)* ]]
  says 'noexec*size=5120k' on n1 findmnt -no OPTIONS /b
}

hanging_start() {
  local before
  printf '[Service]\nType=notify\nTimeoutStartSec=infinity\nExecStart=sleep infinity\n' >n1/etc/systemd/system/hung.service
  before=$(revision)
  want hung 'units: {hung: {}}'
  soon says activating on n1 systemctl show hung --property ActiveState
  undo_to "$before"
  says inactive on n1 systemctl show hung --property ActiveState
}

difficult_undos() {
  set_up_by_hand
  lost_ledger
  full_data_disk
  late_undos
  former_resources
  hanging_start
}

# Things that are removed, and come back in another form.
second_lives() {
  local before ids gid name present
  on n1 sh -ec 'mkdir -p /opt/kinds/folder /source /bound; echo 1 >/opt/kinds/file; echo here >/source/f; mount --bind /source /bound
    groupadd -g 2500 project; useradd -m -p "*" carol; useradd later; useradd -g users erin; mkfifo /opt/pipe'
  before=$(revision) ids=$(on n1 id carol)
  says 'an undo does not bring it back' kraken set n1 files/pipe/{path=/opt/pipe,state=ABSENT} --plan
  have lives 'files: {a: {path: /opt/kinds/file, state: ABSENT}, b: {path: /opt/kinds/folder, directory: true, state: ABSENT}},
    users: {carol: {state: ABSENT}, erin: {state: ABSENT}}, userGroups: {project: {state: ABSENT}}, mounts: {b: {path: /bound, state: ABSENT}}'
  [[ ! -e n1/opt/kinds/file ]] && not on n1 test -e /bound/f
  have lives 'files: {a: {path: /opt/kinds/file, directory: true}, b: {path: /opt/kinds/folder, link: file}},
    users: {carol: {}, erin: {}}, userGroups: {project: {}}'
  [[ $(on n1 id carol) = "$ids" ]]
  says :2500: on n1 getent group project
  gid=$(on n1 id -g erin)
  says 'the group erin is removed' kraken rollback "$before" --all --plan
  undo_to "$before"
  [[ $(<n1/opt/kinds/file) = 1 && -d n1/opt/kinds/folder && ! -L n1/opt/kinds/folder ]]
  says here on n1 cat /bound/f
  not on n1 getent group erin
  have lives 'userGroups: {next: {}}'
  not on n1 getent group "$gid"

  have lives "users: {carol: {authorizedKeys: [$(key new)]}}"
  have lives 'mounts: {h: {path: /home/carol, device: tmpfs, type: tmpfs}}'
  undo_to "$before"
  not grep -r ssh-ed25519 n1/home/carol

  have lives "users: {keyed: {authorizedKeys: [$(key new)]}}"
  cat n1/root/old.pub >>n1/home/keyed/.ssh/authorized_keys
  have lives 'mounts: {h: {path: /home/keyed, device: tmpfs, type: tmpfs}}'
  says 'given it a key' kraken rollback "$before" --all --plan
  undo_to "$before"
  logs_in old 22 keyed
  not logs_in new 22 keyed

  # So does a key that was added inside the block, or added by hand and then declared.
  have lives "users: {$(for name in inside both early; do echo "$name: {authorizedKeys: [$(key new)]},"; done)}"
  cat n1/root/old.pub >>n1/home/both/.ssh/authorized_keys
  have lives "users: {both: {authorizedKeys: [$(key new), $(key old)]}}"
  sed -i '/^# BEGIN kraken/r n1/root/old.pub' n1/home/early/.ssh/authorized_keys
  have lives "users: {early: {authorizedKeys: [$(key old), $(key new)]}}"
  have lives 'users: {}'
  sed -i '/^# BEGIN kraken/r n1/root/old.pub' n1/home/inside/.ssh/authorized_keys
  undo_to "$before"
  for name in inside both early; do
    logs_in old 22 "$name"
    not logs_in new 22 "$name"
  done

  # A spared user loses Kraken's key: in its second life, after it was declared without keys, in a
  # home that has moved, and outside the block.
  have lives "users: {again: {authorizedKeys: [$(key new)]}}"
  undo_to "$before"
  have lives "users: {$(for name in again keyless moved sorted; do echo "$name: {authorizedKeys: [$(key new)]},"; done)}"
  have lives 'users: {}'
  have lives 'users: {keyless: {}}'
  have lives 'users: {}'
  for name in again keyless moved sorted; do cat n1/root/old.pub >>"n1/home/$name/.ssh/authorized_keys"; done
  on n1 sh -ec 'usermod -m -d /home/elsewhere moved; cd /home/sorted/.ssh; sort -o authorized_keys authorized_keys'
  undo_to "$before"
  for name in again keyless moved sorted; do
    logs_in old 22 "$name"
    not logs_in new 22 "$name"
  done

  # So does one that was renamed by hand, with or without its home, and while it is declared or not.
  on n1 sh -ec 'useradd -m -p "*" former; install -d -o former ~former/.ssh; install -o former /root/old.pub ~former/.ssh/authorized_keys'
  have lives "users: {$(for name in former left stayed went; do echo "$name: {authorizedKeys: [$(key new)], exclusiveKeys: true},"; done)}"
  have lives "users: {$(for name in stayed went; do echo "$name: {authorizedKeys: [$(key new)]},"; done)}"
  on n1 sh -ec 'for name in former left stayed; do usermod -l ${name}2 $name; done; usermod -l went2 -m -d /home/went2 went'
  soon says 'renamed to *2; rename it back' kraken why n1
  want lives "users: {stayed2: {authorizedKeys: [$(key new)]}, went: {authorizedKeys: [$(key old)]}}"
  soon not logs_in new 22 went2
  have lives "users: {stayed2: {authorizedKeys: [$(key new)]}, went: {state: ABSENT}}"
  not logs_in old 22 went2
  says 'renamed to left2' kraken rollback "$before" --all --plan
  undo_to "$before"
  for name in former left stayed went; do
    on n1 id "${name}2"
    not logs_in new 22 "${name}2"
    not on n1 id "$name"
  done
  logs_in old 22 former2

  # The old name may be given to a new account.
  on n1 useradd -m -p '*' reused
  have lives "users: {reused: {authorizedKeys: [$(key old), $(key new)]}}"
  on n1 sh -ec 'usermod -l reused2 -m -d /home/reused2 reused; groupmod -n reused2 reused; useradd -m -p "*" reused'
  have lives "users: {reused: {authorizedKeys: [$(key old)]}}"
  not logs_in new 22 reused2
  undo_to "$before"
  not logs_in old 22 reused
  not logs_in old 22 reused2

  # The undo of ABSENT creates no second account.
  on n1 useradd -m -p '*' wed
  have lives "users: {wed: {authorizedKeys: [$(key new)]}}"
  present=$(revision)
  on n1 usermod -l wed2 -m -d /home/wed2 wed
  have lives 'users: {wed: {state: ABSENT}}'
  kraken rollback "$present" --all
  soon says 'renamed to wed2; rename it back' kraken why n1
  not on n1 id wed
  on n1 usermod -l wed -m -d /home/wed wed2
  undo_to "$before"
  not logs_in new 22 wed

  # A renamed account loses the groups that Kraken gave it, and keeps the others.
  on n1 sh -ec 'for name in cut gone back far heir same roamed; do useradd -m -p "*" -G staff $name; done'
  have lives "users: {$(for name in cut gone back far heir same roamed; do echo "$name: {groups: [staff, sudo]},"; done) keyed: {authorizedKeys: [$(key new)]}}"
  on n1 sh -ec 'for name in cut gone back heir keyed same; do usermod -l ${name}2 $name; done
    for name in far roamed; do usermod -l ${name}2 -m -d /home/${name}2 $name; done'
  want lives 'users: {cut: {groups: [staff]}, gone: {state: ABSENT}, keyed: {state: ABSENT}, heir2: {groups: [staff]},
    same2: {groups: [staff, sudo]}, roamed2: {groups: [staff]}}'
  soon not says sudo on n1 id roamed2
  soon not says sudo on n1 id cut2
  soon not says '@(staff|sudo)' on n1 id gone2
  soon not says sudo on n1 id heir2
  not on n1 id cut
  kraken rollback "$before" --all
  soon says 'seems to have been renamed to far2, which is still in sudo' kraken why n1
  not says sudo on n1 id roamed2
  on n1 gpasswd --delete far2 sudo
  converged n1
  for name in cut back far heir same roamed; do
    says staff on n1 id "${name}2"
    not says sudo on n1 id "${name}2"
    not on n1 id "$name"
  done

  # It loses them too if it was removed under its new name, and comes back.
  on n1 useradd -m -p '*' mo
  have lives "users: {mo: {groups: [sudo], authorizedKeys: [$(key new)]}}"
  on n1 usermod -l moe mo
  have lives "users: {moe: {groups: [sudo], authorizedKeys: [$(key new)]}}"
  have lives 'users: {moe: {state: ABSENT}}'
  undo_to "$before"
  on n1 id moe
  not says sudo on n1 id moe
  not logs_in new 22 moe

  # Another tool rewrites the file, and exclusiveKeys then removes a key that it has added.
  have lives "users: {carol: {authorizedKeys: [$(key new)]}}"
  cat n1/root/{old,new}.pub >n1/home/carol/.ssh/authorized_keys
  soon grep -q kraken n1/home/carol/.ssh/authorized_keys
  have lives "users: {carol: {authorizedKeys: [$(key new)], exclusiveKeys: true}}"
  not logs_in old 22 carol
  undo_to "$before"
  logs_in old 22 carol
  not logs_in new 22 carol
  rm n1/home/carol/.ssh/authorized_keys

  # The same on a node that has not seen the user leave.
  have lives 'users: {away: {groups: [adm]}}'
  on n1 sh -ec 'systemctl stop kraken-agent; echo away:secret | chpasswd; usermod -aG users away'
  want lives 'users: {}'
  kraken rollback "$before" --all
  on n1 systemctl start kraken-agent
  converged n1
  [[ $(on n1 id -Gn away) = 'away users' ]]

  have lives 'users: {carol: {state: ABSENT}}'
  on n1 groupadd --gid "$(stat -c %g n1/home/carol)" other
  have lives 'users: {carol: {}}'
  on n1 groupdel other
  undo_to "$before"
  [[ $(on n1 id carol) = "$ids" ]]

  on n1 sh -ec 'mount --mkdir -t tmpfs gone /gone; mkdir /gone/d; mount --mkdir --bind /gone/d /orphan; umount /gone'
  says 'no undo brings it back' kraken set n1 mounts/o/{path=/orphan,state=ABSENT} --plan
  have lives 'mounts: {o: {path: /orphan, state: ABSENT}}'
  undo_to "$before"
  says '/orphan is not restored' kraken events n1

  on n1 chmod 777 /home/carol
  have lives "users: {carol: {authorizedKeys: [$(key new)]}}, files: {h: {path: /home/carol, directory: true, owner: carol, mode: '0700'}}"
  logs_in new 22 carol
  undo_to "$before"
  on n1 mkdir -m 777 /opt/open
  have lives 'files: {o: {path: /opt/open, directory: true, state: ABSENT}}'
  have lives 'files: {o: {path: /opt/open, content: x, mode: "0600"}}'
  undo_to "$before"
  [[ -d n1/opt/open ]]

  printf 'Match User carol\nPubkeyAuthentication no\n' >n1/etc/ssh/sshd_config.d/zz.conf
  says 'PubkeyAuthentication no' kraken set n1 "users/carol/authorizedKeys=[\"$(<n1/root/new.pub)\"]" --plan
  rm n1/etc/ssh/sshd_config.d/zz.conf
  printf '[Service]\nExecStart=sleep infinity\n' >n1/etc/systemd/system/edited.service
  printf '[Service]\nEnvironment=B=hand\n' | install -Dm644 /dev/stdin n1/etc/systemd/system/edited.service.d/override.conf
  want lives 'units: {edited: {dropIns: {b: "[Service]\nEnvironment=B=ours"}}}'
  soon says 'override.conf overrides Environment=B' kraken why n1
  want lives 'units: {edited: {dropIns: {b: "[Servce]\nNice=1"}}}'
  soon says 'line 1: Unknown section' kraken why n1
  want lives 'units: {edited: {dropIns: {b: "[Service]\nNise=1"}}}'
  soon says 'line 2: Unknown key*Nise' kraken why n1
  want lives 'units: {edited: {dropIns: {b: "[Service]\nRestart=allways"}}}'
  soon says 'line 2: *allways' kraken why n1
  want lives 'units: {edited: {dropIns: {b: "[Service]\nCapabilityBoundingSet=~CAP_KILL CAP_SYS_ADMN"}}}'
  soon says 'CAP_SYS_ADMN" not known' kraken why n1
  have lives 'units: {edited: {dropIns: {b: "[Service]\nCapabilityBoundingSet=~CAP_KILL CAP_SYS_ADMIN"}}}'
  want lives 'units: {edited: {dropIns: {b: "[Service]\nWorkingDirectory=srv"}}}'
  soon says 'line 2: WorkingDirectory' kraken why n1
  want lives 'units: {edited: {state: STOP, dropIns: {b: "[Service]\nExecStart=/bin/true"}}}'
  soon says 'cannot load it*more than one ExecStart' kraken why n1
  want lives 'units: {edited: {dropIns: {b: "[Service]\nSystemCallFilter=~mont"}}}'
  soon says 'line 2: *mont' kraken why n1
  want lives 'units: {edited: {dropIns: {b: "[Service]\nExecStop=-/optional\nExecReload=true ; kil -HUP 1"}}}'
  soon says 'cannot run: "kil" was not found' kraken why n1
  have lives 'units: {edited: {dropIns: {b: "[Service]\nExecStop=-/optional\nExecReload=true"}}}'
  says 'line 3: Unknown key*Nice' kraken set n1 units/init.scope/dropIns/b='"[Scope]\nKillMode=mixed\nNice=1"' --plan
  says 'line 2: *mixd' kraken set n1 units/init.scope/dropIns/b='"[Scope]\nKillMode=mixd"' --plan
  on n1 sh -ec 'mkdir -m 700 /opt/private; cp /bin/true /opt/private'
  want lives 'units: {edited: {dropIns: {b: "[Service]\nUser=nobody\nExecReload=/opt/private/true"}}}'
  soon says 'nobody may not execute' kraken why n1
  have lives 'units: {edited: {dropIns: {b: "[Service]\nUser=nobody\nPermissionsStartOnly=true\nExecReload=/opt/private/true"}}}'
  on n1 systemd-run --unit sliced --slice kept.slice sleep 300
  ids=$(on n1 systemctl show sliced -p MainPID)
  have lives 'units: {init.scope: {dropIns: {b: "[Scope]\nTasksMax=5000"}}, kept.slice: {dropIns: {b: "[Slice]\nTasksMax=50"}}}'
  says "$ids" on n1 systemctl show sliced -p MainPID
  says 'units/edited: *it is restarted' kraken set n1 files/s/{path=/opt/s,state=PRESENT,'notify=[units/edited]'} units/edited/state=RUN --plan
  kraken set n1 files/s/{path=/opt/s,state=PRESENT,'notify=[units/kept.slice]'} --plan >plan
  grep files/s: plan
  not grep restarted plan
  says '=5000*=50' on n1 systemctl show init.scope kept.slice -p TasksMax
  on n1 mv /usr/bin/systemd-analyze /opt
  want lives 'units: {edited: {dropIns: {b: "[Service]\nRestart=nver"}}}'
  soon says 'cannot be verified*not found' kraken why n1
  on n1 mv /opt/systemd-analyze /usr/bin
  soon says 'line 2: *nver' kraken why n1
  undo_to "$before"

  # A daemon that was restarted for a file is restarted again when the file is restored.
  echo old >n1/etc/read.conf
  printf '[Service]\nExecStart=sh -c "cp /etc/read.conf /opt/read; exec sleep infinity"\n' >n1/etc/systemd/system/reader.service
  on n1 systemctl start reader
  have lives 'files: {r: {path: /etc/read.conf, content: new, notify: [units/reader]}}, units: {reader: {}}'
  have lives 'files: {r: {path: /etc/read.conf, content: new}}'
  [[ $(<n1/opt/read) = new ]]
  undo_to "$before"
  [[ $(<n1/opt/read) = old ]]

  # One that is only observed is restarted once it is enforced.
  have watching 'units: {reader: {}}'
  kraken set profile/watching mode=observe
  have lives 'files: {r: {path: /etc/read.conf, content: new, notify: [units/reader]}}'
  exits 5 'units/reader: it was started with older files' kraken drift --exit-code
  [[ $(<n1/opt/read) = old ]]
  kraken set profile/watching mode=enforce
  converged n1
  [[ $(<n1/opt/read) = new ]]
  undo_to "$before"

  # The same holds for a version that an operator restores.
  have lives 'files: {r: {path: /etc/read.conf, content: new, notify: [units/reader]}}, units: {reader: {}}'
  kraken set profile/lives mode=observe
  converged n1
  kraken resource restore n1 files/r
  exits 5 'units/reader: it was started with older files' kraken drift --exit-code
  says 'an earlier restart is due' kraken rollback "$before" --all --plan
  undo_to "$before"
  [[ $(<n1/opt/read) = old ]]

  # A file that is no longer declared restarts the unit that it has notified.
  have lives 'files: {r: {path: /etc/read.conf, content: new, notify: [units/reader]}}, units: {reader: {}}'
  have lives 'units: {reader: {}}'
  [[ $(<n1/opt/read) = new ]]
  kraken resource restore n1 files/r
  soon grep -x old n1/opt/read
}

# The agent dies while a script of a package runs, and the installation is undone.
# Unit files that are declared as files take effect, and so does their undo.
unit_files() {
  local before units=/etc/systemd/system
  printf '[Service]\nExecStart=sleep 1000\n' | tee n1/lib/systemd/system/{hidden,extended}.service
  printf '[Service]\nType=oneshot\nExecStart=touch /opt/original\n' >n1$units/job.service
  printf '[Timer]\nOnCalendar=daily\n' >n1$units/job.timer
  on n1 systemctl start hidden extended job.timer
  before=$(revision)
  have own "files: {a: {path: $units/hidden.service, content: \"[Service]\nExecStart=sleep 2000\"},
      b: {path: $units/extended.service.d/b.conf, content: \"[Service]\nExecStart=\nExecStart=sleep 3000\", notify: [units/extended]},
      c: {path: $units/job.service, content: \"[Service]\nType=oneshot\nExecStart=touch /opt/ours\"}},
    units: {hidden: {restartOn: [files/a]}, extended: {}, job: {state: STOP, restartOn: [files/c]}}"
  on n1 pgrep --full --exact 'sleep 2000'
  on n1 pgrep --full --exact 'sleep 3000'
  says /opt/ours on n1 systemctl show job -p ExecStart
  undo_to "$before"
  says 2 on n1 pgrep --count --full --exact 'sleep 1000'
  says /opt/original on n1 systemctl show job -p ExecStart
}

interrupted_package() {
  local before
  on n1 sh -ec 'mkdir -p /slow/hangs/DEBIAN; cd /slow
    printf "Package: hangs\nVersion: 1\nArchitecture: all\nMaintainer: root\nDescription: Hangs.\n" >hangs/DEBIAN/control
    printf "#!/bin/sh\ntouch /slow/begun; exec sleep 600\n" >hangs/DEBIAN/postinst; chmod +x hangs/DEBIAN/postinst
    dpkg-deb --build hangs; { cat hangs/DEBIAN/control; echo Filename: ./hangs.deb; stat -c "Size: %s" hangs.deb
      echo "SHA256: $(sha256sum <hangs.deb | cut -c-64)"; } >Packages
    echo "deb [trusted=yes] file:/slow ./" >/etc/apt/sources.list.d/slow.list; apt-get -qq update'
  before=$(revision)
  want hangs 'packages: {hangs: {}}'
  soon test -e n1/slow/begun
  on n1 sh -c 'systemctl kill --signal STOP kraken-agent'
  kraken rollback "$before" --all
  printf '#!/bin/sh\nexit 1\n' >n1/var/lib/dpkg/info/hangs.postinst
  on n1 systemctl kill --signal KILL kraken-agent
  converged n1
  not says 'half-configured' on n1 dpkg-query --status hangs

  # A dpkg that somebody else has killed leaves its last state in the journal only.
  have hangs 'packages: {probe-lib: {}}'
  on n1 sh -ec 'dpkg-query --status probe-lib | sed "s/ok installed/ok half-configured/" >/entry; mv /entry /var/lib/dpkg/updates/0000'
  soon says 'ok installed' on n1 dpkg-query --status probe-lib
  on n1 sh -ec 'dpkg-query --status probe-lib | sed "s/ok installed/ok unpacked/; s/probe-lib/local/" >/entry
    touch /var/lib/dpkg/info/local.list; mv /entry /var/lib/dpkg/updates/0000'
  have hangs 'packages: {local: {}}'
}

returning_things() {
  set_up_by_hand
  second_lives
  unit_files
  interrupted_package
}

side_effects() {
  set_up_by_hand
  indirect_effects
  unseen_exit
  hidden_daemons
  same_bytes
  bad_upgrade
}

unusual_server() {
  set_up_by_hand
  account_details
  key_files
  unit_links
  hidden_files
  shared_homes
}

# conforms TYPE NAME FIRST SECOND SHOW
conforms() {
  samples "${@:2}" >m1/root/test.yaml
  [[ $1 != @(services|execs) ]] || echo '  createdOnly: true' >>m1/root/test.yaml
  [[ $1 != hooks ]] || echo '  refreshOnly: true' >>m1/root/test.yaml
  on m1 /usr/local/bin/kraken module test --type "$1" /root
}

conformance() {
  boot_member
  on m1 apt-get -qq update
  printf '[Service]\nExecStart=sleep infinity\n[Install]\nWantedBy=multi-user.target\n[Unit]\nStartLimitBurst=0\n' >m1/etc/systemd/system/probe.service
  cp /bin/true m1/capable
  setcap cap_net_raw=ep m1/capable
  local before
  before=$(revision)
  kraken set m1 files/capable/{path=/capable,state=PRESENT,content=ours}
  converged m1
  kraken rollback "$before" --all
  converged m1
  says cap_net_raw getcap m1/capable
  conforms files a 'path: /a, content: one, mode: "0640", owner: "1:2"' 'path: /a, content: two, mode: "4755", owner: "3:4"' \
    'stat -c "%a %u %g" /a && cat /a'
  conforms files b 'path: /b, link: one' 'path: /b, link: two' 'readlink /b'
  conforms userGroups probe 'gid: 4000' 'gid: 4001' 'getent group probe'
  conforms users probe 'shell: /bin/sh, groups: [adm], comment: One' 'shell: /bin/bash, groups: [], comment: Two' \
    'getent passwd probe && getent shadow probe | cut -d: -f2,8 && id probe'
  # Apart, because the keys that Kraken has added are revoked when none are declared.
  conforms users probe 'authorizedKeys: [ssh-rsa AAAAa]' 'authorizedKeys: [ssh-rsa AAAAb]' \
    'id probe && cat /home/probe/.ssh/authorized_keys'
  conforms users probe "password: '!', addGroups: [adm]" "password: '*', addGroups: [adm]" \
    'getent shadow probe | cut -d: -f2,3 && id probe'
  printf '[s]\r\n;k=0\r\nlast' >m1/edited
  conforms lines l 'path: /edited, match: ^a=, line: a=1' 'path: /edited, match: ^a=, line: a=2' 'cat -A /edited'
  conforms blocks b 'path: /new, marker: m, create: true, block: one' 'path: /new, marker: m, create: true, block: two' 'cat /new'
  conforms iniKeys i 'path: /edited, section: s, key: k, value: one' 'path: /edited, section: s, key: k, value: two' 'cat -A /edited'
  serve 10.77.0.100 m1/srv/apt
  local fetched
  fetched="path: /d, url: '$SERVED/Packages', sha256: '$(checksum m1/srv/apt/Packages)'"
  conforms downloads d "$fetched, mode: '0600', owner: '1:2'" "$fetched, mode: '0755', owner: '3:4'" 'stat -c "%a %u %g %s" /d'
  echo 'Acquire::AllowInsecureRepositories true;' >m1/etc/apt/apt.conf.d/unsigned
  cp -R m1/srv/apt m1/srv/copy
  conforms repositories r "name: r, url: '$SERVED', suites: [./]" "name: r, url: 'file:/srv/copy', suites: [./]" \
    'cat /etc/apt/sources.list.d/r.sources'
  conforms mounts m 'path: /m, device: tmpfs, type: tmpfs, options: "size=1m,noatime"' \
    'path: /m, device: tmpfs, type: tmpfs, options: "size=2m,nosuid"' 'findmnt /m; cat /etc/fstab'
  conforms sysctl s 'name: net.ipv4.ip_default_ttl, value: "70"' 'name: net.ipv4.ip_default_ttl, value: "71"' \
    'cat /proc/sys/net/ipv4/ip_default_ttl; grep -rh ttl /etc/sysctl.d'
  conforms packages p 'name: probe-lib, version: "1.0"' 'name: probe-lib, version: "2.0"' 'dpkg --status probe-lib'
  conforms units u 'name: probe, enabled: true' 'name: probe, enabled: false' 'systemctl is-active probe; systemctl is-enabled probe'
  conforms services s 'command: sleep, args: ["7001"]' 'command: sleep, args: ["7002"]' 'pgrep -afx "sleep 700." | cut -d" " -f2-'
  conforms execs e 'apply: [sh, -c, "echo one >/e"]' 'apply: [sh, -c, "echo two >/e"]' 'cat /e'
  conforms hooks h 'command: [sh, -c, "echo one >>/h"]' 'command: [sh, -c, "echo two >>/h"]' 'cat /h'
  conforms files c 'path: /c, directory: true, mode: "0700"' 'path: /c, directory: true, mode: "1777"' 'stat -c %a /c'
}
