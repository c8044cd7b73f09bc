package services

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/hold"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// Paths in the container of TestUnderSystemd.
const (
	containerMarker = "/redoubt-test-container"
	controlSocket   = "/run/redoubt/control.sock"
	siteAnswer      = "/site.json"
	lastPoint       = "/last-point"
	dataDir         = "/var/lib/redoubt"
	runDir          = "/run/a 100% $odd name"
)

// In the container, the test binary takes the place of redoubtd.
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) != "redoubtd" || !exists(containerMarker) {
		m.Run()
	} else if err := runInContainer(context.Background(), os.Args[1:]); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
}

func runInContainer(ctx context.Context, args []string) error {
	cfg := &config.Config{DataDir: dataDir, RunDir: runDir}
	switch {
	case args[0] == "install":
		return Install(ctx, cfg)
	case args[0] == "uninstall":
		return Uninstall(ctx, cfg)
	case args[0] == "--"+hold.Flag:
		return hold.Main(args[1])
	case args[0] == "--"+StepFlag && args[1] == "prepare":
		if _, stopped := AwaitApplications(ctx); stopped {
			return exec.Command("sh", "-c", "cat /order /hangup >"+lastPoint).Run()
		}
	case len(args) == 4 && args[2] == "--"+BootFlag:
		return BootCheck{args[3], computer("old"), connectToFile, os.Stdout}.Run(ctx)
	case args[0] == "--config":
		return serveControl()
	}
	return nil
}

// connectToFile returns a site that answers once the container's network has its address.
func connectToFile() (rpc.CallFunc, error) {
	text, err := os.ReadFile(siteAnswer)
	return func(_ context.Context, _ string, _, answer any) error {
		l, err := net.Listen("tcp", "192.0.2.1:0")
		if err != nil {
			return err
		}
		l.Close()
		return json.Unmarshal(text, answer)
	}, err
}

// serveControl calls functions within the daemon's sandbox, and answers with their errors.
func serveControl() error {
	holder := hold.New(server.MemoryDir(runDir))
	actions := map[string]func(context.Context) error{"/stop": Stop, "/start": Start, "/poweroff": PowerOff, "/hold": func(ctx context.Context) error {
		release, err := holder.Hold(ctx, hold.Pause, nil, time.Minute) // no disks, because they are the host's
		if err != nil {
			return err
		}
		return release()
	}}
	os.Remove(controlSocket)
	l, err := net.Listen("unix", controlSocket)
	if err != nil {
		return err
	}
	_, _ = daemon.SdNotify(true, daemon.SdNotifyReady)
	return http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := actions[r.URL.Path](r.Context()); err != nil {
			_, _ = io.WriteString(w, err.Error())
		}
	}))
}
