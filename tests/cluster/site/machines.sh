#!/usr/bin/env bash
# Scenarios that change an operating system: machines.sh PROGRAM SCENARIO
#
# It runs as root, in an empty folder and in network and mount namespaces of its own. Every member
# and agent is in a container or a virtual machine.
# shellcheck disable=SC2016 source-path=SCRIPTDIR
source "$(dirname "$0")/checks.sh"

program=$1 checkout=$(realpath "$(dirname "$0")/../../..")
groups=$(findmnt -nft cgroup2 -o TARGET)$(sed -n 's/^0:://p' /proc/self/cgroup)/kraken-site-$$
declare -A init
layer=
export KRAKEN_SERVER=http://10.77.0.1:3141 XDG_CONFIG_HOME=$PWD no_proxy='*' PATH=${program%/*}:$PATH

end() {
  local status=$? machine
  for machine in "${!init[@]}"; do
    ((status == 0)) || kraken why "$machine" --request-timeout 5s >&2 || true
    ((status == 0)) || on "$machine" journalctl --no-pager -n 15 >&2 || true
  done
  # shellcheck disable=SC2046
  kill -KILL "${init[@]}" $(jobs -p) 2>/dev/null || true
  wait
  [[ ! -d $groups ]] || soon find "$groups" -depth -type d -delete
}
trap end EXIT

on() { nsenter --all --target "${init[$1]}" env -i PATH=/usr/bin:/usr/sbin "${@:2}"; }

# A copy of Debian, below $layer if that is set, in a folder of the machine's name:
# install_on MACHINE server|agent CONFIGURATION
install_on() {
  mkdir "$1"{,.upper,.work}
  mount -t overlay -o "lowerdir=${layer:+$layer:}$checkout/target/site/debian,upperdir=$1.upper,workdir=$1.work" overlay "$1"
  echo "$1" >"$1/etc/hostname"
  printf '[node]\nname = "%s"\ndata = "/var/lib/kraken/%s"\n%b\n' "$@" | install -D /dev/stdin "$1/etc/kraken/$2.toml"
  cp "$checkout/examples/three_nodes/kraken-$2.service" "$1/etc/systemd/system"
}

# boot MACHINE server|agent CONFIGURATION NUMBER
boot() {
  install_on "${@:1:3}"
  mkdir -p "$groups/$1"
  (
    echo 0 >"$groups/$1/cgroup.procs"
    exec systemd-nspawn --quiet --register=no --keep-unit --console=pipe --link-journal=no --boot \
      --network-bridge=lan --machine "$1-$$" --directory "$1" --bind-ro "$program:/usr/local/bin/kraken"
  ) </dev/null &>"$1.log" &
  soon pgrep --parent $! --exact systemd || { cat "$1.log" >&2 && false; }
  init[$1]=$(pgrep --parent $! --exact systemd)
  on "$1" sh -c "ip address add 10.77.0.$4/24 dev host0 && ip link set host0 up"
  soon on "$1" systemctl start "kraken-$2"
}

boot_member() {
  # Without an address of its own, a bridge takes another whenever a machine stops.
  ip link add lan address 52:54:00:00:ff:00 up type bridge
  ip address add 10.77.0.100/24 dev lan
  boot m1 server '[http]\ninsecure = true\nlisten = "10.77.0.1:3141"\n[sync]\ninsecure = true\nlisten = "10.77.0.1:3144"' 1
  kraken cluster init
}

boot_leaf() {
  boot "n$1" agent 'labels = { site = "lab", role = "web" }\n[agent]\nparents = ["10.77.0.1:3144"]' "1$1"
  soon kraken get nodes "n$1"
  converged "n$1"
}

deploy() { kraken apply -f site --set-name lab --prune --yes; }
serves() { says 'The lab is up' curl -fsS "http://10.77.0.1$1:$2"; }

is_configured() {
  serves "$1" 8080 && on "n$1" systemctl is-enabled nginx &&
    says :/bin/bash on "n$1" getent passwd deploy &&
    says ssh-ed25519 on "n$1" runuser -u deploy cat /home/deploy/.ssh/authorized_keys &&
    says "server_name n$1.lab.example" cat "n$1/etc/nginx/conf.d/site.conf" &&
    says 10.77.0.12 on "n$1" getent hosts n2.lab.example
}

example() {
  local number invocation
  cp -R "$checkout/examples/site" site
  boot_member
  boot_leaf 1
  boot_leaf 2
  deploy
  converged 'n[1-2]'
  is_configured 1
  is_configured 2
  says 'nothing to change' deploy
  says Started kraken logs n1 nginx

  boot_leaf 3
  is_configured 3
  soon says 10.77.0.13 on n1 getent hosts n3

  on n1 sh -ec 'userdel deploy; dpkg --remove nginx'
  on n2 sh -ec 'systemctl disable --now nginx; rm /home/deploy/.ssh/authorized_keys; : >/etc/hosts'
  on n3 sh -ec 'usermod --shell /bin/false deploy; rm -r /srv/html; : >/etc/nginx/conf.d/site.conf'
  for number in 1 2 3; do soon is_configured $number; done
  converged 'n[1-3]'

  sed -i 's/{{ vars.port }}/{{ vars.port }/' site/templates/nginx.conf.j2
  fails 'templates/nginx.conf.j2*line 2' kraken validate site
  fails 'templates/nginx.conf.j2*line 2' deploy

  invocation=$(on n2 systemctl show nginx --property InvocationID)
  sed -i 's/listen {{ vars.port }/lissen {{ vars.port }}/' site/templates/nginx.conf.j2
  deploy
  fails 'Stopped*n1: *nginx' kraken rollout status --wait
  soon is_configured 1
  is_configured 2
  is_configured 3
  says "$invocation" on n2 systemctl show nginx --property InvocationID

  sed -i 's/lissen/listen/; s/8080/8081/' site/templates/nginx.conf.j2 site/web.yaml
  deploy
  soon says Done kraken rollout status
  for number in 1 2 3; do serves $number 8081; done

  [[ -e n3/etc/motd.d/notice ]]
  rm site/notice.yaml
  says 'prune profile/notice*takes resources from 3 nodes' kraken apply -f site --set-name lab --prune --yes --remove 3
  kraken rollout resume
  kraken rollout status --wait
  not compgen -G 'n?/etc/motd.d/notice'
}

drill() {
  local number
  boot_member
  for number in 1 2 3; do boot_leaf $number; done
  # Root is an admin on the socket of a member.
  export KRAKEN_SERVER=unix:/proc/${init[m1]}/root/var/lib/kraken/server/kraken.sock
  kraken security enable
  KILL_LEADER="nsenter --all --target ${init[m1]} systemctl kill --signal KILL kraken-server" \
    "$checkout/examples/site/drill" 10.77.0.1{1,2,3}
}

want() { profile "$1" site=lab "$2"; }
have() { want "$@" && converged n1; }

# packages QUERY..
packages() {
  have packages 'packages: {probe-app: {}, probe-lib: {version: "1.0"}}'
  says 1.0 on n1 "$@" probe-lib
  want packages 'packages: {probe-lib: {version: "2.0"}, tool: {name: probe-tool}, probe-typo: {}}'
  soon says '1.0*2.0*1.0' on n1 "$@" probe-app probe-lib probe-tool
  soon says probe-typo kraken why n1
  want packages 'packages: {probe-lib: {state: ABSENT}}'
  soon says 'needed by*probe-app' kraken why n1
  have packages 'packages: {probe-lib: {state: ABSENT}, probe-app: {state: ABSENT}}'
  not on n1 "$@" probe-lib
  have packages ''
  on n1 "$@" probe-tool
}

dnf_transactions() {
  local before
  before=$(revision)
  printf '%s\n' 'Name: probe-heir' 'Version: 1' 'Release: 1' 'Summary: test' 'License: none' 'Obsoletes: probe-tool' \
    %description %files >n1/spec
  on n1 sh -ec 'rpmbuild --quiet -bb --define "_rpmdir /srv/dnf" /spec; rm -r /srv/dnf/repodata; createrepo_c --quiet /srv/dnf
    dnf -qy --refresh install probe-mailer-a probe-client'
  # No transaction runs without a plan.
  printf '%s\n' '#!/bin/sh' 'case $1 in --assumeno) echo mirror is down >&2; exit 1; esac' 'exec /usr/bin/dnf "$@"' |
    install /dev/stdin n1/usr/local/bin/dnf
  want packages 'packages: {probe-tool: {}, probe-heir: {}}'
  soon says 'mirror is down' kraken why n1
  rm n1/usr/local/bin/dnf
  soon says 'conflicts with probe-tool' kraken why n1
  have packages 'packages: {probe-mailer-c: {}, probe-mailer-a: {state: ABSENT}}'
  on n1 rpm --query probe-client probe-mailer-c probe-tool
  undo_to "$before"
  on n1 rpm --query probe-client probe-mailer-a probe-tool
}

accounts() {
  have accounts 'userGroups: {hpc: {gid: 4000}}, users: {batch: {uid: 4001, groups: [hpc]}},
    files: {own: {path: /home/batch/own, owner: batch}}'
  says 'uid=4001*4000(hpc)' on n1 id batch
  have accounts 'users: {batch: {state: ABSENT}}'
  not on n1 id batch
  [[ -e n1/home/batch/.bashrc ]]
  on n1 getent group hpc
  have accounts 'userGroups: {low: {system: true}}, users: {low: {system: true},
    guest: {group: hpc, comment: A guest, home: /srv/guest,
      authorizedKeys: ["command=\"a --b\",restrict ssh-ed25519 AAAA"]}}'
  says 'low:x:???:???:' on n1 getent passwd low
  grep -x 'command="a --b",restrict ssh-ed25519 AAAA' n1/srv/guest/.ssh/authorized_keys
  says ':4000:A guest:/srv/guest:' on n1 getent passwd guest
  have accounts 'users: {guest: {state: ABSENT, removeHome: true}},
    userGroups: {hpc: {state: ABSENT, after: [users/guest]}}'
  [[ ! -e n1/srv/guest ]]
  not on n1 getent group hpc
  want accounts 'users: {remote: {shell: /bin/false}}'
  soon says 'directory service' kraken why n1
  not grep remote n1/etc/passwd
  have accounts ''
}

# A unit that logs its starts and reloads, and waits while /hold exists: unit RESTART RELOAD [KEYS]
unit() {
  want units "files: {a: {path: /a, content: $1}, b: {path: /b, content: $1}, c: {path: /c, content: $2},
    unit: {path: /etc/systemd/system/probe.service, source: $PWD/probe.service}},
    units: {probe: {restartOn: [files/a, files/b, files/unit], reloadOn: [files/c], ${3:-}}}"
}
logged() { converged n1 && diff <(xargs <n1/log) - <<<"$1" && : >n1/log; }

units() {
  cat >probe.service <<'END'
[Service]
ExecStartPre=sh -c 'echo start $(cat /a /b) $$MODE >>/log; while test -e /hold; do sleep 0.1; done'
ExecStart=sleep infinity
ExecReload=sh -c 'echo reload >>/log'
END
  unit x x
  logged 'start xx'
  unit y y
  logged 'start yy'
  unit y z
  logged reload
  touch n1/hold
  unit z z
  soon grep start n1/log
  on n1 systemctl kill --signal KILL kraken-agent
  rm n1/hold
  logged 'start zz'
  unit z z 'dropIns: {mode: "[Service]\nEnvironment=MODE=fast\n"}'
  logged 'start zz fast'
  have units 'units: {daily: {name: apt-daily.timer, state: STOP, masked: true}, systemd-journald: {}}'
  not on n1 systemctl is-active probe
  fails masked on n1 systemctl is-enabled apt-daily.timer
  have units ''
  on n1 systemctl is-active systemd-journald
}

mounts() {
  local scratch='scratch: {path: /mnt/my scratch, device: tmpfs, type: tmpfs' after='after: [mounts/hung]' server
  fails absolute want mounts 'mounts: {blank: {path: " /mnt/a", device: tmpfs}}'
  have mounts "mounts: {$scratch}, bound: {path: /mnt/bound/, device: /srv/apt, options: bind}}"
  on n1 test -e /mnt/bound/Packages
  on n1 findmnt --fstab '/mnt/my scratch'
  on n1 umount '/mnt/my scratch'
  soon on n1 mountpoint '/mnt/my scratch'
  have mounts "mounts: {$scratch, options: ro}, bound: {path: /mnt/bound, state: ABSENT}}"
  fails Read-only on n1 touch '/mnt/my scratch/new'
  not grep bound n1/etc/fstab

  # A FUSE mount hangs while its server does not read.
  mkdir n1/mnt/hung
  exec {server}<>/dev/fuse
  on n1 mount -cit fuse -o "fd=$server,rootmode=40000,user_id=0,group_id=0" hung /mnt/hung
  want mounts "mounts: {$scratch}, hung: {path: /mnt/hung, device: hung, type: fuse},
      inner: {path: /mnt/inner, device: tmpfs, type: tmpfs, $after}},
    users: {late: {$after}}, packages: {probe-app: {$after}}, units: {fstrim.timer: {state: STOP, masked: true, $after}},
    files: {free: {path: /free, after: [mounts/scratch]}, held: {path: /held, $after}}"
  soon test -e n1/free
  soon says /mnt/hung kraken why n1
  [[ ! -e n1/held && ! -e n1/mnt/inner && ! -e n1/home/late && ! -L n1/etc/systemd/system/fstrim.timer ]]
  not on n1 rpm --query probe-app
  exec {server}>&-
}

modules() {
  boot_member
  boot_leaf 1
  # A second source of accounts, which the agent sees as it would see LDAP.
  sed -i 's/^passwd:.*/& extrausers/' n1/etc/nsswitch.conf
  echo 'remote:x:5000:5000::/:/bin/sh' >n1/var/lib/extrausers/passwd
  accounts
  units
  on n1 apt-get -qq update
  on n1 python3 -c 'import fcntl, time
fcntl.lockf(lock := open("/var/lib/dpkg/lock-frontend", "w"), fcntl.LOCK_EX); time.sleep(3)' &
  packages dpkg-query --show
  grep 'Commandline.*probe-app probe-lib=1.0' n1/var/log/apt/history.log
  rm n1/usr/bin/apt-get
  packages rpm --query
  dnf_transactions
  mounts
}

# The second boot has no agent, so the operating system alone must apply the settings.
kernel() {
  local modules=("$checkout"/target/kernel/lib/modules/*)
  install_on vm server ''
  cp "$program" "$(dirname "$0")"/{checks,guest}.sh vm/usr/local/bin
  mkdir -p "vm/lib/modules/${modules[0]##*/}"
  cp "${modules[0]}"/{modules.*,kernel/drivers/net/dummy.ko} "vm/lib/modules/${modules[0]##*/}"
  chroot vm depmod "${modules[0]##*/}"
  printf '%s\n' '[Unit]' SuccessAction=reboot-force FailureAction=poweroff-force '[Service]' Type=oneshot \
    'ExecStart=bash /usr/local/bin/guest.sh' StandardOutput=tty >vm/etc/systemd/system/guest.service
  mkfs.ext4 -q -d vm disk 2G
  says 'the settings hold' qemu-system-x86_64 -m 1G -nographic -nic none -kernel "$checkout"/target/kernel/boot/vmlinuz-* \
    -drive file=disk,format=raw,if=none,id=root,cache=unsafe -device nvme,serial=root,drive=root \
    -append 'root=/dev/nvme0n1 rootwait rw quiet console=ttyS0 init=/lib/systemd/systemd systemd.unit=guest.service' </dev/null
}

source "$(dirname "$0")/ansible.sh"
source "$(dirname "$0")/edits.sh"
source "$(dirname "$0")/takeover.sh"
mkdir machines
mount -t tmpfs machines machines
cd machines || exit
"$2"
