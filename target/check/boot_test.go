package check

import (
	"context"
	"encoding/json"
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/target/export"
)

func TestEvidenceOfABootIsSignedWithoutANewKey(t *testing.T) {
	const evidence = "the server is in emergency mode\nfailed mounts: /srv"
	r := &run{c: &Checker{o: Options{Boot: func(context.Context, *export.Instance) (*Boot, error) {
		return &Boot{Runner: "t1", Proof: "systemd", Evidence: evidence}, errors.New("the boot has failed")
	}}}}
	dir, out := t.TempDir(), someReceipt("t1")
	if err := pki.InitCA(filepath.Join(dir, "ca"), "test", time.Hour); err != nil {
		t.Fatal(err)
	}
	if r.boot(t.Context(), nil, out) == nil {
		t.Error("the check has passed")
	}
	signed, err := seal(out, issued(t, dir, pki.Identity{Role: pki.RoleTarget, Name: "t1"}))
	if got := BootOf(signed); err != nil || got.Evidence != evidence {
		t.Errorf("got %+v, %v", got, err)
	}
	if text, _ := json.Marshal(out.Boot); string(text) != `{"runner":"t1","proof":"systemd"}` {
		t.Errorf("older versions reject %s", text)
	}
}
