package admin

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// fileNode serves an empty file.
type fileNode struct{ Elsewhere }

func (fileNode) ReadFile(_ context.Context, _ *adminv1.ReadFileRequest, s *connect.ServerStream[adminv1.ReadPointResponse]) error {
	header := &adminv1.PointHeader{Position: &adminv1.Position{Epoch: 1, Lsn: 77}}
	return s.Send(&adminv1.ReadPointResponse{Part: &adminv1.ReadPointResponse_Header{Header: header}})
}

func TestLongNamesAreRefusedAndDownloadsLogged(t *testing.T) {
	var log strings.Builder
	server := NewServer(ServerOptions{Service: fileNode{}, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	c, ctx := server.Client(), WithPeer(t.Context(), Peer{Role: pki.RoleOperator, Name: "op"})
	download := func(group string) error {
		stream, err := c.ReadFile(ctx, &adminv1.ReadFileRequest{Group: group, Point: "latest", Path: []byte("/data/orders.db")})
		must(t, err)
		defer stream.Close()
		for stream.Receive() {
			t.Log(stream.Msg())
		}
		return FromConnect("node", "ReadFile", stream.Err())
	}
	must(t, download("shop"))

	long := strings.Repeat("x", 1<<20)
	refusal := func(_ any, err error) error { return err }
	for field, err := range map[string]error{
		"group":    download(long[:257]),
		"groups":   refusal(c.AcceptPolicy(ctx, &adminv1.AcceptPolicyRequest{Groups: []string{"shop", long[:257]}})),
		"reason":   refusal(c.PauseGroup(ctx, &adminv1.PauseGroupRequest{Group: "shop", Reason: long})),
		"labels":   refusal(c.CreateToken(ctx, &adminv1.CreateTokenRequest{Labels: map[string]string{long: ""}})),
		"name":     refusal(c.CreateGroup(ctx, &adminv1.CreateGroupRequest{Disks: []*adminv1.ConfiguredDisk{{Name: long}}})),
		"settings": refusal(c.CreateGroup(ctx, &adminv1.CreateGroupRequest{Settings: map[string]string{"k": long}})),
	} {
		if !errors.Is(err, redoubt.ErrInvalid) || !strings.Contains(err.Error(), field+": the value has") || len(err.Error()) > 200 {
			t.Errorf("%s: %.200v", field, err)
		}
	}
	must(t, server.Shutdown(t.Context()))
	if want := "request.group=shop request.point=latest request.path=/data/orders.db position=1:77"; !strings.Contains(log.String(), want) || log.Len() > 8<<10 {
		t.Errorf("the log has %d bytes, and should be short and contain %q:\n%.2000s", log.Len(), want, log.String())
	}
}

func TestRefusedCertificateIsAlwaysDenied(t *testing.T) {
	s := startSite(t)
	node := load(t, s.cred("target"))
	must(t, node.Install(pki.Trust{Serial: 1, Revoked: map[string]pki.Fingerprint{"operator/me": ""}}, nil))
	mux, err := netmux.Listen("127.0.0.1:0", node, slog.New(slog.DiscardHandler))
	must(t, err)
	defer mux.Close()
	mux.Listener(netmux.ProtoAdmin)
	for i := range 100 {
		c := s.dial(t, "https://"+mux.Addr().String(), "operator")
		if _, err := c.GetStatus(t.Context(), &adminv1.GetStatusRequest{}); !errors.Is(err, redoubt.ErrDenied) {
			t.Fatalf("call %d: %v", i, err)
		}
	}
}
