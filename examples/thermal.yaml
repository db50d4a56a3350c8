# Keeps a machine from running hot: while it is HIGH it is throttled until it has cooled down, when
# it is CRITICAL it is switched off, and on again once it is cool.
#
#   kraken plan -f examples/thermal.yaml
#
# For nodes that are described already: kraken set @rack=r1 thermal/state=NORMAL
kind: node
name: b1
labels: { rack: r1 }
cfg:
  power: { driver: ipmi, address: 10.2.0.101, secret: bmc }
  physState: POWER_ON
  thermal:
    state: NORMAL
    # Each sensor is compared with its own limits. To add one for all sensors:
    # criticalCelsius: 95
---
# Where the air of a whole rack is hot, no more than a fifth of it goes off at a time.
kind: policy
name: thermal
cfg:
  selector: rack=r1
  maxInFlight: 20%
  per: rack
