# A Prometheus that scrapes one broker on the same machine and loads the rules beside this file:
#   prometheus --config.file=prometheus.yml
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - anabranch.rules.yml

scrape_configs:
  - job_name: anabranch
    static_configs:
      - targets: ["127.0.0.1:9099"]
    # Where Kafka clients need a login, so does Prometheus (docs/operate/security.md):
    # basic_auth: {username: prometheus, password_file: prometheus.password}
