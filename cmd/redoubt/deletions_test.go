package main

import (
	"bytes"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

// deletionBed is a node, t1, and a host, s1, whose group g has the disks data and logs.
type deletionBed struct{ *agentBed }

func withDeletionBed(t *testing.T, test func(deletionBed)) {
	withEmptyAgentBed(t, func(string) {}, func(agents *agentBed) {
		b := deletionBed{agents}
		b.must(pki.InitCA(b.path("ca"), "test", 1000*24*time.Hour))
		b.configure("t1", pki.RoleTarget, `target: {cache: 16MiB, bootstrap: [{name: t1, address: "t1:7700"}]}`)
		b.configure("s1", pki.RoleSource, `source: {targets: ["t1:7700"]}`)
		b.start("t1")
		b.start("s1")
		b.run("t1", "safeguards set --delay 0s")
		b.run("s1", "protect --group g "+b.file("data.img", emptyImage)+" "+b.file("logs.img", emptyImage))
		time.Sleep(5 * time.Second)
		test(b)
	})
}

var emptyImage = strings.Repeat("\x00", 64<<10)

func (b deletionBed) file(name, content string) string {
	b.must(os.WriteFile(b.path(name), []byte(content), 0o600))
	return b.path(name)
}

func (b deletionBed) connect(disk string) *oracle.Client {
	conn, err := b.net.Attach("s1").Dial(b.Context(), b.path("s1/run/g.sock"))
	b.must(err)
	c, err := oracle.Open(b.Context(), conn, disk)
	b.must(err)
	return c
}

// write makes a recovery point, and lets it age.
func (b deletionBed) write() {
	c := b.connect("data")
	b.must(c.Write(bytes.Repeat([]byte{1}, 4096), 0, true))
	b.must(c.Close())
	time.Sleep(3 * time.Second)
}

func (b deletionBed) expect(success bool, host, command string, texts ...string) {
	b.Helper()
	out, ok := b.try(host, command)
	if ok != success {
		b.Fatalf("%s: success is %t", command, ok)
	}
	for _, text := range texts {
		if !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
			b.Fatalf("%s: the output lacks %q", command, text)
		}
	}
}

// needsYes checks that a command is refused for the reason in text, and then runs it with --yes.
func (b deletionBed) needsYes(host, command, text string) {
	b.Helper()
	b.expect(false, host, command, text, "with --yes")
	b.expect(true, host, command+" --yes")
}

func TestDisksAreNotTakenFromClientsOrErasedUnasked(t *testing.T) {
	withDeletionBed(t, func(b deletionBed) {
		b.connect("data")
		b.connect("logs")
		b.expect(true, "s1", "disk remove g logs --dry-run", "would be disconnected", "needs --yes")
		b.needsYes("s1", "disk remove g logs", "disk logs is in use on s1")
		b.expect(true, "s1", "disk remove g logs --if-needed")
		b.expect(false, "s1", "disk remove g data", "the group's last disk")

		b.must(os.Truncate(b.path("data.img"), 128<<10))
		b.run("s1", "disk grow g data --zero")
		f, err := os.OpenFile(b.path("data.img"), os.O_WRONLY, 0)
		b.must(err)
		_, err = f.WriteAt(bytes.Repeat([]byte{1}, 4096), 252<<10)
		b.must(err)
		b.must(f.Close())
		b.run("s1", "disk grow g data --zero --size 192KiB")
		b.needsYes("s1", "disk grow g data --zero", "it holds data")

		b.expect(true, "s1", "group remove g --force --dry-run", "disk data is in use on s1")
		b.run("s1", "group remove g --force")
	})
}

func TestPointsAreNotDeletedUnasked(t *testing.T) {
	withDeletionBed(t, func(b deletionBed) {
		b.write()
		b.run("t1", "retention pin g young")
		b.run("t1", "retention unpin g young")
		b.run("t1", "retention pin g old")
		b.run("t1", "retention pin g twin")
		b.write()
		b.write()
		b.write()
		b.run("t1", "retention set g every=1h") // It is shorter, but no point is that old.
		b.needsYes("t1", "retention set g every=1s", "which deletes")
		b.run("t1", "retention unpin g twin")
		b.needsYes("t1", "retention unpin g old", "retention would delete recovery point")
		b.run("t1", "retention unpin g old --if-needed")

		b.write()
		b.needsYes("t1", "group unprotect g --delete-points", "the whole history of group g")
		b.run("t1", "group unprotect g --delete-points")
		time.Sleep(10 * time.Second)
		b.run("t1", "group forget g")
	})
}

func TestDeletionsThatCanBeUndoneNeedNoFlag(t *testing.T) {
	withDeletionBed(t, func(b deletionBed) {
		b.write()
		b.write()
		b.write()
		b.run("t1", "safeguards set --delay 1d")
		b.run("t1", "retention set g every=1s")
		b.expect(true, "t1", "group unprotect g --delete-points --dry-run", "the whole history of group g", "you can undo this")
		b.expectStatus("t1", "Protected")
		b.run("t1", "group unprotect g --delete-points")
		b.run("t1", "retention lock g 1h")
	})
}

func TestBranchIsNotDeletedUnasked(t *testing.T) {
	withDeletionBed(t, func(b deletionBed) {
		b.run("t1", "safeguards set --delay 10s")
		b.run("s1", "group pause g")
		b.write()
		b.run("t1", "failover unplanned g --yes")
		b.run("t1", "failover commit g")
		b.run("t1", "reverse g --wait")
		out, _ := b.try("s1", "branch list g")
		id := branchID.FindString(out)
		b.expect(false, "s1", "branch remove g "+id, "the only copy of 1 write", "with --yes") // A host has no delay.
		b.run("t1", "branch remove g "+id)
		time.Sleep(30 * time.Second)
		b.expect(true, "s1", "--json branch remove g "+id+" --if-needed", `"changed": false`)
	})
}

var branchID = regexp.MustCompile(`\d+-after-\d+`)

func TestSiteApplyAsksBeforeItChangesAnything(t *testing.T) {
	withDeletionBed(t, func(b deletionBed) {
		b.write()
		b.write()
		b.write()
		for _, name := range []string{"used", "unused"} {
			b.run("t1", "plan put "+b.file("plan.yaml", "version: 1\nname: "+name+"\nstages: [{name: one, groups: [{name: g}]}]\n"))
		}
		b.run("t1", "plan test used")
		b.run("t1", "plan cleanup used/1")
		b.run("t1", "plan remove unused")
		b.expect(false, "t1", "plan remove used", "the records of 1 run", "with --yes")

		apply := "site apply " + b.file("site.yaml", "version: 1\nplans: []\nlinks: [{name: wan, limit: 1MiB}]\ngroups: [{name: g, retention: every=1s}]\n...\n")
		b.expect(true, "t1", apply+" --prune --shorten --dry-run", "the records of 1 run", "which deletes")
		b.expect(false, "t1", apply+" --prune --shorten", "the records of 1 run", "with --yes")
		b.expect(false, "t1", "link remove wan")
		b.run("t1", apply+" --shorten")
		b.run("t1", apply+" --prune --yes")
	})
}
