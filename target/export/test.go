package export

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/timeline"
)

// testFailovers opens and ends test failovers.
type testFailovers struct {
	*node
	registry *registry
	points   *pointChecks
	opener   *opener

	numbering sync.Mutex // held while an ID is chosen
}

// Test opens a point of the group beside production: writable, with an overlay
// of its own. It changes nothing of the group's production, replication or
// history. The caller ends it with Cleanup.
func (tf *testFailovers) Test(ctx context.Context, id redoubt.GroupID, at timeline.PointSpec, c Choices) (*Instance, error) {
	if c.Label != "" {
		unlock, err := tf.lock(ctx, id)
		if err != nil {
			return nil, err
		}
		defer unlock()
		ins, err := tf.labelled(ctx, id, c.Label)
		if err != nil {
			return nil, err
		}
		if len(ins) > 0 {
			return ins[0], nil
		}
	}
	return tf.test(ctx, id, at, Spec{Hydrate: c.Hydrate, Label: c.Label}, c)
}

// TestFor opens a test failover for a recovery check. The check's name is required, and is
// stored with the instance so that the instance can be matched to its check after a restart.
func (tf *testFailovers) TestFor(ctx context.Context, check string, id redoubt.GroupID, at timeline.PointSpec) (*Instance, error) {
	// A recovery check reads the disks itself, and records a failure in its receipt.
	return tf.test(ctx, id, at, Spec{Check: check}, Choices{AllowUnreadable: true})
}

func (tf *testFailovers) test(ctx context.Context, id redoubt.GroupID, at timeline.PointSpec, spec Spec, c Choices) (*Instance, error) {
	g, err := tf.group(ctx, id)
	if err != nil {
		return nil, err
	}
	if err := g.Permits(catalog.OpTestFailover); err != nil {
		return nil, err
	}
	checked, err := tf.points.CheckPoint(ctx, g, at, true, c)
	if err != nil {
		return nil, err
	}
	spec.Kind = KindTest
	spec = tf.specAt(g, checked.Position, checked.Time, spec)
	return tf.openTest(ctx, &spec, func(in *Instance) error {
		in.Warnings = checked.Warnings
		return nil
	})
}

// lastTest is the file in Options.Dir with the number of the last test failover.
const lastTest = "last-test"

// reserve gives the spec the next ID "test-NODE-N" and makes its folder. No ID is
// used twice: a client of an earlier test that connects again by itself must not
// find another point.
func (tf *testFailovers) reserve(s *Spec) error {
	tf.numbering.Lock()
	defer tf.numbering.Unlock()
	file := filepath.Join(tf.o.Dir, lastTest)
	b, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	n, _ := strconv.ParseUint(strings.TrimSpace(string(b)), 10, 64)
	pins := tf.o.Node.Catalog().Retention(s.Group).Pins
	for n++; ; n++ {
		s.ID = fmt.Sprintf("test-%s-%d", tf.o.ID, n)
		taken, err := filepath.Glob(filepath.Join(tf.o.Dir, "*", s.ID))
		if err != nil {
			return err
		}
		// An older program left no number, and a restored node has an old one.
		if len(taken) == 0 && !slices.ContainsFunc(pins, func(p timeline.Pin) bool { return p.Name == s.ID }) {
			break
		}
	}
	if err := vfs.WriteAtomic(vfs.OS, file, fmt.Appendln(nil, n)); err != nil {
		return err
	}
	return writeSpec(tf.dir(*s), *s)
}

// TestNode returns the node that a test failover's id names.
func TestNode(id string) (redoubt.NodeID, bool) {
	rest, ok := strings.CutPrefix(id, "test-")
	i := strings.LastIndexByte(rest, '-')
	if !ok || i < 1 {
		return "", false
	}
	return redoubt.NodeID(rest[:i]), true
}

// Cleanup ends a test failover of the group, or all of this node if test is
// empty, and deletes what was written in it. It returns what it ended and how
// many bytes that gave back.
func (tf *testFailovers) Cleanup(id redoubt.GroupID, test string) (ids []string, freed uint64, err error) {
	ended := tf.registry.takeTests(id, test)
	for name := range tf.registry.DamagedTests(id) {
		if s := (Spec{Version: specVersion, Kind: KindTest, Group: id, ID: name}); test == "" || name == test {
			if bad := tf.drop(tf.dir(s), s); bad != nil {
				err = errors.Join(err, bad)
			} else {
				tf.registry.noteClosed(tf.dir(s), nil)
			}
			ids = append(ids, name)
		}
	}
	if len(ended)+len(ids) == 0 && test != "" {
		return nil, 0, &redoubt.Error{Op: "clean up test failover", Object: test, Err: redoubt.ErrNotFound, Hint: "run `redoubt export list` to see the open test failovers"}
	}
	for _, in := range ended {
		tf.removeMachine(in)
		_, resume := tf.withdrawShares(in)
		resume() // The test is no longer listed, so it is not shared again.
		freed += in.Bytes()
		err = errors.Join(err, in.close(), tf.drop(in.dir, in.Spec))
		ids = append(ids, in.ID)
	}
	slices.Sort(ids)
	return ids, freed, err
}

// openTest makes a test failover of the spec, which gets its ID here. fill, if
// not nil, brings it up to date before anybody else knows it.
func (tf *testFailovers) openTest(ctx context.Context, spec *Spec, fill func(*Instance) error) (*Instance, error) {
	if err := tf.reserve(spec); err != nil {
		return nil, err
	}
	dir := tf.dir(*spec)
	if err := tf.pin(ctx, spec); err != nil {
		return nil, errors.Join(err, tf.drop(dir, *spec)) // it may be pinned all the same
	}
	in, err := tf.opener.open(ctx, *spec, dir, openNew)
	if err == nil && fill != nil {
		if err = fill(in); err != nil {
			err = errors.Join(err, in.close())
		}
	}
	if err != nil {
		return nil, errors.Join(err, tf.drop(dir, *spec))
	}
	tf.registry.addTest(in)
	tf.o.Logger.Info("test failover started", "group", string(spec.Group), "export", spec.ID, "point", spec.Point.String(), "branch", spec.Branch)
	return in, nil
}
