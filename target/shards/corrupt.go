package shards

import "github.com/redoubt-dr/redoubt/target/segment"

// noticeRot has a shard repaired if err shows for the first time that it is damaged.
func (s *Site) noticeRot(id segment.ID, err error) {
	if segment.IsDamage(err) && !s.o.Log.IsDamaged(id) {
		s.ForgetRotten(id, err)
	}
}

// ForgetRotten stops counting a shard of this node as whole, for the reason err, and has it
// repaired. Its good chunks stay readable.
func (s *Site) ForgetRotten(id segment.ID, err error) {
	s.o.Logger.Error("a stored shard is damaged; only its intact parts are used until it is repaired", "shard", id.String(), "err", err)
	s.rotten.Add(1)
	_ = s.o.Rotten(id, func() error { // It returns only what this function does.
		s.o.Log.MarkDamaged(id)
		return nil
	})
}
