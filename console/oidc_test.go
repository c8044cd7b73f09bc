package console

import (
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zitadel/oidc/v3/example/server/exampleop"
	"github.com/zitadel/oidc/v3/example/server/storage"
	"github.com/zitadel/oidc/v3/pkg/crypto"
	"github.com/zitadel/oidc/v3/pkg/oidc"
	"github.com/zitadel/oidc/v3/pkg/op"

	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// directory gives the users of Zitadel's provider further claims.
type directory struct {
	*storage.Storage
	inToken, inUserInfo, replaced claims
}

func (d directory) SetUserinfoFromRequest(ctx context.Context, info *oidc.UserInfo, r op.IDTokenRequest, scopes []string) error {
	info.Claims = d.inToken
	return d.Storage.SetUserinfoFromRequest(ctx, info, r, scopes)
}

func (d directory) SetUserinfoFromToken(ctx context.Context, info *oidc.UserInfo, token, subject, origin string) error {
	info.Claims = d.inUserInfo
	return d.Storage.SetUserinfoFromToken(ctx, info, token, subject, origin)
}

func (b *bed) useProvider(d directory) *httptest.Server {
	provider := httptest.NewUnstartedServer(nil)
	issuer := "http://" + provider.Listener.Addr().String() + "/"
	d.Storage = storage.NewStorageWithClients(storage.NewUserStore(issuer), map[string]*storage.Client{"redoubt": storage.WebClient("redoubt", "secret", b.url+callbackPath)})
	provider.Config.Handler = d.reissue(exampleop.SetupServer(issuer, d, b.options.Logger, false))
	provider.Start()
	b.Cleanup(provider.Close)

	secret := filepath.Join(b.TempDir(), "secret")
	must(0, os.WriteFile(secret, []byte("\ufeffsecret\r\n"), 0o600))
	b.options.OIDC = &config.OIDC{Issuer: issuer, ClientID: "redoubt", ClientSecretFile: secret, NameClaim: "preferred_username", GroupsClaim: "groups",
		Operators: []string{"dr"}, Keepers: []string{"legal"}, Viewers: []string{"staff"}}
	b.restart()
	return provider
}

// logIn gives the provider a password, and returns the request that it sends the visitor back
// with. change replaces parameters of the request for authorisation.
func (v visitor) logIn(change url.Values) string {
	v.CheckRedirect = func(r *http.Request, _ []*http.Request) error {
		if r.URL.Path == callbackPath {
			return http.ErrUseLastResponse
		}
		query := r.URL.Query()
		maps.Copy(query, change)
		r.URL.RawQuery = query.Encode()
		return nil
	}
	form, _ := v.send("GET "+oidcPath, "")
	answer := must(v.PostForm(form.Request.URL.String(), url.Values{"username": {"test-user2"}, "password": {"verysecure"}, "id": {form.Request.URL.Query().Get("authRequestID")}}))
	answer.Body.Close()
	return "GET " + strings.TrimPrefix(answer.Header.Get("Location"), v.url)
}

func TestRolesComeFromTheProvidersGroups(t *testing.T) {
	for want, d := range map[string]directory{
		`"name":"ann","role":"operator"`:              {inToken: claims{"preferred_username": "ann", "groups": []string{"staff", "legal", "dr"}}},
		`"name":"test-user2","role":"keeper"`:         {inToken: claims{"groups": "legal"}},
		`"name":"test-user2","role":"viewer"`:         {inUserInfo: claims{"groups": []string{"staff"}}},
		"test-user2 is in no group":                   {inToken: claims{"groups": []any{"DR", []string{"dr"}}}},
		`groups as [\"/dr\"]`:                         {inToken: claims{"groups": []string{"/dr"}}},
		"did not send the claim groups; it sent only": {inToken: claims{"roles": "dr"}},
		"assign app roles":                            {inToken: claims{"_claim_names": claims{"groups": "src1"}, "_claim_sources": claims{"src1": claims{}}}},
		"printable characters":                        {inToken: claims{"preferred_username": "a\nb", "groups": "dr"}},
	} {
		v := newBed(t).visitor()
		v.useProvider(d)
		v.contains(v.want(401, "GET /session", ""), `"oidc":true`)
		v.want(200, v.logIn(nil), "", "Sec-Fetch-Site: cross-site")
		_, text := v.send("GET /session", "")
		v.contains(text, want)
	}
}

func TestFailedSignInSaysWhy(t *testing.T) {
	b := newBed(t)
	provider := b.useProvider(directory{inToken: claims{"groups": "dr"}})
	refused := func(v visitor, request, why string) {
		t.Helper()
		v.want(200, request, "")
		b.contains(v.want(401, "GET /session", ""), why)
	}
	v := b.visitor()
	refused(b.visitor(), v.logIn(nil), "started in another browser")
	refused(v, v.logIn(url.Values{"state": {"other"}}), "started in another browser")
	refused(v, v.logIn(url.Values{"nonce": {"other"}}), "belongs to another sign-in")
	refused(v, v.logIn(url.Values{"code_challenge": {"other"}}), "invalid_grant")
	refused(v, v.logIn(nil)+"&error=access_denied", "reported: access_denied")
	b.ahead.Store(int64(24 * time.Hour))
	refused(v, v.logIn(nil), "expired")
	must(0, os.WriteFile(b.options.OIDC.ClientSecretFile, []byte("old"), 0o600))
	refused(v, v.logIn(nil), "invalid_client")

	provider.Close()
	b.restart()
	refused(v, "GET "+oidcPath, withoutProvider)
	b.signedIn(alice)
}

func TestNestedClaims(t *testing.T) {
	c := claims{"name": "ann", "realm_access": map[string]any{"roles": []any{"dr"}}, "https://example.org/groups": "dr"}
	for _, claim := range []string{"realm_access.roles", "https://example.org/groups"} {
		o := &config.OIDC{NameClaim: "name", GroupsClaim: claim, Operators: []string{"dr"}}
		if _, err := c.person(o); err != nil || !c.complete(o) {
			t.Errorf("%s: %v", claim, err)
		}
	}
}

// reissue changes claims that the provider sets itself, and signs the ID token again.
func (d directory) reissue(provider http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/oauth/token" || d.replaced == nil {
			provider.ServeHTTP(w, r)
			return
		}
		original := httptest.NewRecorder()
		provider.ServeHTTP(original, r)
		var answer, token claims
		must(0, json.Unmarshal(original.Body.Bytes(), &answer))
		must(oidc.ParseToken(answer["id_token"].(string), &token))
		maps.Copy(token, d.replaced)
		answer["id_token"] = must(crypto.Sign(token, must(op.SignerFromKey(must(d.SigningKey(r.Context()))))))
		reply(w, http.StatusOK, answer)
	})
}

func TestTokenOfAnotherClientIsRefused(t *testing.T) {
	v := newBed(t).visitor()
	v.useProvider(directory{inToken: claims{"groups": "dr"}, replaced: claims{"aud": []string{"other", "redoubt"}, "azp": "other"}})
	v.want(200, v.logIn(nil), "")
	v.contains(v.want(401, "GET /session", ""), "issued to another client")
}

func TestUnverifiedAddressIsNoName(t *testing.T) {
	for _, verified := range []bool{true, false} {
		c := claims{"email": "ann@example.org", "email_verified": verified, "groups": "dr"}
		if _, err := c.person(&config.OIDC{NameClaim: "email", GroupsClaim: "groups", Operators: []string{"dr"}}); (err == nil) != verified {
			t.Errorf("verified %v: %v", verified, err)
		}
	}
}
