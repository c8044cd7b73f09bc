package move

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/site/config"
)

func TestGateBlocksUntilEveryOwnerAllows(t *testing.T) {
	cfg := &config.Config{DataDir: t.TempDir()}
	gate := NewGate(cfg, slog.New(slog.DiscardHandler))
	after := func(changed error, uuid, want string) {
		t.Helper()
		got, err := Guard{Records: recordsOf(cfg)}.Refusal(t.Context(), "<domain><uuid>"+uuid+"</uuid></domain>")
		if changed != nil || err != nil || (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("got %q (%v, %v), want %q", got, changed, err, want)
		}
	}
	after(gate.Allow("a", "u1"), "u1", "")
	after(gate.Block("a", "u1", "first"), "u1", "first")
	after(gate.Block("b", "u1", "second"), "u2", "")
	after(gate.Allow("a", "u1"), "u1", "second")
	after(gate.Forget("b", "u1"), "u1", "")
}
