package thin

import (
	"context"
	"time"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// SiteForecast is the Forecast of all groups together.
type SiteForecast struct {
	Free  uint64        // bytes that the nodes' file systems have left
	Rate  float64       // bytes a day by which the histories grow at present
	Needs uint64        // bytes more that all histories will take
	End   int64         // when Free runs out, in Unix nanoseconds; 0 if it suffices
	Left  time.Duration // of writing until End; 0 if Free suffices
	Young int           // groups with too little history to predict their growth
}

// ForecastSite predicts the growth of all groups under their present retention policies.
func (th *Thinner) ForecastSite(ctx context.Context) (SiteForecast, error) {
	all, free, err := th.growths(ctx, "", nil)
	if err != nil {
		return SiteForecast{}, err
	}
	return forecastSite(all, free), nil
}

// SpaceLeft returns SiteForecast.Left as of the last RefreshSpaceLeft.
func (th *Thinner) SpaceLeft() time.Duration { return time.Duration(th.spaceLeft.Load()) }

// RefreshSpaceLeft makes a new forecast, which looks at all segments and packs. It does nothing while
// a node is down, because that node's free space would be missing, until pruning has given up on it.
func (th *Thinner) RefreshSpaceLeft(ctx context.Context) {
	for _, n := range th.o.Catalog.Nodes() {
		if n.State == catalog.NodeActive && !th.o.Peers.Up(n.ID) && !th.givenUp(n.ID) {
			return
		}
	}
	if f, err := th.ForecastSite(ctx); err == nil {
		th.spaceLeft.Store(int64(f.Left))
	}
}

func forecastSite(all []growth, free uint64) SiteForecast {
	site := SiteForecast{Free: free}
	for _, g := range all {
		site.Rate += g.forecast.Rate
		site.Needs += g.forecast.Needs
		if g.forecast.Short && (site.End == 0 || g.forecast.End < site.End) {
			site.End = g.forecast.End
		}
		if left := max(1, time.Duration(g.forecast.End-g.now)); g.forecast.Short && (site.Left == 0 || left < site.Left) {
			site.Left = left
		}
		if young(g.bands) {
			site.Young++
		}
	}
	if site.Needs <= free { // a group whose share is too small can use what the others leave
		site.End, site.Left = 0, 0
	}
	return site
}
