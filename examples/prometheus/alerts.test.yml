# Each alert is quiet at one time and fires at a later one: promtool test rules alerts.test.yml
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - { series: 'up{job="kraken",instance="m1"}', values: 1+0x4 0+0x20 }
      - { series: 'up{job="kraken",instance="m2"}', values: 1+0x9 0+0x15 }
      - { series: 'up{job="other",instance="x"}', values: 0+0x25 }
      - { series: 'kraken_raft_members{job="kraken",instance="m1"}', values: 3+0x4 stale }
    alert_rule_test:
      - { alertname: KrakenUnreachable, eval_time: 9m }
      - alertname: KrakenUnreachable
        eval_time: 20m
        exp_alerts:
          - exp_labels: { job: kraken, severity: critical }
            exp_annotations:
              summary: "No member of kraken answers Prometheus."
              description: "Run `kraken doctor` on a member, and check that the API token of Prometheus has not expired."

  - interval: 1m
    input_series:
      - { series: 'kraken_raft_members{job="kraken",instance="m1"}', values: 3+0x4 stale }
    alert_rule_test:
      - { alertname: KrakenMetricsAbsent, eval_time: 10m }
      - alertname: KrakenMetricsAbsent
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: "Prometheus has no metrics of any member."
              description: "Check the scrape job, its CA and its API token."

  - interval: 1m
    input_series:
      - { series: 'kraken_raft_is_leader{job="kraken",instance="m1"}', values: 1 0 0 0 0 0 0 }
      - { series: 'kraken_raft_is_leader{job="kraken",instance="m2"}', values: 0 0 1 1 0 0 0 }
    alert_rule_test:
      - { alertname: KrakenNoLeader, eval_time: 3m }
      - alertname: KrakenNoLeader
        eval_time: 6m
        exp_alerts:
          - exp_labels: { job: kraken, severity: critical }
            exp_annotations:
              summary: "kraken has no leader, so nothing can be changed."
              description: "Start a majority of the members. `kraken cluster status` lists them."

  - interval: 1m
    input_series:
      - { series: 'kraken_raft_members{job="kraken",instance="m1"}', values: 2+0x20 }
      - { series: 'kraken_raft_has_leader{job="kraken",instance="m1"}', values: 1+0x20 }
      - { series: 'kraken_raft_has_leader{job="kraken",instance="m2"}', values: 1 stale _ 1+0x5 stale }
    alert_rule_test:
      - { alertname: KrakenMemberMissing, eval_time: 7m }
      - alertname: KrakenMemberMissing
        eval_time: 16m
        exp_alerts:
          - exp_labels: { job: kraken, severity: warning }
            exp_annotations:
              summary: "Members of kraken that are down or cut off: 1."
              description: "Run `kraken cluster status`. Stop no other member until it is back."

  - interval: 1m
    input_series:
      - { series: 'kraken_rollout_state{job="kraken",instance="m1",policy="web",state="Stopped"}', values: 0 0 1 }
      - { series: 'kraken_rollout_state{job="kraken",instance="m1",policy="web",state="Running"}', values: 1 1 0 }
    alert_rule_test:
      - { alertname: KrakenRolloutStopped, eval_time: 1m }
      - alertname: KrakenRolloutStopped
        eval_time: 2m
        exp_alerts:
          - exp_labels: { job: kraken, policy: web, severity: warning }
            exp_annotations:
              summary: "The rollout of policy web has stopped."
              description: "Run `kraken rollout status web`, then correct or undo the change."

  - interval: 1m
    input_series:
      - { series: 'kraken_objects_failing{job="kraken",instance="m1"}', values: 0+0x9 1 1 0+0x9 1+0x4 0 1+0x4 0 1+0x4 }
    alert_rule_test:
      - { alertname: KrakenObjectsFailing, eval_time: 20m }
      - alertname: KrakenObjectsFailing
        eval_time: 36m
        exp_alerts:
          - exp_labels: { job: kraken, severity: warning }
            exp_annotations:
              summary: "Nodes or other objects of kraken keep failing."
              description: "Find them with `kraken top`, and ask `kraken why NAME`."

  - interval: 1m
    input_series:
      - { series: 'kraken_nodes_disconnected{job="kraken",instance="m1"}', values: 2+0x9 0 2+0x20 }
    alert_rule_test:
      - { alertname: KrakenNodesDisconnected, eval_time: 20m }
      - alertname: KrakenNodesDisconnected
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: kraken, severity: warning }
            exp_annotations:
              summary: "Nodes of kraken that are disconnected: 2."
              description: "Find them with `kraken get nodes`, and run `kraken agent status` on one."

  - interval: 1m
    input_series:
      - { series: 'kraken_backup_interval_seconds{job="kraken",instance="m1"}', values: 3600+0x300 }
      - { series: 'kraken_backup_timestamp_seconds{job="kraken",instance="m1"}', values: 0+0x59 3600+0x240 }
      - { series: 'kraken_backup_timestamp_seconds{job="kraken",instance="m2"}', values: 0+0x300 }
      - { series: 'kraken_backup_interval_seconds{job="none",instance="m1"}', values: 0+0x300 }
      - { series: 'kraken_backup_timestamp_seconds{job="none",instance="m1"}', values: 0+0x300 }
    alert_rule_test:
      - { alertname: KrakenBackupOld, eval_time: 200m }
      - alertname: KrakenBackupOld
        eval_time: 220m
        exp_alerts:
          - exp_labels: { job: kraken, severity: warning }
            exp_annotations:
              summary: "No member of kraken has saved a backup for two intervals."
              description: "The log of each member says why. Check backup.folder and its free space."

  - interval: 1m
    input_series:
      - { series: 'kraken_certificate_seconds_left{job="kraken",instance="m1"}', values: 781200-60x200 }
    alert_rule_test:
      - { alertname: KrakenCertificateExpiring, eval_time: 100m }
      - alertname: KrakenCertificateExpiring
        eval_time: 130m
        exp_alerts:
          - exp_labels: { job: kraken, instance: m1, severity: warning }
            exp_annotations:
              summary: "The certificate of m1 was not renewed."
              description: "Run `kraken doctor` on that member. Renewal needs a quorum and a correct clock."

  - interval: 1m
    input_series:
      - { series: 'kraken_raft_has_leader{job="kraken",instance="m1"}', values: 1 0+0x3 1 0+0x3 1 0+0x3 1 0+0x3 1 0+0x3 1 0+0x3 1 0+0x3 1 0+0x3 1 0+0x3 1 0+0x3 1 0+0x3 1 0+0x3 }
    alert_rule_test:
      - { alertname: KrakenMembersFlapping, eval_time: 30m }
      - alertname: KrakenMembersFlapping
        eval_time: 55m
        exp_alerts:
          - exp_labels: { job: kraken, severity: warning }
            exp_annotations:
              summary: "Members of kraken keep leaving the quorum."
              description: "Run `kraken cluster status`, and read the log of a member that is away."

  - interval: 1m
    input_series:
      - { series: 'kraken_rollout_state{job="kraken",instance="m1",policy="web",state="Running"}', values: 1+0x180 }
      - { series: 'kraken_rollout_nodes{job="kraken",instance="m1",policy="web",progress="updated"}', values: 0+1x90 90+0x89 }
    alert_rule_test:
      - { alertname: KrakenRolloutStalled, eval_time: 120m }
      - alertname: KrakenRolloutStalled
        eval_time: 170m
        exp_alerts:
          - exp_labels: { job: kraken, policy: web, severity: warning }
            exp_annotations:
              summary: "The rollout of policy web makes no progress."
              description: "Run `kraken rollout status web`, and `kraken why` for its nodes in flight."

  - interval: 1m
    input_series:
      - { series: 'kraken_services_crashing{job="kraken",instance="m1"}', values: 1+0x5 0+0x4 1+0x20 }
    alert_rule_test:
      - { alertname: KrakenServicesCrashing, eval_time: 20m }
      - alertname: KrakenServicesCrashing
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: kraken, severity: warning }
            exp_annotations:
              summary: "Services of kraken keep crashing."
              description: "Find them with `kraken events`, and read `kraken logs NODE SERVICE`."
