package export

import (
	"context"
	"errors"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
)

// CleanupLabel ends the group's test failovers with this label on this node, if
// there are any.
func (tf *testFailovers) CleanupLabel(ctx context.Context, id redoubt.GroupID, label string) (ids []string, freed uint64, err error) {
	unlock, err := tf.lock(ctx, id)
	if err != nil {
		return nil, 0, err
	}
	defer unlock()
	ins, err := tf.labelled(ctx, id, label)
	for _, in := range ins {
		done, n, cerr := tf.Cleanup(id, in.ID)
		ids, freed, err = append(ids, done...), freed+n, errors.Join(err, cerr)
	}
	return ids, freed, err
}

// labelled returns the group's test failovers with this label. After a restart of
// the node it waits until they are open again.
func (tf *testFailovers) labelled(ctx context.Context, id redoubt.GroupID, label string) (out []*Instance, err error) {
	files, err := filepath.Glob(filepath.Join(tf.o.Dir, string(id), "*", specFile))
	if err != nil {
		return nil, err
	}
	for _, f := range files {
		spec, err := readSpec(filepath.Dir(f))
		if err != nil {
			return nil, err
		}
		served := !spec.Over && !tf.misplaced(filepath.Dir(f), spec)
		if !served || spec.Kind != KindTest || spec.Label != label {
			continue
		}
		in, err := tf.registry.awaitOpen(ctx, spec.ID)
		if err != nil {
			return nil, err
		}
		out = append(out, in)
	}
	return out, nil
}
