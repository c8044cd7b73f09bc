package target

import (
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/target/segment"
)

// provenShards is the most shards that Decrypts reads.
const provenShards = 8

// KeyUsage returns how much of this node's shard log uses the given key, an older one, or none.
func (s *Store) KeyUsage(current secret.KeyID) segment.KeyUsage { return s.log.KeyUsage(current) }

// Decrypts tests keys on a sample of this node's shards, and returns the size of the sample.
func (s *Store) Decrypts(keys secret.GroupKeys) (int, error) {
	return s.log.Decrypts(keys, provenShards)
}

// cannotStore returns why this node accepts no shards.
func (s *Store) cannotStore() error {
	if err := s.log.Err(); err != nil || s.o.KeysMissing == nil {
		return err
	}
	return s.o.KeysMissing()
}
