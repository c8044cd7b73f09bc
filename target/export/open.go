package export

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/base/waitlock"
	"github.com/redoubt-dr/redoubt/internal/disk/digest"
	"github.com/redoubt-dr/redoubt/internal/site/placement"
)

// opener turns a spec into an open Instance, with its key and its hydration.
type opener struct {
	*node
	points    *pointChecks
	standby   *standbyLogs
	addresses *addresses
	kept      *keptCopies

	keying    waitlock.Mutex // keeps two openings of one instance from choosing different keys
	hydrating chan struct{}  // see hydrateOptions.slots
	reserve   descriptorReserve
}

// open opens an instance whose spec is durable in dir.
func (op *opener) open(ctx context.Context, spec Spec, dir string, mode openMode) (_ *Instance, err error) {
	if spec.Kind == KindFailover {
		op.reserve.makeRoom()
	}
	key, err := op.prepareKey(&spec, dir)
	if err != nil {
		return nil, err
	}
	if err := op.bindToPoint(ctx, &spec, dir); err != nil {
		return nil, err
	}
	socket := op.addresses.productionSocket(spec.Group)
	if spec.Kind == KindTest {
		socket = filepath.Join(op.o.RunDir, string(spec.Group)+"."+spec.ID+".sock")
	}
	in := &Instance{Spec: spec, Socket: socket, dir: dir}
	if spec.Kind == KindFailover {
		in.kept = op.kept
	}
	log := op.o.Logger.With("group", string(spec.Group))
	defer func() {
		if err != nil {
			err = errors.Join(err, in.close())
		}
	}()
	if err := in.openFiles(key, op.journalMax(), log); err != nil {
		return nil, err
	}
	var members []blockdev.Member
	for i, d := range spec.Disks {
		members = append(members, blockdev.Member{Disk: d, Backing: in.overlays[i]})
	}
	if err := op.vet(ctx, in, mode != openNew); err != nil {
		return nil, err
	}
	if err := op.openBase(ctx, in); err != nil && mode == openForCopy { // The catalog may be older than the overlays.
		for _, o := range in.overlays {
			o.setBase(missingBase{err})
		}
	} else if err != nil {
		return nil, err
	}
	if hydrate := op.hydrateOptions(spec, dir); hydrate != nil {
		hydrate.journalMax, hydrate.requests = uint64(in.journalMax), in.requests
		in.hydrator = newHydrator(in.overlays, *hydrate, log)
	} else if mode == openForCopy { // Discarded copies could not be fetched again.
		for _, o := range in.overlays {
			if err := o.openCopy(false); err != nil {
				return nil, err
			}
		}
	} else {
		discardCopies(in.overlays, log) // hydration may have been turned off since the last start
	}
	sums := digestsPath(dir)
	if err := os.RemoveAll(sums); err != nil {
		return nil, err
	}
	in.digests = digest.NewTracker(sums, func() { _ = in.disks.Err() }) // Err takes the lock under which a record becomes visible
	if spec.Encryption != nil {
		in.digests.Encrypt(secret.NewKey()) // they are discarded at the next opening
	}
	options := blockdev.GroupOptions{Logger: log, FullWait: fullWait, OnRecord: in.digests.Note}
	options.AwaitUnreachable = spec.Check == "" // A recovery check is meant to report such data.
	if spec.Kind == KindFailover {
		in.mirror = newMirror(op.node, in)
		options.AfterSync, options.BeforeReply = in.mirror.flush, in.mirror.awaitLease
		options.AfterWrite = in.mirror.throttle.wrote
		op.noteBoot(in)
	}
	in.loose = nil // OpenGroup owns them, also when it fails
	if in.disks, err = blockdev.OpenGroup(in.journal, members, options); errors.Is(err, redoubt.ErrCorrupt) {
		return nil, asDamage(journalPath(dir), err)
	} else if err != nil {
		return nil, err
	}
	if mode == openForCopy {
		if in.hydrator != nil {
			in.hydrator.full = true // It never starts, so only the blocks that are here count.
		}
		return in, in.newServer(op.node, log)
	}
	if spec.Kind == KindFailover {
		if err := op.claim(ctx, in); err != nil {
			return nil, err
		}
	}
	if err := in.serve(op.addresses, log); err != nil {
		return nil, err
	}
	if in.hydrator != nil {
		in.hydrator.start()
	}
	in.startCompleting(log)
	return in, nil
}

// journalMax returns the most bytes that the journal of an instance may take. By default that
// leaves most of a small file system to the overlays.
func (nd *node) journalMax() int64 {
	_, size, err := nd.o.space(nd.o.Dir)
	if nd.o.JournalMax != 0 || err != nil {
		return nd.o.JournalMax
	}
	return int64(placement.JournalMax(size))
}

// noteBoot starts a new generation if the node has rebooted, which loses writes that were not flushed.
func (op *opener) noteBoot(in *Instance) {
	switch in.Boot {
	case op.o.Boot:
	case "": // An older version has created the instance.
		in.Boot = op.o.Boot
		_ = writeSpec(in.dir, in.Spec) // A full disk must not keep it closed, and the next start tries again.
	default:
		in.Generation = fmt.Sprintf("%s-%.8s", in.ID, op.o.Boot)
	}
}

// Room returns the bytes that are free for exports, and those that a failover needs. If too few are
// free, a failover gives up the space that the shard log has reserved before it fails.
func (op *opener) Room() (free, needed uint64, err error) {
	free, _, err = vfs.Space(op.o.Dir)
	return free, exportRoom, err
}
