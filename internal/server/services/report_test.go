package services

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
)

func TestDescriptionOfABoot(t *testing.T) {
	const fstab = "; SourcePath=/etc/fstab; ActiveState="
	for _, c := range []struct {
		units, failed string
		jobs          []job
		want          string
	}{
		{"graphical.target; Names=graphical.target default.target; ActiveState=active", "ipmi.service loaded failed failed IPMI\n", []job{{"slow.service", true}, {"next.service", false}},
			"has reached its default target; failed units: ipmi.service; still starting: slow.service"},
		{"multi-user.target; ActiveState=active", "", nil, "has reached its default target"},
		{"multi-user.target; ActiveState=active", "", []job{{"graphical.target", false}}, "has not reached its default target"},
		{"emergency.target; ActiveState=active" +
			"|srv.mount; Where=/srv; RequiredBy=db.service local-fs.target" + fstab + "inactive" +
			"|nfs.mount; Where=/nfs; RequiredBy=remote-fs.target" + fstab + "failed" +
			"|usb.mount; Where=/usb; WantedBy=local-fs.target" + fstab + "inactive" +
			"|var.mount; Where=/var; RequiredBy=local-fs.target" + fstab + "active" +
			"|late.mount; Where=/late; RequiredBy=local-fs.target; Job=7" + fstab + "inactive" +
			"|noauto.mount; Where=/noauto" + fstab + "inactive" +
			"|tmp.mount; Where=/tmp; WantedBy=local-fs.target; ActiveState=inactive", "", nil,
			"is in emergency mode; failed mounts: /srv; failed network mounts: /nfs; failed optional mounts: /usb"},
	} {
		r := describeBoot(parseUnits("Id="+strings.NewReplacer("|", "\n\nId=", "; ", "\n").Replace(c.units)), c.failed, c.jobs)
		if got := strings.Join(r.Lines(), "; "); got != "the server "+c.want+"; addresses: none" {
			t.Errorf("%s: got %q, want %q", c.units, got, c.want)
		}
	}
}

// An administrator repairs the copy after an hour, and its address comes after the default target.
func TestReportsContinueUntilTheBootIsComplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, busy := time.Now(), errors.New("busy")
		observe := func(context.Context) (r vm.BootReport, _ error) {
			since := time.Since(began)
			if since == 0 {
				return r, busy
			}
			r.Emergency, r.Booted = since < time.Hour, since >= time.Hour
			if since > time.Hour+20*time.Second {
				r.Addresses = []string{"192.0.2.7/24"}
			}
			return r, nil
		}
		var sent []string
		err := reportBoot(t.Context(), observe, nil, func(line []byte) error {
			if time.Since(began) < time.Minute {
				return busy
			}
			sent = append(sent, strings.Fields(string(line))[2])
			return nil
		})
		if want := []string{`{"emergency":true}`, `{"booted":true}`, `{"booted":true,"addresses":["192.0.2.7/24"]}`}; err != nil || !slices.Equal(sent, want) {
			t.Errorf("sent %q, %v; want %q", sent, err, want)
		}
	})
}

// A file gets a new address an hour after the boot, and loses it an hour later.
func TestACopyKeepsReportingItsFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Hour)
		defer cancel()
		began := time.Now()
		files := pollFiles(ctx, func() []readdress.Mention {
			if time.Since(began).Truncate(time.Hour) == time.Hour {
				return []readdress.Mention{{Where: "a"}}
			}
			return []readdress.Mention{}
		})
		observe := func(context.Context) (vm.BootReport, error) {
			if time.Since(began) > 2*reportLinger {
				t.Error("systemd is still being asked")
			}
			return vm.BootReport{Booted: true}, nil
		}
		var sent []string
		err := reportBoot(ctx, observe, files, func(line []byte) error {
			sent = append(sent, strings.Fields(string(line))[2])
			return nil
		})
		const none = `{"booted":true,"new_address_files":[]}`
		if want := []string{`{"booted":true}`, none, `{"booted":true,"new_address_files":[{"where":"a"}]}`, none}; err != nil || !slices.Equal(sent, want) {
			t.Errorf("sent %q, %v; want %q", sent, err, want)
		}
	})
}
