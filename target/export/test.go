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

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Test opens a point of the group beside production: writable, with an overlay
// of its own. It changes nothing of the group's production, replication or
// history. The caller ends it with Cleanup. hydrate has it copied to this node,
// whatever the policy says.
func (m *Manager) Test(ctx context.Context, id redoubt.GroupID, at timeline.PointSpec, hydrate bool) (*Instance, error) {
	return m.test(ctx, id, at, Spec{Hydrate: hydrate || m.o.Hydrate == HydrateAll})
}

// TestFor is Test for a recovery check, which must have a name: whoever finds
// the instance after a restart knows whose it is.
func (m *Manager) TestFor(ctx context.Context, check string, id redoubt.GroupID, at timeline.PointSpec) (*Instance, error) {
	return m.test(ctx, id, at, Spec{Check: check})
}

func (m *Manager) test(ctx context.Context, id redoubt.GroupID, at timeline.PointSpec, spec Spec) (*Instance, error) {
	g, err := m.group(ctx, id)
	if err != nil {
		return nil, err
	}
	if err := g.Permits(catalog.OpTestFailover); err != nil {
		return nil, err
	}
	// A recovery check reads the disks itself, and records a failure in its receipt.
	checked, err := m.CheckPoint(AllowUnreadable(ctx, unreadableAllowed(ctx) || spec.Check != ""), g, at, true)
	if err != nil {
		return nil, err
	}
	point, when := checked.Position, checked.Time
	spec.Version, spec.Kind, spec.Group, spec.UUID, spec.Disks = specVersion, KindTest, id, g.UUID, m.o.Node.Catalog().DisksAt(id, point)
	spec.Point, spec.Epoch, spec.Time, spec.Created = point, point.Epoch, when, m.o.Now()
	return m.openTest(ctx, &spec, func(in *Instance) error {
		in.Warnings = checked.Warnings
		return nil
	})
}

// lastTest is the file in Options.Dir with the number of the last test failover.
const lastTest = "last-test"

// reserve gives the spec the next ID "test-NODE-N" and makes its folder. No ID is
// used twice: a client of an earlier test that connects again by itself must not
// find another point.
func (m *Manager) reserve(s *Spec) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	file := filepath.Join(m.o.Dir, lastTest)
	b, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	n, _ := strconv.ParseUint(strings.TrimSpace(string(b)), 10, 64)
	pins := m.o.Node.Catalog().Retention(s.Group).Pins
	for n++; ; n++ {
		s.ID = fmt.Sprintf("test-%s-%d", m.o.ID, n)
		taken, err := filepath.Glob(filepath.Join(m.o.Dir, "*", s.ID))
		if err != nil {
			return err
		}
		// An older program left no number, and a restored node has an old one.
		if len(taken) == 0 && !slices.ContainsFunc(pins, func(p catalog.Pin) bool { return p.Name == s.ID }) {
			break
		}
	}
	if err := vfs.WriteAtomic(vfs.OS, file, fmt.Appendln(nil, n)); err != nil {
		return err
	}
	return writeSpec(m.dir(*s), *s)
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
func (m *Manager) Cleanup(id redoubt.GroupID, test string) (ids []string, freed uint64, err error) {
	m.mu.Lock()
	var ended []*Instance
	for _, in := range m.tests {
		if in.Group == id && (test == "" || in.ID == test) {
			ended = append(ended, in)
			delete(m.tests, in.ID)
		}
	}
	m.mu.Unlock()
	for name := range m.DamagedTests(id) {
		if s := (Spec{Version: specVersion, Kind: KindTest, Group: id, ID: name}); test == "" || name == test {
			if bad := m.drop(m.dir(s), s); bad != nil {
				err = errors.Join(err, bad)
			} else {
				m.noteClosed(m.dir(s), nil)
			}
			ids = append(ids, name)
		}
	}
	if len(ended)+len(ids) == 0 && test != "" {
		return nil, 0, &redoubt.Error{Op: "clean up test failover", Object: test, Err: redoubt.ErrNotFound, Hint: "run `redoubt export list` to see the open test failovers"}
	}
	for _, in := range ended {
		m.removeMachine(in)
		freed += in.Bytes()
		err = errors.Join(err, in.close(), m.drop(in.dir, in.Spec))
		ids = append(ids, in.ID)
	}
	slices.Sort(ids)
	return ids, freed, err
}

func refused(op string, g catalog.Group) error {
	return &redoubt.Error{Op: op, Object: string(g.ID), Err: fmt.Errorf("the group is %s: %w", g.State, redoubt.ErrState),
		Hint: g.Instead()}
}
