package move

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/vm/hypervisor"
)

// gateSuffix ends the name of a Gate's file, UUID.OWNER.start, which lies beside the records of
// moves. Any content blocks the start and is shown as the reason, so damage cannot lift a block.
const gateSuffix = ".start"

// Gate has the libvirt hook refuse to start domains, by their UUIDs, even while the daemon is down.
// A domain may start unless one of the owners blocks it. Each change is durable, and repeating one
// writes nothing. Only calls for the same owner and domain must not overlap.
//
// Proxmox has no such hook. There a block takes effect when Enforce fences the VM: see fence.go.
type Gate struct {
	host   *Host
	fencer fencer   // nil with libvirt
	turns  sync.Map // a *sync.Mutex for each UUID, held while its fence is changed
}

// NewGate returns the Gate of a daemon.
func NewGate(cfg *config.Config, h hypervisor.Hypervisor, log *slog.Logger) *Gate {
	f, _ := h.(fencer)
	return &Gate{host: daemonHost(cfg, h, logReporter{log}), fencer: f}
}

// Block refuses the domain's start, with a reason that is not empty.
func (g *Gate) Block(owner, uuid, why string) error { return g.write(owner, uuid, why+"\n") }

// Allow lifts the owner's block, but keeps the hook installed, so that the next block takes effect at once.
func (g *Gate) Allow(owner, uuid string) error { return g.write(owner, uuid, "") }

// Forget lifts the owner's block for good.
func (g *Gate) Forget(owner, uuid string) error { return removeFile(g.path(owner, uuid)) }

// Outdated returns which disk of a domain with snapshot capture is out of date, or "".
func (g *Gate) Outdated(d *libvirtxml.Domain) string {
	return staleAfterRelease(g.host.records, d, record.hasOriginal)
}

// Replace sets all of an owner's reasons, by UUID, and enforces them. An empty reason is Allow,
// and the owner's other domains are forgotten.
func (g *Gate) Replace(ctx context.Context, owner string, reasons map[string]string) (err error) {
	concerned := len(reasons) > 0
	for _, path := range gateFiles(g.host.records, "") {
		uuid, _, _ := strings.Cut(filepath.Base(path), ".")
		if _, keep := reasons[uuid]; !keep && path == g.path(owner, uuid) {
			concerned, err = true, errors.Join(err, removeFile(path))
		}
	}
	for uuid, why := range reasons {
		err = errors.Join(err, g.write(owner, uuid, why))
	}
	switch {
	case g.fencer != nil:
		return errors.Join(err, g.enforceAll(ctx))
	case !concerned:
		return nil
	}
	return errors.Join(err, g.updateHook(ctx))
}

// Enforce has the hypervisor act on the domain's blocks.
func (g *Gate) Enforce(ctx context.Context, uuid string) error {
	if g.fencer != nil {
		return g.Fence(ctx, uuid, false)
	}
	return g.updateHook(ctx)
}

// updateHook installs the hook if a domain needs it, and deletes it otherwise.
func (g *Gate) updateHook(ctx context.Context) error {
	if _, err := os.Stat(g.host.records); os.IsNotExist(err) {
		return nil
	}
	if err := g.host.writeHook(ctx); err != nil {
		return &redoubt.Error{Op: "update the libvirt hook", Object: hookPath, Err: err,
			Hint: "the hook keeps a VM from starting after its failover; if libvirt was installed after redoubtd started, run systemctl restart redoubtd, which creates /etc/libvirt/hooks"}
	}
	return nil
}

func (g *Gate) path(owner, uuid string) string {
	return filepath.Join(g.host.records, uuid+"."+owner+gateSuffix)
}

func (g *Gate) write(owner, uuid, text string) error {
	path := g.path(owner, uuid)
	if now, err := os.ReadFile(path); err == nil && string(now) == text {
		return nil
	}
	if err := vfs.MakeDir(vfs.OS, g.host.records, 1); err != nil {
		return err
	}
	return vfs.WriteAtomic(vfs.OS, path, []byte(text))
}

// gateFiles returns the Gate's files whose names begin with prefix.
func gateFiles(records, prefix string) (paths []string) {
	entries, _ := os.ReadDir(records) // guardedRecords reports the error
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), prefix) && strings.HasSuffix(e.Name(), gateSuffix) {
			paths = append(paths, filepath.Join(records, e.Name()))
		}
	}
	return paths
}

// blocked returns why the Gate refuses a domain, or "".
func blocked(records, uuid string) string {
	for _, path := range gateFiles(records, uuid+".") {
		if st, err := os.Stat(path); err == nil && st.Size() > 0 {
			why, _ := os.ReadFile(path) // the path is reason enough
			return fmt.Sprintf("%s (%s)", strings.TrimSpace(string(why)), path)
		}
	}
	return ""
}

// logReporter is a Reporter that writes to the daemon's log.
type logReporter struct{ log *slog.Logger }

func (r logReporter) Say(format string, v ...any)   { r.log.Info(fmt.Sprintf(format, v...)) }
func (r logReporter) Warn(warnings ...string)       { r.log.Warn(strings.Join(warnings, "; ")) }
func (logReporter) Progress(string, uint64, uint64) {}
