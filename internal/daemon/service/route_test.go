package service

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/calls"
	"github.com/redoubt-dr/redoubt/source"
)

// methods returns the schema's methods, each with an empty request.
func methods(t *testing.T) map[string]proto.Message {
	t.Helper()
	out := map[string]proto.Message{}
	ms := adminv1.File_admin_v1_admin_proto.Services().ByName("AdminService").Methods()
	for i := range ms.Len() {
		typ, err := protoregistry.GlobalTypes.FindMessageByName(ms.Get(i).Input().FullName())
		if err != nil {
			t.Fatal(err)
		}
		out[string(ms.Get(i).Name())] = typ.New().Interface()
	}
	return out
}

// about sets what a request is about.
func about(request proto.Message, what string) {
	m := request.ProtoReflect()
	for _, name := range []protoreflect.Name{"group", "name", "old", "id", "node"} {
		if f := m.Descriptor().Fields().ByName(name); f != nil && f.Kind() == protoreflect.StringKind {
			m.Set(f, protoreflect.ValueOfString(what))
			return
		}
	}
}

// A node without any role refuses what needs one: with what was asked, why, and which
// node to ask instead.
func TestRefusalsOfAnotherRole(t *testing.T) {
	r := New(Node{Name: "n"}, nil, nil).router
	for name, request := range methods(t) {
		about(request, "shop")
		call := calls.Named(name).For(request)
		out, err := r.elsewhere(t.Context(), name, request)
		if out != nil || (err == nil) != (call.Op == "") {
			t.Errorf("%s: %v, %v", name, out, err)
		}
		want := redoubt.ErrState
		if name == "Verify" || name == "GetVerify" {
			want = redoubt.ErrNotFound
		}
		if err != nil && (!errors.Is(err, want) || redoubt.Hint(err) == "" || !strings.HasPrefix(err.Error(), strings.TrimSpace(call.Op+" "+subject(request))+": this ")) {
			t.Errorf("%s: %v (%s)", name, err, redoubt.Hint(err))
		}
	}
	for _, c := range []struct {
		method  string
		request proto.Message
		is      error
		says    string
	}{
		{"AddBookmark", &adminv1.AddBookmarkRequest{Group: "shop", Name: "b"}, redoubt.ErrState, "add a bookmark to shop: this daemon does not run on a protected host"},
		{"CancelFailover", &adminv1.CancelFailoverRequest{Group: "shop"}, redoubt.ErrState, "cancel the failover of shop: this daemon is not a node of the secondary site"},
		{"CancelFailover", &adminv1.CancelFailoverRequest{Group: "shop", Force: true}, redoubt.ErrState, "re-enable writes to group shop: this daemon does not run on a protected host"},
		{"UnprotectGroup", &adminv1.UnprotectGroupRequest{Group: "shop", DeletePoints: true}, redoubt.ErrDenied, "delete the recovery points of group shop: a protected host"},
		{"Verify", &adminv1.VerifyRequest{Group: "shop"}, redoubt.ErrNotFound, "verify group shop: this host does not protect the group"},
		{"Verify", &adminv1.VerifyRequest{Group: "shop", At: "latest"}, redoubt.ErrState, "verify a recovery point of shop: this daemon is not a node of the secondary site"},
		{"GetLossReceipt", &adminv1.GetLossReceiptRequest{Group: "shop"}, redoubt.ErrState, "get the loss receipt of shop: this host does not protect the group"},
		{"ReplaceNode", &adminv1.ReplaceNodeRequest{Old: "t1", With: "t2"}, redoubt.ErrState, "replace node t1: this daemon is not a node of the secondary site"},
	} {
		if _, err := r.elsewhere(t.Context(), c.method, c.request); !errors.Is(err, c.is) || !strings.HasPrefix(err.Error(), c.says) {
			t.Errorf("%s: %v, want %s", c.method, err, c.says)
		}
	}
}

// hostOfAll is a host that protects every group.
type hostOfAll struct{ Source }

func (hostOfAll) Group(redoubt.GroupID) (*source.Group, error) { return &source.Group{}, nil }

func TestHostsTakeRemoteChangesOnlyThroughNodes(t *testing.T) {
	r := &router{source: hostOfAll{}, relay: true, peers: &peers{self: "s1"}}
	callers := []admin.Peer{{Local: true}, {Role: pki.RoleTarget, Name: "t1"}, {Role: pki.RoleOperator, Name: "alice"}}
	for _, c := range []struct {
		request  proto.Message
		admitted int // how many of the callers
		hint     string
	}{
		{&adminv1.DropBranchRequest{}, 2, "or send it to a node"},
		{&adminv1.RestoreFilesRequest{}, 2, "or send it to a node"},
		{&adminv1.ReleaseMachineRequest{}, 2, "with --host s1"},
		{&adminv1.ChangeGroupRequest{Host: "s1"}, 2, "with --host s1"},
		{&adminv1.ChangeGroupRequest{}, 1, "with --host s1"},
		{&adminv1.DeleteGroupRequest{}, 1, "with --host s1"},
		{&adminv1.RemoveDiskRequest{}, 1, "with --host s1"},
		{&adminv1.GrowDiskRequest{}, 1, "with --host s1"},
		{&adminv1.ShareDiskRequest{}, 1, "on s1 as root"},
		{&adminv1.SetMachineRequest{}, 1, "on s1 as root"},
		{&adminv1.DropSpoolRequest{Host: "s2"}, 1, "on s1 as root"},
		{&adminv1.CancelFailoverRequest{Force: true}, 3, ""},
		{&adminv1.ResumeGroupRequest{Clients: true}, 3, ""},
		{&adminv1.ListBranchesRequest{}, 3, ""},
	} {
		method := calls.MethodOf(c.request)
		for i, p := range callers {
			err := r.accept(admin.WithPeer(t.Context(), p), calls.Named(method).For(c.request), c.request)
			refused := errors.Is(err, redoubt.ErrDenied) && strings.Contains(redoubt.Hint(err), c.hint)
			if i < c.admitted && err != nil || i >= c.admitted && !refused {
				t.Errorf("%s %v as %s: %v (%s)", method, c.request, p, err, redoubt.Hint(err))
			}
		}
	}
}

// The daemon's server asks the router before a handler, for streams too.
func TestRefusalsReachTheClient(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	s := New(Node{Name: "n", Logger: log}, nil, nil)
	socket := filepath.Join(t.TempDir(), "admin.sock")
	l, err := admin.ListenUnix(socket)
	if err != nil {
		t.Fatal(err)
	}
	srv := admin.NewServer(admin.ServerOptions{Service: s, Logger: log, Interceptors: []connect.Interceptor{s.Router()}})
	ended := make(chan error)
	go func() { ended <- srv.Serve(l) }()
	defer func() {
		if err := errors.Join(srv.Shutdown(context.Background()), <-ended); err != nil {
			t.Error(err)
		}
	}()
	c, err := admin.Dial("unix:"+socket, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	refused := func(method string, err error) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), method+" shop: this daemon is not a node of the secondary site") {
			t.Errorf("%v", err)
		}
	}
	_, err = c.ListPoints(t.Context(), &adminv1.ListPointsRequest{Group: "shop"})
	refused("list the recovery points of", err)
	st, err := c.ReadPoint(t.Context(), &adminv1.ReadPointRequest{Group: "shop"})
	if err != nil {
		t.Fatal(err)
	}
	defer st.Close()
	if st.Receive() {
		t.Error("a node without recovery points streams one")
	}
	refused("read a recovery point of", st.Err())
	if out, err := c.GetStatus(t.Context(), &adminv1.GetStatusRequest{}); err != nil || out.GetNode().GetName() != "n" {
		t.Errorf("%v, %v", out, err)
	}
}
