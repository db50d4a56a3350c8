# A script as operators wrote them for this release: options, exit codes and what is printed for programs.
# It is given `kraken` and KRAKEN_SERVER.

fail() { echo "$*" >&2; exit 1; }
# ends CODE VERB..: what a verb must end with.
ends() {
  local wanted=$1 code=0 said
  shift
  said=$(kraken "$@" 2>&1) || code=$?
  [ "$code" = "$wanted" ] || fail "kraken $*: code $code, not $wanted: $said"
}
# prints TEXT VERB..: what a verb must print.
prints() {
  local wanted=$1 said
  shift
  said=$(kraken "$@") || fail "kraken $*: code $?"
  [ "$said" = "$wanted" ] || fail "kraken $*: $said"
}

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cat > "$folder/state.yaml" <<END
kind: node
name: z[1-3]
labels: { pool: batch }
cfg: { services: { job: { state: STOP, command: sleep, args: ["60"] } } }
END

ends 0 apply -f "$folder/state.yaml" --plan
ends 0 apply -f "$folder/state.yaml"
prints $'node/z1\nnode/z2\nnode/z3' get nodes 'z[1-3]' -o name
prints $'node/z1\nnode/z2\nnode/z3' get nodes @pool=batch -o name
ends 0 set 'z[1-2]' services/job/env/MODE=fast services/job/restart=NEVER
[ "$(kraken get nodes z1 -o json | grep -c '"MODE": "fast"')" = 1 ] || fail "the value is not shown"
ends 0 label z3 pool=idle
prints $'node/z1\nnode/z2' get nodes @pool=batch -o name
ends 0 freeze @pool=batch
[ "$(kraken freeze --list -o json | grep -c '"pool=batch"')" = 1 ] || fail "the freeze is not listed"
ends 0 thaw @pool=batch
ends 4 thaw @pool=batch
ends 0 retry z1
ends 0 history z1 --limit 5
ends 0 why z1
ends 0 describe z1
ends 0 plan z1
ends 0 events --kind nodes
ends 0 graph -o dot
ends 0 module list
ends 0 cluster status
ends 0 wait n1 --for attached --timeout 30s
ends 1 get pods
ends 2 get nodes --no-such-option
ends 1 --server http://127.0.0.1:1 get nodes
ends 0 delete 'z[1-3]' --force
ends 0 wait 'z[1-3]' --for deleted --timeout 30s

ends 0 wait -k group default/web --timeout 1m
ends 0 wait -k application default/shop --timeout 1m
ends 0 label x3 row=c
ends 0 set x3 files/b/content=changed
ends 0 restart n1 clock

export KRAKEN_SERVER=$ADMIN_SERVER
kraken role list | grep -q deployer || fail "the role is lost"
kraken binding list | grep -q group/web || fail "the binding is lost"
ends 0 set n1 files/db/state=PRESENT files/db/secret=db "files/db/path=$folder/db"
ends 0 wait n1 --timeout 1m
[ "$(cat "$folder/db")" = hush ] || fail "the secret does not open"
ends 0 set n1 files/db/state=ABSENT
ends 0 wait n1 --timeout 1m

prints n1.lab.example render n1 files/hosts
kraken rollout status far | grep -q Paused || fail "the pause is lost"
ends 0 rollout undo far
ends 0 run n1 -- true
ends 1 run n1 -- false
ends 0 logs n1 clock
echo '{kind: profile, name: more, cfg: {selector: site=lab, node: {files: {more: {template: "{{ node.name }}"}}}}}' > "$folder/state.yaml"
ends 0 validate "$folder"
ends 5 plan -f "$folder" --exit-code
# The upgrade step: a prune of profiles names the number of their nodes.
ends 4 apply -f "$folder" --set-name lab --prune --yes
ends 0 apply -f "$folder" --set-name lab --prune --yes --remove 3
ends 0 wait n1 --timeout 1m
prints $'profile/control\nprofile/more\nprofile/rival\nprofile/takeover' get profile -o name
ends 0 delete -f "$folder"

prints 'by hand' resource saved n1 files/taken 1
timeout 60 sh -c 'until kraken rollout status control | grep -q Stopped; do sleep 1; done' || fail "the stop is lost"
ends 0 rollout undo control
ends 0 wait 'm[2-3]' --timeout 1m
kraken get profile control -o json | grep -q '"good"' || fail "the undo has not returned to the good version"
