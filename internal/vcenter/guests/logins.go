package guests

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

const (
	// loginPause is how long a node does not use a password that vCenter has refused.
	loginPause = 15 * time.Minute
	// firstLoginWait is how long operations that begin together wait for the outcome of the first one.
	firstLoginWait = 1500 * time.Millisecond
)

// logins keeps a node from locking the account by repeating a wrong password.
type logins struct {
	mu        sync.Mutex
	connected time.Time // identifies the Settings that the other fields are about
	refusal   error
	refused   time.Time
	first     context.Context // done when later operations need no longer wait for the first one
	running   int
}

// try runs an operation that logs in with the Settings stored at the time connected.
func (l *logins) try(ctx context.Context, connected time.Time, operation func() error) error {
	l.mu.Lock()
	first := l.first
	if l.running++; l.running == 1 {
		var release context.CancelFunc
		l.first, release = context.WithTimeout(context.Background(), firstLoginWait)
		defer release()
		first = nil
	}
	l.mu.Unlock()
	if first != nil {
		select {
		case <-first.Done():
		case <-ctx.Done():
		}
	}
	err := l.recentRefusal(connected)
	attempted := err == nil
	if attempted {
		err = operation()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.running--; attempted && errors.Is(err, vcenter.ErrLogin) {
		l.connected, l.refusal, l.refused = connected, err, time.Now()
	}
	return err
}

func (l *logins) recentRefusal(connected time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.connected.Equal(connected) || time.Since(l.refused) >= loginPause {
		return nil
	}
	return &redoubt.Error{Op: "use vCenter", Err: l.refusal,
		Hint: "run redoubt vcenter connect with the right password; to avoid locking the account, each node tries a refused password only every 15 minutes"}
}
