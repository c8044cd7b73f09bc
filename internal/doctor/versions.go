package doctor

import (
	"fmt"

	"github.com/redoubt-dr/redoubt/internal/base/oldpeer"
	"github.com/redoubt-dr/redoubt/internal/base/version"
)

// OlderPeers names the daemons that work with this release, but will not with the next one. Health
// reports those that are refused already.
func OlderPeers(peers []oldpeer.Peer) (out Findings) {
	for _, p := range peers {
		if !p.Refused {
			out = append(out, Found(Versions, Warning, fmt.Sprintf("%s runs %s, so the release after %s will refuse it", p, p.Version, version.Current()),
				fmt.Sprintf("upgrade %s to %s before the next upgrade of the site; see %s", p.Name, version.Current(), oldpeer.Guide))...)
		}
	}
	return out
}

// OlderRescueToken describes a usable rescue token of an earlier release. That is the only trace that
// a rescue image leaves at the site.
func OlderRescueToken(host, id string) Findings {
	return Found(Versions, Warning,
		fmt.Sprintf("the rescue token %s of %s is from before version %s, so the next release will refuse the rescue image that was built with it", id, host, version.Current()),
		fmt.Sprintf("run redoubt token remove %s and redoubt token create --role rescue --name %s, and build the image again with redoubt server rescue-image", id, host))
}

// UnknownRescueImages is for a site with protected servers.
func UnknownRescueImages() Findings {
	return Found(Versions, Note,
		fmt.Sprintf("the site cannot see the rescue images that you keep; the next release will refuse those that were built before version %s", version.Current()),
		"build them again after each upgrade, with redoubt server rescue-image")
}
