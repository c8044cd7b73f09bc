package libvirt

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
)

func TestADaemonThatDoesNotAnswerIsUnavailable(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	if _, err := New(socket).State(t.Context(), "a"); !errors.Is(err, redoubt.ErrUnavailable) {
		t.Errorf("without a socket: %v", err)
	}
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := New(socket).State(ctx, "a"); !errors.Is(err, redoubt.ErrUnavailable) {
		t.Errorf("with a silent one: %v", err)
	}
}

func TestClassify(t *testing.T) {
	denied := errors.New("internal error: unable to execute QEMU command 'blockdev-add': Failed to connect to '/s': Permission denied")
	if err := classify(denied, "Permission denied", fs.ErrPermission); !errors.Is(err, fs.ErrPermission) || err.Error() != denied.Error() {
		t.Errorf("got %v", err)
	}
	for _, other := range []error{nil, errors.New("No space left on device")} {
		if err := classify(other, "Permission denied", fs.ErrPermission); !errors.Is(err, other) || errors.Is(err, fs.ErrPermission) {
			t.Errorf("%v became %v", other, err)
		}
	}
}
