# What `kraken module test` does, in a copy of the module's files.
steps:
  - write: { sensor: 15, heater: 1 }
  - kill
  - read: { heater: 0 }
  - see: { /thermostat: COLD }
  - mutate:
      name: Heat
      meanwhile: [read: { heater: 1 }, cancel]
      fails: cancelled
  - read: { heater: 0 }
  - mutate:
      name: Heat
      meanwhile: [read: { heater: 1 }, write: { sensor: 20 }]
  - see: { /thermostat: WARM }
  - configure: { warm: 25 }
  - see: { /thermostat: COLD }
