package metrics

//go:generate go run ../../gen/metricsdoc ../../../../../docs/metrics.md
