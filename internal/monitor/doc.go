// Package monitor holds the packages that tell people what has happened: events, alerts, rates and reports.
package monitor
