kind: module
name: thermostat
version: 1.0.0
doc: Keeps a room warm or cold
discovers: /thermostat
pollMs: 5000
extensions:
  - name: thermostat
    paths: [{ path: /thermostat, type: [COLD, WARM] }]
mutations:
  - name: Heat
    changes: { /thermostat: { from: COLD, to: WARM } }
    timeoutMs: 600000
    cancellable: true
  - name: Cool
    changes: { /thermostat: { from: WARM, to: COLD } }
    timeoutMs: 600000
    cancellable: true
config:
  warm: { type: float, default: 19 }
  sensor: { type: text, default: sensor }
  heater: { type: text, default: heater }
program:
  run: [./thermostat.py]
  limits: { memoryMiB: 64 }
