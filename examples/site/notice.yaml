# Delete this file and apply with --prune and --remove NODES: the notice disappears from the machines.
kind: profile
name: notice
cfg:
  selector: site=lab
  node:
    files:
      notice: { path: /etc/motd.d/notice, template: "{{ node.name }} is managed by Kraken\n" }
