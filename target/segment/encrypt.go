package segment

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"math/bits"

	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/slab"
)

// A record is encrypted with AES-256-CTR, which keeps lengths and offsets, so a range is read as
// cheaply as before. Each time that a record is written it gets a random 128-bit IV. No counter is
// stored anywhere, so crashes and restored directories cannot repeat a key stream.
//
// An encrypted record has two sets of checksums. The usual fields cover the stored bytes, so crash
// recovery, the scrub and Verify need no key. The checksums of the plaintext are encrypted too.
// Reads verify those after decrypting, so the chain of checksums from the client's write to the
// reader also covers the cipher. Checksums detect damage, but not deliberate changes.
const (
	keyPurpose = "shard log"

	// Each part of a record starts at its own position in the key stream, in bytes.
	dataAt = 0
	headAt = 1 << 32
	sumsAt = 2 << 32

	// piece is how many bytes are encrypted or decrypted at once, so that checksums find them in the CPU's cache.
	piece = 4 * chunkSize
)

// encryption is what the header of an encrypted record adds.
type encryption struct {
	Key  secret.KeyID // zero if the record is not encrypted
	IV   [aes.BlockSize]byte
	Sums []byte // the checksums of the plaintext's head and chunks, encrypted

	block cipher.Block // only set while the key is known
}

// encryptionLen returns the stored length of the encryption of a shard with n chunks.
func encryptionLen(n int) int { return 8 + aes.BlockSize + 4*(1+n) }

func (e *encryption) append(b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(b, uint64(e.Key))
	return append(append(b, e.IV[:]...), e.Sums...)
}

func decodeEncryption(b []byte) encryption {
	return encryption{Key: secret.KeyID(binary.LittleEndian.Uint64(b)), IV: [aes.BlockSize]byte(b[8:]), Sums: append([]byte(nil), b[8+aes.BlockSize:]...)}
}

// decrypt decrypts b in place, if the record is encrypted.
func (e *encryption) decrypt(b []byte, at uint64) {
	if e.Key != 0 {
		e.stream(at).XORKeyStream(b, b)
	}
}

// stream returns the key stream from the byte at on, which must be a multiple of the block size.
// It allocates, so a loop over pieces keeps one stream.
func (e *encryption) stream(at uint64) cipher.Stream {
	be := binary.BigEndian
	low, carry := bits.Add64(be.Uint64(e.IV[8:]), at/aes.BlockSize, 0)
	counter := be.AppendUint64(be.AppendUint64(make([]byte, 0, aes.BlockSize), be.Uint64(e.IV[:])+carry), low)
	return cipher.NewCTR(e.block, counter)
}

// currentKey returns the identifier of the key for new records, and a group's key.
func (l *Log) currentKey(uuid string) (secret.KeyID, secret.Key, error) {
	if l.o.Keys == nil {
		return 0, secret.Key{}, nil
	}
	return l.o.Keys.CurrentKey(uuid)
}

// newRequest returns the request that stores s, encrypted if the site encrypts. The caller frees it.
func (l *Log) newRequest(s *Shard) (*request, error) {
	id, key, err := l.currentKey(s.UUID)
	if err != nil {
		return nil, err
	}
	if id == 0 {
		return &request{h: newHeader(s), head: s.Head, data: s.Data}, nil
	}
	h, bind := blankHeader(s), s.ID.bind()
	h.Key, h.block = id, key.Derive(keyPurpose).Block()
	_, _ = rand.Read(h.IV[:]) // never fails
	h.Len += uint32(encryptionLen(len(h.Chunks)))

	dataFrom := int(h.Len) + len(s.Head)
	end := dataFrom + len(s.Data)
	mem := slab.Get(int(roundUp(int64(end))))
	clear(mem[end:])
	r := &request{h: h, head: mem[h.Len:dataFrom], data: mem[dataFrom:end], mem: mem}
	h.stream(headAt).XORKeyStream(r.head, s.Head)
	h.HeadCRC = headSum(bind, r.head)
	h.Sums = binary.LittleEndian.AppendUint32(make([]byte, 0, 4*(1+len(h.Chunks))), headSum(bind, s.Head))
	stream := h.stream(dataAt)
	for i := range h.Chunks {
		from, to := i*chunkSize, min((i+1)*chunkSize, len(s.Data))
		if from%piece == 0 {
			stream.XORKeyStream(r.data[from:], s.Data[from:min(from+piece, len(s.Data))])
		}
		h.Sums = binary.LittleEndian.AppendUint32(h.Sums, chunkSum(bind, i, s.Data[from:to]))
		h.Chunks[i] = chunkSum(bind, i, r.data[from:to])
	}
	h.stream(sumsAt).XORKeyStream(h.Sums, h.Sums)
	h.block = nil // the header is kept until its file is sealed
	return r, nil
}

// free recycles the memory of an encrypted request that has been answered.
func (r *request) free() {
	if r.mem != nil {
		slab.Put(r.mem)
	}
}

// unlock prepares a decoded header for reads: from then on, its checksums are those of the plaintext.
func (h *header) unlock(keys secret.GroupKeys) error {
	if h.Key == 0 {
		return nil
	}
	if keys == nil {
		return secret.ErrNoKey
	}
	key, err := keys.Key(h.UUID, h.Key)
	if err != nil {
		return err
	}
	h.block = key.Derive(keyPurpose).Block()
	h.decrypt(h.Sums, sumsAt)
	h.HeadCRC = binary.LittleEndian.Uint32(h.Sums)
	for i := range h.Chunks {
		h.Chunks[i] = binary.LittleEndian.Uint32(h.Sums[4+4*i:])
	}
	h.Sums = nil
	return nil
}
