package blockdev

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"slices"
	"sync"

	"github.com/redoubt-dr/redoubt/internal/base/jsonfile"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// This file deals with unidentified clients: those that connect over TCP or from a container, with an
// export name that has no era. An old one that reconnects by itself looks like a new one. So the server
// records the era in which such clients use an export, before it serves the first of them, and deletes
// the record when all of them have said goodbye. A record that outlives its era refuses them all, until
// an operator confirms that the old ones have stopped.
//
// The record is synced, because a client on another computer survives a power cut of this one.

var unidentifiedFormat = jsonfile.Format{Name: "redoubt-nbd-clients", Version: 1}

// Origin is where an unidentified client connects from.
type Origin string

// The origins of unidentified clients.
const (
	FromTCP       Origin = "tcp"
	FromContainer Origin = "container"
)

// unknownEra stands for an era of which no record is left.
const unknownEra = "unknown"

// unidentified holds the records of a server. A nil *unidentified records and refuses nothing.
type unidentified struct {
	path string
	log  *slog.Logger

	mu      sync.Mutex
	records []*cacheRecord
	unsaved bool
}

// cacheRecord says that unidentified clients may have cached an export in an era.
type cacheRecord struct {
	Export string `json:"export"` // empty: every export
	Origin Origin `json:"origin"`
	Era    string `json:"generation"`
	Boot   string `json:"boot,omitempty"` // set for containers, which end with the boot

	open int  // connections
	lost bool // a connection has ended without a goodbye, or before this process began
}

func (r *cacheRecord) covers(export string, from Origin) bool {
	return r.Origin == from && (r.Export == export || r.Export == "")
}

// openUnidentified returns nil without a path.
func openUnidentified(path string, log *slog.Logger) *unidentified {
	if path == "" {
		return nil
	}
	s := &unidentified{path: path, log: log}
	if err := unidentifiedFormat.Read(vfs.OS, path, &s.records); err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Error("cannot read the list of unidentified NBD clients, so such clients are refused until they are readmitted", "file", path, "err", err)
		s.records = []*cacheRecord{{Origin: FromTCP, Era: unknownEra}, {Origin: FromContainer, Era: unknownEra}}
	}
	s.records = slices.DeleteFunc(s.records, func(r *cacheRecord) bool {
		return r == nil || r.Boot != "" && r.Boot != sysfs.BootID()
	})
	for _, r := range s.records {
		r.lost = true
	}
	return s
}

// unidentifiedOrigin returns "" for a client that is identified, or that is part of this process.
func unidentifiedOrigin(nc net.Conn, who guest) Origin {
	if _, ok := nc.LocalAddr().(*net.TCPAddr); ok {
		return FromTCP
	}
	if _, ok := nc.(*net.UnixConn); ok && who.PID == 0 {
		return FromContainer
	}
	return ""
}

// enter records a connection, unless it could be that of a client from another era. The caller
// passes the record, which may be nil, to leave.
func (s *unidentified) enter(e Export, from Origin) (*cacheRecord, error) {
	if s == nil || from == "" || e.Era == "" {
		return nil, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.outdated(e, from) {
		return nil, eraOver(e.Name, fmt.Sprintf("this client cannot be told from one that has cached the disk from before a failover or failback (a new client can use the export name %s)", e.Name+eraSign+e.Era),
			"stop the old clients, and then run redoubt group resume GROUP --clients on the computer that serves the disk")
	}
	i := slices.IndexFunc(s.records, func(r *cacheRecord) bool { return r.covers(e.Name, from) })
	if i < 0 {
		r := &cacheRecord{Export: e.Name, Origin: from, Era: e.Era}
		if from == FromContainer {
			r.Boot = sysfs.BootID()
		}
		i, s.records, s.unsaved = len(s.records), append(s.records, r), true
	}
	s.records[i].open++
	s.saveOrLog()
	return s.records[i], nil
}

// leave notes the end of a connection that enter has recorded.
func (s *unidentified) leave(r *cacheRecord, goodbye bool) {
	if r == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	r.open--
	r.lost = r.lost || !goodbye
	if r.open == 0 && !r.lost {
		s.records = slices.DeleteFunc(s.records, func(other *cacheRecord) bool { return other == r })
		s.unsaved = true
	}
	s.saveOrLog()
}

// outdated reports whether clients from another era may come back to e. The caller holds s.mu.
func (s *unidentified) outdated(e Export, from Origin) bool {
	return slices.ContainsFunc(s.records, func(r *cacheRecord) bool { return r.covers(e.Name, from) && r.Era != e.Era })
}

// saveOrLog writes any change to the file. A failure must not keep a client from its disk, so the
// records stay in force in memory, and the next call tries again. The caller holds s.mu.
func (s *unidentified) saveOrLog() {
	if !s.unsaved {
		return
	}
	err := unidentifiedFormat.Write(vfs.OS, s.path, s.records)
	if s.unsaved = err != nil; s.unsaved {
		s.log.Error("cannot save the list of unidentified NBD clients; after a restart, they may be admitted with an outdated cache", "file", s.path, "err", err)
	}
}

// ExpectOldClients refuses unidentified TCP clients until Readmit. It is for a server that replaces
// one whose records are gone.
func (s *Server) ExpectOldClients() {
	st := s.unidentified
	if st == nil {
		return
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	if !slices.ContainsFunc(st.records, func(r *cacheRecord) bool { return r.covers("", FromTCP) }) {
		st.records, st.unsaved = append(st.records, &cacheRecord{Origin: FromTCP, Era: unknownEra}), true
	}
	st.saveOrLog()
}

// Refusing returns the export names, with their eras, of the exports whose bare names are refused to
// unidentified clients from any of the origins. They are keyed by the bare name.
func (s *Server) Refusing(origins ...Origin) map[string]string {
	st := s.unidentified
	if st == nil {
		return nil
	}
	exports, names := s.Exports(), map[string]string{}
	st.mu.Lock()
	defer st.mu.Unlock()
	for _, e := range exports {
		if slices.ContainsFunc(origins, func(from Origin) bool { return st.outdated(e, from) }) {
			names[e.Name] = e.Name + eraSign + e.Era
		}
	}
	return names
}

// Readmit lets unidentified clients use the bare export names again, and reports whether they were
// refused. The caller confirms that no such client from an earlier era is still running.
func (s *Server) Readmit() (changed bool, err error) {
	st := s.unidentified
	if st == nil {
		return false, nil
	}
	s.beginning.Lock() // The eras must not change meanwhile.
	defer s.beginning.Unlock()
	exports := s.Exports()
	st.mu.Lock()
	defer st.mu.Unlock()
	current := slices.DeleteFunc(slices.Clone(st.records), func(r *cacheRecord) bool {
		return !slices.ContainsFunc(exports, func(e Export) bool { return e.Name == r.Export && e.Era == r.Era })
	})
	if len(current) == len(st.records) {
		return false, nil
	}
	if err := unidentifiedFormat.Write(vfs.OS, st.path, current); err != nil {
		return false, err
	}
	st.records, st.unsaved = current, false
	return true, nil
}
