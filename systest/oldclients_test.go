package systest

import (
	"bufio"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
)

// qemuIO is a program that stays connected to a disk and connects again by itself, as
// a virtual machine does.
type qemuIO struct {
	b   *bed
	in  io.Writer
	out *bufio.Reader
}

const qemuPrompt = "qemu-io> "

func (b *bed) qemuIO(d *adminv1.Disk) *qemuIO {
	b.Helper()
	if _, err := exec.LookPath("qemu-io"); err != nil {
		b.Skip("qemu-io is not installed: run scripts/deps.sh")
	}
	cmd := exec.CommandContext(b.ctx, "qemu-io", "-f", "raw", d.Uri)
	in, err := cmd.StdinPipe()
	b.must(err)
	out, err := cmd.StdoutPipe()
	b.must(err)
	cmd.Stderr = cmd.Stdout
	b.must(cmd.Start())
	b.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
	})
	q := &qemuIO{b, in, bufio.NewReader(out)}
	q.answer()
	return q
}

// answer returns what it says up to its next prompt.
func (q *qemuIO) answer() string {
	q.b.Helper()
	var said strings.Builder
	for !strings.HasSuffix(said.String(), qemuPrompt) {
		c, err := q.out.ReadByte()
		if err != nil {
			q.b.Fatalf("qemu-io ended: %v\n%s", err, said.String())
		}
		said.WriteByte(c)
	}
	return strings.TrimSuffix(said.String(), qemuPrompt)
}

// writes reports whether it can write to the disk.
func (q *qemuIO) writes() bool {
	q.b.Helper()
	_, err := io.WriteString(q.in, "write -P 7 0 4096\n")
	q.b.must(err)
	said := q.answer()
	q.b.Logf("qemu-io: %s", strings.TrimSpace(said))
	return strings.Contains(said, "wrote 4096/4096")
}

// Production goes to the secondary and comes back, with the commands one right after
// the other, while a program at the old host stays where it is: it knows a disk that is
// gone, and must never write again.
func TestOldClientsAfterAFailback(t *testing.T) {
	b := newBed(t)
	old := b.qemuIO(b.disk(b.site.Source, "a"))
	if !old.writes() {
		t.Fatal("it cannot write")
	}
	prod := b.site.Targets[1]
	r := &adminv1.PlannedFailoverResponse{}
	b.must(b.site.Call(b.ctx, prod, r, "failover", "planned", groupName, "--node", prod.Name))
	if said := strings.Join(r.Warnings, "\n"); !strings.Contains(said, "disk a is in use on "+b.site.Source.Name) || !strings.Contains(said, "qemu-io") {
		t.Errorf("nobody was told who uses the disk: %q", said)
	}
	if old.writes() {
		t.Error("it writes while the secondary has production")
	}
	abroad := b.qemuIO(b.disk(prod, "a"))
	if !abroad.writes() {
		t.Error("the secondary's disk takes no writes")
	}
	b.must(b.site.Call(b.ctx, prod, nil, "failover", "commit", groupName))
	back := &adminv1.FailbackResponse{}
	b.must(b.site.Call(b.ctx, prod, back, "failback", groupName)) // waits for the way back
	if said := strings.Join(back.Warnings, "\n"); !strings.Contains(said, "disk a is in use on "+prod.Name) {
		t.Errorf("nobody was told who uses the disk at the secondary: %q", said)
	}
	b.writable(3)
	if old.writes() {
		t.Error("a program that was connected before the failover writes after the failback")
	}
	if !b.qemuIO(b.disk(b.site.Source, "a")).writes() {
		t.Error("a new one does not")
	}
	if abroad.writes() {
		t.Error("a program at the secondary still writes")
	}
}

// A client of a test failover that connects again by itself must not find another point.
func TestNamesOfTestFailoversAreUsedOnce(t *testing.T) {
	b := newBed(t)
	b.settled()
	n := b.site.Targets[0]
	var first, second adminv1.TestFailoverResponse
	b.must(b.site.Call(b.ctx, n, &first, "failover", "test", groupName))
	b.must(b.site.Call(b.ctx, n, nil, "failover", "cleanup", groupName))
	b.must(b.site.Call(b.ctx, n, &second, "failover", "test", groupName))
	if id := first.GetExport().GetId(); id == second.GetExport().GetId() {
		t.Errorf("both are %s", id)
	}
}

// A script that takes production from a source that answers goes on, and is told so
// by whichever node it asks.
func TestUnplannedFailoverOfASourceThatAnswers(t *testing.T) {
	for name, atOwner := range map[string]bool{"at the owner": true, "at another node": false} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t)
			b.settled()
			_, g, err := b.site.Status(b.ctx, b.site.Targets[0])
			b.must(err)
			n := b.site.Targets[slices.IndexFunc(b.site.Targets, func(n *site.Node) bool { return (n.Name == g.GetOwner()) == atOwner })]
			b.wait(n, "contact with the source", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
				if !g.GetLink().GetConnected() {
					return fmt.Errorf("link %v", g.GetLink())
				}
				return nil
			})
			r := &adminv1.UnplannedFailoverResponse{}
			b.must(b.site.Call(b.ctx, n, r, "failover", "unplanned", groupName))
			if said := strings.Join(r.Warnings, "\n"); !strings.Contains(said, b.site.Source.Name+" is still running") || !strings.Contains(said, "redoubt failover planned") {
				t.Errorf("warnings: %q", said)
			}
		})
	}
}
