package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"time"

	"github.com/vmware/govmomi/vim25/soap"

	"github.com/redoubt-dr/redoubt/internal/testkit/vcentertest"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

// listen serves the simulator on loopback, with a certificate from a new authority.
func (s *server) listen() (vcentertest.Result, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return vcentertest.Result{}, err
	}
	from, to := time.Now().Add(-time.Hour), time.Now().AddDate(1, 0, 0)
	authority := &x509.Certificate{Subject: pkix.Name{CommonName: "Test CA"}, NotBefore: from, NotAfter: to, IsCA: true, BasicConstraintsValid: true}
	leaf := &x509.Certificate{Subject: pkix.Name{CommonName: "Test vCenter"}, NotBefore: from, NotAfter: to, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	var issued [3][]byte // the authority, the usual certificate, and the other one
	for i, template := range []*x509.Certificate{authority, leaf, leaf} {
		if issued[i], err = x509.CreateCertificate(rand.Reader, template, authority, key.Public(), key); err != nil {
			return vcentertest.Result{}, err
		}
	}
	listener, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		faults, der := s.current(), issued[1]
		if faults.Hang {
			s.hang()
		}
		if faults.OtherCertificate {
			der = issued[2]
		}
		return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, nil
	}})
	if err != nil {
		return vcentertest.Result{}, err
	}
	go func() { panic(http.Serve(listener, s)) }()
	return vcentertest.Result{
		Connection: vcenter.Connection{Address: listener.Addr().String(), User: vcentertest.User, Password: vcentertest.Password, Fingerprint: vcenter.FingerprintOf(issued[1])},
		CA:         string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: issued[0]})),
	}, nil
}

func (s *server) hang() {
	s.update(func() { s.stats.Hanging = true })
	select {}
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var number int
	var faults vcentertest.Faults
	var loggedIn bool
	call := callOf(r)
	s.update(func() {
		s.stats.Requests++
		s.stats.Calls = append(s.stats.Calls, call)
		number, faults = s.stats.Requests, s.faults
		if cookie, err := r.Cookie(soap.SessionCookieName); err == nil {
			s.expired[cookie.Value] = s.expired[cookie.Value] || faults.ExpireAlways || number == faults.ExpireAt
			loggedIn = !s.expired[cookie.Value]
		}
	})
	if !loggedIn {
		r.Header.Del("Cookie")
	}
	if number == faults.HangAt {
		w = httptest.NewRecorder()
		defer s.hang()
	}
	if number == faults.FailAt {
		defer writeFailure(w, faults.Failure)
		if w = httptest.NewRecorder(); !faults.FailAfter {
			_, _ = io.Copy(io.Discard, r.Body)
			return
		}
	}
	upload := r.Method == http.MethodPut && strings.HasPrefix(r.URL.Path, "/folder/")
	switch {
	case strings.HasPrefix(r.URL.Path, "/rest/") && faults.NoTags:
		w.WriteHeader(http.StatusServiceUnavailable)
	case upload && (!loggedIn || faults.DenyUpload):
		w.WriteHeader(http.StatusUnauthorized)
	case upload && s.denies("Datastore.FileManagement"):
		w.WriteHeader(http.StatusForbidden)
	case upload && (faults.DatastoreFull || faults.FullDuringUpload):
		s.update(func() { s.faults.DatastoreFull = true })
		r.Body = io.NopCloser(io.LimitReader(r.Body, r.ContentLength/2))
		s.service.ServeMux.ServeHTTP(httptest.NewRecorder(), r)
		w.WriteHeader(http.StatusInternalServerError)
	case faults.QuickTasks && strings.HasSuffix(call, "_Task"):
		answer := httptest.NewRecorder()
		s.service.ServeMux.ServeHTTP(answer, r)
		s.awaitTask(answer.Body.String())
		w.WriteHeader(answer.Code)
		_, _ = answer.Body.WriteTo(w)
	default:
		s.service.ServeMux.ServeHTTP(w, r)
	}
}
