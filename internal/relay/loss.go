package relay

import (
	"crypto/rand"
	"errors"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/relay/spool"
)

// lossIsNews is for how long the status tells of a loss.
const lossIsNews = 24 * time.Hour

// identify gives a new folder its name, and notices if the relay had another.
func (r *Relay) identify() (err error) {
	if r.instance, err = spool.ReadInstance(r.o.FS, r.o.Dir); err != nil && !errors.Is(err, redoubt.ErrVersion) {
		r.instance = rand.Text()
		err = spool.WriteInstance(r.o.FS, r.o.Dir, r.instance)
	}
	known, _ := spool.ReadInstance(r.o.FS, r.o.IdentityDir) // without it, the hosts remember
	if err != nil || known == r.instance {
		return err
	}
	if known != "" {
		r.lose("the undelivered writes in " + r.o.Dir)
	}
	if err := spool.WriteInstance(r.o.FS, r.o.IdentityDir, r.instance); err != nil {
		r.o.Logger.Info("cannot save the spool directory's ID; without it, the relay cannot detect at startup that the directory and its queued writes were lost, only when a host connects", "err", err)
	}
	return nil
}

// recognise hears under which name a host knows the folder.
func (r *Relay) recognise(host, instance string) {
	var told bool
	if r.locked(func() { told = r.lostLately() }); !told && instance != "" && instance != r.instance {
		r.lose("the queued writes that " + host + " sent to this relay earlier")
	}
}

func (r *Relay) lose(what string) {
	r.locked(func() { r.lost, r.lostAt = what, r.o.Now() })
	r.causes.Warn(r.o.Logger, time.Now(), "lost", "the relay has lost spools; the hosts will send the missing data to the secondary site again",
		"lost", what, "hint", "check that data_dir is mounted and that its disk is healthy")
}

// lostLately is called under the lock.
func (r *Relay) lostLately() bool { return r.lost != "" && r.o.Now().Sub(r.lostAt) < lossIsNews }

// damaged hears of a hole in the spool. The host learns what is left when it connects again.
func (a *account) damaged(err error) {
	a.r.lose(err.Error())
	a.change(func(s *state) {
		if s.damaged = true; s.connected() {
			s.hangUp(err)
		}
	})
}
