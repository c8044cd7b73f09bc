package runner

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
)

func TestQEMUIsHeldUntilTheDisksHaveMoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const id = "ABCDEFGHIJKLMNOP"
		// A node echoes the request in place of an NBD greeting, unless its name says otherwise.
		dial := func(_ context.Context, node string) (net.Conn, error) {
			near, far := net.Pipe()
			go func() {
				defer far.Close()
				switch node {
				case "refusing":
					_, _ = far.Read(make([]byte, 100))
				case "frozen":
					_, _ = io.Copy(io.Discard, far)
				default:
					_, _ = io.Copy(far, far)
				}
			}()
			return near, nil
		}
		r := Open(Options{Dir: t.TempDir(), Dial: dial, Logger: slog.New(slog.DiscardHandler), Now: time.Now})
		m := r.hold(record{Order: Order{ID: id, Node: "older"}})
		connect := func() net.Conn {
			qemu, socket := net.Pipe()
			go m.forward(t.Context(), socket)
			synctest.Wait()
			return qemu
		}
		move := func(node string, epoch redoubt.Epoch) {
			m.router.follow(Order{Node: node, Epoch: epoch})
			synctest.Wait()
		}
		expect := func(qemu net.Conn, want string, closed bool) {
			t.Helper()
			_ = qemu.SetReadDeadline(time.Now().Add(time.Millisecond))
			if got, err := io.ReadAll(qemu); string(got) != want || (err == nil) != closed {
				t.Fatalf("QEMU has read %q, %v; want %q, closed: %t", got, err, want, closed)
			}
		}

		qemu := connect()
		move("older", 2) // The node is upgraded.
		expect(qemu, "N"+id, false)
		move("refusing", 3)
		expect(qemu, "", true)

		qemu = connect()
		move("frozen", 4)
		expect(qemu, "", false)
		move("new", 5)
		expect(qemu, "E"+id+"\x05\x00\x00\x00\x00\x00\x00\x00", false)

		if _, err := r.runOrder(t.Context(), Order{ID: id, Node: "frozen", Epoch: 4}); !errors.Is(err, redoubt.ErrFenced) {
			t.Errorf("a late order: %v", err)
		}
		move("new", 5)
		expect(qemu, "", false)

		move("refusing", 6)
		qemu = connect()
		time.Sleep(holdTime + redialPause)
		expect(qemu, "", true)
	})
}
