#!/usr/bin/env bash
# A configuration of Kadende becomes a group on the EC2 at $EC2.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/lib.sh"

ec2() { curl -fsS "$EC2" | jq -er "$1"; }

quickstart() {
  soon ec2 .created
  printf '[default]\r\naws_access_key_id = test\r\naws_secret_access_key = test\r\n' | kraken secret set shop-aws
  kraken import kadende "$ROOT/examples/kadende.yaml" | kraken apply -f -
  soon says 'set region in options' kraken why -k provider shop-aws
  kraken set provider/shop-aws options/region=us-east-1 "options/endpoint=$EC2" missingMs=1000 'options/spot="true"'
  converged -k group shop/web-front
  is 3 ec2 .created
  is spot ec2 .market
  kraken set group/shop/web-front 'suspend=["heal"]'
  curl -fsS "$EC2?impair=$(field machine '.[0].dsc.resourceId')"
  soon says 'failing a status check' field machine '.[0].dsc.check'
  curl -fsS "$EC2?impair="
  soon is PASS field machine '.[0].dsc.check'
  kraken set group/shop/web-front suspend-
}

terminate_one() {
  curl -fsS "$EC2?terminate=$(field machine '.[0].dsc.resourceId')"
  soon is 4 ec2 .created
}

replaced_once() {
  soon is 4 field machine '[.[].dsc.resourceIds[]] | length'
  converged -k group shop/web-front
  kraken set group/shop/web-front template/cfg/params/team=web
  converged -k group shop/web-front
  ec2 '.created == 4 and .running == 3 and .throttled > 0 and .pages > 0'
  kraken delete -k group shop/web-front
  gone group shop/web-front
  is 0 ec2 .running
}

# Runs the user data on empty system folders, and then the unit that it has written.
boot() {
  local folder
  for folder in /etc /var/lib /usr/local/bin; do mount -t tmpfs none $folder; done
  mkdir -p /etc/systemd/system
  ln -s /bin/true /usr/local/bin/systemctl
  PATH=/usr/local/bin:/usr/bin sh user-data
  exec sh -c "exec $(sed -n 's/^ExecStart=//p' /etc/systemd/system/kraken-agent.service)"
}

join() {
  local parents
  parents=$(kraken cluster status -o json | jq -c '[.members[].sync]')
  printf '#!/bin/sh\nexec "%s" "$@"\n' "$(command -v kraken)" >program
  profile web role=web "files: {motd: {path: $PWD/motd, content: hello}}"
  apply "{kind: group, name: nodes, cfg: {size: 1, template: {kind: machine, labels: {role: web}, cfg: {provider: shop-aws,
    image: ami-12345678, size: t3.small, join: {parents: $parents, url: 'file://$PWD/program', sha256: '$(sha256sum <program | cut -c1-64)'}}}}}"
  soon says 'is not attached' kraken why -k group default/nodes
  ec2 .userData >user-data
  background first unshare --mount bash "$0" boot
  converged -k group default/nodes
  is hello cat motd
  apply "{kind: cluster, name: other, cfg: {secret: kraken.join.$(field machine '.[0].uid').x}}"
  soon says 'name is reserved' kraken why -k cluster default/other
  background second unshare --mount bash "$0" boot
  soon grep -E 'token_spent' second.out
  jobs -p | xargs kill -KILL
  kraken delete -k group default/nodes
  gone group default/nodes
  is 3 field nodes length
}

recorded_clouds() { "$TOOLS/cloud/bin/python" -B "$HERE/recorded_clouds.py" "$ROOT/modules/src/providers/cloud"; }

"$1"
