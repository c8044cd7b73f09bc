package main

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
	"github.com/redoubt-dr/redoubt/internal/restore/imagefile"
)

// The following methods serve testdata/confirm.txtar and testdata/escapes.txtar.

func (s *site) PreviewCall(_ context.Context, r *adminv1.PreviewCallRequest) (*adminv1.PreviewCallResponse, error) {
	out := &adminv1.PreviewCallResponse{}
	switch r.Method {
	case "UnprotectGroup":
		out.Consequences = []*adminv1.Consequence{{Id: "history", Kind: admin.KindIrreversible, Text: "the whole history of group db would be deleted", UndoWithin: durationpb.New(7 * 24 * time.Hour)}}
	case "DropBranch":
		out.Consequences = []*adminv1.Consequence{{Id: "branch", Kind: admin.KindWrites, Text: "the only copy of 2 writes would be deleted", Hint: "export it first", NeedsAcceptance: true}}
	case "DeletePolicy":
		return nil, redoubt.ErrUnavailable
	}
	return out, nil
}

func (s *site) SetRetention(_ context.Context, r *adminv1.SetRetentionRequest) (*adminv1.SetRetentionResponse, error) {
	return &adminv1.SetRetentionResponse{Policy: r.Policy}, nil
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
