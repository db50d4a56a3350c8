kind: module
name: rules
version: 1.0.0
doc: Keeps named files in the module's folder
resource:
  settings:
    file: { identity: true, pattern: '\w+', doc: Its name; the key by default. }
    text: { template: true, doc: Its content. }
    mode: { pattern: "0[0-7]{3}", doc: Its permissions. }
    check: { parameter: true, doc: A command that must allow a change. }
program:
  run: [./main.py]
  parallel: 8
