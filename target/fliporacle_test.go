package target

import (
	"bytes"
	"crypto/cipher"
	"encoding/binary"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

// This file works out what flipped bits cost from docs/internals/formats/{shardlog,ship}.md alone.
// It must not use the packages that read those formats.

const chunkBytes = 4096

func u32At(b []byte, off int) int { return int(binary.LittleEndian.Uint32(b[off:])) }
func u64At(b []byte, off int) int { return int(binary.LittleEndian.Uint64(b[off:])) }

// diskRecord is a record of a shard log. Its offsets count from the start of the file.
type diskRecord struct {
	file                     string
	epoch, ordinal, crc      int
	shard, k, m              int
	start, sums, head, data  int // sums are the checksums of the stored chunks
	shardLen                 int
	keyID, iv, encryptedSums int // 0 unless it is encrypted
	plainHead                []byte
}

func (r *diskRecord) chunks() int { return (r.shardLen + chunkBytes - 1) / chunkBytes }

// parseRecords returns the shard records of a node, oldest first.
func parseRecords(t *testing.T, dir string, keys secret.GroupKeys) (out []*diskRecord) {
	files, err := filepath.Glob(filepath.Join(dir, "shards", "*.shards"))
	noErr(t, err)
	for _, name := range files {
		file, err := os.ReadFile(name)
		noErr(t, err)
		for at := 512; at+80 < len(file); at += 512 {
			b := file[at:]
			if string(b[:4]) != "RDSR" || u64At(b, 24) != at || b[6] != 1 {
				continue
			}
			r := &diskRecord{file: name, epoch: u64At(b, 40), ordinal: u64At(b, 48), crc: u32At(b, 56), shard: int(b[7]), k: int(b[8]), m: int(b[9]),
				start: at, sums: at + 80 + int(b[10]) + int(b[11]), head: at + u32At(b, 12), shardLen: u32At(b, 68)}
			r.data = r.head + u32At(b, 64)
			r.plainHead = bytes.Clone(file[r.head:r.data])
			if b[4] == 2 {
				r.keyID = r.sums + 4*r.chunks()
				r.iv, r.encryptedSums = r.keyID+8, r.keyID+24
				key, err := keys.Key(string(b[80+b[10]:][:b[11]]), secret.KeyID(u64At(file, r.keyID)))
				noErr(t, err)
				counter := new(big.Int).SetBytes(file[r.iv:][:16])
				counter.Add(counter, big.NewInt(1<<32/16))
				cipher.NewCTR(key.Derive("shard log").Block(), counter.FillBytes(make([]byte, 17))[1:]).XORKeyStream(r.plainHead, r.plainHead)
			}
			out = append(out, r)
		}
	}
	return out
}

// storedWrite is an entry of a head.
type storedWrite struct {
	lsn, disk, off, len int
	from, to            int // the bytes of the delta that are needed to read it
	compressed          bool
}

// storedDelta is a segment or a pack with its records, by shard number.
type storedDelta struct {
	records     []*diskRecord
	pack        bool
	first, last int
	headLen     int
	writes      []storedWrite
}

func parseDelta(records []*diskRecord) *storedDelta {
	h := records[0].plainHead
	d := &storedDelta{records: records, pack: string(h[:8]) == "RDBTPACK", first: u64At(h, 40), last: u64At(h, 48), headLen: u32At(h, 12)}
	entries := 96 + (int(h[28])+7)/8*8
	blocks := entries + 48*u32At(h, 20)
	for e := range slices.Chunk(h[entries:blocks], 48) {
		w := storedWrite{lsn: u64At(e, 0), off: u64At(e, 16), len: u64At(e, 24), disk: int(binary.LittleEndian.Uint16(e[44:]))}
		if n := u32At(e, 36); n != 1<<32-1 {
			block := h[blocks+20*n:]
			w.from, w.compressed = u32At(block, 0), block[16] != 0
			if w.to = w.from + u32At(block, 4); !w.compressed {
				w.from += u32At(e, 40)
				w.to = w.from + w.len
			}
		}
		d.writes = append(d.writes, w)
	}
	return d
}

// bitFlip is a byte of a file in which a bit is flipped.
type bitFlip struct {
	file string
	at   int
}

func (r *diskRecord) hit(flips []bitFlip, from, n int) bool {
	return slices.ContainsFunc(flips, func(f bitFlip) bool { return f.file == r.file && from <= f.at && f.at < from+n })
}

// goodHead reports whether the record's copy of the head still matches its checksum.
func (r *diskRecord) goodHead(flips []bitFlip) bool {
	if r.iv != 0 {
		return !r.hit(flips, r.iv, 16) && !r.hit(flips, r.encryptedSums, 4) && !r.hit(flips, r.head, r.data-r.head)
	}
	return !r.hit(flips, r.start+76, 4) && !r.hit(flips, r.head, r.data-r.head)
}

// goodChunk reports whether chunk c still matches its checksum, or can be taken from the record's head.
func (r *diskRecord) goodChunk(flips []bitFlip, c int) bool {
	if inHead := (r.shard == 0 || r.k == 1) && (c+1)*chunkBytes <= r.data-r.head; inHead && r.goodHead(flips) {
		return true
	}
	if r.hit(flips, r.data+c*chunkBytes, min(chunkBytes, r.shardLen-c*chunkBytes)) {
		return false
	}
	if r.iv != 0 {
		return !r.hit(flips, r.iv, 16) && !r.hit(flips, r.encryptedSums+4+4*c, 4)
	}
	return !r.hit(flips, r.sums+4*c, 4)
}

// recoverable reports whether each byte of a range of the delta is good in its own shard, or in k shards.
func (d *storedDelta) recoverable(flips []bitFlip, from, to int) bool {
	size := d.records[0].shardLen
	for at := from; at < to; {
		own, c, good := d.records[at/size], at%size/chunkBytes, 0
		for _, r := range d.records {
			if r.goodChunk(flips, c) {
				good++
			}
		}
		if good < own.k && !own.goodChunk(flips, c) {
			return false
		}
		at = at/size*size + min((c+1)*chunkBytes, size)
	}
	return true
}

func (d *storedDelta) hasHead(flips []bitFlip) bool {
	return slices.ContainsFunc(d.records, func(r *diskRecord) bool { return r.goodHead(flips) }) || d.recoverable(flips, 0, d.headLen)
}
