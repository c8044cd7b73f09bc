package agent

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-systemd/v22/activation"
	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/disk/lio"
	"github.com/redoubt-dr/redoubt/internal/restore/attachment"
)

// Argument makes redoubtd run Main.
const Argument = "share-agent"

// Main runs the agent until it is killed. It listens on the socket that systemd passes, or else on the
// path in arg, or on DefaultSocket. With the argument "remove-all", it removes all shares and returns.
func Main(arg string, log *slog.Logger) error {
	a := newAgent(log)
	if arg == "remove-all" {
		a.adopt()
		return a.removeAll()
	}
	l, err := listen(cmp.Or(arg, DefaultSocket))
	if err != nil {
		return err
	}
	a.adopt()
	for {
		conn, err := l.Accept()
		if err != nil {
			return err
		}
		go a.serve(conn)
	}
}

func listen(path string) (net.Listener, error) {
	if passed, err := activation.Listeners(); err != nil {
		return nil, err
	} else if len(passed) == 1 && passed[0] != nil {
		return passed[0], nil
	}
	return blockdev.ListenUnix(path)
}

type agent struct {
	log *slog.Logger

	mu      sync.Mutex
	changed *sync.Cond // a worker has reported or ended
	workers map[string]*worker
}

func newAgent(log *slog.Logger) *agent {
	a := &agent{log: log, workers: map[string]*worker{}}
	a.changed = sync.NewCond(&a.mu)
	return a
}

// adopt takes over the targets of an earlier agent, and removes those that it left incomplete.
// A target that targetcli has restored has no owner, and is removed too.
func (a *agent) adopt() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, target := range lio.List(TargetPrefix) {
		disk, open := target.Disk()
		owner, _, _ := strings.Cut(disk.Note, " ")
		a.start(target, owner, disk).order.remove = !open || owner == ""
	}
}

func (a *agent) removeAll() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, w := range a.workers {
		w.order.remove = true
	}
	if a.await(maxWait, func() bool { return len(a.workers) == 0 }); len(a.workers) > 0 {
		return fmt.Errorf("%d iSCSI targets could not be removed", len(a.workers))
	}
	return nil
}

// await waits until done returns true, or for the given time. The caller holds a.mu.
func (a *agent) await(limit time.Duration, done func() bool) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	defer context.AfterFunc(ctx, func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.changed.Broadcast()
	})()
	for !done() && ctx.Err() == nil {
		a.changed.Wait()
	}
}

func (a *agent) serve(conn net.Conn) {
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(maxWait + answerTimeout)) // It fails only for a closed connection.
	var req request
	var resp response
	uid, err := peerUser(conn)
	if err == nil && json.NewDecoder(io.LimitReader(conn, maxMessage)).Decode(&req) != nil {
		err = errors.New("cannot decode the request") // The decoder's error may quote a secret.
	}
	if err == nil {
		resp.Shares, err = a.sync(uid, req)
	}
	if err != nil {
		resp.Error, resp.Hint = err.Error(), redoubt.Hint(err)
	}
	_ = json.NewEncoder(conn).Encode(resp) // A daemon that has given up will call again.
}

// peerUser returns the user at the other end of a Unix socket.
func peerUser(conn net.Conn) (uid uint32, err error) {
	sock, ok := conn.(*net.UnixConn)
	if !ok {
		return 0, errors.New("not a Unix socket")
	}
	raw, err := sock.SyscallConn()
	if err != nil {
		return 0, err
	}
	var peer *unix.Ucred
	controlErr := raw.Control(func(fd uintptr) { peer, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) })
	if err := cmp.Or(controlErr, err); err != nil {
		return 0, err
	}
	return peer.Uid, nil
}

func (r request) valid() error {
	if r.Version != version {
		return &redoubt.Error{Op: "check the request", Err: fmt.Errorf("the daemon uses version %d of the protocol, and the agent version %d", r.Version, version),
			Hint: "run `systemctl restart redoubt-share` and `systemctl reload redoubtd`; initiators stay connected"}
	}
	if len(r.Shares) > maxShares {
		return fmt.Errorf("more than %d shares", maxShares)
	}
	seen := map[string]bool{}
	for _, s := range r.Shares {
		if seen[s.Target] {
			return fmt.Errorf("target %.250q is listed twice", s.Target)
		}
		seen[s.Target] = true
	}
	return nil
}

// sync passes a daemon's list to the workers. A share that is refused keeps its earlier settings.
func (a *agent) sync(uid uint32, req request) (list []Status, err error) {
	if err := req.valid(); err != nil {
		return nil, err
	}
	if req.Check {
		return nil, cmp.Or(lio.Check(), attachment.RequireNBD(context.Background()))
	}
	owner := digest(uid, req.Owner)
	a.mu.Lock()
	defer a.mu.Unlock()
	listed, refused := map[string]bool{}, map[string]error{}
	for _, s := range req.Shares {
		listed[s.Target] = true
		if err := a.accept(uid, owner, s); err != nil {
			refused[s.Target] = err
		}
	}
	for name, w := range a.workers {
		if w.owner == owner && !listed[name] {
			w.order.remove = true
			w.bell.Ring()
		}
	}
	a.await(min(req.Wait, maxWait), func() bool {
		for _, w := range a.workers {
			if w.owner == owner && w.busy() {
				return false
			}
		}
		return true
	})
	for name, w := range a.workers {
		if w.owner == owner {
			list = append(list, w.status(refused[name]))
			delete(refused, name)
		}
	}
	for name, err := range refused {
		list = append(list, Status{Target: name, State: Failed, Error: err.Error(), Hint: redoubt.Hint(err)})
	}
	slices.SortFunc(list, func(a, b Status) int { return cmp.Compare(a.Target, b.Target) })
	return list, nil
}

// accept checks a share, and passes it to its worker. The caller holds a.mu.
func (a *agent) accept(uid uint32, owner string, s Share) error {
	if err := s.Valid(); err != nil {
		return err
	}
	w := a.workers[s.Target]
	switch {
	case uid != 0 && s.Portal.Port() < 1024:
		return invalid("portal", s.Portal.String(), "a daemon that is not root needs a port of 1024 or higher")
	case w == nil && len(a.workers) >= maxShares:
		return fmt.Errorf("this computer already has %d shares", maxShares)
	case w == nil:
		w = a.start(lio.Target(s.Target), owner, lio.Disk{})
	case w.owner != owner:
		return &redoubt.Error{Op: "create target", Object: s.Target, Err: fmt.Errorf("it belongs to another daemon on this computer: %w", redoubt.ErrExists)}
	}
	w.order = order{share: &s, uid: uid, number: w.order.number + 1}
	w.bell.Ring()
	return nil
}

// digest returns a word that identifies the values.
func digest(values ...any) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%#v", values))
	return fmt.Sprintf("%x", sum[:16])
}
