package journal

import "github.com/redoubt-dr/redoubt"

// trimmedFact describes the last record that was trimmed. A consumer that has everything up to
// that record can still be checked against it.
type trimmedFact struct {
	LSN    redoubt.LSN    `json:"lsn"`
	Time   int64          `json:"time"`
	Disk   redoubt.DiskID `json:"disk"`
	Kind   redoubt.Kind   `json:"kind"`
	Extent redoubt.Extent `json:"extent"`
	CRC    uint32         `json:"crc"`
}

// Record returns the record with this LSN, without its data. The journal knows the records
// from the one before its tail to its head, but none from before a Reset. It returns false
// for any other LSN, and for a record that cannot be read.
func (j *Journal) Record(lsn redoubt.LSN) (redoubt.Write, bool) {
	if w, ok := j.readRecord(lsn); ok {
		return w, true
	}
	j.factsMu.Lock()
	defer j.factsMu.Unlock()
	t := j.facts.Trimmed
	if t == nil || t.LSN != lsn {
		return redoubt.Write{}, false
	}
	return redoubt.Write{LSN: t.LSN, Time: t.Time, Disk: t.Disk, Kind: t.Kind, Extent: t.Extent, CRC: t.CRC}, true
}

func (j *Journal) readRecord(lsn redoubt.LSN) (found redoubt.Write, ok bool) {
	if lsn == 0 {
		return found, false
	}
	err := j.heads(lsn-1, func(w *redoubt.Write) bool {
		found = *w
		return false
	})
	return found, err == nil && found.LSN == lsn
}

// describeTrimmed returns what the facts keep of a record that is about to be trimmed, or nil
// if it cannot be read.
func (j *Journal) describeTrimmed(lsn redoubt.LSN) *trimmedFact {
	w, ok := j.readRecord(lsn)
	if !ok {
		return nil
	}
	return &trimmedFact{w.LSN, w.Time, w.Disk, w.Kind, w.Extent, w.CRC}
}
