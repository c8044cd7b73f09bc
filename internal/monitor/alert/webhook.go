package alert

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// maxRetryAfter limits how long a receiver can suspend its channel.
const maxRetryAfter = 24 * time.Hour

// errorWord matches a response such as Slack's "no_service". Other responses are not shown,
// because they often quote the URL.
var errorWord = regexp.MustCompile(`^[a-z_]{1,40}$`)

func (t *Transport) post(ctx context.Context, ch *channel, m *message) error {
	status, err := t.request(ctx, ch, m, true)
	if status == http.StatusRequestEntityTooLarge && ch.Format == formatJSON {
		_, err = t.request(ctx, ch, m, false)
	}
	return err
}

// request posts the message, signed as https://www.standardwebhooks.com specifies.
func (t *Transport) request(ctx context.Context, ch *channel, m *message, withItems bool) (status int, _ error) {
	body, header, err := t.encode(ch, m, withItems)
	if err != nil {
		return 0, err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, ch.URL, bytes.NewReader(body))
	if err != nil {
		return 0, err
	}
	now := strconv.FormatInt(time.Now().Unix(), 10)
	mac := hmac.New(sha256.New, ch.Key)
	fmt.Fprintf(mac, "%s.%s.%s", m.ID, now, body)
	r.Header = header
	r.Header.Set("Webhook-Id", m.ID)
	r.Header.Set("Webhook-Timestamp", now)
	r.Header.Set("Webhook-Signature", "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)))
	return t.call(ch, r)
}

// call makes the request with the channel's credentials. A status other than 2xx is also an error.
func (t *Transport) call(ch *channel, r *http.Request) (status int, _ error) {
	r.Header.Set("User-Agent", "Redoubt")
	if ch.User != "" {
		r.SetBasicAuth(ch.User, ch.Password)
	} else if ch.Password != "" {
		r.Header.Set("Authorization", "Bearer "+ch.Password)
	}
	config, err := ch.tlsConfig("")
	if err != nil {
		return 0, err
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: config, DisableKeepAlives: true, MaxResponseHeaderBytes: 64 << 10,
		DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return t.Dial(ctx, addr) }}
	defer transport.CloseIdleConnections() // This also cancels a connection attempt that hangs.
	client := http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	response, err := client.Do(r)
	if quoting, ok := errors.AsType[*url.Error](err); ok {
		err = quoting.Err
	}
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	if response.StatusCode/100 == 2 {
		return response.StatusCode, nil
	}
	f := statusFailure(response.StatusCode)
	f.cause = strings.TrimSpace(fmt.Sprintf("the receiver responded with HTTP status %d %s", response.StatusCode, http.StatusText(response.StatusCode)))
	start, _ := io.ReadAll(io.LimitReader(response.Body, 100)) // The status is enough without it.
	if word := string(bytes.TrimSpace(start)); errorWord.MatchString(word) && !strings.Contains(ch.URL, word) {
		f.cause += " (" + word + ")"
	}
	if wait := retryAfter(response.Header, time.Now()); wait > 0 {
		f = failure{cause: fmt.Sprintf("%s, and asked for a pause of %s", f.cause, wait.Round(time.Second)), hint: f.hint, retryAfter: wait}
	}
	return response.StatusCode, &f
}

// statusFailure classifies an HTTP status that is not a success.
func statusFailure(status int) failure {
	const readLog, checkSecrets = "read the receiver's log", "check the URL, the password or token, and the signing key"
	switch status {
	case http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity:
		return failure{scope: thisMessage, permanent: true, hint: "check that --format is what the receiver expects"}
	case http.StatusUnauthorized:
		return failure{permanent: true, hint: checkSecrets}
	case http.StatusForbidden: // It can mean a wrong token, or a firewall that objects to this text.
		return failure{scope: thisMessage, slow: true, hint: checkSecrets}
	case http.StatusNotFound, http.StatusGone, http.StatusMethodNotAllowed:
		return failure{permanent: true, hint: "check the URL"}
	case http.StatusTooManyRequests:
		return failure{slow: true, hint: "wait, or raise the receiver's rate limit"}
	case http.StatusRequestTimeout, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return failure{hint: readLog}
	}
	if status/100 == 3 {
		return failure{permanent: true, hint: "redirects are not followed; set the channel up again with the final URL"}
	}
	return failure{scope: thisMessage, slow: status < 500, hint: readLog}
}

// retryAfter returns the pause that a response asks for (RFC 9110 10.2.3), or 0.
func retryAfter(h http.Header, now time.Time) time.Duration {
	value := h.Get("Retry-After")
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil || errors.Is(err, strconv.ErrRange) {
		return min(time.Duration(seconds)*time.Second, maxRetryAfter)
	}
	until, err := http.ParseTime(value)
	if err != nil {
		return 0
	}
	if date, err := http.ParseTime(h.Get("Date")); err == nil { // The receiver's clock may differ from ours.
		now = date
	}
	return min(max(until.Sub(now), 0), maxRetryAfter)
}
