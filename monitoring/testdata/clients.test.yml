# Run by "promtool test rules". Each alert is silent at first, and then fires.
rule_files: [../clients.rules.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'vigil_client_deaf_for_seconds{client="guard",name="orders",instance="app"}', values: 0 2 62}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m, exp_samples: []}
    alert_rule_test:
      - alertname: Deaf
        eval_time: 2m
        exp_alerts:
          - exp_labels: {client: guard, name: orders, instance: app, severity: critical}
            exp_annotations:
              summary: "The guard orders at app has had no working NATS server for 30 s"
              description: "It may miss messages. The program's /readyz and its log name the cause."

  - interval: 1m
    input_series:
      - {series: 'vigil_client_losses_total{client="guard",name="orders",instance="app",cause="host_gone"}', values: 0 0 0 1}
      - {series: 'vigil_client_losses_total{client="guard",name="orders",instance="app",cause="closed"}', values: 0 1 1 1}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 2m, exp_samples: []}
    alert_rule_test:
      - alertname: BrokerVanished
        eval_time: 3m
        exp_alerts:
          - exp_labels: {client: guard, name: orders, instance: app, cause: host_gone, severity: warning}
            exp_annotations:
              summary: "The guard orders at app has lost a NATS server"
              description: "The server's machine or network stopped answering. The program's log names the server, and the time in which messages may have been missed."

  - interval: 1m
    input_series:
      - {series: 'vigil_client_dropped_messages_total{client="guard",name="orders",instance="app"}', values: 7 7 7 9}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 2m, exp_samples: []}
    alert_rule_test:
      - alertname: MessagesDropped
        eval_time: 3m
        exp_alerts:
          - exp_labels: {client: guard, name: orders, instance: app, severity: warning}
            exp_annotations:
              summary: "The guard orders at app has dropped messages"
              description: "Too many messages waited, or they waited too long. Make the program faster, raise its limits, or check its connection."

  - interval: 1m
    input_series:
      - {series: 'vigil_client_protected{client="guard",name="orders",instance="app"}', values: 1 0 1 0x10}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 7m, exp_samples: []}
    alert_rule_test:
      - alertname: Unprotected
        eval_time: 8m
        exp_alerts:
          - exp_labels: {client: guard, name: orders, instance: app, severity: warning}
            exp_annotations:
              summary: "The guard orders at app depends on one NATS server"
              description: "A redundant subscription has no second server. Read protection_reason in the program's /readyz."
