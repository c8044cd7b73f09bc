package systest

import (
	"encoding/json"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/monitor/alert/inbox"
	"github.com/redoubt-dr/redoubt/internal/testkit/s3test"
)

// settingsBed is a new site with one node, which uses the bucket of other beds.
type settingsBed struct{ *archiveBed }

func newSettingsBed(t *testing.T, server *s3test.Server, proxy *s3test.Proxy) settingsBed {
	b := settingsBed{&archiveBed{bed: bareBed(t), server: server, proxy: proxy}}
	b.enrol(b.site.Targets[0], "site", "init")
	b.eventually("the site's keys", func() bool { // The node creates them after it has started.
		printed, err := b.try("key", "rotate", "--lost")
		b.key = b.file("recovery.key", printed)
		return err == nil
	})
	b.ok("key", "verify", "--key", b.key)
	return b
}

func (b settingsBed) complete(args []string) []string {
	if args[0] == "archive" {
		args = slices.Concat(args, b.bucketFlags(archiveBucket+"/site"))
	}
	return append(args, "--socket", b.site.Targets[0].AdminSocket())
}

func (b settingsBed) try(args ...string) (string, error) {
	return b.site.Run(b.ctx, b.complete(args)...)
}

// wouldFail returns the output of a dry run that must exit with 4.
func (b settingsBed) wouldFail(args ...string) string {
	b.Helper()
	cmd := exec.CommandContext(b.ctx, filepath.Join(binDir, "redoubt"), b.complete(args)...)
	out, err := cmd.Output()
	if cmd.ProcessState.ExitCode() != 4 {
		b.Errorf("%s: %v, want exit code 4", args, err)
	}
	return string(out)
}

func (b settingsBed) ok(args ...string) string {
	b.Helper()
	out, err := b.try(args...)
	b.must(err)
	return out
}

func (b settingsBed) protectGroup() {
	t1, host, image := b.site.Targets[0], b.site.Source, filepath.Join(b.dir, "image")
	b.enrol(host, "join", b.token(t1, "--name", host.Name))
	b.must(site.MakeRaw(image, 1<<20, 1))
	b.must(b.site.Call(b.ctx, host, nil, "protect", image, "--group", groupName))
	b.inStateAt(t1, "Protected")
}

// archived waits until the newest version has so many policies and plans, and returns its time.
func (b settingsBed) archived(policies, plans int) string {
	var list struct {
		Versions []struct {
			Time            time.Time
			Policies, Plans int
		}
	}
	b.eventually("the archived settings", func() bool {
		b.must(json.Unmarshal([]byte(b.fromBucket("restore-settings", "--list", "--json")), &list))
		return len(list.Versions) > 0 && list.Versions[0].Policies == policies && list.Versions[0].Plans == plans
	})
	time.Sleep(time.Second) // The next version gets a later time.
	return list.Versions[0].Time.Format(time.RFC3339)
}

func TestARebuiltSiteGetsItsSettingsBack(t *testing.T) {
	server, web := s3test.Start(t), inbox.Web(t, inbox.Options{})
	server.MakeBucket(t, archiveBucket, true)
	proxy := server.TLSProxy(t)
	has := func(text string, want ...string) {
		t.Helper()
		for _, w := range want {
			if !strings.Contains(text, w) || strings.Contains(text, "hunter2") {
				t.Errorf("want %q and no secret in:\n%s", w, text)
			}
		}
	}
	const (
		policy    = "# for the auditors\nname: gold\nmatch: {hosts: {env: prod}}\narchive: {every: 1d, keep: 30d}\n"
		plan      = "version: 1\nname: shop\nstages:\n  - name: all\n    groups: [{name: " + groupName + "}]\n"
		retention = "every=1h,1s=2d,1m=4d,1h=400d,bookmarks=400d"
	)
	old := newSettingsBed(t, server, proxy)
	old.protectGroup()
	old.ok("archive", "setup", "--rate", "48MiB")
	old.ok("alert", "setup", "--webhook", old.file("url", web.Addr+"/hunter2"), "--hold", "7s")
	old.ok("retention", "lock-settings", "--max", "200d")
	old.ok("retention", "set", groupName, retention)
	old.ok("retention", "lock", groupName, "100d")
	old.ok("host", "label", old.site.Source.Name, "env=prod")
	old.ok("link", "set", "wan", "90MiB")
	old.ok("vm", "map", "cpus=3", "emulator=/opt/qemu")
	old.ok("plan", "put", old.file("plan", plan))
	old.ok("policy", "put", old.file("policy", policy))
	good := old.archived(1, 1)
	old.ok("policy", "delete", "gold")
	old.archived(0, 1)
	old.site.Close()

	b := newSettingsBed(t, server, proxy)
	b.ok("archive", "setup", "--key", old.key)
	b.archived(0, 0)
	// The new recovery key opens the archive, but not the old site's secrets.
	has(b.wouldFail("archive", "restore-settings", "--key", b.key, "--dry-run"), "would restore: plan shop", "they need the recovery key")
	restore := func(more ...string) []string {
		return append([]string{"archive", "restore-settings", "--key", old.key, "--at", good}, more...)
	}
	preview := b.wouldFail(restore("--dry-run")...)
	t.Log(preview)
	has(preview, "# for the auditors", "alert channel webhook", "does not exist yet", "emulator=/opt/qemu")
	has(b.wouldFail(restore("--dry-run", "--json")...), "would restore")
	if _, err := b.try("plan", "show", "shop"); err == nil {
		t.Error("the dry run stored the plan")
	}

	viewer := b.person("viewer", "vera")
	b.failsWith("11 of 11 settings")(b.site.Run(b.ctx, slices.Concat(restore(viewer...), b.bucketFlags(archiveBucket+"/site"))...))

	b.failsWith("2 of 11 settings")(b.try(restore()...))
	b.protectGroup()
	has(b.ok(restore()...), "unchanged: plan shop", "unchanged: alert timing", "restored: lock of "+groupName)
	has(b.ok(restore()...), "unchanged: retention of", "unchanged: lock of", "unchanged: alert channel")
	exported := b.ok("site", "export")
	has(exported, "limit: 90MiB", "mappings:\n  cpus: 3\nhosts:", "rate: 48MiB")

	// A site file notices other credentials, and stores none that the server refuses.
	local := []string{"--socket", b.site.Targets[0].AdminSocket()}
	onlyArchive := "version: 1" + exported[strings.Index(exported, "\narchive:"):]
	b.secrets("archive.access_key", s3test.AccessKey, "archive.secret_key", "hunter2")
	b.apply(onlyArchive, local...).want(b, 6, false, "failed archive", "a secret changes")
	b.secrets("archive.secret_key", s3test.SecretKey)
	b.apply(onlyArchive, local...).want(b, 0, false)

	has(b.ok("policy", "show", "gold"), policy)
	has(b.ok("policy", "explain", groupName), "30d")
	has(b.ok("plan", "show", "shop"), plan)
	has(b.ok("retention", "show", groupName), retention, "100d")
	has(b.ok("events", "--json"), "PutPolicy", "PutPlan", "LockRetention", "PutAlertChannel")
	before := len(web.Accepted())
	if b.ok("alert", "test"); len(web.Accepted()) == before {
		t.Error("the restored channel delivered nothing")
	}
}
