package main

import (
	"bytes"
	"os"
	"strings"
	"testing"
	"time"
)

func TestServerAgentRepeatsTheChecks(t *testing.T) {
	withAgentBed(t, func(b *agentBed) {
		const warning = "a failover may not work: no drivers"
		record, err := os.ReadFile(b.path("srv/data/server.json"))
		b.must(err)
		b.BootProblem.Store("no drivers")
		time.Sleep(150 * time.Second)
		b.expectStatus("t1", warning)

		b.BootProblem.Store("")
		time.Sleep(80 * time.Second)
		if out, _ := b.try("t1", "status"); strings.Contains(out, "no drivers") {
			b.Error("the warning stays after the fix")
		}
		if now, _ := os.ReadFile(b.path("srv/data/server.json")); !bytes.Equal(now, record) {
			b.Error("a check has written to a protected disk")
		}
	})
}
