package console

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/redoubt-dr/redoubt"
)

const (
	oidcPath     = "/signin/oidc"
	callbackPath = "/signin/oidc/callback"

	providerTimeout = 20 * time.Second
	withoutProvider = "the commands `redoubt console` and `redoubt console invite` work without the identity provider"
)

// attempt is the PKCE verifier of one sign-in. Only the browser keeps it, so that those who
// have not signed in cost no memory; state and nonce follow from it.
type attempt string

func (a attempt) state() string { return digest("state " + string(a)) }
func (a attempt) nonce() string { return digest("nonce " + string(a)) }

// provider is asked at each sign-in, and not at the start: it may be down with the primary site.
func (s *Server) provider(ctx context.Context) (*oidc.Provider, *oauth2.Config, error) {
	c := s.o.OIDC
	p, err := oidc.NewProvider(ctx, c.Issuer)
	if err != nil {
		return nil, nil, &redoubt.Error{Op: "contact the identity provider", Object: c.Issuer, Err: err, Hint: withoutProvider}
	}
	var secret []byte
	if c.ClientSecretFile != "" {
		if secret, err = readText(c.ClientSecretFile); err != nil {
			return nil, nil, &redoubt.Error{Op: "read", Object: "console.oidc.client_secret_file", Err: err, Hint: withoutProvider}
		}
	}
	return p, &oauth2.Config{ClientID: c.ClientID, ClientSecret: string(secret), Endpoint: p.Endpoint(),
		RedirectURL: s.origin.String() + callbackPath, Scopes: append([]string{oidc.ScopeOpenID, "profile", "email"}, c.Scopes...)}, nil
}

func (s *Server) beginOIDC(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), providerTimeout)
	defer cancel()
	_, client, err := s.provider(ctx)
	if err != nil {
		s.backToPage(w, r, err)
		return
	}
	a := attempt(oauth2.GenerateVerifier())
	s.setCookie(w, attemptCookie, string(a))
	http.Redirect(w, r, client.AuthCodeURL(a.state(), oidc.Nonce(a.nonce()), oauth2.S256ChallengeOption(string(a))), http.StatusSeeOther)
}

func (s *Server) finishOIDC(w http.ResponseWriter, r *http.Request) {
	s.setCookie(w, attemptCookie, "")
	who, err := s.identify(r)
	if err == nil {
		_, err = s.signIn(w, r, who, s.o.OIDC.Issuer)
	} else {
		s.o.Audit(Access{From: r.RemoteAddr, Err: err})
	}
	s.backToPage(w, r, err)
}

// backToPage leads to the application, which learns of err when it asks for the session.
func (s *Server) backToPage(w http.ResponseWriter, r *http.Request, err error) {
	failure := ""
	if err != nil {
		message := fmt.Sprintf("%.300s", strings.ReplaceAll(err.Error(), "\n", " "))
		s.failures.Warn(s.o.Logger, s.o.Now(), "a sign-in to the console failed", "from", r.RemoteAddr, "err", message)
		failure = message + "\n" + redoubt.Hint(err)
	}
	s.setCookie(w, failureCookie, failure)
	http.Redirect(w, r, "/", http.StatusSeeOther)
}

// identify returns whom the provider has sent back.
func (s *Server) identify(r *http.Request) (Person, error) {
	a, answer := attempt(s.cookie(r, attemptCookie)), r.URL.Query()
	switch {
	case a == "" || answer.Get("state") != a.state():
		return Person{}, denied("sign in", "the sign-in was started in another browser, or has timed out", "sign in again")
	case answer.Has("error"):
		return Person{}, denied("sign in", "the identity provider reported: "+cmp.Or(answer.Get("error_description"), answer.Get("error")), withoutProvider)
	}
	ctx, cancel := context.WithTimeout(r.Context(), providerTimeout)
	defer cancel()
	c, err := s.redeem(ctx, a, answer.Get("code"))
	if err != nil {
		return Person{}, &redoubt.Error{Op: "sign in", Err: err, Hint: "check console.oidc and the node's clock; " + withoutProvider}
	}
	return c.person(s.o.OIDC)
}

// redeem returns the claims of the ID token; with those of UserInfo, if name or groups are not among them.
func (s *Server) redeem(ctx context.Context, a attempt, code string) (c claims, err error) {
	provider, client, err := s.provider(ctx)
	if err != nil {
		return nil, err
	}
	token, err := client.Exchange(ctx, code, oauth2.VerifierOption(string(a)))
	if err != nil {
		return nil, err
	}
	raw, _ := token.Extra("id_token").(string)
	id, err := provider.VerifierContext(ctx, &oidc.Config{ClientID: client.ClientID, Now: s.o.Now}).Verify(ctx, raw)
	if err != nil {
		return nil, err
	}
	if id.Nonce != a.nonce() {
		return nil, fmt.Errorf("the ID token belongs to another sign-in attempt: %w", redoubt.ErrDenied)
	}
	if err := id.Claims(&c); err != nil {
		return nil, err
	}
	// The library checks only that this client is among the audiences.
	if party, ok := c["azp"]; ok && party != client.ClientID {
		return nil, fmt.Errorf("the ID token was issued to another client, %v: %w", party, redoubt.ErrDenied)
	}
	if c.complete(s.o.OIDC) || provider.UserInfoEndpoint() == "" {
		return c, nil
	}
	info, err := provider.UserInfo(ctx, oauth2.StaticTokenSource(token))
	if err != nil {
		return nil, err
	}
	if info.Subject != id.Subject {
		return nil, fmt.Errorf("the provider's UserInfo response describes a different user than the ID token: %w", redoubt.ErrDenied)
	}
	err = info.Claims(&c)
	return c, err
}
