# Alerting rules for Kraken. Add this file to `rule_files` in prometheus.yml.
# Each cluster is one scrape job with all of its members. docs/metrics.md explains the alerts.
groups:
  - name: kraken
    rules:
      - alert: KrakenUnreachable
        expr: max by (job) (up) == 0 and on (job) max by (job) (max_over_time(kraken_raft_members[14d]))
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: No member of {{ $labels.job }} answers Prometheus.
          description: Run `kraken doctor` on a member, and check that the API token of Prometheus has not expired.

      - alert: KrakenMetricsAbsent
        expr: absent(kraken_raft_members)
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: Prometheus has no metrics of any member.
          description: Check the scrape job, its CA and its API token.

      - alert: KrakenNoLeader
        expr: max by (job) (kraken_raft_is_leader) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has no leader, so nothing can be changed."
          description: Start a majority of the members. `kraken cluster status` lists them.

      - alert: KrakenMemberMissing
        expr: max by (job) (kraken_raft_members) - sum by (job) (kraken_raft_has_leader) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Members of {{ $labels.job }} that are down or cut off: {{ $value }}."
          description: Run `kraken cluster status`. Stop no other member until it is back.

      - alert: KrakenMembersFlapping
        expr: changes(sum by (job) (kraken_raft_has_leader)[1h:30s]) >= 20
        labels: { severity: warning }
        annotations:
          summary: Members of {{ $labels.job }} keep leaving the quorum.
          description: Run `kraken cluster status`, and read the log of a member that is away.

      - alert: KrakenRolloutStopped
        expr: max by (job, policy) (kraken_rollout_state{state="Stopped"}) == 1
        labels: { severity: warning }
        annotations:
          summary: The rollout of policy {{ $labels.policy }} has stopped.
          description: Run `kraken rollout status {{ $labels.policy }}`, then correct or undo the change.

      - alert: KrakenRolloutStalled
        expr: >-
          max by (job, policy) (kraken_rollout_state{state="Running"}) == 1 unless on (job, policy)
          changes(kraken_rollout_nodes{progress="updated"}[5m]) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: The rollout of policy {{ $labels.policy }} makes no progress.
          description: Run `kraken rollout status {{ $labels.policy }}`, and `kraken why` for its nodes in flight.

      # An object that fails again and again may converge in between.
      - alert: KrakenObjectsFailing
        expr: avg_over_time((max by (job) (kraken_objects_failing) > bool 0)[10m:]) > 0.5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Nodes or other objects of {{ $labels.job }} keep failing.
          description: Find them with `kraken top`, and ask `kraken why NAME`.

      - alert: KrakenServicesCrashing
        expr: max by (job) (kraken_services_crashing) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Services of {{ $labels.job }} keep crashing.
          description: Find them with `kraken events`, and read `kraken logs NODE SERVICE`.

      - alert: KrakenNodesDisconnected
        expr: min by (job) (kraken_nodes_disconnected) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Nodes of {{ $labels.job }} that are disconnected: {{ $value }}."
          description: Find them with `kraken get nodes`, and run `kraken agent status` on one.

      - alert: KrakenBackupOld
        expr: >-
          time() - max by (job) (kraken_backup_timestamp_seconds)
          > 2 * max by (job) (kraken_backup_interval_seconds > 0)
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: No member of {{ $labels.job }} has saved a backup for two intervals.
          description: The log of each member says why. Check backup.folder and its free space.

      # A certificate is renewed 10 days before it expires.
      - alert: KrakenCertificateExpiring
        expr: kraken_certificate_seconds_left < 9 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: The certificate of {{ $labels.instance }} was not renewed.
          description: Run `kraken doctor` on that member. Renewal needs a quorum and a correct clock.
