package services

import (
	"errors"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/server"
)

// computer is a hardware ID, or empty if it cannot be read.
type computer string

func (c computer) IsCopy() bool { return false }

func (c computer) ID() (string, error) {
	if c == "" {
		return "", errors.New("no ID")
	}
	return string(c), nil
}

func TestVerdictAtBoot(t *testing.T) {
	failedOver := &server.SiteStatus{FailedOver: true}
	moved := &server.SiteStatus{Description: &server.Description{Hardware: server.Hardware{ID: "new"}}}
	for name, c := range map[string]struct {
		computer               computer
		site                   *server.SiteStatus
		epoch                  redoubt.Epoch
		fenced, serves, stores bool
	}{
		"usual boot":                      {computer: "old", site: &server.SiteStatus{}, serves: true},
		"no answer":                       {computer: "old", serves: true},
		"no answer and fenced":            {computer: "old", fenced: true},
		"failed over":                     {computer: "old", site: failedOver, stores: true},
		"unreadable ID":                   {site: failedOver, stores: true},
		"cancelled failover":              {computer: "old", site: &server.SiteStatus{}, fenced: true, serves: true, stores: true},
		"replaced":                        {computer: "old", site: moved, stores: true},
		"replacement":                     {computer: "new", site: moved, serves: true},
		"clone":                           {computer: "other", site: moved, serves: true},
		"repaired":                        {computer: "other", site: failedOver, stores: true},
		"repaired and replaced":           {computer: "other", site: moved, fenced: true},
		"site restored to a failover":     {computer: "old", site: failedOver, epoch: 3, serves: true},
		"site restored to other hardware": {computer: "old", site: moved, epoch: 3, serves: true},
		"site rebuilt":                    {computer: "old", site: &server.SiteStatus{}, epoch: 3, fenced: true},
	} {
		var console strings.Builder
		b := BootCheck{DataDir: t.TempDir(), Computer: c.computer, Console: &console}
		serves := b.decide(&server.Record{Hardware: "old", Fenced: c.fenced, Epoch: c.epoch}, c.site)
		if serves != c.serves || serves == strings.Contains(console.String(), overrideParameter) {
			t.Errorf("%s: serves: %v, console: %s", name, serves, &console)
		}
		stored, _ := server.ReadRecord(b.DataDir)
		if (stored != nil) != c.stores || c.stores && stored.Fenced == serves {
			t.Errorf("%s: stored %+v", name, stored)
		}
	}
}
