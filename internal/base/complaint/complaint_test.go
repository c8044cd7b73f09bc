package complaint

import (
	"bytes"
	"log/slog"
	"strconv"
	"testing"
	"time"
)

func TestComplaintsAreFew(t *testing.T) {
	var said bytes.Buffer
	log := slog.New(slog.NewTextHandler(&said, nil))
	now := time.Unix(1e9, 0)
	var a Account
	for i := range 1000 {
		a.Warn(log, now.Add(time.Duration(i)*time.Millisecond), "spam")
	}
	a.Warn(log, now.Add(time.Hour), "later")
	if n := bytes.Count(said.Bytes(), []byte("msg=spam")); n != Burst || !bytes.Contains(said.Bytes(), []byte("msg=later omitted=950")) {
		t.Errorf("%d lines of 1000:\n%s", n, said.String())
	}
}

// A site that is away for an hour is a line a minute and address, however many
// groups try; what is new is said at once, and memory stays bounded.
func TestCausesAreToldOnce(t *testing.T) {
	var said bytes.Buffer
	log := slog.New(slog.NewTextHandler(&said, nil))
	now := time.Unix(1e9, 0)
	var c Causes
	for i := range 60 * 60 {
		for range 20 {
			c.Warn(log, now.Add(time.Duration(i)*time.Second), "refused", "away")
		}
	}
	if n := bytes.Count(said.Bytes(), []byte("msg=away")); n != 60 || !bytes.Contains(said.Bytes(), []byte("repeated=1199")) {
		t.Errorf("%d lines in an hour:\n%.500s", n, said.String())
	}
	said.Reset()
	for i := range 10 * maxCauses {
		c.Warn(log, now.Add(2*time.Hour), strconv.Itoa(i), "new")
	}
	if n := bytes.Count(said.Bytes(), []byte("msg=new")); n != maxCauses+Burst || len(c.known) != maxCauses {
		t.Errorf("%d lines, %d causes are remembered", n, len(c.known))
	}
}
