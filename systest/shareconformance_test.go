package systest

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/systest/guest"
)

const (
	firstInitiator, secondInitiator = "iqn.2026-01.test:first", "iqn.2026-01.test:second"
	bothInitiators                  = " --initiator " + firstInitiator + " --initiator " + secondInitiator
)

// newSharedDisk returns a guest with the protected disk g/data, and LIO over a loop device on the same file system.
func newSharedDisk(t *testing.T) (g *shareGuest, loop *adminv1.Share) {
	g = newShareGuest(t, guest.Contents{})
	g.at("host1", "truncate -s 64M /srv/images/data.img /srv/images/loop.img && redoubt protect /srv/images/data.img --group g --set nbd.shared=true")
	g.await("host1", "protection", func(group *adminv1.Group) bool { return group.State == "Protected" })
	loop = &adminv1.Share{Target: "iqn.2026-01.test:loop", Portal: hostPortal + ":3260"}
	g.guest(fmt.Sprintf(". /iscsi.sh; iscsi_export %s /srv/images/loop.img %s %s %s", loop.Target, loop.Portal, firstInitiator, secondInitiator))
	return g, loop
}

// atBothSites shares the disk on its host, and then on the node after a planned failover.
func (g *shareGuest) atBothSites(flags string, use func(machine string, s *adminv1.Share)) {
	g.at("host1", "redoubt disk share g data --portal "+hostPortal+bothInitiators+flags)
	g.at("t1", "redoubt disk share g data --portal t1="+nodePortal+bothInitiators+flags)
	use("host1", g.share("host1"))
	g.at("t1", "redoubt failover planned g --yes")
	use("t1", g.share("t1"))
}

func lunURL(credentials string, s *adminv1.Share) string {
	return "iscsi://" + credentials + s.Portal + "/" + s.Target + "/1"
}

// Each of libiscsi's tests, except two that depend on timing, has the same result on a share as on LIO over a loop device.
func TestShareConformsLikeALoopDevice(t *testing.T) {
	g, loop := newSharedDisk(t)
	want := g.conformance(loop)
	counts := map[string]int{}
	for _, result := range want {
		counts[result]++
	}
	if t.Logf("on the loop device: %v", counts); counts["passed"] < 100 {
		t.Fatalf("too few tests pass for a comparison: %v", want)
	}
	// iscsi-test-cu has only one CHAP user name for its two initiators.
	g.atBothSites(" --no-chap", func(machine string, s *adminv1.Share) {
		got := g.conformance(s)
		for _, name := range slices.Sorted(maps.Keys(want)) {
			if got[name] != want[name] {
				t.Errorf("%s on %s: %q, but on the loop device: %q", name, machine, got[name], want[name])
			}
		}
	})
}

// conformance returns the result of each test of iscsi-test-cu.
func (g *shareGuest) conformance(s *adminv1.Share) map[string]string {
	results := map[string]string{}
	defer func(start time.Time) { g.Logf("%s: %d tests in %v", s.Target, len(results), time.Since(start)) }(time.Now())
	for _, suite := range strings.Fields(g.guest(`iscsi-test-cu --list | grep '^ALL\.[^.]*$'`)) {
		// A suite of many small writes can take longer than the limit for an ordinary command.
		out, err := g.vm.Run(g.ctx, fmt.Sprintf("iscsi-test-cu --dataloss -i %s -I %s -t %s %s </dev/null || true", firstInitiator, secondInitiator, suite, lunURL("", s)))
		g.must(err)
		out, _, _ = strings.Cut(out, "Run Summary")
		for _, test := range strings.Split(out, "  Test: ")[1:] {
			name, _, _ := strings.Cut(test, " ")
			if suite == "ALL.Reserve6" && (name == "Logout" || name == "ITNexusLoss") {
				continue // They race with LIO's cleanup of the old session, and do not reach the disk.
			}
			result := "unfinished"
			if m := regexp.MustCompile(`(?m)(?:^|\.\.\.)(passed|FAILED)`).FindStringSubmatch(test); m != nil {
				result = m[1]
			}
			if strings.Contains(test, "[SKIPPED]") {
				result += ", with skips"
			}
			results[suite+"."+name] = result
		}
	}
	return results
}

// Both sites refuse an unknown initiator and a wrong secret, and reveal the secret nowhere.
func TestShareKeepsItsSecret(t *testing.T) {
	const secret = "correct-horse-16"
	g, _ := newSharedDisk(t)
	g.guest("umask 077; echo " + secret + " >/tmp/secret")
	g.atBothSites(" --secret-file /tmp/secret", func(machine string, s *adminv1.Share) {
		inquire := func(initiator, secret string) string {
			return "iscsi-inq -i " + initiator + " " + lunURL(initiator+"%"+secret+"@", s)
		}
		g.guest(inquire(firstInitiator, secret))
		g.refuses(inquire(firstInitiator, "incorrect-secret"), "Authentication failure")
		g.refuses(inquire("iqn.2026-01.test:stranger", secret), "Authorization failure")
		g.refuses("iscsi-inq -i "+firstInitiator+" "+lunURL("", s), "Authentication failure")

		g.at(machine, fmt.Sprintf("redoubt doctor --bundle /tmp/%[1]s.tar.gz --log /tmp/%[1]s.log", machine))
		for _, line := range []string{"tar -xzOf /tmp/" + machine + ".tar.gz", "cat /tmp/*.log", "dmesg", "redoubt --json status || true",
			"cat /proc/[0-9]*/cmdline /proc/[0-9]*/environ 2>/dev/null || true"} {
			g.guest(g.on(machine, "("+line+") >/tmp/seen && [ -s /tmp/seen ] && ! grep -f /tmp/secret /tmp/seen"))
		}
	})
}

// TestShareBenchmark reports a share's speed relative to LIO over a loop device. The two take turns,
// and the emulated processor also runs the initiator and both daemons. With -short, it only shows that it works.
func TestShareBenchmark(t *testing.T) {
	rounds, mib, requests := 5, 16, 500
	if testing.Short() {
		rounds, mib, requests = 2, 2, 50
	}
	g, loop := newSharedDisk(t)
	g.guest(fmt.Sprintf("head -c %d /dev/urandom >/tmp/random", mib<<20))
	base := g.login(firstInitiator, loop, "")
	g.atBothSites(" --no-chap", func(machine string, s *adminv1.Share) {
		devices := []string{base, g.login(firstInitiator, s, "")}
		for _, load := range []struct {
			name, dd string
			count    int
		}{
			{"1 MiB writes", "if=/tmp/random of=%s bs=1M oflag=direct conv=fsync", mib},
			{"1 MiB reads", "if=%s of=/dev/null bs=1M iflag=direct", mib},
			{"4 KiB writes", "if=/tmp/random of=%s bs=4k oflag=direct conv=fsync", requests},
			{"4 KiB reads", "if=%s of=/dev/null bs=4k iflag=direct", requests},
		} {
			var ratios []float64
			for round := range rounds {
				var seconds [2]float64
				for _, i := range []int{round % 2, 1 - round%2} {
					g.await(machine, "replication to catch up", func(group *adminv1.Group) bool {
						return machine == "t1" || group.GetCommitted().GetLsn() >= group.GetHead().GetLsn()
					})
					out := g.guest(fmt.Sprintf("sync; time -f %%e sh -c 'dd %s count=%d 2>/dev/null'", fmt.Sprintf(load.dd, devices[i]), load.count))
					var err error
					seconds[i], err = strconv.ParseFloat(strings.TrimSpace(out), 64)
					g.must(err)
				}
				ratios = append(ratios, seconds[0]/seconds[1])
			}
			slices.Sort(ratios)
			t.Logf("%s, %s: %.2f times the speed of the loop device (%.2f to %.2f in %d rounds)", machine, load.name, ratios[rounds/2], ratios[0], ratios[rounds-1], rounds)
		}
		g.guest(". /iscsi.sh; iscsi_logout " + firstInitiator + " " + s.Target)
	})
}
