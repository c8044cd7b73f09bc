package service

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/site/health/reporting"
)

// What nodes ask each other about the event log.
const (
	methodHealth      = "events.health"
	methodVerifyLog   = "events.verify"
	methodResetAnchor = "events.reset"
)

// ServeEvents sets up a node's part in the event log. It is called once, before the first request.
// The returned function does the background work until its context is done.
func (s *Service) ServeEvents(server *rpc.Server, nodes *rpc.Pool) (run func(context.Context)) {
	l := s.eventLog
	l.pool = nodes
	l.witness = &events.Witness{Cluster: l.target.Node, FS: vfs.OS, Path: filepath.Join(l.node.Config.DataDir, "events.anchor"), Recorder: l.node.Events}
	serveNodes(server, l, methodHealth, func(context.Context, struct{}) (reporting.Summary, error) {
		return s.reported.Summary(), nil
	})
	rpc.HandleJSON(server, reporting.Method, s.receiveReport)
	rpc.HandleJSON(server, methodReportBookmarks, s.receiveBookmarks)
	serveNodes(server, l, methodVerifyLog, l.verifyHere)
	serveNodes(server, l, methodResetAnchor, func(ctx context.Context, _ struct{}) (bool, error) {
		if err := l.target.Node.Barrier(ctx); err != nil {
			return false, err
		}
		return true, l.witness.Reset()
	})
	return func(ctx context.Context) {
		var running sync.WaitGroup
		running.Go(func() { l.witness.Run(ctx) })
		running.Go(func() { events.Forward(ctx, l.target.Node, l.target.Node.IsLeader) })
		running.Go(func() { s.plans.watchScripts(ctx) })
		rounds := make(chan reporting.Report)
		running.Go(func() { s.exchangeHealth(ctx, rounds) })
		s.monitor(ctx, rounds)
		running.Wait()
	}
}

// serveNodes registers a method that only members of the cluster may call.
func serveNodes[Q, A any](server *rpc.Server, l *eventLog, method string, answer func(context.Context, Q) (A, error)) {
	rpc.HandleJSON(server, method, func(ctx context.Context, peer pki.Identity, q Q) (none A, _ error) {
		if peer.Role != pki.RoleTarget {
			return none, redoubt.ErrDenied
		}
		if err := l.target.Node.Belongs(ctx, peer.Name); err != nil {
			return none, err
		}
		return answer(ctx, q)
	})
}

// askOthers calls all other nodes at once. It returns their answers, and a message for each that gave none.
func askOthers[A any](ctx context.Context, l *eventLog, method string, question any) (answers map[string]A, missing []string) {
	answers = map[string]A{}
	var mu sync.Mutex
	var calls sync.WaitGroup
	for _, n := range l.target.Node.Catalog().Nodes() {
		if string(n.ID) == l.node.Name {
			continue
		}
		calls.Go(func() {
			var a A
			body, err := json.Marshal(question)
			if !l.target.Node.Alive(n.ID) {
				err = redoubt.ErrUnavailable
			}
			if err == nil {
				body, err = l.pool.Call(ctx, netmux.At(n.ID, n.Addr), method, body)
			}
			if err == nil {
				err = json.Unmarshal(body, &a)
			}
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				missing = append(missing, fmt.Sprintf("node %s did not take part: %v", n.ID, err))
			} else {
				answers[string(n.ID)] = a
			}
		})
	}
	calls.Wait()
	slices.Sort(missing)
	return answers, missing
}

func (s *eventLog) verifyHere(ctx context.Context, anchors []events.Anchor) (events.Report, error) {
	if _, err := s.catchUp(ctx); err != nil {
		return events.Report{}, err
	}
	return s.witness.Verify(anchors), nil
}

// VerifyEvents has every node check its copy of the log.
func (s *eventLog) VerifyEvents(ctx context.Context, r *adminv1.VerifyEventsRequest) (*adminv1.VerifyEventsResponse, error) {
	if len(r.GetAnchors()) > 100 {
		return nil, &redoubt.Error{Op: "verify events", Err: fmt.Errorf("there are more than 100 anchors: %w", redoubt.ErrInvalid), Hint: "the newest anchor vouches for all events before it"}
	}
	var anchors []events.Anchor
	for _, text := range r.GetAnchors() {
		a, err := events.ParseAnchor(text)
		if err != nil {
			return nil, err
		}
		anchors = append(anchors, a)
	}
	s.verifying.Lock()
	defer s.verifying.Unlock()
	own, err := s.verifyHere(ctx, anchors)
	if err != nil {
		return nil, err
	}
	// The others must also have this node's newest event, or their copies differ from it.
	reports, missing := askOthers[events.Report](ctx, s, methodVerifyLog, append(anchors, own.Last))
	reports[s.node.Name] = own
	out := &adminv1.VerifyEventsResponse{FirstSeq: own.First, LastSeq: own.Last.Seq, Anchor: own.Last.String(), Notes: missing, Nodes: slices.Sorted(maps.Keys(reports))}
	for _, node := range out.Nodes {
		out.Problems, out.Notes = append(out.Problems, reports[node].Problems...), append(out.Notes, reports[node].Notes...)
	}
	out.Problems, out.Notes = slices.Compact(slices.Sorted(slices.Values(out.Problems))), slices.Compact(slices.Sorted(slices.Values(out.Notes)))
	return out, nil
}

// AcceptEvents records the log's problems as accepted, and has the nodes trust the log as it is.
func (s *eventLog) AcceptEvents(ctx context.Context, r *adminv1.AcceptEventsRequest) (*adminv1.AcceptEventsResponse, error) {
	if strings.TrimSpace(r.GetReason()) == "" {
		return nil, &redoubt.Error{Op: "accept the event log", Err: fmt.Errorf("the reason is missing: %w", redoubt.ErrInvalid), Hint: "say why events are missing, for example that the site was restored"}
	}
	found, err := s.VerifyEvents(ctx, &adminv1.VerifyEventsRequest{})
	if err != nil || len(found.Problems) == 0 {
		return &adminv1.AcceptEventsResponse{}, err
	}
	e := events.Acceptance(caller(ctx), r.GetReason(), found.Problems)
	e.Node = s.node.Name
	if err := s.target.Node.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) { return events.Append(c, []events.Event{e}) }); err != nil {
		return nil, err
	}
	_, missing := askOthers[bool](ctx, s, methodResetAnchor, struct{}{})
	return &adminv1.AcceptEventsResponse{Accepted: found.Problems, Notes: missing}, s.witness.Reset()
}

// ForwardEvents sets the syslog destination.
func (s *eventLog) ForwardEvents(ctx context.Context, r *adminv1.ForwardEventsRequest) (*adminv1.ForwardEventsResponse, error) {
	for _, peer := range s.node.Screen.Older() { // As the leader, a node of 0.6.0 would send nothing, and erase the CA.
		if peer.Role == pki.RoleTarget && strings.HasPrefix(r.GetTo(), "tls://") {
			return nil, &redoubt.Error{Op: "forward events", Err: fmt.Errorf("%s is too old for TLS destinations: %w", peer, redoubt.ErrState), Hint: "upgrade all nodes first"}
		}
	}
	out := &adminv1.ForwardEventsResponse{To: r.GetTo()}
	if events.Unencrypted(r.GetTo()) {
		out.Warnings = append(out.Warnings, "events cross the network unencrypted; if the server supports TLS, use tls://HOST instead")
	}
	return out, events.SetForwarding(ctx, s.target.Node, r.GetTo(), r.GetCa(), r.GetFromStart())
}

// GetEventForwarding returns the syslog destination and how far behind it is.
func (s *eventLog) GetEventForwarding(ctx context.Context, _ *adminv1.GetEventForwardingRequest) (*adminv1.GetEventForwardingResponse, error) {
	if _, err := s.catchUp(ctx); err != nil {
		return nil, err
	}
	f, err := events.GetForwarding(s.target.Node.Catalog())
	out := &adminv1.GetEventForwardingResponse{To: f.To, Error: f.Error}
	if last := events.Head(s.target.Node.Catalog()).Seq; f.To != events.Off && last > f.Sent {
		out.Waiting = last - f.Sent
	}
	return out, err
}
