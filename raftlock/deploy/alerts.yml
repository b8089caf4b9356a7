# Alert rules for Prometheus; the nodes are scraped as job "raftlock", each with its token if there are any.
groups:
  - name: raftlock
    rules:
      - alert: RaftlockNodeDown
        expr: up{job="raftlock"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: The others go on while they are a majority. Look at its log; a replica that lost its disk is replaced by `raftlock member replace` (raftlock/docs/operation.md).
      - alert: RaftlockNoLeader
        expr: max by (group) (raftlock_leader) == 0
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "no node leads group {{ $labels.group }}"
          description: Its locks are neither granted nor given back; the last group has none, but keeps buckets and members. An election takes less than a second; this one finds no majority.
      - alert: RaftlockElections
        expr: max by (group) (changes(raftlock_term[15m])) > 3
        labels: { severity: warning }
        annotations:
          summary: "group {{ $labels.group }} keeps changing its leader"
          description: Nodes or their network stand still for longer than eight heartbeats, or nodes restart.
      - alert: RaftlockReplicaBehind
        expr: raftlock_applied_index < on (group) group_left () (max by (group) (raftlock_applied_index) - 10000)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is behind in group {{ $labels.group }}"
          description: It counts for no majority until it has caught up.
      - alert: RaftlockSlowDisk
        expr: histogram_quantile(0.99, rate(raftlock_fsync_seconds_bucket[5m])) > 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} syncs in {{ $value | humanizeDuration }} at p99"
          description: Every grant waits for the syncs of a majority.
      - alert: RaftlockLogGrows
        expr: raftlock_log_bytes > 4e9
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "the log of {{ $labels.instance }} takes {{ $value | humanize1024 }}B"
          description: Some four segments more than snapshot_kb for each group is usual. `raftlock snapshot` trims it; the node's log says why it does not by itself.
      - alert: RaftlockHoldersLost
        expr: sum by (group) (rate(raftlock_expired_while_held_total[10m])) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "holders in group {{ $labels.group }} let their leases run out"
          description: They die, stand still for longer than their TTL, or do not reach the leader. /v1/events names them.
      - alert: RaftlockRefuses
        expr: sum by (namespace, code) (rate(raftlock_refusals_total{code=~"rate_limited|too_many_sessions|queue_full|overloaded"}[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "namespace {{ $labels.namespace }} is refused: {{ $labels.code }}"
          description: It is at a limit of its configuration, or a program of it runs wild.
