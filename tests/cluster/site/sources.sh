# shellcheck shell=bash disable=SC2016
# Scenarios of fleet.sh with sources that go through the blob store.

digest() { sha256sum "$1" | cut -c-64; }
# copies FILE COUNT: so many members hold it.
copies() { [[ $(find m?/data/blobs -name "$(digest "$1")" 2>/dev/null | wc -l) = "$2" ]]; }

large_sources() {
  local big=n1/$FILES/big before cached
  mkdir site
  head -c 20M /dev/urandom | tee first >site/big
  head -c 20M /dev/urandom >second
  echo small >site/small
  echo '{kind: profile, name: big, cfg: {selector: role=big,
    node: {files: {big: {source: big, mode: "0640"}, small: {source: small}}}}}' >site/big.yaml
  kraken label m2,n1 role=big
  says valid kraken validate site
  exits 5 "$(digest first):20971520" kraken plan -f site --exit-code
  copies first 0
  [[ $(kraken apply -f site 2>&1) != *warning* ]]
  converged m2,n1
  cmp first "$big"
  cmp first "m2/$FILES/big"
  says 640 stat -c %a "$big"
  soon copies first 3
  curl -fsS "$URL/v1/nodes/n1?view=effective" | jq -e '.state.files.small.content == "small\n"'
  says 'nothing to change' kraken apply -f site
  kraken plan -f site --exit-code
  before=$(revision)

  # A change that keeps the size is repaired from the node's own copy.
  cached=$(stat -c '%i %z' n1/data/modules/file/blobs/*)
  kraken freeze n1
  printf drifted | dd of="$big" bs=1M seek=15 conv=notrunc
  soon exits 5 'content differs' kraken drift n1 --exit-code
  kraken thaw n1
  soon cmp first "$big"
  [[ $(stat -c '%i %z' n1/data/modules/file/blobs/*) = "$cached" ]]
  converged n1

  cp second site/big
  says "$(digest second)" kraken plan -f site
  copies second 0
  kraken apply -f site --now
  converged m2,n1
  cmp second "$big"
  # Only the history names the first version now.
  rm -r n1/data/modules/file/blobs
  kraken rollback "$before" --all
  converged m2,n1
  cmp first "$big"

  unavailable_source
  source_permissions
  kraken delete -f site
  converged m2,n1
  [[ ! -e $big ]]
}

unavailable_source() {
  local member
  head -c 5M /dev/urandom >site/big
  fails SHA256:SIZE kraken set profile/big node/files/big/blob=../raft:1
  says 'does not have the blob' kraken set profile/big "node/files/big/blob=$(digest site/big):5242880"
  soon says 'is unavailable*does not have it' kraken why n1
  cmp first "n1/$FILES/big"
  for member in m?; do head -c 5M /dev/zero >"$member/data/blobs/$(digest site/big)"; done
  soon says 'does not match its SHA-256' kraken why n1
  cmp first "n1/$FILES/big"
  rm m?/data/blobs/"$(digest site/big)"
  kraken apply -f site
  # Without a write, the other members notice that their copies are gone.
  soon copies site/big 3
  kraken retry m2,n1
  soon cmp site/big "n1/$FILES/big"
}

source_permissions() {
  local deployer viewer
  # Only an admin may write the files of a member.
  kraken label m2 role-
  kraken role set deployer -f - <<<'rules: [{verbs: [read, create, update, run], kinds: [node, profile]}]'
  deployer=$(kraken token create --for program --name deployer --role deployer)
  viewer=$(kraken token create --for program --name viewer --role viewer)
  head -c 5M /dev/urandom >site/big
  exits 4 'cannot upload site/big*update on profiles' as "$viewer" kraken apply -f site
  copies site/big 0
  as "$deployer" kraken apply -f site
  soon cmp site/big "n1/$FILES/big"
}

# A file that moves between Cfg and the blob store keeps its bytes, so nothing restarts.
moved_sources() {
  local name
  mkdir site
  head -c 3200000 /dev/urandom >site/a
  echo "{kind: profile, name: a, cfg: {selector: role=a, node: {files: {a: {source: a}},
    services: {app: {command: sh, restartOn: [files/a], args: [-c, 'echo >>$PWD/starts; exec sleep 600']}}}}}" >site/a.yaml
  kraken label n1 role=a
  kraken apply -f site
  converged n1
  copies site/a 0
  mkdir site/tree
  for name in 1 2 3; do head -c 3M /dev/urandom >"site/tree/$name"; done
  echo '{kind: profile, name: b, cfg: {selector: role=a, node: {files: {tree: {source: tree}}}}}' >site/b.yaml
  kraken apply -f site
  converged n1
  copies site/a 1
  diff -r site/tree "n1/$FILES/tree"
  kraken apply -f site/a.yaml
  converged n1
  cmp site/a "n1/$FILES/a"
  [[ $(wc -l <starts) = 1 ]]
}
