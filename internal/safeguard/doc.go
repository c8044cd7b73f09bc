// Package safeguard holds the packages that protect the history against attackers and mistakes.
package safeguard
