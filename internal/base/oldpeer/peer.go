package oldpeer

import (
	"context"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/version"
)

// Guide is the part of the manual that explains a refusal.
const Guide = "docs/guides/upgrade.md#which-versions-work-together"

// A Peer is a daemon that is older than this one.
type Peer struct {
	pki.Identity
	Version string // for people: "version 0.6.0", or what is known instead
	Refused bool
}

// String returns the role and the name, as in "host db1".
func (p Peer) String() string {
	switch p.Role {
	case pki.RoleSource:
		return "host " + p.Name
	case pki.RoleTarget:
		return "node " + p.Name
	}
	return string(p.Role) + " " + p.Name
}

// refusal returns the error for a refused peer. Its text includes the step, because some reports
// drop hints. It is redoubt.ErrUnavailable, so that both ends keep trying as during an outage.
func refusal(p Peer, self string, oldest version.Release) error {
	text := fmt.Sprintf("%s runs %s, which cannot work with version %s on %s; upgrade %s to %s first", p, p.Version, version.Current(), self, p.Name, oldest)
	return &redoubt.Error{Op: "check the version of", Object: p.Name, Err: redoubt.NewRemoteError(text, version.ErrTooOld, redoubt.ErrUnavailable), Hint: Fix(p)}
}

// Fix says how a refused peer gets back into the site.
func Fix(p Peer) string {
	fix := fmt.Sprintf("upgrade %s to %s, one release at a time", p.Name, version.OldestPeer())
	if p.Role == pki.RoleSource {
		fix += "; if it is a rescue system, build a new image"
	}
	return fix + "; see " + Guide
}

// CheckRunning returns an error if this program may not replace the daemon at an admin socket while it
// runs, because that would skip a release. reported is the version in that daemon's status.
func CheckRunning(ctx context.Context, socket, reported string) error {
	if !tooOld(ctx, socket, reported) {
		return nil
	}
	oldest := version.OldestPeer()
	text := fmt.Sprintf("the running redoubtd has version %s, and version %s can replace only %s or later while it runs", reported, version.Current(), oldest)
	hint := fmt.Sprintf("upgrade the whole site to %s first, one release at a time; or stop redoubtd on every computer, upgrade them all and start them again. "+
		"Until you install the earlier version here again, a restart or a reboot cuts this computer off from the site; see %s", oldest, Guide)
	return &redoubt.Error{Op: "reload", Err: redoubt.NewRemoteError(text, version.ErrTooOld), Hint: hint}
}
