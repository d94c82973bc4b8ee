global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files:
  - rules.yml

scrape_configs:
  - job_name: shop
    static_configs:
      - targets: ["127.0.0.1:9000"]
    relabel_configs:
      # RedquorumNoMetrics watches the targets that have this label.
      - target_label: locks
        replacement: redquorum
