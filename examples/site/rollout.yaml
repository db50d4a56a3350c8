# A change goes to one machine first, and to the others if that one stays healthy for 5 seconds.
kind: policy
name: lab
cfg:
  selector: site=lab
  scope: all
  canary: 1 5s
  maxInFlight: 25%
  deadline: 10m
  # All machines of the lab are web servers.
  check: [systemctl, is-active, nginx]
  # A failed change is taken back, also by a machine that it has cut off.
  onFailure: revert
  confirmWithin: 2m
  # A new version of a secret is staged too.
  stageInputs: true
  # A write that takes resources from more machines waits for `kraken rollout resume`.
  maxRemoved: 10%
