package vsphere

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/vmware/govmomi/fault"
	"github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/property"
	"github.com/vmware/govmomi/task"
	"github.com/vmware/govmomi/vim25"
	"github.com/vmware/govmomi/vim25/methods"
	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/soap"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

const logoutTimeout = 2 * time.Second

type reference = types.ManagedObjectReference

// A session is the login for one operation.
type session struct {
	trust   trust
	user    *url.Userinfo
	client  *vim25.Client
	key     string // empty until the login has succeeded
	renewed bool
	report  func(vcenter.Change)
}

func (s *session) open(ctx context.Context, c vcenter.Connection) (err error) {
	client := soap.NewClient(s.trust.url, false)
	transport := client.DefaultTransport()
	transport.Proxy = nil // Through a proxy, net/http would bypass our dialler.
	transport.DialTLSContext = func(ctx context.Context, _, _ string) (net.Conn, error) { return s.trust.dial(ctx) }
	client.CheckRedirect = refuseRedirect
	client.UserAgent = vcenter.ProgramName
	if s.client, err = vim25.NewClient(ctx, client); err != nil {
		status, isStatus := errors.AsType[httpStatus](err)
		if cause := s.explain(err).Cause; cause == vcenter.ErrRefused || cause == vcenter.ErrBusy && isStatus && !status.Temporary() {
			return fail(vcenter.ErrUnreachable, "check the address, and that vCenter's services have started", "the server does not answer like a vCenter: %v", err)
		}
		return err
	}
	s.user = url.UserPassword(c.User, c.Password)
	return s.login(ctx)
}

func refuseRedirect(r *http.Request, _ []*http.Request) error {
	return fail(vcenter.ErrInvalid, "connect the site to vCenter's own address", "the server redirects to %s, and redirects are not followed", r.URL.Host)
}

func (s *session) login(ctx context.Context) error {
	password, _ := s.user.Password()
	res, err := methods.Login(ctx, s.client, &types.Login{This: *s.client.ServiceContent.SessionManager, UserName: s.user.Username(), Password: password, Locale: "en_US"})
	if err == nil {
		s.key = res.Returnval.Key
	}
	return err
}

// renew logs in again if err means that the session has expired, but only once for each operation.
func (s *session) renew(ctx context.Context, err error) bool {
	if s.renewed || !fault.Is(err, &types.NotAuthenticated{}) {
		return false
	}
	s.renewed = true
	return s.login(ctx) == nil
}

func (s *session) logout(ctx context.Context) {
	if s.key != "" {
		ctx, cancel := context.WithTimeout(ctx, logoutTimeout)
		defer cancel()
		_, _ = methods.Logout(ctx, s.client, &types.Logout{This: *s.client.ServiceContent.SessionManager}) // An idle session expires anyway.
	}
}

func (s *session) get(ctx context.Context, ref reference, into any, properties ...string) error {
	return property.DefaultCollector(s.client).RetrieveOne(ctx, ref, properties, into)
}

// wait returns the error of a task. While the task runs, wait calls meanwhile, unless that is nil.
// It polls, because a property filter would not survive a second login, and the change that the task
// makes would then go unreported.
func (s *session) wait(ctx context.Context, t *object.Task, meanwhile func() error) error {
	for delay := 10 * time.Millisecond; ; delay = min(2*delay, 250*time.Millisecond) {
		var now mo.Task
		err := s.get(ctx, t.Reference(), &now, "info")
		switch {
		case err != nil:
		case now.Info.State == types.TaskInfoStateSuccess:
			return nil
		case now.Info.State == types.TaskInfoStateError:
			return task.Error{LocalizedMethodFault: now.Info.Error}
		case meanwhile != nil:
			err = meanwhile()
		}
		if err != nil && !s.renew(ctx, err) {
			return err
		}
		time.Sleep(delay)
	}
}
