#!/usr/bin/env bash
# A cloud of files whose machines join as nodes of a batch scheduler: jobs.sh SYNC_ADDRESS
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/../site/checks.sh"
agents=()
trap 'tail -n 3 w-*.log; kill "${agents[@]}"' EXIT

sed 's/tag, zone, params/&, userData/' "$(dirname "$0")/../../../examples/provider.sh" >provider.sh
machines() { [[ $(find cloud -name '*.json' | wc -l) = "$1" ]]; }
why() { kraken why -k machine "default/${1%-*}"; }
stays() { soon says "$2" why "$1" && [[ -e $(<"$1.machine") ]]; }

kraken apply -f - <<END
{kind: provider, name: p, cfg: {module: command, command: [bash, $PWD/provider.sh, $PWD/cloud], listMs: 0, settleMs: 500}}
---
{kind: group, name: w, cfg: {size: 4, template: {kind: machine, labels: {role: w}, cfg: {provider: p, join: {parents: ['$1']}}}}}
END
profile w role=w "scheduler: {driver: command, command: [bash, '$(dirname "$0")/../slurm/scheduler.sh', queue, '$PWD']}"
soon machines 4
nodes=()
for file in cloud/*.json; do
  # As cloud-init would: the user data has the node's name, its token and its parents.
  eval "$(grep -m1 '^set -- ' <(jq -r .userData "$file"))"
  nodes+=("$1")
  (umask 077 && echo "$2" >"$1.token")
  echo "$file" >"$1.machine" && echo active >"$1.state" && echo busy >"$1.jobs"
  [[ ${#nodes[@]} != 2 ]] || echo idle >"$1.jobs"
  printf 'agent = {parents = %s, token_file = "%s"}\n' "$3" "$PWD/$1.token" >"$1.toml"
  kraken agent --name "$1" --data "$1" --config "$1.toml" &>"$1.log" &
  agents+=($!)
done
for node in "${nodes[@]}"; do soon says 'contact: OK' kraken get nodes "$node" -o yaml; done
soon says '4 of 4 healthy' kraken get group

exits 4 'runs batch jobs*its machine can be destroyed' kraken delete "${nodes[0]}" --force
kraken label "${nodes[1]}" protect=true
exits 4 'remove that label' kraken delete "${nodes[1]}" --force
kraken label "${nodes[1]}" protect-

# The idle one goes first, after its drain.
kraken set group/default/w size=3
soon machines 3
says drained cat "${nodes[1]}.state"
soon not kraken get nodes "${nodes[1]}"

# A busy one is drained and waits. A frozen one is left alone.
kraken freeze "${nodes[0]}"
says 'deletes machine*waits for node *has jobs' kraken set group/default/w size=0 --plan
says 'destroys 2 of its 3 machines' kraken set group/default/w size=0 --plan
kraken set group/default/w size=0
stays "${nodes[2]}" 'jobs are still running'
soon says 'is frozen' kraken why -k group default/w
kraken label group/default/w protect=true
echo idle >"${nodes[2]}.jobs"
soon says 'busy: FREE' kraken get nodes "${nodes[2]}" -o yaml
stays "${nodes[2]}" 'its group has the label protect=true'
kraken label "${nodes[2]}" protect=true
kraken label group/default/w protect-
stays "${nodes[2]}" 'node *it has the label protect=true'
kraken label "${nodes[2]}" protect-
soon machines 2

# A disconnected one may have jobs, unless its provider says that it is switched off.
unwell() { (flock 9 && jq --arg why "$2" '.unwell = $why' "$1" >new && mv new "$1") 9>cloud/.lock; }
stays "${nodes[3]}" 'jobs are still running'
kill -KILL "${agents[3]}"
unset 'agents[3]'
unwell "$(<"${nodes[3]}.machine")" 'it is migrating'
soon says 'it is migrating' kraken get machine -o yaml
stays "${nodes[3]}" 'the agent is disconnected'
unwell "$(<"${nodes[3]}.machine")" 'it is stopped'
soon machines 1

# Kraken does not know which node an adopted machine is, so only an operator destroys it.
echo '{"id": "old"}' >new && mv new cloud/old.json
kraken adopt default/w --resource old
kraken set group/default/w size=0
soon says 'is frozen' kraken why -k group default/w
# Time in which it would have been destroyed.
sleep 3
machines 2
kraken label machine/default/w-old protect=false
soon machines 1

kraken set group/default/w orphans=DELETE
exits 4 'would destroy it as an orphan' kraken delete -k machine "default/${nodes[0]%-*}" --force

# Deleting the group ends no job either, unless the scheduler is taken away.
kraken delete -k group default/w
stays "${nodes[0]}" 'it is frozen'
kraken thaw "${nodes[0]}"
stays "${nodes[0]}" 'jobs are still running'
kraken delete -k group default/w --force
# Time in which it would have been destroyed.
sleep 3
stays "${nodes[0]}" 'jobs are still running'
kraken set "${nodes[0]}" scheduler/driver=none
soon machines 0
kraken wait -k group default/w --for deleted
