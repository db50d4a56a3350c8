resource:
  name: sample
  samples:
    - { file: a, text: one, mode: "0600" }
    - { file: a, text: two, mode: "0640" }
  show: cd "$DATA" && stat -c %a a && cat a
