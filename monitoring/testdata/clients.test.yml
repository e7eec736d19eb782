# The texts of the alerts, and healthy states that look like faults. faults_test.go runs the rules with real programs.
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

  # Backlogs. Each change begins after 10 minutes.
  - interval: 1m
    input_series:
      - {series: 'vigil_client_backlog_messages{instance="grows"}', values: 0x9 0+100x30}
      - {series: 'vigil_client_backlog_messages{instance="grows-unevenly"}', values: 0x9 0 250 200 450 400 650 600 850 800 1050 1000 1250 1200 1450 1400 1650 1600 1850 1800 2050 2000 2250 2200 2450 2400 2650 2600 2850 2800 3050 3000}
      - {series: 'vigil_client_backlog_messages{instance="catches-up"}', values: 40000-1000x40}
      - {series: 'vigil_client_backlog_messages{instance="grows-and-catches-up"}', values: 0x9 0+100x10 950-50x19}
      - {series: 'vigil_client_backlog_messages{instance="steady"}', values: 5000x40}
      - {series: 'vigil_client_backlog_messages{instance="noisy"}', values: 434 545 595 416 465 430 526 594 515 520 566 497 453 424 524 407 499 510 555 595 596 400 578 514 468 584 458 551 426 481 407 405 406 566 538 402 497 575 455 508 585}
      - {series: 'vigil_client_backlog_messages{instance="burst-stays"}', values: 0x9 5000x30}
      - {series: 'vigil_client_backlog_messages{instance="burst-shrinks"}', values: 0x9 5000-10x30}
      - {series: 'vigil_client_backlog_messages{instance="regular-bursts"}', values: 0x9 900-100x9 900-100x9 900-100x9 0}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 24m, exp_samples: []}
      - expr: 'group by (instance) (last_over_time(ALERTS{alertstate="firing"}[1h]))'
        eval_time: 40m
        exp_samples: &growing
          - {labels: '{instance="grows"}', value: 1}
          - {labels: '{instance="grows-unevenly"}', value: 1}
      - {expr: 'group by (instance) (ALERTS{alertname="BacklogGrows",alertstate="firing"})', eval_time: 26m, exp_samples: *growing}

  # A batch every 10 minutes, for a reader that is stuck, and for one that keeps up.
  - interval: 1m
    input_series:
      - {series: 'vigil_client_backlog_messages{instance="stuck"}', values: 0x39 1000x9 2000x9 3000x9 4000x9 5000x9}
      - {series: 'vigil_client_backlog_messages{instance="keeps-up"}', values: 0x39 900-100x9 900-100x9 900-100x9 900-100x9 900-100x9}
      - {series: 'vigil_client_backlog_messages{instance="one-batch"}', values: 0x39 1000x49}
    promql_expr_test:
      - expr: 'group by (instance) (last_over_time(ALERTS{alertstate="firing"}[2h]))'
        eval_time: 89m
        exp_samples: [{labels: '{instance="stuck"}', value: 1}]
      - expr: 'group by (instance) (ALERTS{alertstate="firing"})'
        eval_time: 89m
        exp_samples: [{labels: '{instance="stuck"}', value: 1}]

  # The backlog of a stuck reader is renewed every 20 s, so most scrapes have the value of the previous one.
  - interval: 5s
    input_series:
      - {series: 'vigil_client_backlog_messages{instance="stuck",client="subscriber"}', values: 0x120 1x3 2x3 3x3 4x3 5x3 6x3 7x3 8x3 9x3 10x3 11x3 12x3 13x3 14x3 15x3 16x3 17x3 18x3 19x3 20x3 21x3 22x3 23x3 24x3 25x3 26x3 27x3 28x3 29x3 30x3 31x3 32x3 33x3 34x3 35x3 36x3 37x3 38x3 39x3 40x3 41x3 42x3 43x3 44x3 45x3 46x3 47x3 48x3 49x3 50x3 51x3}
    alert_rule_test:
      - alertname: BacklogGrows
        eval_time: 26m
        exp_alerts:
          - exp_labels: {instance: stuck, client: subscriber, severity: warning}
            exp_annotations:
              summary: The backlog of the subscriber at stuck has grown for 15 minutes
              description: It reads more slowly than its streams grow, and their limits may remove unread messages. Find the reader with vigil stream info. Make its handler faster, or add workers.

  # Instances that do not answer. Each has at most one alert.
  - interval: 1m
    input_series:
      - {series: 'up{job="orders",instance="replaced"}', values: 1x9 stale}
      - {series: 'vigil_client_connected{job="orders",instance="replaced",client="guard"}', values: 1x9 stale}
      - {series: 'up{job="orders",instance="never"}', values: _x5 0x25}
      - {series: 'up{job="orders",instance="starts-slowly"}', values: _x5 0x7 1x17}
      - {series: 'up{job="orders",instance="rolled-back"}', values: _x5 0x7 stale}
      - {series: 'up{job="orders",instance="without-vigil"}', values: 1x4 0x25}
      - {series: 'up{job="orders",instance="ended"}', values: 1x4 0x25}
      - {series: 'vigil_client_connected{job="orders",instance="ended",client="guard"}', values: 1x4 stale}
      - {series: 'up{job="vigil-proxy",instance="new-proxy"}', values: 0x30}
      - {series: 'up{job="vigil-proxy",instance="ended-proxy"}', values: 1x4 0x25}
      - {series: 'vigil_client_connected{job="vigil-proxy",instance="ended-proxy",client="proxy"}', values: 1x4 stale}
      - {series: 'up{job="database",instance="other-job"}', values: 0x30}
    promql_expr_test:
      - expr: 'group by (alertname, instance) (last_over_time(ALERTS{alertstate="firing"}[1h]))'
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="ProgramNeverStarted",instance="never"}', value: 1}
          - {labels: '{alertname="ProgramDown",instance="ended"}', value: 1}
          - {labels: '{alertname="ProxyDown",instance="new-proxy"}', value: 1}
          - {labels: '{alertname="ProxyDown",instance="ended-proxy"}', value: 1}
