package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/site/calls"
	"github.com/redoubt-dr/redoubt/internal/testkit/simulator"
)

// otherCommands have side effects, but change no setting. An entry also stands for its subcommands.
var otherCommands = []string{
	"failover", "failback", "reverse", "rollback", "repair", "resync", "verify", "rescue", "bookmark", "check", "seed", "job", "suspicion", "approve",
	"plan run", "plan test", "plan commit", "plan confirm", "plan cancel", "plan resume", "plan cleanup",
	"retention accept-loss", "retention confirm", "events accept", "archive now", "alert test", "node scrub", "node alone",
	"vm start", "vm hook", "vm prepare-guest", "server check", "server rescue-image",
	"console", "ca", "renew", "demo", "debug", "crashtest-worker",
}

func TestEveryCommandThatChangesSettingsCanBeRepeated(t *testing.T) {
	for _, name := range allCommands() {
		isOperation := slices.ContainsFunc(otherCommands, func(op string) bool { return strings.HasPrefix(name+" ", op+" ") })
		if other := isOperation || simulator.ReadOnly(name); other == slices.Contains(settingsCommands, name) {
			t.Errorf("%q must be either in settingsCommands, or read-only, or in otherCommands", name)
		}
	}
	for method, call := range calls.All() {
		if call.InCatalog && !slices.Contains(settingsCommands, call.Command) {
			t.Errorf("%s changes settings, but %q is not in settingsCommands", method, call.Command)
		}
	}
}
