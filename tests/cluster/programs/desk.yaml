kind: module
name: desk
version: 1.0.0
kinds: [{ name: seat }]
extensions:
  - name: seats
    kind: seat
    paths: [{ path: /holder, type: text, seenBy: nobody }]
  - name: desk
    paths: [{ path: /seat, type: text, seenBy: nobody, setBy: { module: desk } }]
program: { run: [./main.py], on: role=desk }
reach: { secrets: [desk.*], watches: [node], owns: [seat], proposes: [/seat] }
