package service

import (
	"context"
	"fmt"
	"strings"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/monitor/alert"
	"github.com/redoubt-dr/redoubt/policy/store"
)

// This file says what the groups lose with an alert channel or the archive.

func init() {
	addRule("DeleteAlertChannel", (*Service).channelRemovalConsequences)
	addRule("RemoveArchive", func(s *Service, _ context.Context, _ *adminv1.RemoveArchiveRequest) ([]*adminv1.Consequence, error) {
		return s.archiveConsequences([]string{"no more points are archived, and the locks of archived points are not extended"})
	})
	addRule("SetArchive", func(s *Service, _ context.Context, q *adminv1.SetArchiveRequest) ([]*adminv1.Consequence, error) {
		return s.archiveConsequences(s.router.target.Archiver.Losses(q))
	})
}

func (s *Service) channelRemovalConsequences(_ context.Context, q *adminv1.DeleteAlertChannelRequest) ([]*adminv1.Consequence, error) {
	c := s.router.target.Node.Catalog()
	channels, err := alert.Standings(c)
	gone := channels[q.GetName()]
	var groups []string
	for _, g := range c.Groups() {
		if g.State != catalog.StateUnprotected {
			groups = append(groups, string(g.ID))
		}
	}
	if err != nil || !gone.Delivered || len(groups) == 0 {
		return nil, err
	}
	delete(channels, q.GetName())
	var alerts, warnings, heartbeat bool // what the other channels send
	for _, other := range channels {
		isHeartbeat := other.Channel.Kind == "heartbeat"
		alerts, heartbeat = alerts || !isHeartbeat, heartbeat || isHeartbeat
		warnings = warnings || !isHeartbeat && other.Channel.Level == admin.HealthWarning
	}
	text := gone.Channel.Destination + " is no longer alerted about "
	switch isHeartbeat := gone.Channel.Kind == "heartbeat"; {
	case isHeartbeat && heartbeat:
		text = gone.Channel.Destination + " no longer notices when no alert can be sent about "
	case isHeartbeat:
		text = "no outside monitor notices when no alert can be sent about "
	case !alerts:
		text = "no one is alerted any more about "
	case !warnings && gone.Channel.Level == admin.HealthWarning:
		text = "only Critical problems are still announced for "
	}
	return s.weakening(notice(text + store.NameGroups(groups)))
}

// archiveConsequences tells which groups the losses affect.
func (s *Service) archiveConsequences(losses []string) ([]*adminv1.Consequence, error) {
	groups, works, err := s.router.target.archivedGroups()
	if len(groups) == 0 || len(losses) == 0 {
		return nil, err
	}
	c := notice(fmt.Sprintf("for %s, %s", store.NameGroups(groups), strings.Join(losses, "; ")))
	if !works {
		return []*adminv1.Consequence{c}, nil
	}
	return s.weakening(c)
}

// weakening returns the consequence of a change that waits for weakeningDelay.
func (s *Service) weakening(c *adminv1.Consequence) ([]*adminv1.Consequence, error) {
	list := []*adminv1.Consequence{c}
	if delay, err := s.router.target.weakeningDelay(); delay == 0 {
		return list, err
	}
	return s.undoable(list), nil
}
