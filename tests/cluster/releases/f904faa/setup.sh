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
# This release let the note excuse a conflict between profiles. The log entry must still apply.
curl -fsS --unix-socket "${ADMIN_SERVER#unix:}" -H 'content-type: application/json' \
  -d '{"name": "f3", "labels": {"site": "far", "rival": "yes"}}' \
  'http://localhost/v1/nodes?note=registered%20when%20it%20first%20attached'
