#!/usr/bin/env bash
# The leaf n1 as the only node of a real Slurm. It runs in the root file system of that Slurm.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/../site/checks.sh"
export KRAKEN_SERVER=http://127.0.0.1:3141
cd /srv
kraken() { /kraken "$@"; }
node() { scontrol show node n1; }
is_back() { soon says 'State=IDLE ' node && converged n1 && not says 'by kraken' node; }

# slurmd_with DEVICE: a boot, after which a GPU without a device is missing.
slurmd_with() {
  pkill -x slurmd || true
  soon not pgrep -x slurmd
  echo "Name=gpu $1" >/etc/slurm/gres.conf
  slurmd -N n1 "${@:2}"
}

printf '#!/bin/sh\ntouch /srv/%s\n' reboots >reboot
for power in OFF ON; do
  printf '#!/bin/sh\n/kraken --server %s set "%s" physState=POWER_%s --now\n' $KRAKEN_SERVER "\$1" $power >$power
done
cat >power <<'END'
#!/bin/sh
case $1 in status) cat /srv/switch ;; on) echo on >/srv/switch ;; off | shutdown) echo off >/srv/switch ;; *) exit 64 ;; esac
END
chmod +x reboot OFF ON power
echo on >switch
echo CgroupPlugin=disabled >/etc/slurm/cgroup.conf
cat >/etc/slurm/slurm.conf <<END
ClusterName=test
SlurmctldHost=n1(127.0.0.1)
StateSaveLocation=/srv/state
SlurmdSpoolDir=/srv/spool
ProctrackType=proctrack/linuxproc
MpiDefault=none
MailProg=/bin/true
GresTypes=gpu
SlurmctldParameters=power_save_interval=1,power_save_min_interval=1
RebootProgram=/srv/reboot
SuspendProgram=/srv/OFF
ResumeProgram=/srv/ON
SuspendTime=100000
SuspendTimeout=20
ResumeTimeout=120
NodeName=n1 NodeAddr=127.0.0.1 CPUs=1 Gres=gpu:1
PartitionName=batch Nodes=n1 Default=YES
END
ip link set lo up
# Slurm resolves no name on a host whose only address is 127.0.0.1.
ip address add 127.0.0.2/32 dev lo
hostname n1
echo 127.0.0.1 localhost n1 >/etc/hosts
install -d -o munge -g munge /run/munge
setpriv --reuid munge --regid munge --clear-groups munged --force
slurmctld
slurmd_with File=/dev/zero
echo 'modules.power.command = ["/srv/power"]' >m1.toml
kraken server --name m1 --data m1 -s cluster.init=true -s node.trust_local_users=true --config m1.toml &>m1.log &
soon kraken get nodes m1
kraken agent --name n1 --data n1 -s 'agent.parents=["127.0.0.1:3144"]' &>n1.log &
soon kraken get nodes n1
scontrol update NodeName=n1 Comment='rack 4'
kraken set n1 scheduler/driver=slurm power/driver=command physState=POWER_ON
is_back

kraken set n1 scheduler/nodeName=nl
soon says 'Waiting*the controller has no node nl' kraken get nodes n1
not kraken wait n1 --timeout 1s
kraken set n1 scheduler/nodeName-
is_back

drain() {
  kraken set n1 drainState=DRAINED
  soon says 'DRAIN*Comment=rack 4 ?drained by kraken' node
  converged n1
}

# A drain waits for a job. Then Slurm rejects the node, and replaces the reason.
sbatch --wrap 'sleep 5; touch /srv/finished'
soon says ALLOCATED node
drain
[[ -e finished ]]
slurmd_with ''
soon says 'INVALID_REG*Reason=gres/gpu count' node
kraken set n1 drainState-
soon says "Slurm rejects the node's registration: gres/gpu count" kraken why n1
slurmd_with File=/dev/zero
is_back
says 'Comment=rack 4' node

# Slurm rejects a node that is in service.
slurmd_with ''
soon says "Slurm rejects the node's registration" kraken why n1
not kraken wait n1 --timeout 3s
slurmd_with File=/dev/zero
is_back

# It does so after a reboot that Kraken has no part in.
scontrol reboot n1
soon test -e reboots
rm reboots
slurmd_with '' -b
soon says "Slurm rejects the node's registration" kraken why n1
slurmd_with File=/dev/zero
is_back

# A resume does not cancel a reboot, and follows it.
drain
scontrol reboot n1
soon test -e reboots
kraken set n1 drainState-
soon says 'Slurm is rebooting the node' kraken why n1
slurmd_with File=/dev/zero -b
is_back

# A person's drain stands, also if Slurm rejects the node later.
drain
scontrol update NodeName=n1 State=DRAIN Reason='bad DIMM'
soon not says 'by kraken' node
slurmd_with ''
soon says 'Reason=gres/gpu count' node
slurmd_with File=/dev/zero
kraken set n1 drainState-
converged n1
says 'IDLE+DRAIN ' node
scontrol update NodeName=n1 State=RESUME
soon says 'state: ACTIVE' kraken get nodes n1 -o yaml

# Slurm switches the node off, and wakes it for a job.
scontrol update NodeName=n1 State=POWER_DOWN
soon says off cat switch
pkill -x slurmd
not says DRAIN node
sbatch --wrap 'touch /srv/woken'
soon says on cat switch
slurmd_with File=/dev/zero -b
soon test -e woken
is_back
