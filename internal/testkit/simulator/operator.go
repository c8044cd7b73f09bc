package simulator

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

// Command runs the redoubt command with these arguments. It connects to daemons with dial, and
// returns the exit code. If yes is set, it adds --yes to a command that has this flag.
type Command func(ctx context.Context, dial func(context.Context, string) (net.Conn, error), args []string, yes bool, output *bytes.Buffer) int

// consent says whether the operator passes --yes.
type consent bool

const (
	acceptsLoss    consent = true
	acceptsNothing consent = false
)

const (
	// commandTimeout is when the operator presses Ctrl-C.
	commandTimeout = 15 * time.Second
	// queryTimeout is short, because idle simulated time is what a run spends most of its CPU on.
	queryTimeout = 500 * time.Millisecond
	writeTimeout = 3 * time.Second
)

// redoubt runs a command on a host with --yes, and reports whether it succeeded and what it printed. A
// waiting "interrupt" step strikes while it runs.
func (s *site) redoubt(h *host, args ...string) (ok bool, output string) {
	return s.redoubtWith(h, acceptsLoss, args)
}

func (s *site) redoubtWith(h *host, yes consent, args []string) (ok bool, output string) {
	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	defer cancel()
	var out bytes.Buffer
	var code int
	var due <-chan struct{}
	mishap := s.interruption
	if s.interruption = nil; mishap != nil {
		due = s.net.After(number(mishap[0]))
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		code = s.command(ctx, s.net.Attach(h.name).Dial, append([]string{"--socket", h.path("run", "admin.sock")}, args...), bool(yes), &out)
	}()
	select {
	case <-due:
		s.logf("interrupted by: %s", strings.Join(mishap[1:], " "))
		s.do(mishap[1:])
	case <-done:
	}
	select {
	case <-done:
	case <-time.After(stopTimeout):
		fail("hang", "redoubt %s ignores Ctrl-C", strings.Join(args, " "))
	}
	s.logf("%s$ redoubt %s\n%s(exit code %d)", h.name, strings.Join(args, " "), &out, code)
	return code == 0, out.String()
}

// redoubtLater starts a command after a delay, and ignores its result.
func (s *site) redoubtLater(delay time.Duration, h *host, args []string) {
	time.AfterFunc(delay, func() {
		s.command(context.Background(), s.net.Attach(h.name).Dial, append([]string{"--socket", h.path("run", "admin.sock")}, args...), true, &bytes.Buffer{})
	})
}

// client returns the client of the host's admin socket. Closing it only ends its connections; it is
// used again because making one for each call would take a tenth of a run's CPU time.
func (s *site) client(h *host) *admin.Client {
	if h.client == nil {
		c, err := admin.Dial("unix:"+h.path("run", "admin.sock"), nil)
		must(err)
		c.UseDialer(s.net.Attach(h.name).Dial)
		h.client = c
	}
	return h.client
}

// ask makes one call to a host.
func ask[Req, Resp any](s *site, h *host, call func(*admin.Client, context.Context, Req) (Resp, error), req Req) (Resp, error) {
	return askWithin(queryTimeout, s, h, call, req)
}

func askWithin[Req, Resp any](limit time.Duration, s *site, h *host, call func(*admin.Client, context.Context, Req) (Resp, error), req Req) (Resp, error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	c := s.client(h)
	defer c.Close()
	return call(c, ctx, req)
}

// refresh asks a host for the status of the group, and leaves it in h.group.
func (s *site) refresh(h *host) *adminv1.Group {
	if h.group = nil; !h.running() {
		return nil
	}
	st, _ := ask(s, h, (*admin.Client).GetStatus, &adminv1.GetStatusRequest{}) // no answer is no group
	for _, g := range st.GetGroups() {
		if g.GetId() == group {
			g.Disks = slices.DeleteFunc(g.Disks, func(d *adminv1.Disk) bool { return d.GetName() == definitionDisk })
			s.dropExpectedAlarm(g)
			// The operator follows each hint on the computer that gives it.
			h.group, h.allNormal = g, normal(g)
			g.Health.Reasons = slices.DeleteFunc(g.Health.Reasons, func(r *adminv1.HealthReason) bool { return r.ReportedBy != "" })
			if p := g.GetPromotion(); p != nil && !slices.Contains(s.model.failovers, p.GetEpoch()) {
				s.model.failovers = append(s.model.failovers, p.GetEpoch())
			}
		}
	}
	return h.group
}

// members returns the nodes of the cluster as one of them knows them, or nil.
func (s *site) members(node *host) []*adminv1.ClusterNode {
	st, _ := ask(s, node, (*admin.Client).GetStatus, &adminv1.GetStatusRequest{}) // no answer is no node
	return st.GetCluster()
}

// writable reports whether a status says that its host serves the disks as production.
func writable(g *adminv1.Group) bool {
	return len(g.GetDisks()) > 0 && (g.Disks[0].GetSocket() != "" || g.GetRole() == states.RoleSource) && !g.Disks[0].GetReadOnly() && g.GetHead() != nil
}

// withDisk connects to a disk over NBD and calls use. It hangs up on a request that waits too long.
func (s *site) withDisk(h *host, d *adminv1.Disk, use func(*oracle.Client) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), writeTimeout)
	defer cancel()
	if c := s.clientOn(h, d.GetName()); c != nil && c.conn.Size() == d.GetSize() { // A disk has one writer.
		return c.request(ctx, use)
	}
	return s.withDiskUntil(ctx, h, d, use)
}

// withDiskUntil is like withDisk, but hangs up when ctx is done. Any goroutine may call it.
func (s *site) withDiskUntil(ctx context.Context, h *host, d *adminv1.Disk, use func(*oracle.Client) error) error {
	port := s.net.Attach(h.name)
	defer context.AfterFunc(ctx, port.Close)()
	conn, err := port.Dial(ctx, d.GetSocket())
	if err != nil {
		return err
	}
	c, err := oracle.Open(ctx, conn, strings.TrimSuffix(d.GetExport(), "@"))
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }() // each request has had its answer
	return use(c)
}

// readServed reads the disks that a host serves.
func (s *site) readServed(h *host, disks []*adminv1.Disk) (content, error) {
	c := content{}
	buf := make([]byte, mib)
	for _, d := range disks {
		if s.hasVM(h) {
			c[d.GetName()] = stampsOf(s.vm.Content(d.GetName()))
			continue
		}
		c[d.GetName()] = disk{}
		err := s.withDisk(h, d, func(client *oracle.Client) error {
			for off := uint64(0); off < client.Size(); off += mib {
				part := buf[:min(mib, client.Size()-off)]
				if _, err := client.ReadAt(part, int64(off)); err != nil {
					return err
				}
				c[d.GetName()].add(off, part)
			}
			return nil
		})
		if err != nil {
			return nil, fmt.Errorf("read %s at %s: %w", d.GetName(), h.name, err)
		}
	}
	return c, nil
}

// diskReader collects a disk of a recovery point.
type diskReader struct{ data []byte }

// Begin implements admin.PointSink.
func (r *diskReader) Begin(h *adminv1.PointHeader) error {
	r.data = make([]byte, h.GetSize())
	return nil
}

// Data implements admin.PointSink.
func (r *diskReader) Data(off uint64, b []byte) error {
	copy(r.data[off:], b)
	return nil
}

// readPoint reads the disks of a point, written as for --at, or of a branch if that is not empty.
func (s *site) readPoint(node *host, at, branch string) (content, error) {
	ctx, cancel := context.WithTimeout(context.Background(), writeTimeout)
	defer cancel()
	client := s.client(node)
	defer client.Close()
	req := &adminv1.ReadPointRequest{Group: group, Branch: branch}
	if branch == "" {
		var err error
		req.Point, err = admin.ParsePoint(at)
		must(err)
	}
	c := content{}
	var missing error
	for _, name := range s.disks {
		var r diskReader
		req.Disk = name
		switch err := client.ReadDisk(ctx, req, 0, &r); {
		case err == nil:
			c[name] = disk{}
			c[name].add(0, r.data)
		case errors.Is(err, redoubt.ErrNotFound): // the point is from before this disk, or after it
			missing = err
		default:
			return nil, err
		}
	}
	if len(c) == 0 {
		return nil, missing
	}
	return c, nil
}

func position(p *adminv1.Position) string { return fmt.Sprintf("%d:%d", p.GetEpoch(), p.GetLsn()) }
