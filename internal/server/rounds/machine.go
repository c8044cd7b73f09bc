package rounds

import (
	"context"
	"crypto/sha256"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/server"
)

// Disk is a protected disk as it is now.
type Disk struct {
	server.Disk
	Swap []redoubt.Extent // sorted whole blocks, which read as zeros and never change
}

// Machine is the capture.Machine of the server that it runs on.
type Machine struct {
	Tracker  server.Tracker
	Disks    func() ([]Disk, error)
	OpenDisk func(server.Disk) (Device, error) // OpenDirect, except in tests
	Memory   uint64                            // how many bytes the rounds of a cut may keep
	Patience time.Duration                     // how long rounds are repeated without a hold
	// Hold stops the writes to the devices for at most limit. HoldLimit may be nil, or return 0, to forbid that.
	Hold      func(ctx context.Context, devices []string, limit time.Duration) (release func() error, err error)
	HoldLimit func() time.Duration
	Bad       BadBlocks

	number   uint64    // of the last cut
	last     string    // its ID, unless a round has begun since
	layout   []Disk    // its disks
	nextHold time.Time // no hold begins before then

	holdFailed bool // no round has passed during the last hold
}

// The ID of a cut is its number, followed by one token for each disk. The changes to a disk between two
// cuts are known if both have the same token for it.
func token(d Disk, session string) string {
	sum := sha256.Sum256(fmt.Append(nil, d.Name, " ", session, d.Swap))
	return fmt.Sprintf("%x", sum[:12])
}

// sessionToken stands for a disk whatever its swap space, which is switched off around a reboot.
func sessionToken(disk, session string) string {
	sum := sha256.Sum256([]byte(disk + " " + session))
	return fmt.Sprintf("s%x", sum[:12])
}

// Origin is a cut as the tracker knows it.
type Origin struct {
	Number   uint64            `json:"number"`   // the tracker has all later changes unless its mark is higher
	Sessions map[string]string `json:"sessions"` // by the name of the disk
}

// ID returns a name for Cut. The caller must compare the swap space, whose changes are not reported.
func (o Origin) ID() string {
	id := fmt.Sprint(o.Number)
	for disk, session := range o.Sessions {
		id += " " + sessionToken(disk, session)
	}
	return id
}

// OriginOf returns the Origin of a cut, with the disks whose changes since then are still tracked.
func (m *Machine) OriginOf(id string) Origin {
	number, tokens := parseID(id)
	o := Origin{number, map[string]string{}}
	for _, d := range m.layout {
		if session, err := m.Tracker.Session(d.Name); err == nil && hasDisk(tokens, d, session) {
			o.Sessions[d.Name] = session
		}
	}
	return o
}

// hasDisk reports whether the tokens of a cut include the disk as it is now.
func hasDisk(tokens []string, d Disk, session string) bool {
	return slices.Contains(tokens, token(d, session)) || slices.Contains(tokens, sessionToken(d.Name, session))
}

func parseID(id string) (number uint64, tokens []string) {
	words := strings.Split(id, " ")
	number, _ = strconv.ParseUint(words[0], 10, 64) // an unknown ID has no valid tokens either
	return number, words[1:]
}

// list returns those of the named disks that the server has.
func (m *Machine) list(names []string) ([]Disk, error) {
	disks, err := m.Disks()
	return slices.DeleteFunc(disks, func(d Disk) bool { return !slices.Contains(names, d.Name) }), err
}

// checkTracked returns an error if the tracker may have missed a write since the last cut began.
func (m *Machine) checkTracked(names []string) error {
	now, err := m.list(names)
	if err != nil {
		return err
	}
	same := func(a, b Disk) bool {
		a.ContentID = b.ContentID // it changes through tracked writes
		return reflect.DeepEqual(a, b)
	}
	if !slices.EqualFunc(now, m.layout, same) {
		return fmt.Errorf("the server's disks, their paths or its swap space changed while they were being read: %w", redoubt.ErrUnavailable)
	}
	_, tokens := parseID(m.last)
	for _, d := range now {
		if session, err := m.Tracker.Session(d.Name); err != nil {
			return err
		} else if !hasDisk(tokens, d, session) {
			return fmt.Errorf("a write to disk %s may not have been tracked: %w", d.Name, redoubt.ErrUnavailable)
		}
	}
	return nil
}

// Unchanged implements capture.Machine.
func (m *Machine) Unchanged(_ context.Context, since string, disks []string) bool {
	return since == m.last && len(disks) == len(m.layout) && !m.Tracker.Changed() && !m.Bad.schedule() && m.checkTracked(disks) == nil
}

// Open implements capture.Machine. It always fails, because the server is running.
func (*Machine) Open(context.Context, []string) (capture.Storage, error) {
	return nil, &redoubt.Error{Op: "write to the server's disks", Err: fmt.Errorf("the server is running from them: %w", redoubt.ErrState),
		Hint: "boot the server from the image that redoubt server rescue-image builds"}
}

// Cut implements capture.Machine. The cut is a capture.LiveCut.
func (m *Machine) Cut(ctx context.Context, since string, names []string) (_ capture.Cut, err error) {
	continues := since == m.last && since != ""
	m.last = ""
	if m.layout, err = m.list(names); err != nil {
		return nil, err
	}
	var followed []server.Disk
	for _, d := range m.layout {
		followed = append(followed, d.Disk)
	}
	if err := m.Tracker.Follow(followed); err != nil {
		return nil, err
	}
	c := &cut{machine: m, names: names, views: map[string]*view{}}
	defer func() {
		if err != nil {
			_ = c.Close() // nothing was written
		}
	}()
	sinceNumber, sinceTokens := parseID(since)
	for _, d := range m.layout {
		session, err := m.Tracker.Session(d.Name)
		if err != nil {
			return nil, err
		}
		device, err := m.OpenDisk(d.Disk)
		if err != nil {
			return nil, err
		}
		c.views[d.Name], c.id = newView(d, device, m, hasDisk(sinceTokens, d, session)), c.id+" "+token(d, session)
	}
	if !continues { // earlier rounds have taken changes that the caller lacks
		saved := m.Tracker.Retained(c.noteWrite)
		for _, v := range c.views {
			v.known = v.known && sinceNumber >= saved
		}
		m.number = max(m.number, saved, sinceNumber)
	}
	if err := c.converge(ctx); err != nil {
		return nil, err
	}
	m.number++
	c.number, c.id = m.number, fmt.Sprint(m.number, c.id)
	yield := make(chan struct{})
	time.AfterFunc(cutTime, func() { close(yield) })
	m.last, c.yield = c.id, yield
	return c, nil
}
