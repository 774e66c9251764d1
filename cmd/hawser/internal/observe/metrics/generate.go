package metrics

//go:generate go run ../../gen/metricsdoc ../../../../../conf/prometheus-rules.yaml ../../../../../docs/metrics.md
