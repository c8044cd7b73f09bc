package hold

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
)

// Flag selects the separate process. A program that uses a Holder must call Main(DIR) when its
// arguments are "--"+Flag and DIR.
const Flag = "server-hold"

// How systemd passes a socket; see sd_listen_fds(3).
const (
	socketCount = "LISTEN_FDS"
	socketFD    = 3
)

// Main is the separate process. If it was given no socket, it only releases what a killed one has left held.
func Main(memoryDir string) error {
	ctx, stop := signal.NotifyContext(context.Background(), unix.SIGTERM, unix.SIGINT, unix.SIGHUP)
	defer stop()
	p := process{newRecords(memoryDir, openTarget), findTargets}
	if os.Getenv(socketCount) != "1" {
		return p.records.releaseAbandoned()
	}
	if err := lockMemory(); err != nil {
		return &redoubt.Error{Op: "lock the memory of the process that holds writes", Err: err, Hint: "run it as root, with LimitMEMLOCK=infinity"}
	}
	if err := unix.SetNonblock(socketFD, true); err != nil {
		return err
	}
	p.serve(ctx, os.NewFile(socketFD, "agent"))
	return nil
}

type process struct {
	records records
	find    func(Mode, []string) ([]target, error)
}

// serve answers requests until the connection ends, or until ctx is done and nothing is held.
func (p process) serve(ctx context.Context, conn io.ReadWriter) {
	requests := make(chan request, 1)
	agent, gone := context.WithCancel(context.Background())
	go func() {
		defer gone()
		receive(conn, requests)
	}()
	answer := func(err error) { _ = json.NewEncoder(conn).Encode(replyWith(err)) } // the reader notices a broken connection
	for {
		var r request
		select {
		case r = <-requests:
		case <-agent.Done():
			return
		case <-ctx.Done():
			return
		}
		release, err := p.hold(agent, r)
		answer(err)
		if err != nil {
			_ = release() // what is still held stays recorded, and the next hold reports it
			continue
		}
		select {
		case <-requests:
		case <-agent.Done():
		}
		answer(release())
	}
}

// hold holds the targets in order, until release is called, the limit is reached or ctx is done. release
// must also be called after an error, and waits until every target is released.
func (p process) hold(ctx context.Context, r request) (release func() error, err error) {
	nothing := func() error { return nil }
	unlock, err := p.records.acquire()
	if err != nil {
		return nothing, err
	}
	handles, err := p.prepare(r)
	if err != nil {
		unlock()
		return nothing, err
	}
	ctx, end := context.WithCancelCause(ctx)
	began, limit := time.Now(), time.AfterFunc(r.Limit, func() { end(ErrExpired) })

	// FIFREEZE cannot be interrupted, and may wait for a target that is already held. So each target
	// is released by its own goroutine.
	var running sync.WaitGroup
	failures := make([]error, len(handles))
	entered := make(chan struct{})
	running.Go(func() {
		defer close(entered)
		for i := 0; i < len(handles) && ctx.Err() == nil; i++ {
			if held, err := p.records.hold(handles[i]); err != nil {
				end(err)
			} else if held {
				running.Go(func() {
					<-ctx.Done()
					failures[i] = p.records.release(handles[i])
				})
			}
		}
	})
	finished := make(chan struct{})
	context.AfterFunc(ctx, func() {
		defer close(finished)
		limit.Stop()
		running.Wait()
		p.records.noteEnd(r, time.Since(began))
		closeAll(handles)
		unlock()
	})
	select {
	case <-entered:
	case <-ctx.Done():
	}
	return func() error {
		early := context.Cause(ctx)
		end(nil)
		<-finished
		return cmp.Or(errors.Join(failures...), early)
	}, context.Cause(ctx)
}

// prepare opens all targets first, because looking up a path may read a disk.
func (p process) prepare(r request) (handles []handle, err error) {
	if r.Limit <= 0 {
		return nil, ErrExpired
	}
	targets, err := p.find(r.Mode, r.Devices)
	if err != nil {
		return nil, err
	}
	for _, t := range targets {
		if c, err := p.records.open(t); err == nil {
			handles = append(handles, handle{t, c})
		} else if !errors.Is(err, errNotMounted) {
			closeAll(handles)
			return nil, fmt.Errorf("open %s: %w", t, err)
		}
	}
	if r.Mode == Pause && timeFlush(handles) > r.Limit/2 {
		closeAll(handles)
		return nil, ErrUnflushed
	}
	return handles, nil
}

// timeFlush flushes the targets. A freeze that follows at once is unlikely to take longer than that did.
func timeFlush(handles []handle) time.Duration {
	began := time.Now()
	for _, h := range handles {
		h.flush()
	}
	return time.Since(began)
}

func closeAll(handles []handle) {
	for _, h := range handles {
		_ = h.Close() // nothing was written
	}
}
