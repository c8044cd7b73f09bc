package dbquery

import (
	"context"
	"encoding/gob"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/internal/base/socketpair"
)

const (
	helperSocket = "/run/redoubt-query.sock"
	maskedUnit   = "/etc/systemd/system/redoubt-query.socket"
	nobody       = 65534
	maxReplies   = 64 << 10
	// exitTimeout is how long the daemon waits for a helper to delete its copy.
	exitTimeout = time.Minute
)

// turn lets one helper run at a time. All have the same user, so one could read another's copy.
var turn = make(chan struct{}, 1)

// helper is the daemon's connection to a helper.
type helper struct {
	ctx     context.Context
	conn    *net.UnixConn
	child   *exec.Cmd // nil if systemd started the helper
	out     *gob.Encoder
	in      *json.Decoder
	release func() bool
}

func startHelper(ctx context.Context) (*helper, error) {
	select {
	case turn <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	h := &helper{ctx: ctx}
	conn, dialErr := new(net.Dialer).DialContext(ctx, "unix", helperSocket)
	if dialErr != nil {
		if target, _ := os.Readlink(maskedUnit); target == os.DevNull {
			<-turn
			return nil, failed("run `systemctl unmask redoubt-query.socket`, and start that unit", "queries are turned off on this node")
		}
		var err error
		if conn, err = h.spawn(); err != nil {
			<-turn
			return nil, failed("run `systemctl start redoubt-query.socket` on this node",
				"%s is not available (%v), and the daemon cannot start an unprivileged helper itself (%v)", helperSocket, dialErr, err)
		}
	}
	h.conn = conn.(*net.UnixConn)
	h.out, h.in = gob.NewEncoder(conn), json.NewDecoder(io.LimitReader(conn, maxReplies))
	h.release = context.AfterFunc(ctx, h.hangUp)
	return h, nil
}

// spawn starts a helper without systemd, as nobody and in namespaces of its own.
func (h *helper) spawn() (net.Conn, error) {
	conn, theirs, err := socketpair.ForChild()
	if err != nil {
		return nil, err
	}
	defer theirs.Close()
	h.child = &exec.Cmd{Path: "/proc/self/exe", Args: []string{"redoubtd", HelperArgument}, Dir: "/", Env: []string{"PATH=" + searchPath}, Stdin: theirs,
		SysProcAttr: &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}, Setsid: true,
			Cloneflags: unix.CLONE_NEWNET | unix.CLONE_NEWPID | unix.CLONE_NEWIPC}}
	if err := h.child.Start(); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

// send sends a message that has no reply unless the helper gives up.
func (h *helper) send(message any) error {
	if err := h.out.Encode(message); err != nil {
		h.hangUp()
		if _, cause := h.receive(); cause != nil {
			return cause
		}
		return err
	}
	return nil
}

func (h *helper) ask(message any) (Result, error) {
	if err := h.send(message); err != nil {
		return Result{}, err
	}
	return h.receive()
}

func (h *helper) receive() (Result, error) {
	var r reply
	switch err := h.in.Decode(&r); {
	case h.ctx.Err() != nil:
		return Result{}, h.ctx.Err()
	case err != nil:
		return Result{}, failed("run `journalctl -u 'redoubt-query@*'` on this node", "the helper that runs the query has stopped: %v", err)
	case r.Error != "":
		return Result{}, failed(shorten(r.Hint), "%s", shorten(r.Error))
	}
	return Result{r.Outcome, shorten(r.Text)}, nil
}

// shorten makes one printable line of a limited length.
func shorten(text string) string {
	text = strings.Join(strings.FieldsFunc(text, func(r rune) bool { return r <= ' ' || r >= 0x7f && r < 0xa0 }), " ")
	if len(text) > maxText {
		text = text[:maxText] + "..."
	}
	return strings.ToValidUTF8(text, "?")
}

// hangUp makes the helper exit, and limits how long the daemon waits for that.
func (h *helper) hangUp() {
	_ = h.conn.CloseWrite() // Both fail only if the connection is closed already.
	_ = h.conn.SetDeadline(time.Now().Add(exitTimeout))
}

func (h *helper) close() {
	h.release()
	h.hangUp()
	_, err := io.Copy(io.Discard, h.conn) // This returns when the helper has exited.
	if h.child != nil {
		_ = h.child.Process.Kill() // This ends its whole namespace, unless it has exited.
		_ = h.child.Wait()
	} else if errors.Is(err, os.ErrDeadlineExceeded) { // No other helper may start before systemd has ended this one.
		go func() {
			_ = h.conn.SetDeadline(time.Time{})
			_, _ = io.Copy(io.Discard, h.conn)
			h.endTurn()
		}()
		return
	}
	h.endTurn()
}

func (h *helper) endTurn() {
	_ = h.conn.Close() // The helper is gone.
	<-turn
}
