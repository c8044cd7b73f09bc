package console

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/cookiejar"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

const rpcPath = "/" + adminv1connect.AdminServiceName + "/"

var alice = Person{"alice", pki.RoleOperator}

// witness is an admin service that says who asks it.
type witness struct{ admin.Elsewhere }

func (witness) GetStatus(ctx context.Context, _ *adminv1.GetStatusRequest) (*adminv1.GetStatusResponse, error) {
	return &adminv1.GetStatusResponse{Groups: []*adminv1.Group{{Id: admin.Asker(ctx)}}}, nil
}

func (witness) ReadPoint(ctx context.Context, _ *adminv1.ReadPointRequest, out *connect.ServerStream[adminv1.ReadPointResponse]) error {
	err := out.Send(&adminv1.ReadPointResponse{})
	<-ctx.Done()
	return err
}

// bed is a console on loopback, in front of an admin server.
type bed struct {
	*testing.T
	url     string
	options Options
	server  atomic.Pointer[Server]
	ahead   atomic.Int64 // of its clock, in nanoseconds
	trust   atomic.Pointer[pki.Trust]
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newBed(t *testing.T) *bed {
	l, log := must(net.Listen("tcp", "127.0.0.1:0")), slog.New(slog.DiscardHandler)
	b := &bed{T: t, url: "http://" + l.Addr().String()}
	b.trust.Store(&pki.Trust{})
	b.options = Options{Console: config.Console{URL: b.url}, File: filepath.Join(t.TempDir(), "sessions"), Logger: log,
		Admin: admin.NewServer(admin.ServerOptions{Service: witness{}, Logger: log}).Client(),
		Trust: func() pki.Trust { return *b.trust.Load() },
		Now:   func() time.Time { return time.Now().Add(time.Duration(b.ahead.Load())) }}
	b.restart()
	port := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { b.server.Load().http.Handler.ServeHTTP(w, r) })}
	go port.Serve(l)
	t.Cleanup(func() { port.Close() })
	return b
}

func (b *bed) restart() { b.server.Store(must(New(b.options))) }

// invite returns what the page sends for a link.
func (b *bed) invite(who Person) string {
	link, _, err := b.server.Load().Invite(who, "operator/ivy", 0)
	return `{"token":"` + strings.TrimPrefix(must(link, err), b.url+"/#/signin/") + `"}`
}

// visitor is a client with cookies.
type visitor struct {
	*bed
	*http.Client
}

func (b *bed) visitor() visitor {
	return visitor{b, &http.Client{Jar: must(cookiejar.New(nil)), Transport: &http.Transport{DisableKeepAlives: true}}}
}

func (b *bed) signedIn(who Person) visitor {
	b.Helper()
	v := b.visitor()
	v.want(200, "POST /session", b.invite(who))
	return v
}

// send makes the request "METHOD PATH", with headers as "Name: value".
func (v visitor) send(request, body string, headers ...string) (*http.Response, string) {
	method, path, _ := strings.Cut(request, " ")
	r := must(http.NewRequest(method, v.url+path, strings.NewReader(body)))
	r.Header.Set("Content-Type", "application/json")
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Set(name, value)
	}
	r.Host = r.Header.Get("Host")
	answer := must(v.Do(r))
	defer answer.Body.Close()
	return answer, string(must(io.ReadAll(answer.Body)))
}

func (v visitor) want(status int, request, body string, headers ...string) string {
	v.Helper()
	answer, text := v.send(request, body, headers...)
	if answer.StatusCode != status {
		v.Errorf("%s %v: %s, want %d: %.200s", request, headers, answer.Status, status, text)
	}
	return text
}

func (b *bed) contains(text, part string) {
	b.Helper()
	if !strings.Contains(text, part) {
		b.Errorf("no %q in %s", part, text)
	}
}
