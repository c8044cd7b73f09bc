package source

import (
	"encoding/json"
	"net"
	"os"
	"os/user"
	"slices"
	"strconv"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/complaint"
	"github.com/redoubt-dr/redoubt/internal/base/loopback"
)

// Without TLS, nbd.listen admits root, the daemon's user and nbd.users. Earlier versions admitted
// every local user. An upgrade must not lock a VM out of its disk, so a port that such a version has
// served stays open, with a warning in the group's health, until its address or its users are changed.

// openPortKey has, in the state of a journal, the address that is still open to all users, or "".
const openPortKey = "open-port"

// loadOpenPort runs before the first client is served. unrestricted is that of the group's configuration.
func (x *exports) loadOpenPort(unrestricted string) error {
	if !x.servesDisks {
		return nil
	}
	b, known, err := x.journal.State(openPortKey)
	var addr string
	switch {
	case err != nil:
		return err
	case known:
		_ = json.Unmarshal(b, &addr) // Otherwise the port is not open.
	case x.journal.Head().LSN > 0: // An earlier version has used the journal.
		addr = unrestricted
	}
	if !known {
		x.storeOpenPort(addr)
	}
	x.openPort.Store(&addr)
	x.reviewOpenPort(unrestricted)
	return nil
}

// unrestrictedPort returns Listen, unless Clients or Users say who may connect to it.
func (c *GroupConfig) unrestrictedPort() string {
	if len(c.Clients) > 0 || len(c.Users) > 0 {
		return ""
	}
	return c.Listen
}

// reviewOpenPort closes the port to other users for good, once its settings have changed.
func (x *exports) reviewOpenPort(unrestricted string) {
	if !x.admitsEveryone() || *x.openPort.Load() == unrestricted {
		return
	}
	x.openPort.Store(new(""))
	x.storeOpenPort("")
}

func (x *exports) storeOpenPort(addr string) {
	if err := x.putState(openPortKey, addr); err != nil {
		x.log.Warn("cannot record in the journal who may use nbd.listen, so it may admit every local user after the next start", "err", err)
	}
}

// open returns where every user of this host may write to the disks, or nothing.
func (x *exports) open() string {
	if r := x.remote(); r.Addr != nil && !r.TLS && x.admitsEveryone() {
		return r.Addr.String()
	}
	return ""
}

func (x *exports) admitsEveryone() bool {
	addr := x.openPort.Load()
	return addr != nil && *addr != ""
}

// admitsUser looks names up each time, because a user may be created after the daemon has started.
func (x *exports) admitsUser(uid int) bool {
	if uid == 0 || uid == os.Geteuid() || x.admitsEveryone() {
		return true
	}
	id := strconv.Itoa(uid)
	return slices.ContainsFunc(x.settings().Users, func(name string) bool {
		u, err := user.Lookup(name)
		return name == id || err == nil && u.Uid == id
	})
}

// onlyUsers returns l for the users who may use the disks without TLS.
func (x *exports) onlyUsers(l net.Listener) net.Listener {
	var refusals complaint.Account
	return loopback.OnlyUsers(l, x.admitsUser, func(why error) {
		refusals.Warn(x.log, time.Now(), "refused an NBD client", "err", why, "hint", "add the client's user to the group's setting nbd.users")
	})
}
