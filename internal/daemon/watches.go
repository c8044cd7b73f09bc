package daemon

import (
	"log/slog"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt/internal/base/handover"
	"github.com/redoubt-dr/redoubt/internal/vm/storage"
)

// watchPrefix marks the descriptors that watch the images of running VMs. They are handed over among
// the listeners, so that a release that does not know them closes them.
const watchPrefix = "watch:"

const watchesLost = "cannot keep watching the images of running VMs across the restart; they will be verified"

// passWatches adds the watches to what the next process gets.
func passWatches(next *handover.State, log *slog.Logger) {
	fds, err := storage.Monitor.Export()
	if err != nil {
		log.Warn(watchesLost, "err", err)
	}
	for name, fd := range fds {
		next.Listeners = append(next.Listeners, handover.Listener{Key: watchPrefix + name, FD: fd})
	}
}

// continueWatches takes the watches out of what the previous process has left.
func continueWatches(in *handover.Inherited, log *slog.Logger) {
	fds := map[string]int{}
	in.Listeners = slices.DeleteFunc(in.Listeners, func(l handover.Listener) bool {
		name, isWatch := strings.CutPrefix(l.Key, watchPrefix)
		if isWatch && l.FD >= 0 {
			fds[name] = l.FD
		}
		return isWatch
	})
	if err := storage.Monitor.Import(fds); err != nil {
		log.Warn(watchesLost, "err", err)
	}
}
