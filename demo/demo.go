package demo

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

// Options says how the demo runs.
type Options struct {
	BinDir  string    // folder of redoubt and redoubtd
	WorkDir string    // folder for everything; empty: a new one under the temporary folder
	Keep    bool      // leave WorkDir behind
	Out     io.Writer // report
	JSON    bool      // one JSON document (Result) instead of text
	Seed    uint64    // of the workload; 0: from the clock
	Relay   bool      // the writes go through a relay
}

const (
	group    = "shop"
	fsSize   = 256 << 20
	rawSize  = 64 << 20
	patience = 45 * time.Second // for anything that should take a second or two
)

// tour is one run of the demo.
type tour struct {
	*report
	o    Options
	dir  string
	site *site.Site
	tree string

	disks []redoubt.Disk
	model *oracle.Model
	state *oracle.State
	relay *oracle.Relay // in front of the present writer
	mount *site.Mount   // of the file system, behind the relay; nil without one
	load  *load
	epoch redoubt.Epoch

	via       *site.Node // the daemon with the role relay; nil without one
	down      *site.Node // the target that was killed
	prod      *site.Node // the target that exports production
	killedAt  time.Time  // of the source
	marks     marks
	judgments int
}

// marks are the moments that are opened later.
type marks struct {
	early, middle redoubt.LSN
	second        time.Time
}

// Run runs the demo. It returns the first thing that does not hold, after the
// report has said it. It leaves no process, mount or loop device behind.
func Run(ctx context.Context, o Options) (err error) {
	if o.Seed == 0 {
		o.Seed = uint64(time.Now().UnixNano())
	}
	if o.Out == nil {
		o.Out = io.Discard
	}
	t := &tour{o: o, report: &report{out: o.Out, json: o.JSON, start: time.Now(), res: Result{Seed: o.Seed}}}
	defer func() { t.finish(err) }()
	if err := site.CheckE2fsprogs(); err != nil {
		return err
	}
	if t.dir, err = o.folder(); err != nil {
		return err
	}
	defer func() { t.close(err) }()
	for _, step := range t.steps() {
		t.step(step.name)
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := step.do(ctx); err != nil {
			return err
		}
	}
	t.res.Headline = append(t.res.Headline, Fact{"disk hashes checked against expected data", fmt.Sprint(t.judgments)})
	return nil
}

// stage is a step of the tour.
type stage struct {
	name string
	do   func(context.Context) error
}

func (t *tour) steps() []stage {
	if t.o.Relay {
		return t.relaySteps()
	}
	return []stage{
		{"set up two sites: certificates, one host and three nodes", t.buildSites},
		{"create two disks: a file system with real files, and a raw disk", t.makeDisks},
		{"protect the disks: the first copy runs while the demo writes to both disks", t.protect},
		{"replicate under load: every write is a recovery point", t.replicate},
		{"kill -9 the node that receives the writes", t.killTarget},
		{"kill -9 the host's daemon under load", t.killSource},
		{"unplanned failover to the latest recovery point", t.failoverLatest},
		{"change the recovery point to a given time", t.changeToSecond},
		{"change the recovery point to a write in the middle of the history", t.changeToLSN},
		{"restart the killed node, let it catch up, and kill another node", t.targetReturns},
		{"test failover to an early recovery point, alongside production", t.testFailover},
		{"change back to the latest recovery point, and commit the failover", t.commit},
		{"write to the production disks at the secondary site", t.workAtSecondary},
		{"restart the host: its disks become read-only, and it reports which writes the failover lost", t.sourceReturns},
		{"reverse replication: send the host only the blocks that differ", t.reverse},
		{"failback", t.failback},
		{"the demo writes test data to the host's disks again, and checks that both sites hold the same data", t.workAtPrimary},
		{"planned failover and failback: no write is lost", t.plannedFailover},
	}
}

// folder makes the folder to work in.
func (o Options) folder() (string, error) {
	if o.WorkDir == "" {
		return os.MkdirTemp("", "rd")
	}
	dir, err := filepath.Abs(o.WorkDir)
	if err != nil {
		return "", err
	}
	return dir, os.MkdirAll(dir, 0o700)
}

// close ends everything that was started, in the order in which it hangs together.
func (t *tour) close(failed error) {
	if t.load != nil {
		t.load.end()
	}
	t.unmount()
	if t.relay != nil {
		t.relay.Close()
	}
	if t.via != nil {
		t.via.Kill()
	}
	if t.site != nil {
		t.site.Close()
	}
	if t.model != nil {
		t.model.Close()
	}
	switch {
	case t.o.Keep:
		t.printf("\nthe demo's files are kept in %s\n", t.dir)
	case failed != nil:
		t.printf("\nthe daemons' logs are kept in %s\n", t.keepLogs())
	}
	if !t.o.Keep && t.o.WorkDir == "" {
		os.RemoveAll(t.dir)
	}
}

// keepLogs copies the daemons' logs and configurations to a folder that stays.
func (t *tour) keepLogs() string {
	to, err := os.MkdirTemp("", "redoubt-demo-logs-")
	if err != nil || t.site == nil {
		return "nowhere"
	}
	nodes := t.site.Nodes()
	if t.via != nil {
		nodes = append(nodes, t.via)
	}
	for _, n := range nodes {
		for _, p := range []string{n.LogPath(), n.Config()} {
			if b, err := os.ReadFile(p); err == nil {
				os.WriteFile(filepath.Join(to, n.Name+"-"+filepath.Base(p)), b, 0o600)
			}
		}
	}
	return to
}

func (t *tour) unmount() {
	if t.mount != nil {
		t.mount.Close()
		t.mount = nil
	}
}
