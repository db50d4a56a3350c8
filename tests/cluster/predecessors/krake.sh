#!/usr/bin/env bash
# Krake's client against Krake and against Kraken, whose listener is at $KRAKE.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/lib.sh"
unset REQUESTS_CA_BUNDLE CURL_CA_BUNDLE
apps=kubernetes/namespaces/system:admin/applications

# The terminal is wide, so that no cell of a table is wrapped.
rok() {
  "$TOOLS/krake/bin/python" -c 'import os, sys, rok.__main__ as rok
os.get_terminal_size = lambda _: (300, 24)
sys.exit(rok.main())' "$@"
}
use() { echo "{api_url: '$1', user: 'system:admin', ${2:-}}" >rok.yaml; }
# use_login USER BINDING..: logs in as docs/krake.md says, with a folder of settings for this user.
use_login() {
  local login
  kraken binding set "$1" "user/$1" "${@:2}"
  kraken token create --for user --user "$1" | XDG_CONFIG_HOME=$PWD/$1 kraken login
  login=$(echo "$PWD/$1"/kraken/logins/*)
  use "https://$KRAKE" "tls: {enabled: true, client_ca: $login/ca.pem, client_cert: $login/certificate.pem, client_key: $login/key.pem}"
}
krake() { exec "$TOOLS/krake/bin/python" "$HERE/run_krake.py" "$1" "$PORT1" "$PORT2"; }
all_have() { curl -fs "http://127.0.0.1:$PORT1/kubernetes/$1" | jq -e "all(.items[].status; $2)"; }
pods() { ./east get pods,replicasets -o jsonpath='{.items[*].metadata.uid}'; }

# Prints the tables without what differs from run to run, and without the rows that docs/krake.md lists.
quickstart() {
  web echo >echo.yaml && minikube east >minikube.yaml
  {
    rok kube cluster list
    rok kube cluster register -k minikube.yaml -l location=DE | grep -v state
    soon says ONLINE rok kube cluster list
    rok kube cluster list
    rok kube app create -f echo.yaml -L 'location is DE' echo | grep -vE 'state|reason|sched|running_on|services'
    ready east 'RUNNING*echo: 127.0.0.1' rok kube app get echo
    rok kube app get echo
    sed -i s/web:1/web:2/ echo.yaml
    rok kube app update -f echo.yaml -l tier=front echo | grep -vE 'state|reason'
    soon says web:2 ./east get deploy echo -o wide
    ready east RUNNING rok kube app list
    rok kube app list
    rok kube app delete echo | grep -vE 'state|reason|sched|running_on|services'
    soon not rok kube app get echo
    rok kube app list
    ./east get deploy -o name | grep -c echo || true
    rok kube cluster delete east >/dev/null
    soon not rok kube cluster get east
  } | sed -E '/^\+|container_health/d; s/[0-9-]{10} [0-9:]{8}/TIME/g; s/:3[0-9]{4}/:PORT/; s/ +/ /g' |
    sed -E "s/\{.*('name': '[a-z]+').*\}/\1/"
}

# Writes the transcript of Krake itself. Its controllers race each other, so not every run does that.
record() {
  local n controllers=()
  for n in kubernetes.cluster scheduler kubernetes.application gc; do
    background $n krake controller.$n
    controllers+=($!)
  done
  quickstart >"$HERE/krake.txt"
  kill -KILL "${controllers[@]}"
}

# refused_beside CONTROLLER: the one that was started last must stop an import, however slow it is.
refused_beside() {
  touch await-reaction
  exits 4 "$1 is still running" kraken import krake "http://127.0.0.1:$PORT1" --apply
  rm await-reaction
  kill -KILL $!
}

take_over() {
  local n before url=http://127.0.0.1:$PORT1
  background etcd etcd --data-dir krake-etcd --listen-peer-urls "http://127.0.0.1:$PORT3" \
    --{listen,advertise}-client-urls="http://127.0.0.1:$PORT2"
  soon curl -f "http://127.0.0.1:$PORT2/health"
  background api krake api
  use "$url"
  soon curl -f "$url/kubernetes/clusters"
  [[ -z ${RECORD_KRAKE:-} ]] || record
  minikube east >minikube.yaml
  rok core gmp create --type static --metric sun 0.5 fixed
  rok core gm create --gmp-name fixed --min 0 --max 1 sun -o json >/dev/null
  rok kube cluster register -n old -k minikube.yaml --global-metric sun 1
  for n in {0..9}; do web "web$n" | rok kube app create -n old -f - "web$n" >/dev/null; done
  # Krake's controllers overwrite each other's status, so only one runs at a time.
  background clusters krake controller.kubernetes.cluster
  soon all_have clusters '.state == "ONLINE"'
  kill -KILL $!
  background scheduler krake controller.scheduler
  soon all_have applications .scheduled_to
  refused_beside scheduler
  background applications krake controller.kubernetes.application
  soon all_have applications .running_on
  refused_beside 'application controller'
  soon says 'web0*web1*web2*web3*web4*web5*web6*web7*web8*web9' ./east get pods
  before=$(pods)
  # Without startsOn, half of the applications would go to this cluster.
  minikube west | rok kube cluster register -n old -k - --global-metric sun 1
  says 'adopt application old/web9 on old/east*nothing was changed' kraken import krake "$url"
  is 0 field cluster length
  kraken import krake "$url" --apply
  ready east '10 of 10' kraken wait -k application 'old/web[0-9]' --timeout 5s
  is "$before" pods
  says 'No resources' ./west get deploy
  says 'keep application old/web0' kraken import krake "$url"
  kraken set application/old/web0 adopt-
  web web0 | kraken app update web0 -n old -f -
  says deletion-policy kraken get application old/web0 -o json
  kraken delete -k application 'old/web[0-9]'
  gone application 'old/web[0-9]'
  says 'No resources' ./east get deploy

  # Krake places applications on the clusters of any namespace.
  minikube west | rok kube cluster register -n infra -k -
  web guest | rok kube app create -n other -f - guest
  curl -fsS -X PUT -H 'Content-Type: application/json' "$url/kubernetes/namespaces/other/applications/guest/binding" \
    -d '{"cluster": {"api": "kubernetes", "kind": "Cluster", "namespace": "infra", "name": "west"}}'
  minikube west | rok kube cluster update -n old east -k -
  fails 'create cluster system/west*old/east: *with another server*old/web9: its cluster*adopt application other/guest on system/west' \
    kraken import krake "$url"
}

same_transcript() {
  use_login ann --role admin
  background watch curl -sN "http://$KRAKE/$apps?watch&heartbeat=1"
  soon test -s watch.out
  quickstart >kraken.txt
  diff "$HERE/krake.txt" kraken.txt
  soon says 'ADDED*MODIFIED RUNNING*DELETED' jq -r '.type + " " + .object.status.state' watch.out
}

metrics() {
  says 'sun: 0.5' rok core gmp get fixed
  rok core gmp update --metric sun 0.75 fixed
  soon says 0.75 field metric '.[0].dsc.samples[0]'
  rok core mp create --type static --metric load 3 own
  rok core metric create --mp-name own --min 0 --max 5 load
  says 'load*own*9' rok core metric update --max 9 load
  not says sun rok core metric list -a
  rok core metric delete load
  rok core mp delete own
  is 1 field metricsProvider length
  fails 'examples/metrics' rok core mp create --type influx --url http://a --token t --org o --bucket b flux
  says 'Kraken serves applications' curl -s "http://$KRAKE/core/roles"
}

infrastructure() {
  local cloud=(--type openstack --url "http://127.0.0.1:$PORT2/v3" --username ann --project lab)
  background im "$TOOLS/im/bin/python" "$HERE/run_im.py" "$PORT1"
  # Keystone's stand-in prints the login that IM sends.
  background keystone python3 -uc 'import http.server as h, sys
class Handler(h.BaseHTTPRequestHandler):
    def do_POST(self):
        print(self.path, self.rfile.read(int(self.headers["content-length"])).decode())
        self.send_error(401)
h.HTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()' "$PORT2"
  soon curl -f "http://127.0.0.1:$PORT1/version"
  fails 'does not exist' rok infra cloud register "${cloud[@]}" --password x --global-infra-provider im lab
  rok infra gip register --type im --url http://127.0.0.1:1 --username ann --password hush-im im
  fails 'exists already' rok infra gip register --type im --url http://127.0.0.1:1 --username bob --password x im
  says 'lab*at: lab*ONLINE' rok infra cloud register "${cloud[@]}" --password old --global-infra-provider im -l at=lab -n team lab
  rok infra gip update --url "http://127.0.0.1:$PORT1" --password hush-im im
  rok infra cloud update --password 'hush; = "a"' -n team lab
  converged -k provider team.lab
  says "im*127.0.0.1:$PORT1" rok infra gip list
  says team rok infra cloud list -a
  not says team rok infra cloud list
  not says hush rok infra cloud get -n team lab -o json
  not says hush rok infra gip get im -o json
  fails 'uses it' rok infra gip delete im

  cat >cluster.yaml <<END
tosca_definitions_version: tosca_simple_yaml_1_0
topology_template:
  node_templates:
    worker: {type: tosca.nodes.Compute, capabilities: {os: {properties: {type: linux, distribution: debian}}}}
  outputs: {kubeconfig: {value: none}}
END
  rok kube cluster create -f cluster.yaml -n other stranger
  soon says 'no place fits' kraken why -k cluster other/stranger
  rok kube cluster create -f cluster.yaml -n team own
  soon grep -F 'hush; = \"a\"' keystone.out
  says '/v3/auth/tokens*ann*lab' cat keystone.out
  kraken secret set "kubeconfig.$(field cluster '.[] | select(.name == "own").uid')" <east.yaml
  says "$TOKEN" rok kube cluster get -n team own -o json
  rok kube cluster update -n team own -l size=small
  not says kubeconfig.team.own kraken secret list
  fails 'another account' rok infra cloud update --password x --project else -n team lab
  not rok infra cloud delete -n team lab
  kraken delete cluster other/stranger --yes
  kraken delete cluster team/own --yes
  gone cluster team/own
  rok infra cloud delete -n team lab
  rok infra gip delete im
  not says krake. kraken secret list
  printf 'hush-im\n' >>tokens
}

roles() {
  kraken app create conf -n old -L 'at = none' -f - <<<'{apiVersion: v1, kind: ConfigMap, metadata: {name: a}, data: {run: "ping m1 a[0]"}}'
  use_login viewer --role viewer --namespace old
  says 'east*west' rok kube cluster list -a
  not says sun rok core gm list
  says 'ping m1 a\[0\]' rok kube app get -n old conf -o json
  fails 403 rok kube cluster delete -n old west
  fails 403 rok infra gip list
  fails 403 rok kube cluster update -n old west -k minikube.yaml
  says 'kubeconfig.old.west*1' kraken secret list
  says 401 curl -s --cacert viewer/kraken/logins/*/ca.pem -H 'X-Forwarded-For: 192.0.2.1' "https://$KRAKE/$apps"
  use "http://$KRAKE"
}

# callback APP HOOK [TOKEN]: does what the container would, with the values that its pod refers to.
callback() {
  local secret
  secret=$(./east get deploy "$1" -o json | jq -er ".spec.template.spec.containers[0].env[] |
    select(.name == \"KRAKE_${2^^}_TOKEN\") | .valueFrom.secretKeyRef.name")
  ./east get secret "$secret" -o json | jq '.data | map_values(@base64d)' >hook.json
  jq -r .ca hook.json >hook.pem
  jq -r .token hook.json >>tokens
  jq -er '.cert, .key' hook.json >client.pem
  curl -s -w '%{http_code}' --cacert hook.pem --cert client.pem -X PUT -H 'X-Forwarded-For: 192.0.2.1' \
    -d "{\"token\": \"${3:-$(jq -r .token hook.json)}\"}" "$(jq -r .url hook.json)"
}

is_asked_again() { rok kube app retry db && (($(grep -c 'PUT /shutdown' app.out) > 1)); }

hooks() {
  rok kube cluster register -k minikube.yaml
  web job | rok kube app create -f - --hook-complete job
  ready east RUNNING rok kube app get job
  says 401 callback job complete wrong
  says 200 callback job complete
  soon not rok kube app get job

  background app python3 -u -m http.server --bind 127.0.0.1 "$PORT1"
  soon curl -f "http://127.0.0.1:$PORT1"
  web shutdown | sed "s/NodePort/LoadBalancer/; s/port: 80/port: $PORT1/" | rok kube app create db -f - --hook-shutdown 2
  ready east '<pending>' rok kube app get db
  ./east patch service shutdown --subresource status -p '{"status": {"loadBalancer": {"ingress": [{"hostname": "localhost"}]}}}'
  ready east RUNNING rok kube app get db
  says 409 callback shutdown shutdown
  # On a slow machine the grace time is over before the response, or even before the request.
  says '@(WAITING_FOR_CLEANING|DEGRADED)' rok kube app delete db
  soon says 'DEGRADED*not confirmed' rok kube app get db
  soon is_asked_again
  soon says DEGRADED rok kube app get db
  says 200 callback shutdown shutdown
  soon not rok kube app get db
  says 'No resources' ./east get deploy,secret
}

no_token_leaks() {
  local kind
  echo "$TOKEN" >>tokens
  says 'location: SK' rok kube cluster update east -l location=SK
  says '127.0.0.1' rok kube cluster list -a -o json
  {
    rok kube cluster list -a -o json
    for kind in cluster application placement; do kraken get $kind -o json; done
    kraken history -o json
    kraken events
  } >answers
  kraken cluster snapshot save all.backup
  exits 1 '' grep -rlFf tokens answers all.backup watch.out m1*
}

"$1"
