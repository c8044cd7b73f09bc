// Package groups knows which protection groups a host has, and what is in force for each:
// by its configuration, by commands and by the site's policy. It makes of that what package
// source takes: for the daemon, and for whoever checks a configuration without running it.
package groups

import (
	"cmp"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/hook"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/source"
)

// From returns the protection groups of a configuration with the role source.
func From(c *config.Source) (out []source.GroupConfig) {
	for _, g := range c.Groups {
		gc := source.GroupConfig{
			Name: redoubt.GroupID(g.Name), JournalDir: g.Journal.Dir, JournalMax: int64(g.Journal.Max), Preallocate: g.Journal.Preallocate, SegmentSize: int64(g.Journal.Segment),
			FullWait: time.Duration(g.Journal.FullWait), Track: g.Journal.OnFull == "track", MemoryLimit: int64(g.Memory), K: g.Redundancy.Data, M: g.Redundancy.Parity, Listen: g.NBD.Listen, Clients: g.NBD.Clients, Users: g.NBD.Users, ReadMemory: int64(g.NBD.ReadMemory),
			Hooks:         source.Hooks{Mounts: g.Hooks.Mounts, Scripts: hook.Dir(g.Hooks.Scripts), Time: time.Duration(g.Hooks.Time), Hold: time.Duration(g.Hooks.Hold)},
			BookmarkEvery: time.Duration(g.BookmarkEvery), Lease: time.Duration(g.Lease),
		}
		gc.CompareRate, gc.VerifyEvery = cmp.Or(int64(g.Verify.Rate), source.SpareRate), time.Duration(g.Verify.Every)
		gc.CaptureEvery, gc.CaptureHold, gc.Server = g.Capture.Every(), g.Capture.Hold.Std(), g.Capture.Server
		gc.Link, gc.Shared = linkOf(g.Link), g.NBD.Shared
		gc.Relay = source.RelayConfig{Safe: g.SafeAt == "relay", Copies: g.RelayCopies, Wait: g.RelayWait.Std()}
		for _, d := range g.Disks {
			gc.Disks = append(gc.Disks, source.DiskConfig{Name: d.Name, Path: d.Path, Raw: d.Format == "raw", CapturedSize: uint64(d.CapturedSize)})
		}
		out = append(out, gc)
	}
	return out
}

// linkOf reads keys that have passed the configuration's checks.
func linkOf(l config.Link) (out source.LinkConfig) {
	out.Limit, _ = config.ParseLimit(l.Limit)
	out.CoalesceAfter = l.CoalesceAfter.Std()
	out.CopyAt, out.Seed, _ = config.ParseFirstCopy(l.FirstCopy)
	return out
}
