# The texts of the alerts. faults_test.go checks when they fire.
rule_files: [../clients.rules.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'vigil_client_losses_total{job="j",instance="app",client="proxy",cause="host_gone"}', values: 0 0 1}
      - {series: 'vigil_client_lost_server_info{job="j",instance="app",client="proxy",cause="host_gone",server="nats://n2:4222"}', values: _ _ 1}
      - {series: 'vigil_client_lost_server_info{job="j",instance="app",client="proxy",cause="closed",server="nats://n1:4222"}', values: 1 1 1}
      - {series: 'vigil_client_losses_total{job="j",instance="app",client="guard",name="orders",cause="host_gone"}', values: 0 0 1}
    alert_rule_test:
      - eval_time: 2m
        alertname: BrokerVanished
        exp_alerts:
          - exp_labels: {job: j, instance: app, client: proxy, cause: host_gone, severity: warning}
            exp_annotations:
              summary: The proxy at app has lost the NATS server nats://n2:4222
              description: &text The server, its machine or the network fell silent. Check that machine. The program's log has the time in which messages may have been missed.
          - exp_labels: {job: j, instance: app, client: guard, name: orders, cause: host_gone, severity: warning}
            exp_annotations:
              summary: The guard orders at app has lost a NATS server
              description: *text
  - interval: 1m
    input_series:
      - {series: 'vigil_client_replay_failed{job="j",instance="app",client="subscriber",name="billing"}', values: 0 1 1 0}
      - {series: 'vigil_client_replay_failed{job="j",instance="app",client="subscriber",name="brief"}', values: 0 1 0 0}
    alert_rule_test:
      - {eval_time: 1m, alertname: ReplayFailed, exp_alerts: []}
      - eval_time: 2m
        alertname: ReplayFailed
        exp_alerts:
          - exp_labels: {job: j, instance: app, client: subscriber, name: billing, severity: critical}
            exp_annotations:
              summary: The subscriber billing at app has not been able to read its stream for a minute
              description: A subscription receives nothing. Read the reason in /readyz, or in the log. Check the stream, the subject, the consumer and the permissions. The consumer may be deleted, expired, paused, at its max_ack_pending, or at a stuck replica. The program may stay ready. With the guard or the proxy, start the reader again after the repair. Vigil's subscriber continues by itself.
      - {eval_time: 3m, alertname: ReplayFailed, exp_alerts: []}
