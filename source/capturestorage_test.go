package source

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/disk/trust"
)

// The end of a failback is repeated after an error, and the VM then starts on what its definition names.
func TestImageReplacedAfterTheProof(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		b.vm.Stop()
		b.must(b.capturer().beginApplying())
		b.vm.Replace("vda")
		_ = b.capturer().endApplying()
		b.must(b.capturer().endApplying())
		b.settle()
		if got := b.group.verify.status().Trust; got.State != trust.Damaged {
			b.Errorf("the warning is %q", got)
		}
	})
}

// A failback without a proof must not forget what an earlier comparison has stumbled over.
func TestImageReplacedBeforeReopening(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		b.vm.Stop()
		b.must(b.capturer().beginApplying())
		b.vm.Replace("vda")
		b.must(b.capturer().reopenStorage())
		if !b.group.DiskInDoubt("vda") {
			b.Error("the replaced disk is not in doubt")
		}
		b.must(b.capturer().endApplying())
	})
}

func TestProofEndsOnlyEarlierDoubts(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		b.vm.Stop()
		b.must(b.capturer().beginApplying())
		for _, changedAgain := range []bool{true, false} {
			b.must(b.capturer().doubtStorage("changed", "vda"))
			proven := b.group.verify.beginProof()
			if changedAgain {
				b.must(b.capturer().doubtStorage("changed again", "vda"))
			}
			b.must(proven())
			if got := b.group.DiskInDoubt("vda"); got != changedAgain {
				b.Errorf("changed during the proof: %v; in doubt: %v", changedAgain, got)
			}
		}
		b.must(b.capturer().endApplying())
	})
}

// exclusiveStorage answers Confirm with err.
type exclusiveStorage struct {
	capture.Storage
	err error
}

func (s exclusiveStorage) Confirm(context.Context) error { return s.err }

func TestWhichSumsAProofMayUse(t *testing.T) {
	for name, c := range map[string]struct {
		exclusive, written, kept bool
		confirm, want            error
	}{
		"a VM's storage": {},
		"exclusive":      {exclusive: true, kept: true},
		"written since":  {exclusive: true, written: true},
		"replaced":       {exclusive: true, confirm: capture.ErrReplaced},
		"site away":      {exclusive: true, kept: true, confirm: redoubt.ErrUnavailable, want: redoubt.ErrUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			withCaptureBed(t, &cutSite{}, func(b *captureBed) {
				synctest.Wait()
				b.vm.Stop()
				m, v := b.capturer(), b.group.verify
				b.must(m.beginApplying())
				if c.exclusive {
					unlock := m.lock(storageUsers)
					m.storage = exclusiveStorage{m.storage, c.confirm}
					unlock()
				}
				d, _ := b.group.authority.identity().disk("vda")
				b.must(v.digests.Record(b.Context(), d, 0, 1, func() ([]compare.Sum, error) { return []compare.Sum{{1}}, nil }))
				if backing, _ := m.backings.Load("vda"); c.written {
					b.must(backing.(*capturedDisk).WriteAt(make([]byte, 4096), 0))
				}
				proven := v.beginProof()
				if err := m.recheckStorage(b.Context()); !errors.Is(err, c.want) {
					b.Errorf("got error %v, want %v", err, c.want)
				}
				if b.must(proven()); v.provenIn(b.group.journal.Epoch()) {
					b.Error("an earlier proof is still valid")
				}
				if _, kept := v.trustedDigests().Sum(d, 0); kept != c.kept {
					b.Errorf("the stored sum is used: %v", kept)
				}
				b.must(m.endApplying())
			})
		})
	}
}
