package console

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

func TestLinkSignsInOnce(t *testing.T) {
	b := newBed(t)
	link := b.invite(alice)
	var in atomic.Int32
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			if answer, _ := b.visitor().send("POST /session", link); answer.StatusCode == 200 {
				in.Add(1)
			}
		})
	}
	all.Wait()
	if in.Load() != 1 {
		t.Errorf("%d signed in", in.Load())
	}
	b.restart()
	b.visitor().want(401, "POST /session", link)

	link = b.invite(alice)
	b.ahead.Store(int64(defaultInvitation))
	b.visitor().want(401, "POST /session", link)
}

func TestSessionCannotProlongItself(t *testing.T) {
	v := newBed(t).signedIn(alice)
	v.want(403, "POST "+rpcPath+"InviteToConsole", "{}")
	v.want(403, "POST "+rpcPath+"Create%54oken", "{}")
	v.want(401, "POST /session", `{"token":"`+v.Jar.Cookies(must(url.Parse(v.url)))[0].Value+`"}`)
}

// oneAgent keeps the RPC's library from sending another User-Agent than that of the sign-in.
type oneAgent struct{ client *http.Client }

func (a oneAgent) Do(r *http.Request) (*http.Response, error) {
	r.Header.Del("User-Agent")
	return a.client.Do(r)
}

func TestWhatEndsASessionAndItsStream(t *testing.T) {
	revoke := func(who string, newKey pki.Fingerprint) func(visitor) {
		return func(v visitor) { v.trust.Store(&pki.Trust{Revoked: map[string]pki.Fingerprint{who: newKey}}) }
	}
	for name, end := range map[string]func(visitor){
		"sign-out":         func(v visitor) { v.want(204, "DELETE /session", "") },
		"the command":      func(v visitor) { v.server.Load().SignOut(Selection{Who: pki.ParsePerson("alice")}) },
		"another sign-in":  func(v visitor) { v.want(200, "POST /session", v.invite(alice)) },
		"its time":         func(v visitor) { v.ahead.Store(int64(config.DefaultSession)) },
		"a clock set back": func(v visitor) { v.ahead.Store(int64(-24 * time.Hour)) },
		"revoked":          revoke("operator/alice", ""),
		"a new key":        revoke("operator/alice", "0123"),
		"inviter revoked":  revoke("operator/ivy", ""),
		"revocations lost": func(v visitor) { v.trust.Store(&pki.Trust{Lost: os.ErrNotExist}) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			v := newBed(t).signedIn(alice)
			cookie := "Cookie: " + v.Jar.Cookies(must(url.Parse(v.url)))[0].String()
			v.restart()
			v.visitor().want(200, "GET /session", "", cookie)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			stream := must(adminv1connect.NewAdminServiceClient(oneAgent{v.Client}, v.url).ReadPoint(ctx, &adminv1.ReadPointRequest{}))
			defer stream.Close()
			if !stream.Receive() {
				t.Fatal(stream.Err())
			}
			end(v)
			if stream.Receive() || connect.CodeOf(stream.Err()) == connect.CodeDeadlineExceeded || stream.Err() == nil {
				t.Errorf("the stream went on: %v", stream.Err())
			}
			v.restart()
			v.visitor().want(401, "POST "+rpcPath+"GetStatus", "{}", cookie)
		})
	}
}

func TestSessionsAreListedAndEnded(t *testing.T) {
	b := newBed(t)
	s := b.server.Load()
	operator, viewer := b.signedIn(Person{"Ann@Example.org", pki.RoleOperator}), b.signedIn(Person{"ann@example.org", pki.RoleViewer})
	b.invite(Person{"ann@example.org", pki.RoleOperator})
	var link string
	for _, session := range s.Sessions() {
		if session.Link {
			link = session.Id
		} else if session.Name != "ann@example.org" || session.Address != "127.0.0.1" {
			t.Errorf("listed %v", session)
		}
	}
	end := func(who, id string, want int) {
		t.Helper()
		if n := s.SignOut(Selection{pki.ParsePerson(who), id}); n != want {
			t.Errorf("%s %s: ended %d, want %d", who, id, n, want)
		}
	}
	end("bob", link, 0) // The safeguards go by the name.
	end("ann@example.org", link, 1)
	operator.want(200, "GET /session", "")
	end("operator/ANN@example.org", "", 1)
	operator.want(401, "GET /session", "")
	viewer.want(200, "GET /session", "")
}

func TestPageCannotActUnderANameThatItDoesNotShow(t *testing.T) {
	v := newBed(t).signedIn(alice)
	const firstTab, secondTab = "Redoubt-Person: operator%2Falice", "Redoubt-Person: operator%2FZo%C3%AB%20Ng"
	v.want(200, "POST "+rpcPath+"GetStatus", "{}", firstTab)
	v.want(200, "POST /session", v.invite(Person{"Zoë Ng", pki.RoleOperator}))
	v.want(401, "POST "+rpcPath+"GetStatus", "{}", firstTab)
	v.want(401, "DELETE /session", "", firstTab)
	v.want(401, "GET /download/events?as=operator/alice", "")
	v.want(200, "POST "+rpcPath+"GetStatus", "{}", secondTab)
}

func TestSessionIsBound(t *testing.T) {
	for roaming, status := range map[bool]int{false: 401, true: 200} {
		b := newBed(t)
		b.options.Roaming = roaming
		b.restart()
		v := b.signedIn(alice)
		v.want(401, "GET /session", "", "User-Agent: another")
		v.want(200, "GET /session", "")
		v.Transport = &http.Transport{DialContext: (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}).DialContext}
		v.want(status, "GET /session", "")
	}
}

func TestEachCallIsItsPersons(t *testing.T) {
	b := newBed(t)
	var all sync.WaitGroup
	for _, who := range []Person{alice, {"Zoë Ng", pki.RoleViewer}, {"kim@example.org", pki.RoleKeeper}} {
		v := b.signedIn(who)
		all.Go(func() {
			for range 30 {
				b.contains(v.want(200, "POST "+rpcPath+"GetStatus", "{}", "Redoubt-Asker: operator/other"), who.String())
			}
		})
	}
	all.Wait()
	if _, err := b.options.Admin.GetStatus(t.Context(), &adminv1.GetStatusRequest{}); err == nil {
		t.Error("a call without a person was answered")
	}
}

func TestRolesAreThoseOfTheAdminService(t *testing.T) {
	b := newBed(t)
	for role, allowed := range map[pki.Role]string{pki.RoleViewer: "", pki.RoleKeeper: "HoldPoint ConfirmClock", pki.RoleOperator: "HoldPoint UnplannedFailover"} {
		v := b.signedIn(Person{"x", role})
		for _, method := range []string{"HoldPoint", "ConfirmClock", "UnplannedFailover"} {
			want := "permission_denied"
			if strings.Contains(allowed, method) {
				want = "this server does not support the request"
			}
			_, text := v.send("POST "+rpcPath+method, "{}")
			b.contains(text, want)
		}
	}
	for _, who := range []Person{{"t1", pki.RoleTarget}, {"", pki.RoleViewer}, {"a\nb", pki.RoleViewer}, {"a\u202eb", pki.RoleViewer}, {"alice ", pki.RoleViewer}} {
		if _, _, err := b.server.Load().Invite(who, "", 0); !errors.Is(err, redoubt.ErrInvalid) {
			t.Errorf("%q: %v", who, err)
		}
	}
}

// A refusal is sent before the request is read, and must not lose the race against its writing.
func TestEarlyRefusalArrives(t *testing.T) {
	v := newBed(t).signedIn(Person{"vera", pki.RoleViewer})
	for i := range 200 {
		v.want(403, "POST "+rpcPath+"PutPlan", "{}"+strings.Repeat(" ", 100*i))
	}
}

func TestOnePersonCannotCrowdOthersOut(t *testing.T) {
	b := newBed(t)
	v := b.signedIn(alice)
	for range 2 * maxPerName {
		b.invite(Person{"bob", pki.RoleViewer})
		b.invite(Person{alice.Name, pki.RoleViewer})
	}
	if n := b.server.Load().SignOut(Selection{Who: pki.ParsePerson("bob")}); n != maxPerName {
		t.Errorf("bob had %d links", n)
	}
	v.want(200, "GET /session", "")
}

func TestFileOfSessions(t *testing.T) {
	b := newBed(t)
	v := b.signedIn(alice)
	stored := string(must(os.ReadFile(b.options.File)))
	if strings.Contains(stored, v.Jar.Cookies(must(url.Parse(b.url)))[0].Value) {
		t.Error("the secret is stored")
	}
	must(0, os.WriteFile(b.options.File, []byte(strings.Replace(stored, "alice", "alica", 1)), 0o600))
	b.restart()
	v.want(401, "GET /session", "")

	link := b.invite(alice)
	must(0, os.Mkdir(b.options.File+".new", 0o700)) // nothing can be stored from now on
	v.want(200, "POST /session", link)
	b.restart()
	v.want(401, "POST /session", link)
}

func FuzzDecodePasses(f *testing.F) {
	f.Add([]byte(`{"00":{"name":"alice","role":"viewer","expires":"2026-01-01T00:00:00Z"}}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		decodePasses(body)
		by, _ := decodePasses(append(fmt.Appendf(nil, fileHead, redoubt.Checksum(body)), body...))
		for _, p := range by {
			if p.Role == pki.RoleTarget || p.Name == "" {
				t.Errorf("%q is no person", p.Person)
			}
		}
	})
}
