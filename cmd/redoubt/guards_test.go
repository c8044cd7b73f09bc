package main

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
	"github.com/redoubt-dr/redoubt/internal/restore/imagefile"
)

// The following methods serve testdata/confirm.txtar and testdata/escapes.txtar.

func (s *site) GetRetention(context.Context, *adminv1.GetRetentionRequest) (*adminv1.GetRetentionResponse, error) {
	return &adminv1.GetRetentionResponse{Policy: "every=15m,1h=14d,bookmarks=14d",
		Tiers: []*adminv1.RetentionTier{{Points: 900, Oldest: ago(time.Minute)}, {Points: 48, Oldest: ago(48 * time.Hour)}},
		Pins:  []*adminv1.Pin{{Name: "audit", Kind: "pin", By: "operator/ann", Position: &adminv1.Position{Epoch: 1, Lsn: 7}, Time: ago(time.Hour)}}}, nil
}

func (s *site) PlanRetention(context.Context, *adminv1.PlanRetentionRequest) (*adminv1.PlanRetentionResponse, error) {
	return &adminv1.PlanRetentionResponse{Drop: []*adminv1.RetentionReason{{Points: 47, Oldest: ago(48 * time.Hour)}}}, nil
}

func (s *site) SetRetention(_ context.Context, r *adminv1.SetRetentionRequest) (*adminv1.SetRetentionResponse, error) {
	return &adminv1.SetRetentionResponse{Policy: r.Policy}, nil
}

func (s *site) AcceptPolicy(_ context.Context, r *adminv1.AcceptPolicyRequest) (*adminv1.AcceptPolicyResponse, error) {
	return &adminv1.AcceptPolicyResponse{Changes: []*adminv1.PolicyChange{{Group: r.Groups[0], From: "every=1h", To: "every=1m", Shortens: true},
		{Group: r.Groups[0], Key: "retention_lock", To: "14d"}}}, nil
}

func (s *site) LockRetention(context.Context, *adminv1.LockRetentionRequest) (*adminv1.LockRetentionResponse, error) {
	return &adminv1.LockRetentionResponse{Cost: &adminv1.LockCost{StoredBytes: 1 << 30, GrowthBytesPerDay: 1, NeedsBytes: 3 << 30, ExtraBytes: 2 << 30}}, nil
}

const hostileText = "a\x1b[2J\u009b\u202e\rb\nforged é"

func hostileRun() *adminv1.GetPlanRunResponse {
	return &adminv1.GetPlanRunResponse{Run: &adminv1.PlanRun{Id: "hostile/1", By: hostileText, Steps: []*adminv1.PlanStep{
		{Key: "ask", State: "waiting", Question: hostileText}, {Key: "script", State: "done", Output: hostileText},
	}}}
}

func (s *site) GetPolicy(context.Context, *adminv1.GetPolicyRequest) (*adminv1.GetPolicyResponse, error) {
	return &adminv1.GetPolicyResponse{Text: []byte(hostileText)}, nil
}

func TestImageSparesItsNeighbours(t *testing.T) {
	dir := t.TempDir()
	path := func(name string) string { return filepath.Join(dir, name) }
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	precious := []string{"victim", "plain.partial"}
	for _, name := range precious {
		check(os.WriteFile(path(name), []byte("precious"), 0o600))
	}
	check(os.Symlink("victim", path("linked.partial")))
	for _, name := range []string{"plain", "linked"} {
		_, err := imagefile.Write(path(name), imagefile.Options{Sparse: true}, func(im *imagefile.File) error {
			check(im.Begin(&adminv1.PointHeader{Size: 3}))
			return im.Data(0, []byte("new"))
		})
		check(err)
	}
	for _, name := range precious {
		if b, err := os.ReadFile(path(name)); err != nil || string(b) != "precious" {
			t.Errorf("%s: %q, %v", name, b, err)
		}
	}
}

func TestCAOnASiteWithTokens(t *testing.T) {
	dir := t.TempDir()
	signer, err := pki.NewSigner("dr", time.Now())
	if err == nil {
		err = enrol.Newcomer{Dir: dir + "/id", Name: "t1", Now: time.Now}.Found(signer)
	}
	if err != nil {
		t.Fatal(err)
	}
	issue := []string{"ca", "issue", "--ca", dir + "/ca", "--out", dir + "/ann", "--role", "operator", "--name", "ann"}
	for i, args := range [][]string{issue, {"ca", "init", "--dir", dir + "/ca"}, issue} {
		var out bytes.Buffer
		code := runInSimulator(t.Context(), nil, append(args, "--identity", dir+"/id"), &out)
		if (code == 0) != (i > 0) || !strings.Contains(out.String(), "redoubt token create --role") || strings.Contains(out.String(), "ca init") {
			t.Errorf("%s: exit code %d: %s", args[1], code, &out)
		}
	}
}
