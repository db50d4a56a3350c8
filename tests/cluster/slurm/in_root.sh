#!/usr/bin/env bash
# Runs current.sh in a copy of the Debian 13 in target/slurm/current. All its processes end with it.
set -euo pipefail
[[ $$ = 1 ]] || exec unshare --pid --uts --fork --kill-child --mount-proc bash "$0"
checkout=$(realpath "$(dirname "$0")/../../..")
mkdir copy
mount -t tmpfs tmpfs copy
mkdir copy/{changes,work,root}
mount -t overlay overlay -o "lowerdir=$checkout/target/slurm/current,upperdir=copy/changes,workdir=copy/work" copy/root
cd copy/root
mkdir tests && touch kraken
mount --bind -o ro "$checkout/tests" tests
mount --bind -o ro "$KRAKEN" kraken
for folder in dev proc sys; do mount --rbind "/$folder" "$folder"; done
env -i PATH=/usr/sbin:/usr/bin "$(command -v chroot)" . bash /tests/cluster/slurm/current.sh || { tail srv/*.log && false; }
