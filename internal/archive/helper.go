package archive

import (
	"errors"
	"io"
	"net/rpc"
	"os"
	"os/exec"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// HelperArgument is the argument with which a program that uses a Helper must call ServeHelper.
const HelperArgument = "archive-folder-helper"

// A Helper accesses folders in a child process. A thread that waits for a hung file system cannot be
// killed, and its process can then neither exit nor replace its program. The child starts when it is
// first needed, and again if it dies. The zero value is ready for concurrent use.
type Helper struct {
	mu     sync.Mutex
	closed bool
	client *rpc.Client   // nil while there is no child
	exited chan struct{} // closed when that child has exited
}

func (h *Helper) connect() (*rpc.Client, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		return nil, redoubt.ErrClosed
	}
	if h.client != nil {
		return h.client, nil
	}
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC|syscall.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	ours, theirs := os.NewFile(uintptr(pair[0]), HelperArgument), os.NewFile(uintptr(pair[1]), HelperArgument)
	defer theirs.Close()
	// /proc/self/exe is still this version after an upgrade has replaced the file.
	child := &exec.Cmd{Path: "/proc/self/exe", Args: []string{os.Args[0], HelperArgument}, Stdin: theirs, Stderr: os.Stderr}
	if err := child.Start(); err != nil {
		return nil, errors.Join(err, ours.Close())
	}
	exited := make(chan struct{})
	go func() {
		_ = child.Wait() // its calls report the failure
		close(exited)
	}()
	h.client, h.exited = rpc.NewClient(ours), exited
	return h.client, nil
}

// Close ends the child. It does not wait for one that hangs.
func (h *Helper) Close() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed = true; h.client == nil {
		return nil
	}
	err := h.client.Close()
	select {
	case <-h.exited:
	case <-time.After(time.Second):
	}
	return err
}

// folderConditions are those that the errors of folder.execute can have, the specific ones first.
var folderConditions = []error{errMissing, errDamaged, ErrFull, redoubt.ErrState, redoubt.ErrNotFound, redoubt.ErrDenied, redoubt.ErrFailed, redoubt.ErrUnavailable}

// The messages are aliases, because net/rpc refuses unexported types.
type (
	helperRequest = struct {
		URL     string
		Request folderRequest
	}
	helperResponse = struct {
		Result          folderResult
		Op, Cause, Hint string // of an error
		Condition       int    // its index in folderConditions
	}
)

// execute runs f.execute in the child.
func (h *Helper) execute(f *folder, q folderRequest) (folderResult, error) {
	var r helperResponse
	client, err := h.connect()
	if err == nil {
		err = client.Call("folders.Execute", helperRequest{f.url, q}, &r)
	}
	switch {
	case err != nil:
		h.mu.Lock()
		defer h.mu.Unlock()
		if client != nil && h.client == client {
			_ = client.Close() // it is broken
			h.client = nil
		}
		err = &redoubt.Error{Op: q.Op, Object: f.url, Err: redoubt.NewRemoteError("the process that accesses the folder failed: "+err.Error(), err, redoubt.ErrUnavailable),
			Hint: "the process is restarted automatically; if this continues, see the daemon's log"}
	case r.Op != "":
		err = &redoubt.Error{Op: r.Op, Object: f.url, Err: redoubt.NewRemoteError(r.Cause, folderConditions[r.Condition]), Hint: r.Hint}
	}
	return r.Result, err
}

// folderServer is the child's side of a Helper.
type folderServer struct{ byURL sync.Map }

// Execute answers one request.
func (s *folderServer) Execute(q helperRequest, r *helperResponse) (err error) {
	f, _ := s.byURL.LoadOrStore(q.URL, &folder{endpoint: &endpoint{url: q.URL}})
	r.Result, err = f.(*folder).execute(q.Request)
	r.Condition = slices.IndexFunc(folderConditions, func(c error) bool { return errors.Is(err, c) })
	if e, ok := errors.AsType[*redoubt.Error](err); ok && r.Condition >= 0 {
		r.Op, r.Cause, r.Hint = e.Op, e.Err.Error(), redoubt.Hint(e)
		return nil
	}
	return err
}

// ServeHelper answers a Helper on the given standard input. It returns as soon as the Helper closes
// the connection, even if requests are still running.
func ServeHelper(stdin io.ReadWriter) error {
	server := rpc.NewServer()
	if err := server.RegisterName("folders", &folderServer{}); err != nil {
		return err
	}
	requests, feed := io.Pipe()
	go server.ServeConn(struct {
		io.ReadCloser
		io.Writer
	}{requests, stdin})
	_, _ = io.Copy(feed, stdin) // an error also means that the parent has gone
	return nil
}
