package segment

import (
	"context"
	"errors"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

// All shards in one file use the same generation of keys, which the file's header names. So the log
// knows, without reading any record, which files are unencrypted or use an older key.

// KeyUsage is the size of the log's files by their encryption, in bytes.
type KeyUsage struct{ Current, Older, Unencrypted int64 }

// KeyUsage adds up the files. current names the key for new data.
func (l *Log) KeyUsage(current secret.KeyID) (u KeyUsage) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	open := l.bytes // the size of the file that is written is what the sealed ones leave
	for _, f := range l.files {
		if f.list != nil {
			open -= f.bytes
		}
	}
	for _, f := range l.files {
		n := f.bytes
		if f.list == nil {
			n = open
		} else {
			n -= f.list.holes()
		}
		switch f.key {
		case 0:
			u.Unencrypted += n
		case current:
			u.Current += n
		default:
			u.Older += n
		}
	}
	return u
}

// Rekey rewrites, with the current key, the oldest file that is unencrypted or uses an older key.
// It reports whether there was one. It must not run together with Reclaim, whose throttle it shares.
func (l *Log) Rekey(ctx context.Context, throttle func(n int64)) (found bool, err error) {
	current, _, err := l.currentKey("")
	if err != nil || current == 0 {
		return false, err
	}
	var oldest uint64
	l.mu.RLock()
	for n, f := range l.files {
		if f.key != current && (oldest == 0 || n < oldest) {
			oldest = n
		}
	}
	l.mu.RUnlock()
	if oldest == 0 {
		return false, nil
	}
	// Only the oldest file may lose its tombstones. An older file with the current key is rare: it
	// takes a damaged file header, or a write that raced with a rotation.
	if files := l.sealed(); slices.ContainsFunc(files, func(f fill) bool { return f.file.number == oldest && f.tombs }) {
		oldest = files[0].file.number
	} else if !slices.ContainsFunc(files, func(f fill) bool { return f.file.number == oldest }) {
		// It is the newest file. A record that deletes nothing makes the writer start another.
		h := newTombstone(ID{Group: "rekey"})
		return true, l.submit(ctx, &request{h: h, fileKey: current})
	}
	if err := l.moveOut(ctx, oldest, throttle); err != nil {
		return true, err
	}
	return true, l.removeFile(oldest)
}

// Decrypts reads the first encrypted record of up to n files, using only the given keys, and
// returns how many matched the checksums of their plaintext. It skips damaged records.
func (l *Log) Decrypts(keys secret.GroupKeys, n int) (proven int, err error) {
	var files []*logFile
	l.mu.RLock()
	for _, f := range l.files {
		if f.key != 0 && len(files) < n {
			files = append(files, f)
		}
	}
	l.mu.RUnlock()
	for _, f := range files {
		h, b := firstShard(f)
		if h == nil {
			continue
		}
		if err := h.unlock(keys); err != nil {
			return proven, &redoubt.Error{Op: "decrypt shard", Object: h.ID.String(), Err: err}
		}
		h.decrypt(b[:h.HeadLen], headAt)
		h.decrypt(b[h.HeadLen:], dataAt)
		if h.checkParts(b) != nil {
			return proven, &redoubt.Error{Op: "decrypt shard", Object: h.ID.String(), Err: secret.ErrWrongKey}
		}
		proven++
	}
	return proven, nil
}

// firstShard returns the header and the stored bytes of a file's first shard, if that is intact.
func firstShard(f *logFile) (*header, []byte) {
	size, err := f.Size()
	for pos := int64(sector); err == nil && pos+fixedLen <= size; {
		var h *header
		if h, err = readHeader(f, f.number, pos, size); err != nil && isZero(f, pos) && pos < endOfSparseFile(f, f.number) {
			pos, h, err = findRecord(f, f.number, pos, size)
		}
		if err != nil || h == nil {
			break
		}
		if pos += h.total(); h.Key == 0 {
			continue
		}
		b := make([]byte, h.HeadLen+h.ShardLen)
		if err = errors.Join(readFull(f, b, h.Offset+int64(h.Len)), h.checkParts(b)); err == nil {
			return h, b
		}
	}
	return nil, nil
}
