#!/usr/bin/env bash
# The recipe for libvirt in docs/modules/power.md, with a libvirtd of its own.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/../site/checks.sh"
[[ $$ = 1 ]] || exec unshare --pid --fork --kill-child --mount-proc bash "$0"
sushy=$(realpath "$(dirname "$0")/../../../target/sushy")
export PATH=${KRAKEN%/*}:$PATH:/usr/sbin XDG_CONFIG_HOME=$PWD KRAKEN_SERVER=http://127.0.0.1:3141 no_proxy='*'

ip link set lo up
mkdir -p /etc/libvirt /var/{lib,log,cache}/libvirt
for folder in /run /etc/libvirt /var/{lib,log,cache}/libvirt; do mount -t tmpfs tmpfs "$folder"; done
# libvirtd looks these up before it reads its configuration.
cat /etc/passwd - >passwd <<<'libvirt-qemu:x:64055:64055::/:/bin/false'
cat /etc/group - >group <<<'libvirt-qemu:x:64055:'
for file in passwd group; do mount --bind $file /etc/$file; done
printf '%s\n' 'user="root"' 'group="root"' 'security_driver="none"' 'cgroup_controllers=[]' 'namespaces=[]' 'stdio_handler="file"' >/etc/libvirt/qemu.conf
echo 'auth_unix_rw="none"' >/etc/libvirt/libvirtd.conf
libvirtd &>libvirtd.log &
cat >vm1.xml <<END
<domain type="qemu"><name>vm1</name><memory unit="MiB">64</memory><os><type arch="x86_64">hvm</type></os>
  <devices><interface type="user"><model type="virtio"/></interface></devices></domain>
END
soon virsh define vm1.xml
# Debian's module for libvirt spares the environment a compiler.
mkdir modules && ln -s /usr/lib/python3/dist-packages/libvirt* modules
PYTHONPATH=modules "$sushy/bin/sushy-emulator" --libvirt-uri qemu:///system --port 8000 &>sushy.log &
kraken server --set node.name=m1 --set "node.data=$PWD/m1" --set cluster.init=true &>m1.log &

echo '{kind: node, name: vm1}' >vm1.yaml
soon kraken apply -f vm1.yaml
kraken set vm1 power/driver=redfish power/address=http://127.0.0.1:8000 "power/plug=$(virsh domuuid vm1)" physState=POWER_ON
converged vm1
says running virsh domstate vm1
kraken set vm1 physState=POWER_OFF power/graceMs=1000
converged vm1
says 'shut off' virsh domstate vm1
