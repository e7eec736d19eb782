# Alert rules for Vigil's clients, and for nats.go with the guard. They work with any NATS server.
groups:
  - name: vigil-clients
    rules:
      - alert: Deaf
        expr: vigil_client_deaf_for_seconds > 30
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.client }} {{ $labels.name }} at {{ $labels.instance }} has had no working NATS server for 30 s"
          description: "It may miss messages. The program's /readyz and its log name the cause."

      - alert: BrokerVanished
        expr: increase(vigil_client_losses_total{cause="host_gone"}[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.client }} {{ $labels.name }} at {{ $labels.instance }} has lost a NATS server"
          description: "The server's machine or network stopped answering. The program's log names the server, and the time in which messages may have been missed."

      - alert: MessagesDropped
        expr: increase(vigil_client_dropped_messages_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.client }} {{ $labels.name }} at {{ $labels.instance }} has dropped messages"
          description: "Too many messages waited, or they waited too long. Make the program faster, raise its limits, or check its connection."

      # The metric is 0 for a moment after each failover. "for" ignores that.
      - alert: Unprotected
        expr: vigil_client_protected == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.client }} {{ $labels.name }} at {{ $labels.instance }} depends on one NATS server"
          description: "A redundant subscription has no second server. Read protection_reason in the program's /readyz."
