#!/usr/bin/env bash
# Runs examples/slurm/up and check, and then further faults on the same machines. The node c1 has
# more cards and disks than in the example. Usage: example.sh main RELEASE
# shellcheck disable=SC2016 source-path=SCRIPTDIR
source "$(dirname "$0")/../site/checks.sh"
example=$(realpath "$(dirname "$0")/../../../examples/slurm")
export PATIENCE=900

make_hardware() {
  mkdir bin
  truncate -s 128M blank.img data.img old.img
  mkfs.ext4 -q data.img && mkfs.ext4 -q old.img && cksum data.img >data.sum
  install /dev/stdin bin/qemu-system-x86_64 <<END
#!/bin/sh
case "\$*" in *'-name c1'*)
  for disk in blank data old; do set -- "\$@" -drive "if=virtio,format=raw,file=$PWD/\$disk.img"; done
  set -- "\$@" -netdev hubport,id=more,hubid=1 -device virtio-net-pci,netdev=more,mac=52:54:00:00:02:01,romfile=
esac
exec $(command -v qemu-system-x86_64) "\$@"
END
}

end() {
  if (($?)); then
    "$example/enter" sh -c 'kraken why c1; kraken why c2; kraken events | tail -n 60; ctl sinfo -lR' || true
    tail -n 25 up.log run/qemu/c?/console || true
  fi
  kill "$up" && wait
}

main() {
  export LAB=$PWD
  ln -s "$example/../../target/slurm/$1" root
  make_hardware
  PATH=$PWD/bin:$PATH "$example/up" &>up.log &
  up=$!
  trap end EXIT
  "$example/check"
  "$example/enter" bash "$0" faults
}

on() { kraken run "$1" --timeout 5m -- sh -ec "$2"; }
host_key() { ctl ssh-keyscan -T 60 "$1" 2>/dev/null | grep -v '^#' | cut -d' ' -f2- | grep .; }
revision() { kraken cluster status -o json | jq -e .revision; }

add_devices() {
  kraken apply -f - <<'END'
kind: node
name: c1
labels: { cluster: lab, role: compute }
cfg:
  power: { driver: qemu, address: "52:54:00:00:01:01" }
  image: compute-1
  ipv4:
    ifaces:
      eth0: { eth: { mac: "52:54:00:00:01:01" } }
      bond0:
        bond: { members: [eth0], mode: balance-xor, hashPolicy: layer3+4 }
        ip: { ip: 10.1.0.101, subnet: 255.255.0.0 }
      storage: { vlan: { parent: bond0, id: 7 }, ip: { ip: 10.7.0.101, subnet: 255.255.255.0 } }
      fast: { eth: { mac: "52:54:00:00:02:01", iface: ib0, mtu: 2044 }, ip: { ip: 10.8.0.101, subnet: 255.255.0.0 } }
    routes: { far: { to: 10.9.0.0/16, via: 10.7.0.1 } }
    dns: { servers: [10.1.0.1], search: [lab.example] }
  users: { alice: { uid: 2001, home: /scratch/alice } }
  files: { early: { path: /scratch/alice/early, content: there, owner: alice, state: PRESENT } }
  kernelModules: { dummy: { options: numdummies=2 } }
  boot:
    switch: kexec
    disks:
      scratch: { device: /dev/vda, mount: /scratch, mode: "1777" }
      swap: { device: /dev/vda, format: swap, sizeMiB: 32 }
      typo: { device: /dev/vdb, mount: /typo }
      reused: { device: /dev/vdc, mount: /reused, wipe: true }
END
}

check_devices() {
  says 'ib0*mtu 2044*10.8.0.101/16' on c1 'ip address show ib0'
  says 'xor*layer3+4*Slave Interface' on c1 'cat /proc/net/bonding/bond0'
  says 'storage@bond0*id 7*via 10.7.0.1*nameserver 10.1.0.1*lab.example*1777*vda2*32764' on c1 \
    'ip -d link show storage; ip route get 10.9.0.1; cat /etc/resolv.conf; stat -c %a /scratch; cat /proc/swaps
     mountpoint /reused; ip link show dummy1'
  says 'alice*there' on c1 'stat -c %U /scratch/alice/.bashrc; cat /scratch/alice/early'
  says 'differ now: the disk typo is not in use (/dev/vdb holds*ext4*wipe: true)' kraken why c1
  cksum data.img | cmp - data.sum
}

# Slurm accepts the resume of a node that it cannot reach, and gives it no jobs.
resume_behind_firewall() {
  ctl ip rule add to 10.1.0.101 dport 6818 prohibit
  ctl scontrol update NodeName=c1 State=DOWN Reason='Not responding'
  soon says 'the controller cannot reach slurmd' kraken get nodes c1 -o yaml
  exits 3 scheduler/Resume kraken wait --timeout 3s c1
  ctl ip rule del to 10.1.0.101 dport 6818 prohibit
  # It registers when it starts. The controller's next ping could take 100 seconds.
  on c1 'systemctl restart slurmd'
  converged c1
  says 'idle?idle' ctl sinfo --noheader --Node --format %T
}

faults() {
  local key before
  # munge and slurmd started at the first try, so their secret and template were there in time.
  says 'systemd*running' on c1 'cat /proc/1/comm; systemctl is-system-running --wait
    [ "$(journalctl -u munge -u slurmd | grep -c "systemd.1.: Started")" = 2 ]'
  # It has kept the kernel that it booted with, and has let go of the first image.
  says 'console=tty0 console=ttyS0*kraken.image=compute-1 ' on c1 'cat /proc/cmdline; [ "$(losetup -a | wc -l)" = 1 ]'
  key=$(host_key c1)
  [[ $key = ssh-ed25519* && $key != "$(host_key c2)" ]]

  ctl scontrol update NodeName=c1 State=DRAIN Reason='bad DIMM'
  add_devices
  converged c1
  # Only kexec passes the arguments in this order.
  says 'kraken.image=compute-1 kraken.root=' on c1 'cat /proc/cmdline'
  soon says 'drained bad DIMM' ctl sinfo --noheader --nodes c1 --format '%T %E'
  [[ $(host_key c1) = "$key" ]]
  check_devices
  ctl scontrol update NodeName=c1 State=DRAIN Reason='kraken: maintenance'
  soon says 'scheduler/Resume*error: *the disk typo is not in use' kraken why c1
  kraken set c1 boot/disks/typo-
  converged c1
  resume_behind_firewall
  on c1 'touch /scratch/kept /reused/kept'
  on c2 'touch /tmp/undisturbed'

  # An image whose root cannot be mounted takes one node, and the other waits.
  kraken get image compute-1 -o json |
    jq 'first(.. | .cfg? // empty) | {kind: "image", name: "compute-3", cfg: (.root = .kernel)}' | kraken apply -f -
  before=$(revision)
  kraken set c1 image=compute-3 boot/switch-
  soon says 'kraken: mount -t squashfs' kraken console c1
  kraken set c2 image=compute-3
  soon says maxInFlight kraken why c2
  kraken rollback "$before" --all
  converged 'c[1-2]'
  says 'idle?idle' ctl sinfo --noheader --Node --format %T
  on c1 'ls /scratch/kept /reused/kept'
  on c2 'test -e /tmp/undisturbed'
}

"$@"
