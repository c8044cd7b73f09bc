package thin

import "context"

// SiteForecast is the Forecast of all groups together.
type SiteForecast struct {
	Free  uint64  // bytes that the nodes' file systems have left
	Rate  float64 // bytes a day by which the histories grow at present
	Needs uint64  // bytes more that all histories will take
	End   int64   // when Free runs out, in Unix nanoseconds; 0 if it suffices
	Young int     // groups with too little history to predict their growth
}

// ForecastSite predicts the growth of all groups under their present retention policies.
func (th *Thinner) ForecastSite(ctx context.Context) (SiteForecast, error) {
	all, free, err := th.growths(ctx, "", nil)
	if err != nil {
		return SiteForecast{}, err
	}
	return forecastSite(all, free), nil
}

func forecastSite(all []growth, free uint64) SiteForecast {
	site := SiteForecast{Free: free}
	for _, g := range all {
		site.Rate += g.forecast.Rate
		site.Needs += g.forecast.Needs
		if g.forecast.Short && (site.End == 0 || g.forecast.End < site.End) {
			site.End = g.forecast.End
		}
		if young(g.bands) {
			site.Young++
		}
	}
	if site.Needs <= free { // a group whose share is too small can use what the others leave
		site.End = 0
	}
	return site
}
