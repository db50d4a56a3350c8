#!/usr/bin/env bash
# kraken kube and kraken app, on the API servers east and west.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/lib.sh"

hold() { ./east patch deploy shop -p "{\"metadata\": {\"finalizers\": $1}}"; }
with_plugin() { sed "s|token: $TOKEN|exec: {apiVersion: client.authentication.k8s.io/v1, command: $1, args: [$PWD/credential]}|" west.yaml; }
credential() { echo "{\"kind\": \"ExecCredential\", \"status\": {\"token\": \"$1\"}}" >credential; }

register() {
  minikube east >minikube.yaml
  sed "s/$TOKEN/old/" minikube.yaml | fails 'refuses its credentials' kraken kube register -k -
  ./east config view | fails 'line *--raw' kraken kube register -k -
  is 0 field cluster length
  (cd / && says 'default/east is connected' kraken kube register -k "$OLDPWD/minikube.yaml" -l at=east)
  exits 4 --replace kraken kube register -k minikube.yaml

  with_plugin touch | fails 'may not run touch' kraken kube register west -k - -l at=west
  not test -e credential
  with_plugin cat | kraken kube register west -k - --replace --no-check
  soon says 'exec command failed*No such file' kraken get cluster -o json
  credential expired
  soon says '401; set' kraken get cluster -o json
  credential "$TOKEN"
  converged -k cluster default/west
}

files() {
  mkdir -p shop/more
  web shop >shop/web.yaml
  fails 'kraken app create' kraken apply -f shop/web.yaml
  echo 'kind: Role' >shop/more/list.json
  fails 'list.json: line 1: apiVersion is missing' kraken app create shop -f shop
  jq -n '{kind: "List", items: [range(5) | {apiVersion: "v1", kind: "ConfigMap", metadata: {name: "big\(.)"},
    data: {text: ("x" * 300000)}}]}' >shop/more/list.json
  kraken app create shop -f shop -L 'at = east'
  ready east 'default/shop*default/east*READY*shop=127.0.0.1:3' kraken get app shop
  sed -i s/web:1/web:2/ shop/web.yaml
  says 'changes Deployment shop*deletes ConfigMap big4*-*web:1*+*web:2' kraken app update shop -f shop/web.yaml --plan
  kraken app update "$(kraken get app shop -o name)" -f shop/web.yaml
  soon not ./east get configmap big0
  ready east '1 of 1' kraken wait -k application default/shop --timeout 2s

  mkdir TOSCA-Metadata
  cp "$ROOT/examples/tosca/application.yaml" .
  printf 'CSAR-Version: 1.1\r\nEntry-Definitions: application.yaml\r\n' >TOSCA-Metadata/TOSCA.meta
  python3 -m zipfile -c motd.csar TOSCA-Metadata application.yaml
  background files python3 -m http.server --bind 127.0.0.1 "$PORT1"
  soon curl -fI "http://127.0.0.1:$PORT1/motd.csar"
  kraken app create motd -f "http://127.0.0.1:$PORT1/motd.csar" --input greeting=hi -L 'at = east'
  soon says 'greeting: hi' ./east get configmap motd -o yaml
}

begin_move() {
  hold '["example.org/hold"]'
  kraken set application/default/shop constraints-
  says 'shop has to leave default/east' kraken delete -k cluster default/east
}

await_successor() { soon ./west get deploy shop; }
await_removal() { ready west deletionTimestamp ./east get deploy shop -o yaml; }

finish_move() {
  hold null
  soon is default/west field placement '.[] | select(.labels.application == "shop") | .cfg.cluster'
  says 'No resources' ./east get deploy
  soon says 'waits for application default/motd*READY on default/east*no other place' kraken why -k cluster default/east
  kraken set application/default/motd constraints-
  gone cluster default/east
  ./west get deploy/shop configmap/motd
  not ./east get configmap motd
}

im() { curl -fsS -H 'Accept: application/json' -H "Authorization: $(sed -z 's/\n/\\n/g' "$1.auth")" "${2:-http://127.0.0.1:$PORT1/infrastructures}"; }
servers() { im "$1" | jq -r '."uri-list"[].uri' | while read -r url; do im "$1" "$url" | jq '."uri-list" | length'; done; }

# The Dummy connector installs nothing, so the template's output is the kubeconfig of east.
template() {
  cat <<END
tosca_definitions_version: tosca_simple_yaml_1_0
topology_template:
  node_templates:
    worker:
      type: tosca.nodes.Compute
      capabilities:
        scalable: { properties: { min_instances: 1, default_instances: $1, max_instances: 9 } }
        host: { properties: { num_cpus: 1, mem_size: 1 GB } }
        os: { properties: { type: linux } }
  outputs:
    kubeconfig: { value: $(jq -Rs . east.yaml) }
END
}

# pod NAME NODE OWNER
pod() {
  ./east apply -f - <<<"{apiVersion: v1, kind: Pod, metadata: {name: $1, ownerReferences: [$3]},
    spec: {nodeName: $2, terminationGracePeriodSeconds: 0, automountServiceAccountToken: false, containers: [{name: a, image: a}]}}"
}
cordoned() { ./east get nodes -o json | jq -r '[.items[] | select(.spec.unschedulable).metadata.name] | join(" ")'; }
waits() { soon says "$1" kraken why -k machine default/made-infra; }

# The cluster has the servers 0, 1 and 2, and ends with one.
scale_down() {
  local n url owner
  for n in 0 1 2; do
    ./east apply -f - <<<"{apiVersion: v1, kind: Node, metadata: {name: w$n}, status: {addresses: [{type: InternalIP, address: 192.0.2.$n}]}}"
  done
  ./east apply -f - <<<'{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db},
    spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: a, image: a}]}}}}'
  owner="{apiVersion: apps/v1, kind: StatefulSet, name: db, controller: true, uid: $(./east get sts db -o 'jsonpath={.metadata.uid}')}"
  pod first w0 '' && pod second w2 '' && pod db-0 w1 "$owner"

  template 3 | sed 's/num_cpus: 1/num_cpus: 4/' | kraken kube update made -f -
  waits 'cannot change the host of the servers of worker'
  template 3 | sed 's/worker:/other:/' | kraken kube update made -f -
  waits 'IM keeps the servers of worker'
  template 3 | sed 's/min_instances/count: 2, &/' | kraken kube update made -f -
  waits 'IM does not accept the template'
  exits 3 'IM does not accept' kraken wait cluster made --timeout 5s
  is 3 servers clean

  # The server whose pod can move goes, although it is neither the oldest nor the newest.
  template 3 | kraken kube update made -f -
  template 2 | says 'destroys 1 of the 3 servers of worker' kraken kube update made -f - --plan
  kraken freeze @at=made
  template 2 | kraken kube update made -f -
  waits Frozen
  kraken label cluster/default/made protect=true
  kraken thaw @at=made
  waits 'label protect=true'
  fails 'remove that label' kraken delete cluster made --yes
  is '' cordoned
  ./east label pod db-0 a=b
  ./east patch pod db-0 --subresource status -p '{"status": {"phase": "Running"}}'
  ./east create poddisruptionbudget db --selector a=b --min-available 1
  kraken label cluster/default/made protect-
  waits 'cannot evict pod default/db-0'
  is 3 servers clean
  ./east label node w1 node-role.kubernetes.io/control-plane=
  soon is w2 cordoned
  ./east label node w1 node-role.kubernetes.io/control-plane-
  ./east delete poddisruptionbudget db
  soon says 'the next attempt destroys them' kraken events
  soon is 2 servers clean
  converged -k machine default/made-infra
  not ./east get pod db-0
  url=$(im clean | jq -r '."uri-list"[0].uri')
  says 'vms/0*vms/2' im clean "$url"
  ./east delete node w1

  template 1 | kraken kube update made -f -
  waits 'node w2 still has pod default/second*skipDrain='
  is w2 cordoned
  is 2 servers clean
  template 2 | kraken kube update made -f -
  soon is '' cordoned
  ./east get pod first second

  curl -fsS -X PUT -H "Authorization: $(sed -z 's/\n/\\n/g' clean.auth)" "$url/vms/2/stop"
  soon says 'server 2 is stopped' kraken get machine -o json
  template 1 | kraken kube update "$(kraken get cluster made -o name)" -f -
  waits 'still has pod'
  kraken set cluster/default/made "$(grep -om1 'skipDrain=\w*' <(kraken why -k machine default/made-infra))"
  soon is 1 servers clean
  ./east delete pod first second

  # The override does not hold for the next template.
  ./east apply -f - <<<'{apiVersion: v1, kind: PersistentVolume, metadata: {name: old}, spec: {hostPath: {path: /data},
    capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], claimRef: {namespace: default, name: old}}}'
  template 0 | sed 's/min_instances: 1/min_instances: 0/' | kraken kube update made -f -
  waits 'node w0 still has volume old'
  template 1 | kraken kube update made -f -
  is 1 servers clean
  ./east delete nodes --all
}

create_cluster() {
  local cloud before
  background im "$TOOLS/im/bin/python" "$HERE/run_im.py" "$PORT1"
  soon curl -f "http://127.0.0.1:$PORT1/version"
  apply '{kind: metric, name: green, namespace: system, cfg: {values: {far: 1, clean: 0.8, dirty: 0.1}}}'
  for cloud in far clean dirty; do
    printf 'type = InfrastructureManager; username = %s; password = x\nid = c; type = Dummy\n' $cloud >$cloud.auth
    kraken secret set $cloud <$cloud.auth
    apply "{kind: provider, name: $cloud, labels: {site: $cloud},
      cfg: {module: im, via: m1, secret: $cloud, options: {url: 'http://127.0.0.1:$PORT1'}, metrics: {green: 1}}}"
  done
  converged -k provider far clean dirty
  before=$(kraken cluster status -o json | jq -e .revision)
  template 2 | kraken kube create made -f - -l at=made -L 'site = moon'
  soon says 'no place fits*3 without site = moon' kraken why -k cluster default/made
  template 2 | kraken kube update made -f - -L 'site != far'
  converged -k cluster default/made
  is 2 servers clean
  kraken set application/default/motd 'constraints/labels=["at = made"]'
  soon ./east get configmap motd
  template 3 | kraken kube update made -f -
  soon is 3 servers clean
  converged -k machine default/made-infra
  kraken kube config made | diff - east.yaml
  fails 'no created cluster default/west' kraken kube config west
  says 'read the kubeconfig of cluster default/made' kraken audit
  scale_down
  fails 'cannot move' kraken set cluster/default/made provider=far
  fails 'holds the servers' kraken delete -k machine default/made-infra
  kraken rollback "$before" --all --plan >rollback.txt
  not grep -E '^delete (cluster|machine)' rollback.txt

  fails 'servers of default/made are destroyed*add --yes' kraken delete cluster made </dev/null
  echo '{kind: cluster, namespace: default, name: made}' >made.yaml
  fails 'servers of default/made are destroyed*add --yes' kraken delete -f made.yaml </dev/null
  not says deleting kraken get cluster made -o yaml
  kraken delete cluster made --yes
  is true field machine '.[0].deleting != true'
  kraken delete -k application default/motd
  gone cluster default/made
  is '' servers clean
  not says 'kubeconfig.????????-' kraken secret list
}

"$1"
