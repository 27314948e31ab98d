# Tests for the alert rules. Run them with: promtool test rules alerts-test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: one cluster has no leader, but another with the same name and job does
    interval: 1m
    input_series:
      - { series: 'raft_has_leader{job="kv", instance="a1"}', values: "0x10" }
      - { series: 'raft_has_leader{job="kv", instance="a2"}', values: "0x10" }
      - { series: 'raft_has_leader{job="kv", instance="b1"}', values: "1x10" }
      - { series: 'raft_has_leader{job="kv", instance="b2"}', values: "0x10" }
      - { series: 'kv_server_info{job="kv", instance="a1", server="s1", cluster_name="kv", first_address="a1:7001"}', values: "1x10" }
      - { series: 'kv_server_info{job="kv", instance="a2", server="s2", cluster_name="kv", first_address="a1:7001"}', values: "1x10" }
      - { series: 'kv_server_info{job="kv", instance="b1", server="s1", cluster_name="kv", first_address="b1:7001"}', values: "1x10" }
      - { series: 'kv_server_info{job="kv", instance="b2", server="s2", cluster_name="kv", first_address="b1:7001"}', values: "1x10" }
    alert_rule_test:
      - eval_time: 5m
        alertname: ClusterWithoutLeader
        exp_alerts:
          - exp_labels: { severity: critical, job: kv, cluster_name: kv, first_address: "a1:7001" }
            exp_annotations:
              summary: Cluster kv (a1:7001) has no leader, but another cluster in the same job does
              description: A majority of its servers must be running and able to reach each other. Run `kv status`.
      - { eval_time: 5m, alertname: NoLeader, exp_alerts: [] }
  - name: the only cluster has no leader
    interval: 1m
    input_series:
      - { series: 'raft_has_leader{job="kv", instance="a1"}', values: "0x10" }
      - { series: 'kv_server_info{job="kv", instance="a1", server="s1", cluster_name="kv", first_address="a1:7001"}', values: "1x10" }
    alert_rule_test:
      - { eval_time: 5m, alertname: ClusterWithoutLeader, exp_alerts: [] }
      - eval_time: 5m
        alertname: NoLeader
        exp_alerts:
          - exp_labels: { severity: critical, job: kv }
            exp_annotations:
              summary: kv has no leader and cannot accept writes
              description: A majority of the servers must be running and able to reach each other. Run `kv status`.
  - name: the server certificate expires in ten days and the CA certificate in a year
    interval: 1m
    input_series:
      - { series: 'kv_certificate_expiry_timestamp_seconds{job="kv", instance="a1", of="server"}', values: "864600x10" }
      - { series: 'kv_certificate_expiry_timestamp_seconds{job="kv", instance="a1", of="authority"}', values: "31536000x10" }
    alert_rule_test:
      - eval_time: 10m
        alertname: CertificateEndsSoon
        exp_alerts:
          - exp_labels: { severity: warning, job: kv, instance: a1, of: server }
            exp_annotations:
              summary: "a1: the server certificate expires in 10d 0h 0m 0s"
              description: Servers and clients reject expired certificates. Create new ones with `kv tls renew`.
  - name: watches do not hide failing reads, and clients' mistakes raise no alert
    interval: 1m
    input_series:
      - { series: 'kv_requests_total{job="a", command="get", answer="refused"}', values: "0+10x15" }
      - { series: 'kv_requests_total{job="a", command="watch", answer="done"}', values: "0+1000x15" }
      - { series: 'kv_requests_total{job="b", command="get", answer="done"}', values: "0+10x15" }
      - { series: 'kv_requests_total{job="b", command="put", answer="denied"}', values: "0+10x15" }
      - { series: 'kv_requests_total{job="b", command="put", answer="invalid"}', values: "0+10x15" }
      - { series: 'kv_requests_total{job="b", command="lock", answer="cancelled"}', values: "0+10x15" }
    alert_rule_test:
      - eval_time: 15m
        alertname: RequestsFail
        exp_alerts:
          - exp_labels: { severity: critical, job: a }
            exp_annotations:
              summary: "a: more than 5% of requests are failing"
              description: Check that the cluster has a leader and enough free disk space.
