package thin

import (
	"testing"
	"time"
)

func TestForecastOfTheSite(t *testing.T) {
	const day = 24 * time.Hour
	site := func(free uint64) SiteForecast {
		all := []growth{
			{bands: []band{{to: 11 * day, bytes: 100e6, oldest: day}}},    // needs 1000 MB in ten days
			{bands: []band{{to: 3 * day, bytes: 100e6, oldest: day}}},     // needs 200 MB in two days
			{bands: []band{{to: day, bytes: 500e6, oldest: time.Minute}}}, // too young to tell
			{bands: []band{{to: day, bytes: 500e6, oldest: 2 * day}}},     // full
		}
		share(all, free)
		return forecastSite(all, free)
	}
	if f := site(1300e6); f.End != 0 || f.Left != 0 || f.Young != 1 || (f.Needs+5e5)/1e6 != 1200 || int(f.Rate/1e6+0.5) != 200 {
		t.Errorf("with enough space: %+v", f)
	}
	if f := site(200e6); time.Duration(f.End).Round(time.Hour) != day || f.Left.Round(time.Hour) != day {
		t.Errorf("with space for one day: %+v", f)
	}
}

func TestMinutesOfHistoryPredictNothing(t *testing.T) {
	bands := []band{{to: 5 * time.Minute, bytes: 500e6, oldest: 5 * time.Minute}, {from: 5 * time.Minute, to: 7 * 24 * time.Hour, bytes: 200e6, oldest: 7 * time.Minute}}
	if f := predict(bands, 0, 1e9); f.Needs != 0 || f.Short {
		t.Errorf("after seven minutes: %+v", f)
	}
}
