# Alert rules for Prometheus. `job` is the name of the scrape job for the servers.
groups:
  - name: raftlab
    rules:
      - alert: NoLeader
        expr: sum by (job) (raft_has_leader) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has no leader and cannot accept writes"
          description: A majority of the servers must be running and able to reach each other. Run `kv status`.
      - alert: ClusterWithoutLeader
        expr: |
          sum by (job, cluster_name, first_address) (
            raft_has_leader * on (job, instance) group_left (cluster_name, first_address) kv_server_info
          ) == 0 and on (job) sum by (job) (raft_has_leader) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Cluster {{ $labels.cluster_name }} ({{ $labels.first_address }}) has no leader, but another cluster in the same job does
          description: A majority of its servers must be running and able to reach each other. Run `kv status`.
      - alert: NobodyAnswers
        expr: absent(raft_term_current)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: No server in any cluster is reporting metrics
          description: All servers are down, or Prometheus cannot reach them.
      - alert: ServersMissing
        expr: count by (job) (raft_term_current) < max by (job) (raft_peers_total)
        for: 20m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }}: only {{ $value }} servers are reachable"
          description: The cluster stays available as long as a majority of its servers are running. Start the missing servers before another one fails.
      - alert: NoServerMayFail
        expr: max by (job) (raft_failure_tolerance) == 0 and max by (job) (raft_peers_total) > 2
        for: 20m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }}: the cluster cannot tolerate another failure"
          description: A server is down, lagging, or being rejected by the others. Run `kv status` to see which one.
      - alert: ServerWithoutLeader
        expr: raft_has_leader == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has no leader"
          description: The server cannot reach its peers, or its disk was replaced. Check its logs.
      - alert: ManyLeaderChanges
        expr: max by (job) (increase(raft_leader_changes_total[15m])) >= 4
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} leader changes in 15 minutes"
          description: Slow disks, a slow network or CPU starvation can delay heartbeats.
      - alert: SlowDisk
        expr: histogram_quantile(0.99, sum by (le, job, instance) (rate(raft_fsync_duration_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: disk syncs are taking {{ $value }} s (99th percentile)"
          description: Every write has to wait until a majority of servers have synced it to disk.
      - alert: DiskNearlyFull
        expr: kv_disk_low == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is rejecting writes because its disk is nearly full"
          description: Free up disk space. The server will then resume accepting writes automatically.
      - alert: MemoryQuotaNearlyReached
        expr: kv_data_bytes > 0.9 * (kv_memory_quota_bytes > 0) or kv_memory_quota_reached == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }}: the data takes more than 90% of the memory quota, at which writes are rejected"
          description: Delete keys and then run `kv compact`, or raise the quota.
      - alert: FollowerFarBehind
        expr: raft_replication_lag > 100000
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.peer }} is {{ $value }} log entries behind the leader"
          description: Until it has caught up, it cannot take the place of a failed server.
      # Clients' own mistakes are not failures, and requests that wait by design are left out.
      - alert: RequestsFail
        expr: |
          sum by (job) (rate(kv_requests_total{command!~"watch|lock|admin", answer=~"refused|unknown|cancelled"}[5m]))
            / sum by (job) (rate(kv_requests_total{command!~"watch|lock|admin", answer!~"denied|invalid"}[5m])) > 0.05
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }}: more than 5% of requests are failing"
          description: Check that the cluster has a leader and enough free disk space.
      - alert: CertificateEndsSoon
        expr: kv_certificate_expiry_timestamp_seconds - time() < 14 * 24 * 3600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: the {{ $labels.of }} certificate expires in {{ $value | humanizeDuration }}"
          description: Servers and clients reject expired certificates. Create new ones with `kv tls renew`.
