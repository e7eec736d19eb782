global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files:
  - /usr/share/vigil/monitoring/clients.rules.yml # as in the packages

scrape_configs:
  - job_name: vigil-proxy # the rules use this name
    static_configs:
      - targets: ["node-pod:8223", "python-pod:8223"]
