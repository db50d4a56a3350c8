# Writes that need an admin or the command line. Runs once, after writes.txt, from the root of the repository.
export KRAKEN_SERVER=$ADMIN_SERVER

kraken security enable
until kraken security status | grep -q '4 Active'; do sleep 1; done
printf hush | kraken secret set db
echo 'rules: [{ verbs: [read, update], selector: role=web }]' | kraken role set deployer -f -
kraken binding set deployers group/web --role deployer
module=$(mktemp -d)
cp examples/thermostat/{module.yaml,thermostat.py} "$module"
echo '  on: room=hall' >> "$module/module.yaml"
kraken module add "$module"
rm -r "$module"
kraken wait -k group default/web --timeout 1m
kraken wait -k application default/shop --timeout 1m
kraken rollout pause far

# Feature level 4: a second version of a secret, and a file that n1 takes over and saves.
printf hush | kraken secret set db
server=${ADMIN_SERVER#unix:}
echo 'by hand' > "${server%/m1/*}/n1/data/modules/file/files/taken"
echo '{kind: profile, name: takeover, cfg: {selector: site=lab, node: {files: {taken: {content: managed}}}}}' | kraken apply -f -
kraken wait n1 --timeout 1m

# A rollout that was undone, and one that has stopped at its canary.
kraken label 'm[2-3]' tier=control
control() { echo "{kind: profile, name: control, cfg: {selector: tier=control, node: $1}}" | kraken apply -f -; }
stops() { until kraken rollout status control | grep -q Stopped; do sleep 1; done; }
control '{files: {issue: {content: good}}}'
kraken wait 'm[2-3]' --timeout 1m
echo '{kind: policy, name: control, cfg: {selector: tier=control, scope: all, canary: 1 10m}}' | kraken apply -f -
control '{files: {issue: {content: bad}}, services: {first: {state: RUN, command: /no/such/program}}}'
stops
kraken rollout undo control
kraken wait 'm[2-3]' --timeout 1m
control '{files: {issue: {content: worse}}, services: {second: {state: RUN, command: /no/such/program}}}'
stops
