// Package waitlock provides a mutex for code that waits for the network or for a timer while it
// holds the lock.
//
// In a testing/synctest bubble, such as the simulator's, time stands still while a goroutine waits
// for a sync.Mutex. If the holder is itself waiting for a timeout, neither ever goes on. Waiting
// for this mutex lets time advance.
package waitlock

import "sync"

// Mutex is used like sync.Mutex. The zero value is unlocked.
type Mutex struct {
	once sync.Once
	held chan struct{}
}

func (m *Mutex) slot() chan struct{} {
	m.once.Do(func() { m.held = make(chan struct{}, 1) })
	return m.held
}

// Lock waits until the mutex is free, and takes it.
func (m *Mutex) Lock() { m.slot() <- struct{}{} }

// TryLock takes the mutex if it is free, and reports whether it did.
func (m *Mutex) TryLock() bool {
	select {
	case m.slot() <- struct{}{}:
		return true
	default:
		return false
	}
}

// Unlock frees the mutex. It panics if the mutex is not locked.
func (m *Mutex) Unlock() {
	select {
	case <-m.slot():
	default:
		panic("waitlock: unlock of an unlocked mutex")
	}
}
