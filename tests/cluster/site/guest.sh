#!/usr/bin/env bash
# Runs at each boot of the virtual machine of machines.sh. Success reboots it.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/checks.sh"
PATIENCE=300
[[ $(</proc/cmdline) = *guest.service* ]]

settings_hold() { grep -x 17 /proc/sys/vm/swappiness && grep -x 1 /proc/sys/net/ipv4/conf/dummy2/forwarding; }

if [[ -e /configured ]]; then
  settings_hold
  echo 'the settings hold'
  exec systemctl poweroff --force --force
fi
samples dummy 'options: numdummies=1' 'options: numdummies=2' 'grep -w ^dummy /proc/modules | cut -d" " -f1; grep -rh dummy /etc/mod*' >/root/test.yaml
kraken module test --type kernelModules /root
kraken server --config /etc/kraken/server.toml &>/server.log &
# Under emulation the request can time out although it founds the cluster.
soon sh -c 'kraken cluster init || kraken get nodes vm'
soon profile kernel '!spare' 'sysctl: {vm.swappiness: {value: 17},
    forward: {name: net.ipv4.conf.dummy2.forwarding, value: 1, after: [kernelModules/dummy]}},
  kernelModules: {dummy: {options: numdummies=3, after: [sysctl/vm.swappiness]}}'
soon settings_hold
converged vm
echo 60 >/proc/sys/vm/swappiness
rmmod dummy
soon settings_hold
touch /configured
