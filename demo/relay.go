package demo

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
)

// relaySteps are the tour of a site whose writes go through a relay.
func (t *tour) relaySteps() []stage {
	return []stage{
		{"set up two sites: certificates, one host and three nodes", t.buildSites},
		{"start a relay at the primary site", t.buildRelay},
		{"create two disks: a file system with real files, and a raw disk", t.makeDisks},
		{"protect the disks: the first copy runs through the relay while the demo writes to both disks", t.protect},
		{"show the replication path from the host through the relay to a node", t.showWay},
		{"kill -9 the relay: the host replicates directly to the secondary site", t.killRelay},
		{"restart the relay, and check that the host replicates through it again", t.relayReturns},
		{"stop the secondary site, and check that the relay stores the host's writes", t.holdAtRelay},
		{"kill -9 the host's daemon: the relay delivers the writes, and a failover loses none", t.failoverFromRelay},
		{"open recovery points that were written while the relay or the secondary site was down", t.openRelayedPoints},
	}
}

// startRelay starts a relay that the source uses from its next start.
func startRelay(ctx context.Context, s *site.Site) (*site.Node, error) {
	n, err := s.NewRelay(ctx, "relay1", "room: 4GiB")
	if err != nil {
		return nil, err
	}
	return n, errors.Join(s.UseRelays(n), n.Start())
}

func (t *tour) buildRelay(ctx context.Context) (err error) {
	if t.via, err = startRelay(ctx, t.site); err != nil {
		return err
	}
	t.fact("source.targets", "relay/%s@%s, then the three nodes", t.via.Name, t.via.Addr)
	return t.untilRelay(ctx, "the relay", func(*adminv1.Relay) bool { return true })
}

func (t *tour) showWay(ctx context.Context) error {
	if err := t.draw(ctx, true, true); err != nil {
		return err
	}
	return t.untilRelay(ctx, "the relay's statistics", func(r *adminv1.Relay) bool {
		t.headline("sent between the sites", "the relay sent %s to the secondary site, after receiving %s from the host", size(r.SentBytes), size(r.OfferedBytes))
		return true
	})
}

func (t *tour) killRelay(ctx context.Context) error {
	began := time.Now()
	t.via.Kill()
	t.marks.early = t.model.Head(1)
	if err := t.committedBeyond(ctx, t.marks.early); err != nil {
		return err
	}
	t.headline("replication pause after killing the relay", "%.1f s", time.Since(began).Seconds())
	return t.draw(ctx, true)
}

func (t *tour) relayReturns(ctx context.Context) error {
	if err := t.via.Start(); err != nil {
		return err
	}
	return t.draw(ctx, true, true)
}

func (t *tour) holdAtRelay(ctx context.Context) error {
	for _, n := range t.site.Targets {
		n.Kill()
	}
	if err := t.write(ctx, 2*time.Second); err != nil {
		return err
	}
	t.marks.middle = t.model.Head(1)
	if err := errors.Join(t.write(ctx, 2*time.Second), t.draw(ctx, true, false), t.stopWriting()); err != nil {
		return err
	}
	t.unmount()
	return t.untilRelay(ctx, "all writes to reach the relay", func(r *adminv1.Relay) bool {
		i := slices.IndexFunc(r.Spools, func(s *adminv1.Spool) bool { return redoubt.LSN(s.HeldLsn) >= t.model.Head(1) })
		if i >= 0 {
			t.headline("held by the relay", "%d writes, %s", r.Spools[i].HeldLsn-r.Spools[i].CommittedLsn, size(r.Spools[i].Bytes))
		}
		return i >= 0
	})
}

func (t *tour) failoverFromRelay(ctx context.Context) error {
	t.site.Source.Kill()
	for _, n := range t.site.Targets {
		if err := n.Start(); err != nil {
			return err
		}
	}
	t.prod = t.site.Targets[0]
	_, err := t.site.Wait(ctx, t.prod, patience, "the relay's report", func(st *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if g == nil || len(st.Relays) == 0 {
			return errors.New("the relay has not reported its status yet")
		}
		return nil
	})
	if err != nil {
		return err
	}
	r := &adminv1.UnplannedFailoverResponse{}
	if err := t.site.Call(ctx, t.prod, r, "failover", "unplanned", group, "--wait-for-relay", "2m"); err != nil {
		return err
	}
	p := position(r.Promotion.GetPosition())
	if p.LSN != t.model.Head(1) {
		return fmt.Errorf("failed over to position %s, but the relay held writes up to position 1:%d", p, t.model.Head(1))
	}
	t.headline("failover --wait-for-relay", "failed over to position %s, the host's last write", p)
	return t.judge(ctx, r.Export.GetDisks(), p)
}

func (t *tour) openRelayedPoints(ctx context.Context) error {
	for _, lsn := range []redoubt.LSN{t.marks.early, t.marks.middle} {
		if err := t.openTest(ctx, t.prod, redoubt.Position{Epoch: 1, LSN: lsn}, false); err != nil {
			return err
		}
	}
	return nil
}

// untilRelay waits until ok accepts what the relay says of itself.
func (t *tour) untilRelay(ctx context.Context, what string, ok func(*adminv1.Relay) bool) error {
	_, err := t.site.Wait(ctx, t.via, patience, what, func(st *adminv1.GetStatusResponse, _ *adminv1.Group) error {
		if !slices.ContainsFunc(st.Relays, ok) {
			return fmt.Errorf("the relay's status is %v", st.Relays)
		}
		return nil
	})
	return err
}

// draw waits until the way has these legs, up or down, and shows the source's status.
func (t *tour) draw(ctx context.Context, up ...bool) error {
	_, err := t.site.Wait(ctx, t.site.Source, 2*patience, fmt.Sprint("the host's replication paths to reach these states, where true means connected: ", up), func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if !slices.EqualFunc(g.GetWay().GetLegs(), up, func(l *adminv1.Leg, up bool) bool { return l.Connected == up && (!up || l.GetBytesPerSecond() > 0) }) {
			return fmt.Errorf("the replication path is %v", g.GetWay())
		}
		return nil
	})
	if err != nil {
		return err
	}
	text, err := t.site.Run(ctx, "--socket", t.site.Source.AdminSocket(), "status")
	t.printf("\n    %s# redoubt status\n    %s\n", t.site.Source.Name, strings.ReplaceAll(text, "\n", "\n    "))
	return errors.Join(err, t.load.failed())
}
