#!/usr/bin/env bash
# A controller and two compute nodes of Slurm 24.11 run a stream of jobs through mistakes and reboots.
# The machines are containers, and an image is the number of GPUs that a machine boots with.
# shellcheck disable=SC2016 source-path=SCRIPTDIR
source "$(dirname "$0")/../site/checks.sh"
checkout=$(realpath "$(dirname "$0")/../../..")
groups=$(findmnt -nft cgroup2 -o TARGET)$(sed -n 's/^0:://p' /proc/self/cgroup)/kraken-slurm-$$
export KRAKEN_SERVER=http://10.78.0.1:3141 XDG_CONFIG_HOME=$PWD no_proxy='*' PATH=${KRAKEN%/*}:$PATH PATIENCE=180

# A line for each job that has ended.
ended=ctl/var/log/slurm/jobs

on() { nsenter --all --target "$(<"$1.pid")" env -i PATH=/usr/bin:/usr/sbin:/usr/local/bin "${@:2}"; }
node() { on ctl scontrol show node "$1"; }
revision() { curl -fsS "$KRAKEN_SERVER/v1/nodes" | jq .revision; }

end() {
  local status=$? machine
  for machine in c1 c2; do
    ((status == 0)) || { kraken why $machine && node $machine && on $machine journalctl --no-pager -n 20; } >&2 || true
  done
  ((status == 0)) || tail -n 30 ctl/var/log/slurm/slurmctld.log "$ended" >&2 || true
  # shellcheck disable=SC2046
  kill -KILL $(jobs -p) $(cat ./*.pid) 2>/dev/null || true
  wait
  [[ ! -d $groups ]] || soon find "$groups" -depth -type d -delete
}

# install_on MACHINE NUMBER [UNIT]: a disk with Debian, on which this unit of Slurm starts at boot.
install_on() {
  mkdir -p "$1"{,.upper,.work} "$groups/$1"
  mount -t overlay -o "lowerdir=$checkout/target/slurm/current,upperdir=$1.upper,workdir=$1.work" overlay "$1"
  echo "$1" >"$1/etc/hostname"
  printf '%s\n' '127.0.0.1 localhost' 10.78.0.{'10 ctl','11 c1','12 c2'} >"$1/etc/hosts"
  echo CgroupPlugin=disabled >"$1/etc/slurm/cgroup.conf"
  printf '[node]\nname = "%s"\ndata = "/var/lib/kraken/agent"\n[agent]\nparents = ["10.78.0.1:3144"]\n' "$1" |
    install -D /dev/stdin "$1/etc/kraken/agent.toml"
  cp "$checkout/examples/three_nodes/kraken-agent.service" "$1/etc/systemd/system"
  printf '%s\n' '[Unit]' 'Before=kraken-agent.service slurmd.service slurmctld.service' '[Service]' Type=oneshot \
    "ExecStart=sh -ec 'ip address add 10.78.0.$2/24 dev host0; ip link set host0 up; cp -r /image /run/kraken'" \
    '[Install]' WantedBy=multi-user.target >"$1/etc/systemd/system/image.service"
  systemctl --root "$1" --quiet disable slurmd slurmctld
  systemctl --root "$1" --quiet enable image kraken-agent "${@:3}"
  mkdir -p "$1"/{image,export} && touch "$1/export/input" "$1/healthy"
  echo off >"$1.power"
}

# Boots a machine whenever it has power. The image compute-2 lacks the driver of the GPU.
machine() {
  local image
  while sleep 0.5; do
    grep -q on "$1.power" || continue
    # Slurm ignores a boot in the second in which it has asked for one.
    sleep 3
    image=$(kraken describe "$1" | awk '$1 == "/image" { print $2; exit }') || true
    rm -f "$1"/image/*
    [[ -z $image ]] || { echo "kraken.image=$image" >"$1/image/cmdline" && echo "$image" >>"$1.boots"; }
    echo "Name=gpu $([[ $image = compute-2 ]] || echo File=/dev/zero)" >"$1/etc/slurm/gres.conf"
    (
      echo 0 >"$groups/$1/boot/cgroup.procs"
      # Slurm recognises a reboot by the uptime.
      exec unshare --time --boottime "-$(cut -d. -f1 /proc/uptime)" systemd-nspawn --quiet --register=no --keep-unit --console=pipe --link-journal=no --boot \
        --network-bridge=lan --machine "$1-$$" --directory "$1" --bind-ro "$KRAKEN:/usr/local/bin/kraken"
    ) </dev/null &>>"$1.log" &
    soon pgrep --parent $! --exact systemd && pgrep --parent $! --exact systemd >"$1.pid"
    wait $! || true
    soon find "$groups/$1/boot" -mindepth 1 -depth -type d -delete
    echo "-$(xargs -n1 <"$groups/$1/boot/cgroup.subtree_control" | paste -sd ' ' | sed 's/ / -/g')" \
      2>/dev/null >"$groups/$1/boot/cgroup.subtree_control" || true
  done
}

start_member() {
  ip link set lo up
  # Without an address of its own, a bridge takes another whenever a machine stops.
  ip link add lan address 52:54:00:00:ff:00 up type bridge
  ip address add 10.78.0.1/24 dev lan
  cat >switch <<END
cd $PWD
case \$1 in
  status) cat \$2.power ;;
  on) echo on >\$2.new; mv \$2.new \$2.power ;;
  off | shutdown) echo off >\$2.new; mv \$2.new \$2.power; kill -KILL \$(cat \$2.pid) || true ;;
  *) exit 64 ;;
esac
END
  printf '%s\n' "modules.power.command = ['sh', '$PWD/switch']" "http = {insecure = true, listen = '10.78.0.1:3141'}" \
    "sync = {insecure = true, listen = '10.78.0.1:3144'}" >m1.toml
  kraken server --name m1 --data m1 -s cluster.init=true --config m1.toml &>m1.log &
  soon kraken get nodes m1
}

start_cluster() {
  local power machine
  install_on ctl 10
  install_on c1 11 slurmd
  install_on c2 12 slurmd
  for power in OFF ON; do
    printf '#!/bin/sh\n/usr/local/bin/kraken --server %s set "$1" physState=POWER_%s --now\n' "$KRAKEN_SERVER" $power |
      install /dev/stdin ctl/srv/$power
  done
  echo on >ctl.power
  for machine in ctl c1 c2; do
    mkdir "$groups/$machine/boot"
    machine $machine &
  done
  kraken apply -f "$checkout/tests/cluster/slurm/stream.yaml"
  is_in_service
}

# A job fails without its mount, its user or a healthy node, and none is requeued.
job() {
  on ctl sbatch --quiet --no-requeue --chdir / --output /dev/null "${@:2}" \
    --wrap "test -e /data/input && id demo && test -e /healthy && sleep $1"
}

stream() {
  while sleep 2; do
    [[ -e paused || $(on ctl squeue --noheader --states PENDING | wc -l) -gt 1 ]] || job 5 || true
  done 2>/dev/null
}

serves() { says 'State=@(IDLE|ALLOCATED) ' node "$1"; }
is_in_service() { soon serves c1 && soon serves c2 && converged ctl 'c[1-2]'; }
is_unharmed() { is_in_service && not grep -v JobState=COMPLETED "$ended"; }
slurmd_waits() { soon says 'slurmd.service*start*waiting' on "$1" systemctl list-jobs; }

bad_image() {
  local before
  before=$(revision)
  kraken set profile/compute node/image=compute-2
  soon says 'Stopped' kraken rollout status
  [[ $(cat c?.boots | grep -c compute-2) = 1 ]]
  kraken rollback "$before" --all
}

# typo MISTAKE CORRECTION: arguments of kraken
typo() {
  local count
  job 25 --nodes 2 --job-name long
  soon says long on ctl squeue --states RUNNING
  count=$(grep -c Name=long "$ended") || true
  # shellcheck disable=SC2086
  says 'leaves its batch scheduler' kraken $1
  soon says 'drain it in its scheduler' kraken why c2
  soon says $((count + 1)) grep -c Name=long "$ended"
  grep -F 'NodeName=c[1-2]' ctl/etc/slurm/slurm.conf
  on c2 systemctl is-active slurmd
  # shellcheck disable=SC2086
  kraken $2
}

reboot_node() {
  local boots
  boots=$(wc -l <"$1.boots")
  on ctl scontrol reboot "${@:2}" "$1"
  soon says "$((boots + 1)) " wc -l "$1.boots"
}

failing_mount() {
  mv c1/export{,.away}
  reboot_node c1 ASAP nextstate=RESUME reason=firmware
  slurmd_waits c1
  soon says 'reboot timed out' node c1
  soon says 'slurmd waits: mounts/data has not converged' kraken events
  mv c1/export{.away,}
}

# Slurm gives the node a job before it wakes it.
suspend_and_resume() {
  touch paused
  soon not says '[0-9]' on ctl squeue --noheader
  on ctl scontrol update NodeName=c2 State=POWER_DOWN
  soon says off cat c2.power
  rm c2/healthy
  job 1 --nodelist c2 --job-name woken
  slurmd_waits c2
  soon says 'slurmd waits: health check' kraken events
  touch c2/healthy
  soon grep Name=woken "$ended"
  rm paused
}

# The settings of the scheduler stay, and only its daemon leaves.
split_profiles() {
  kraken set profile/machines node/scheduler/driver=slurm
  typo 'label c2 role=comptue' 'label c2 role=compute'
  kraken set profile/machines node/scheduler-
}

wake_into_bad_image() {
  touch paused
  soon not says '[0-9]' on ctl squeue --noheader
  # Slurm keeps this reason, and gives none of its own for the rejection.
  on ctl sh -ec 'scontrol update NodeName=c2 State=DRAIN Reason=dimm; scontrol update NodeName=c2 State=RESUME'
  on ctl scontrol update NodeName=c2 State=POWER_DOWN
  soon says POWERED_DOWN node c2
  kraken set c2 image=compute-2
  # A node that a person has drained becomes the canary of that image, and holds no place afterwards.
  on ctl scontrol update NodeName=c1 State=DRAIN Reason=fan
  kraken set c1 image=compute-2
  soon says INVALID_REG node c1
  on ctl scontrol update NodeName=c2 State=POWER_UP
  soon says INVALID_REG node c2
  not kraken wait c2 --timeout 1s
  soon says 'Slurm rejects' kraken why c2

  # A correction is a new change, although it takes the same power cycle as the one that has failed.
  kraken set 'c[1-2]' image-
  soon serves c2
  soon not says INVALID_REG node c1
  on ctl scontrol update NodeName=c1 State=RESUME
  rm paused
}

# A node leaves once somebody has drained it.
leave() {
  kraken label c2 role=spare
  on ctl scontrol update NodeName=c2 State=DRAIN Reason=spare
  soon grep 'NodeName=c1 ' ctl/etc/slurm/slurm.conf
  converged c2
  soon not test -e c2/etc/systemd/system/kraken-before-slurmd.service
  not grep -v JobState=COMPLETED "$ended"
}

mkdir machines
mount -t tmpfs machines machines
cd machines
trap end EXIT
start_member
start_cluster
stream &
soon grep COMPLETED "$ended"
for step in bad_image \
  "typo 'set profile/compute selector=role=comptue --remove 2' 'set profile/compute selector=role=compute'" \
  "typo 'label c2 role=comptue' 'label c2 role=compute'" \
  "typo 'set profile/cluster selector=cluster=lba --remove 3' 'set profile/cluster selector=cluster=lab'" \
  'reboot_node c2 ASAP nextstate=RESUME' failing_mount suspend_and_resume split_profiles wake_into_bad_image; do
  echo "after $SECONDS s: $step"
  eval "$step"
  is_unharmed
done
leave
