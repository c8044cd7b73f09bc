package imagewatch

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"io"
	"math"
	"os"

	"golang.org/x/sys/unix"
)

// stateName is the name of the descriptor that holds a savedMonitor.
const stateName = "state-1"

type savedMonitor struct {
	ID     string      `json:"id"`
	Events uint64      `json:"events"`
	Files  []savedFile `json:"files"`
}

type savedFile struct {
	Keys     map[string][][]byte `json:"keys"` // by queue; a device may be watched through several nodes
	Activity *Activity           `json:"activity"`
}

func (m *Monitor) queues() map[string]*queue {
	return map[string]*queue{"fanotify": &m.fanotify, "inotify": &m.inotify}
}

// ID identifies an unbroken series of notifications. Snapshots of a file's Activity can be compared
// if their monitors had the same ID, even in different processes.
func (m *Monitor) ID() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.id == "" {
		m.id = rand.Text()
	}
	return m.id
}

// Export returns new descriptors, by name, with which another process can continue the watches of
// WatchPaths. The kernel queues notifications for as long as they are open. If m reads one after all,
// Import fails. The caller must close the descriptors, even after an error.
func (m *Monitor) Export() (fds map[string]int, _ error) {
	saved := savedMonitor{ID: m.ID()}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.voidExport()
	fds, saved.Events = map[string]int{}, m.events
	keys := map[*Activity]map[string][][]byte{}
	for name, q := range m.queues() {
		if q.users == 0 {
			continue
		}
		if err := dupInto(fds, name, q.fd); err != nil {
			return fds, err
		}
		for key, a := range q.files {
			if keys[a] == nil {
				keys[a] = map[string][][]byte{}
				saved.Files = append(saved.Files, savedFile{keys[a], a})
			}
			keys[a][name] = append(keys[a][name], []byte(key))
		}
	}
	if len(fds) == 0 {
		return nil, nil
	}
	fd, err := unix.MemfdCreate("imagewatch", unix.MFD_CLOEXEC)
	if err != nil {
		return fds, os.NewSyscallError("memfd_create", err)
	}
	m.exported = os.NewFile(uintptr(fd), stateName)
	return fds, errors.Join(json.NewEncoder(m.exported).Encode(saved), dupInto(fds, stateName, fd))
}

func dupInto(fds map[string]int, name string, fd int) error {
	fd, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 3)
	if err == nil {
		fds[name] = fd
	}
	return os.NewSyscallError("fcntl", err)
}

// voidExport empties the exported state, which would lack the next events. The caller holds m.mu.
func (m *Monitor) voidExport() {
	if m.exported != nil {
		_ = m.exported.Truncate(0) // cannot fail for a file in memory
		m.exported.Close()
		m.exported = nil
	}
}

// Import continues the watches that Export has returned, and takes over the descriptors. It works only
// once for each Export, and does nothing if m is in use. Unless it works, m keeps an ID of its own.
func (m *Monitor) Import(fds map[string]int) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	defer func() {
		for _, fd := range fds {
			unix.Close(fd)
		}
	}()
	fd, ok := fds[stateName]
	if !ok || m.fanotify.users+m.inotify.users > 0 {
		return nil
	}
	delete(fds, stateName)
	state := os.NewFile(uintptr(fd), stateName)
	defer state.Close()
	// If this process crashes, systemd may pass the same descriptors to the next one.
	var saved savedMonitor
	if err := errors.Join(json.NewDecoder(io.NewSectionReader(state, 0, math.MaxInt64)).Decode(&saved), state.Truncate(0)); err != nil {
		return err
	}
	for name, q := range m.queues() {
		files := map[string]*Activity{}
		for _, f := range saved.Files {
			for _, key := range f.Keys[name] {
				files[string(key)] = f.Activity
			}
		}
		if len(files) == 0 {
			continue
		}
		// systemd makes the descriptors that it passes blocking.
		if fd, ok = fds[name]; !ok || unix.SetNonblock(fd, true) != nil {
			return errors.New("the " + name + " descriptor was not passed on")
		}
		*q, m.events = queue{fd: fd, users: 1, files: files}, saved.Events
		delete(fds, name)
	}
	m.id = saved.ID
	return nil
}
