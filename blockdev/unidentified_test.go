package blockdev

import (
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pojntfx/go-nbd/pkg/protocol"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

func TestUnidentifiedClientsAreRefusedOnlyIfAnOldOneCanReturn(t *testing.T) {
	for _, c := range []struct {
		name, export string
		goodbye      bool
		refused      bool
	}{
		{"cut off", "d1", false, true},
		{"said goodbye", "d1", true, false},
		{"named its generation", "d1@one", false, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			sv := serve(t, ServerOptions{Unidentified: filepath.Join(t.TempDir(), "unidentified")}, newRig(t, GroupOptions{}, nil, 1<<20))
			sv.turn("one")
			l, err := net.Listen("tcp", "127.0.0.1:0")
			noError(t, err)
			go func() { _ = sv.s.Serve(l) }() // It ends with the server.
			connect := func(export string) (*client, error) {
				nc, err := net.Dial("tcp", l.Addr().String())
				noError(t, err)
				t.Cleanup(func() { nc.Close() })
				_, err = negotiate(nc, export)
				return &client{t: t, nc: nc}, err
			}
			old, err := connect(c.export)
			noError(t, err)
			if c.goodbye {
				old.send(header(0, protocol.TRANSMISSION_TYPE_REQUEST_DISC, 0, 0, 0))
			}
			old.nc.Close()
			for sv.s.Conns() > 0 {
				time.Sleep(time.Millisecond)
			}
			sv.turn("two")
			if _, err := connect("d1"); (err != nil) != c.refused || (sv.s.Refusing(FromTCP)["d1"] == "d1@two") != c.refused {
				t.Errorf("connecting: %v; refusing %v", err, sv.s.Refusing(FromTCP))
			}
		})
	}
}

func TestUnidentifiedClientsAfterARestart(t *testing.T) {
	path, log := filepath.Join(t.TempDir(), "unidentified"), slog.New(slog.DiscardHandler)
	expect := func(what string, from Origin, want error) {
		t.Helper()
		if _, err := openUnidentified(path, log).enter(Export{Name: "d1", Era: "two"}, from); !errors.Is(err, want) {
			t.Errorf("%s, from %s: got %v, want %v", what, from, err, want)
		}
	}
	_, err := openUnidentified(path, log).enter(Export{Name: "d1", Era: "one"}, FromContainer)
	noError(t, err)
	expect("in the same boot", FromContainer, redoubt.ErrFenced)
	expect("in the same boot", FromTCP, nil)

	noError(t, unidentifiedFormat.Write(vfs.OS, path, []cacheRecord{{Export: "d1", Origin: FromContainer, Era: "one", Boot: "earlier"}}))
	expect("after a reboot", FromContainer, nil)

	noError(t, os.WriteFile(path, []byte("damaged"), 0o600))
	expect("with a damaged file", FromTCP, redoubt.ErrFenced)

	noError(t, os.Remove(path))
	(&Server{unidentified: openUnidentified(path, log)}).ExpectOldClients()
	expect("on a replaced host", FromTCP, redoubt.ErrFenced)
}
