# A change goes to one machine first, and to the others if that one stays healthy for 5 seconds.
kind: policy
name: lab
cfg: { selector: site=lab, scope: all, canary: 1 5s, maxInFlight: 25%, deadline: 10m }
