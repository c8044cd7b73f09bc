// Package metrics turns a daemon's status into Prometheus' metrics, and serves
// them with profiles and a sign of life. docs/reference/metrics.md says what each means.
package metrics
