package systest

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
	"github.com/redoubt-dr/redoubt/demo/site"
)

// oneAgent keeps the RPC's library from sending another User-Agent than that of the sign-in.
type oneAgent struct{ client *http.Client }

func (a oneAgent) Do(r *http.Request) (*http.Response, error) {
	r.Header.Del("User-Agent")
	return a.client.Do(r)
}

// followLink signs in as the page does, and returns a client with that session.
func followLink(t *testing.T, link string, trust *tls.Config) adminv1connect.AdminServiceClient {
	t.Helper()
	origin, token, _ := strings.Cut(strings.TrimSpace(link), "/#/signin/")
	jar, _ := cookiejar.New(nil)
	browser := &http.Client{Jar: jar, Transport: &http.Transport{TLSClientConfig: trust, ForceAttemptHTTP2: true, DisableKeepAlives: true}}
	answer, err := browser.Post(origin+"/session", "application/json", strings.NewReader(`{"token":"`+token+`"}`))
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	if text, _ := io.ReadAll(answer.Body); answer.StatusCode != http.StatusOK || answer.Cookies()[0].Secure != (trust != nil) {
		t.Fatalf("%s %s %v", answer.Status, text, answer.Header)
	}
	return adminv1connect.NewAdminServiceClient(oneAgent{browser}, origin)
}

func TestConsoleOfATeam(t *testing.T) {
	b := newBed(t)
	n, web, ann := b.site.Targets[0], filepath.Join(b.dir, "web"), filepath.Join(b.dir, "ann")
	b.must(b.site.Issue(b.ctx, "operator", "ann", ann))
	annInvites := func(name, role string) (string, error) {
		return b.site.Run(b.ctx, "--server", n.Addr, "--identity", ann, "console", "invite", name, "--role", role)
	}
	refused := func(name, role, why string) {
		t.Helper()
		if _, err := annInvites(name, role); err == nil || !strings.Contains(err.Error(), why) {
			t.Fatalf("invite %s/%s: %v, want %q", role, name, err, why)
		}
	}
	restart := func() {
		b.must(n.Stop(patience))
		b.must(n.Start())
		b.wait(n, "its start", func(*adminv1.GetStatusResponse, *adminv1.Group) error { return nil })
	}
	refused("ann", "operator", "set console.listen")

	var err error
	n.Console, err = b.site.NewAddr() // the address for which Issue makes certificates
	b.must(err)
	b.must(b.site.ServeConsole(n))
	text, err := os.ReadFile(n.Config())
	b.must(err)
	files := fmt.Sprintf("console: {certificate: %s/node.crt, key: %[1]s/node.key, ", web)
	b.must(os.WriteFile(n.Config(), []byte(strings.Replace(string(text), "console: {", files, 1)), 0o600))
	restart()
	refused("ann", "operator", "node.crt: no such file")

	b.must(b.site.Issue(b.ctx, "source", "web", web))
	restart()
	refused("bob", "operator", "viewers and themselves")
	refused("ann", "keeper", "viewers and themselves")

	b.site.Targets[1].Kill() // people sign in to see why there is no quorum
	b.site.Targets[2].Kill()
	link, err := annInvites("ann", "operator")
	b.must(err)
	authority, err := os.ReadFile(filepath.Join(web, "ca.crt"))
	b.must(err)
	trust := &tls.Config{RootCAs: x509.NewCertPool()}
	trust.RootCAs.AppendCertsFromPEM(authority)
	session := followLink(t, link, trust)

	b.must(os.Remove(filepath.Join(web, "node.key"))) // as in the middle of a renewal
	_, err = session.GetStatus(b.ctx, &adminv1.GetStatusRequest{})
	b.must(err)
	b.failsWith("ended: 1; others may be left")("", b.site.Call(b.ctx, n, nil, "console", "sign-out", "ann"))
	if _, err := session.GetStatus(b.ctx, &adminv1.GetStatusRequest{}); err == nil || !strings.Contains(err.Error(), "not signed in") {
		t.Fatalf("after the sign-out: %v", err)
	}
}

func TestApproversSignInAgain(t *testing.T) {
	b := bareBed(t)
	t1, t2 := b.site.Targets[0], b.site.Targets[1]
	b.enrol(t1, "site", "init")
	b.enrol(t2, "join", b.token(t1, "--role", "target", "--name", t2.Name))
	for _, n := range []*site.Node{t1, t2} {
		var err error
		n.Console, err = b.site.NewAddr()
		b.must(errors.Join(err, n.Stop(patience)))
		text, err := os.ReadFile(n.Config())
		b.must(errors.Join(err, os.WriteFile(n.Config(), fmt.Appendf(text, "console: {listen: %q}\n", n.Console), 0o600), n.Start()))
		b.until(func() bool { return b.site.Call(b.ctx, n, nil, "safeguards", "show") == nil })
	}
	root := func(command string) (string, error) {
		return b.site.Run(b.ctx, append(strings.Fields(command), "--socket", t1.AdminSocket())...)
	}
	ok := func(out string, err error) string { b.Helper(); b.must(err); return out }
	signIn := func(at *site.Node, name, role string) adminv1connect.AdminServiceClient {
		return followLink(t, ok(b.site.Run(b.ctx, "console", "invite", name, "--role", role, "--socket", at.AdminSocket())), nil)
	}
	signedIn := func(session adminv1connect.AdminServiceClient) bool {
		_, err := session.GetStatus(b.ctx, &adminv1.GetStatusRequest{})
		return err == nil
	}
	ann, bob := signIn(t2, "Ann@Example.org", "operator"), signIn(t1, "bob", "operator")
	b.failsWith("twice")(root("safeguards set --approvers ann@example.org,keeper/ANN@example.org"))
	ok(root("safeguards set --approvers ann@example.ORG,bob"))
	first := &adminv1.ApproveRequestRequest{Id: b.heldRequests(t1)[0].Id}
	b.must(errors.Join(callOf(ann.ApproveRequest, first)(b.ctx), callOf(bob.ApproveRequest, first)(b.ctx)))
	b.requestsEnd(t1, "SetSafeguards done")

	// Any node lists and ends the sessions of all, but an approver's only for root or with approval.
	if list := ok(root("host list --sessions")); !strings.Contains(list, "ann@example.org") || !strings.Contains(list, "bob") {
		t.Errorf("the sessions are:\n%s", list)
	}
	b.failsWith("waits for approval")("", callOf(bob.SignOutOfConsole, &adminv1.SignOutOfConsoleRequest{Name: "operator/ANN@example.org"})(b.ctx))
	b.failsWith("no such session")(root("console sign-out viewer/ann@example.org"))
	ok(root("console sign-out operator/ann@example.org"))
	if signedIn(ann) {
		t.Error("the session on the other node continues")
	}

	// She signs in again without approval, also after a revocation, which is for one role only.
	ann, viewer := signIn(t2, "ann@example.org", "operator"), signIn(t2, "ann@example.org", "viewer")
	if out := ok(root("--json host revoke operator/Ann@example.org")); !strings.Contains(out, "viewer/ann@example.org has another role") {
		t.Errorf("the revocation says: %s", out)
	}
	b.eventually("the revocation", func() bool { return !signedIn(ann) })
	if again := signIn(t2, "ann@example.org", "operator"); !signedIn(again) || signedIn(ann) || !signedIn(viewer) {
		t.Error("only the revoked session must have ended")
	}
	b.eventually("the event of the alert", func() bool { return strings.Contains(ok(root("--json events --kind request")), "sign-in-link") })
}

func TestDemoOpensTheConsole(t *testing.T) {
	b := &bed{T: t}
	cmd := exec.CommandContext(t.Context(), filepath.Join(binDir, "redoubt"), "demo", "--console", "--no-browser")
	var said strings.Builder
	cmd.Stderr = &said
	out, err := cmd.StdoutPipe()
	b.must(err)
	b.must(cmd.Start())
	link, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(cmd.Wait(), said.String())
	}
	st, err := followLink(t, link, nil).GetStatus(t.Context(), &adminv1.GetStatusRequest{})
	if len(st.GetGroups()) != 4 {
		t.Errorf("%d groups: %v", len(st.GetGroups()), err)
	}
	b.must(cmd.Process.Signal(os.Interrupt))
	b.must(cmd.Wait())
	_, socket, _ := strings.Cut(said.String(), "--socket ")
	dir, _, named := strings.Cut(socket, "/t1/")
	if _, err := os.Stat(dir); !named || err == nil {
		t.Errorf("its folder is left: %s", said.String())
	}
	traces, _ := filepath.Glob("/var/lib/redoubt-devices/*")
	for _, path := range traces {
		if text, _ := os.ReadFile(path); strings.Contains(string(text), dir+"/") {
			t.Errorf("the demo left %s behind", path)
		}
	}
}
