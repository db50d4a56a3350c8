#!/usr/bin/env bash
# A scheduler and a power switch that keep their state in files, and a scenario for the leaves n1 and n2.
# shellcheck disable=SC2016 source-path=SCRIPTDIR
source "$(dirname "$0")/../site/checks.sh"

put() { echo "$2" >"$1.$$" && mv "$1.$$" "$1"; }

# power ORDER NODE FOLDER
power() {
  case $1 in
    status) cat "$3/$2.power" ;;
    on) put "$3/$2.power" on ;;
    off | shutdown) put "$3/$2.power" off ;;
    measure) exit 64 ;;
  esac
}

# queue FOLDER ORDER NAME
queue() {
  [[ ! -e $1/outage ]] || { echo 'no controller' >&2 && exit 1; }
  case $2 in
    status) cat "$1/$3".{state,jobs} ;;
    drain) put "$1/$3.state" drained ;;
    resume) put "$1/$3.state" active ;;
  esac
}

join_scheduler() {
  local n
  for n in 1 2; do
    put n$n.power on && put q$n.state active && put q$n.jobs busy
    kraken set n$n scheduler/nodeName=q$n
    kraken label n$n role=compute
  done
  kraken apply -f - <<<"{kind: policy, name: one, cfg: {selector: role=compute, maxInFlight: '1'}}"
  profile batch role=compute "physState: POWER_ON, power: {driver: command, address: '$PWD'},
    scheduler: {driver: command, command: [bash, '$0', queue, '$PWD'], healthCheck: [ls, '$PWD/healthy']}"
  converged 'n[1-2]'
}

# Kraken drains n1, and a person n2.
take_both_out_of_service() {
  join_scheduler
  put q1.jobs idle && put q2.jobs idle && put q2.state held
  kraken set n1 drainState=DRAINED
  soon says 'busy: FREE*state: DRAINED' kraken get nodes n1 -o yaml
  soon says 'busy: FREE*state: HELD' kraken get nodes n2 -o yaml
}

# stays_on NUMBER: a person resumes a node whose agent is disconnected, and a job starts.
stays_on() {
  put "q$1.state" active && put "q$1.jobs" busy
  kraken set "n$1" physState=POWER_OFF
  soon says 'jobs may be running*driver=none' kraken why "n$1"
  # Time in which a power-off would have happened.
  sleep 3
  says on cat "n$1.power"
}

mistakes() {
  local bmc=(power/driver=ipmi power/address=127.0.0.1:1)
  take_both_out_of_service
  # A person resumes n2 between two polls.
  put q2.jobs busy && put q2.state active
  kraken set n2 physState=POWER_OFF
  soon says 'jobs are still running' kraken why n2
  says 'on?drained' cat n2.power q2.state
  exits 4 'n2 runs batch jobs' kraken delete n2
  profile conf role=ctl "files: {conf: {path: $PWD/slurm.conf, template: '{{ nodes(\"role=compute\") | fold }}'}}"
  exits 4 'would no longer list n2' kraken set profile/conf 'node/files/conf/template=x{{ nodes("role=comptue") | fold }}'
  kraken set profile/conf 'node/files/conf/template=x{{ nodes("role!=ctl") | fold }}'

  # No policy holds a suspend.
  put q1.state held && put q1.jobs 'idle Slurm is powering it down'
  kraken set policy/one minHealthy=2
  kraken set n1 drainState- physState=POWER_OFF
  soon says off cat n1.power

  kraken set n2 "${bmc[@]}"
  exits 4 'n1 would have the power/address and power/plug of n2' kraken set n1 "${bmc[@]}"
  kraken delete n2 --force
}

# Label typos would take slurm.conf from a node, or the node from slurm.conf.
typos() {
  local conf=n2/slurm/slurm.conf
  join_scheduler
  put q1.jobs idle
  kraken label 'n[1-2]' site=lab hw=small part=a
  profile conf site=lab 'files: {conf: {path: "'"$PWD"'/${node.name}/slurm/slurm.conf", template: "{{ nodes(\"hw=small\") | fold }}\n{{ nodes(\"hw=big\") | fold }}\nPartitionName={{ nodes(\"part=a\") | fold }}"}}'
  converged 'n[1-2]'
  exits 4 'n1 may run batch jobs' kraken delete n1
  not says leaves kraken label n1 hw=big part=b
  soon says 'n2?n1?PartitionName=n2' cat $conf

  says 'leaves its batch scheduler' kraken label n1 hw=bgi
  kraken set n1 vars/other=1
  says 'leaves its batch scheduler' kraken label n2 site=lba
  soon says 'a drain' kraken why n2
  # Time in which the leader would have ended the wait of n1.
  sleep 3
  kraken label n2 site=lab
  converged n2
  says 'n2?n1?' cat $conf
  put q1.state held
  soon not grep n1 $conf
}

# The scheduler rejects a canary, which an operator then drains.
drained_canary() {
  join_scheduler
  kraken set policy/one scope=all 'canary=1 10m' maxInFlight-
  kraken set profile/batch 'node/files/conf/path='"$PWD"'/${node.name}.conf' node/files/conf/content=new
  soon test -e n1.conf
  put q1.jobs idle && put q1.state down
  soon says Stopped kraken rollout status
  kraken set n1 drainState=DRAINED
  converged n1
  kraken set policy/one 'canary=1 2s'
  # Time in which it would have recovered and baked.
  sleep 10
  says Stopped kraken rollout status
  [[ ! -e n2.conf ]]
}

quiet() {
  join_scheduler
  kraken set profile/batch node/scheduler/quiet=true 'node/files/conf/path='"$PWD"'/${node.name}.conf' node/files/conf/content=one
  converged 'n[1-2]'
  # A write arrives at once.
  kraken set profile/batch node/files/conf/content=two
  converged 'n[1-2]'
  put q2.jobs idle
  soon says 'busy: FREE' kraken get nodes n2 -o yaml
  # The polls that follow a step are then over.
  sleep 3
  put n1.conf drift && put n2.conf drift
  soon grep two n2.conf
  # One of the seldom polls may have come, but not two.
  sleep 6
  grep drift n1.conf || { sleep 3 && put n1.conf drift && sleep 6 && grep drift n1.conf; }
  # A wait does not take the last of those for current, nor one that a comparison has outdated.
  converged n1
  grep two n1.conf
  put n1.conf drift
  kraken drift n1
  converged n1
  grep two n1.conf
  # Nor does it hold on to a fault that somebody has repaired.
  kraken set n1 files/conf/onDrift=REPORT
  converged n1
  put n1.conf drift
  kraken drift n1
  exits 3 'onDrift is REPORT' kraken wait n1 --timeout 6s
  printf two >n1.conf
  converged n1
  # The repair may also come during the wait.
  put n1.conf drift
  kraken drift n1
  { sleep 12 && printf two >n1.conf; } &
  converged n1
  grep two n1.conf
  kraken set n1 files/conf/onDrift-
  converged n1
  put n1.conf drift
  put q1.jobs idle
  soon grep two n1.conf
}

fall_asleep() {
  put n1.power on && put n2.power on
  kraken label 'n[1-2]' role=compute
  kraken set 'n[1-2]' power/driver=command power/address="$PWD" physState=POWER_OFF
  soon says 'off?off' cat n{1,2}.power
}

# The agents of both nodes are gone.
change_while_asleep() {
  kraken apply -f - <<<'{kind: policy, name: one, cfg: {selector: role=compute, scope: all, canary: 1 1s}}'
  profile app role=compute 'services: {app: {command: /no/such}}'
  soon says 'skipped: *n?1-2?' kraken rollout status
  kraken set 'n[1-2]' physState=POWER_ON --now
  soon says 'on?on' cat n{1,2}.power
}

wake_up() { soon says 'Stopped*waiting:   n2' kraken rollout status; }

scenario() {
  join_scheduler
  soon says 'busy: BUSY' kraken get nodes n1 -o yaml

  says 'scheduler/Drain*power/PowerOff' kraken set n1 physState=POWER_OFF --plan
  kraken set n1 physState=POWER_OFF
  soon says 'jobs are still running' kraken why n1
  touch outage
  soon says 'counts as busy*no controller' kraken why n1
  put q1.jobs idle
  says 'on?drained' cat n1.power q1.state
  rm outage
  soon says off cat n1.power

  # A node that fails its health check keeps its place, so no other is taken out of service.
  kraken set n1 physState-
  soon says 'health check' kraken why n1
  kraken set n2 drainState=DRAINED
  soon says maxInFlight kraken why n2
  says 'drained?active' cat q{1,2}.state
  touch healthy
  soon says 'active?drained' cat q{1,2}.state
  soon says 'jobs are still running' kraken why n2
  put q2.jobs idle
  converged 'n[1-2]'

  put q2.state held
  kraken set n2 drainState- physState=POWER_OFF
  soon says off cat n2.power
  kraken set n2 physState-
  converged n2
  says 'on?held' cat n2.power q2.state

  # A drained node is resumed as soon as its last failing resource is corrected.
  kraken set n1 drainState=DRAINED
  soon says drained cat q1.state
  kraken set n1 drainState- files/motd/{path="$PWD/n1.power/motd",content=hello,state=PRESENT}
  soon says 'failures:  [3-9]' kraken why n1
  kraken set n1 files/motd/path="$PWD/motd"
  soon says active cat q1.state
}

"$@"
