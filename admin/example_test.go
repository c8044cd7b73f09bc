package admin_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// This example serves one call on a unix socket, and calls it as the redoubt command does.
// To call a running daemon instead, dial "unix:/run/redoubt/admin.sock" as root.
func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "admin")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	socket := filepath.Join(dir, "admin.sock")

	// The server identifies each caller and checks its rights before the service sees the call.
	listener, err := admin.ListenUnix(socket)
	check(err)
	server := admin.NewServer(admin.ServerOptions{Service: statusService{}, Logger: slog.New(slog.DiscardHandler)})
	go func() { check(server.Serve(listener)) }()
	defer func() { check(server.Shutdown(ctx)) }()

	// The client has a method for each call in admin/v1/admin.proto. Only TLS needs credentials.
	client, err := admin.Dial("unix:"+socket, nil)
	check(err)
	defer client.Close()
	status, err := client.GetStatus(ctx, &adminv1.GetStatusRequest{Group: "shop"})
	check(err)
	for _, group := range status.GetGroups() {
		fmt.Println(group.GetId(), "is", group.GetState())
	}

	// An error keeps its sentinel and its hint on the way to the client.
	_, err = client.GetStatus(ctx, &adminv1.GetStatusRequest{Group: "mail"})
	fmt.Println("not found:", errors.Is(err, redoubt.ErrNotFound))
	if e, ok := errors.AsType[*redoubt.Error](err); ok {
		fmt.Println("hint:", e.Hint)
	}

	// Output:
	// shop is Protected
	// not found: true
	// hint: list the groups with redoubt status
}

// statusService answers GetStatus, and Elsewhere refuses all other calls.
// The daemon's service is in internal/daemon/service.
type statusService struct{ admin.Elsewhere }

func (statusService) GetStatus(_ context.Context, r *adminv1.GetStatusRequest) (*adminv1.GetStatusResponse, error) {
	if name := r.GetGroup(); name != "" && name != "shop" {
		return nil, &redoubt.Error{Op: "show group", Object: name, Err: redoubt.ErrNotFound, Hint: "list the groups with redoubt status"}
	}
	return &adminv1.GetStatusResponse{Groups: []*adminv1.Group{{Id: "shop", State: "Protected"}}}, nil
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
