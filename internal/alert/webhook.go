package alert

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/admin"
)

// maxChatText is below the 4,096 bytes from which ntfy turns a message into an attachment, and
// the 4,000 characters that Slack recommends.
const maxChatText = 3500

// slackEscaper escapes the characters with which Slack marks links and mentions.
var slackEscaper = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")

// errorWord matches a response such as Slack's "no_service". Other responses are not shown,
// because they often quote the URL.
var errorWord = regexp.MustCompile(`^[a-z_]{1,40}$`)

func (t *Transport) post(ctx context.Context, ch *channel, m *message) error {
	status, word, err := t.request(ctx, ch, m, true)
	if status == http.StatusRequestEntityTooLarge { // The message would block the queue for ever.
		status, word, err = t.request(ctx, ch, m, false)
	}
	if quoting, ok := errors.AsType[*url.Error](err); ok {
		return quoting.Err
	}
	if err != nil || status/100 == 2 {
		return err
	}
	f := &failure{cause: strings.TrimSpace(fmt.Sprintf("the receiver responded with HTTP status %d %s", status, http.StatusText(status))), hint: "read the receiver's log"}
	if errorWord.MatchString(word) && !strings.Contains(ch.URL, word) {
		f.cause += " (" + word + ")"
	}
	switch {
	case status/100 == 3:
		f.hint = "redirects are not followed; set the channel up again with the final URL"
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		f.hint = "check the URL, the password or token, and the signing key"
	case status == http.StatusNotFound, status == http.StatusGone:
		f.hint = "check the URL"
	case status == http.StatusBadRequest:
		f.hint = "check that --format is what the receiver expects"
	}
	return f
}

// request posts the message, signed as https://www.standardwebhooks.com specifies, and returns the
// status and the start of the response.
func (t *Transport) request(ctx context.Context, ch *channel, m *message, withItems bool) (int, string, error) {
	body, header, err := t.encode(ch.Format, m, withItems)
	if err != nil {
		return 0, "", err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, ch.URL, bytes.NewReader(body))
	if err != nil {
		return 0, "", err
	}
	now := strconv.FormatInt(time.Now().Unix(), 10)
	mac := hmac.New(sha256.New, ch.Key)
	fmt.Fprintf(mac, "%s.%s.%s", m.ID, now, body)
	r.Header = header
	r.Header.Set("User-Agent", "Redoubt")
	r.Header.Set("Webhook-Id", m.ID)
	r.Header.Set("Webhook-Timestamp", now)
	r.Header.Set("Webhook-Signature", "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)))
	if ch.User != "" {
		r.SetBasicAuth(ch.User, ch.Password)
	} else if ch.Password != "" {
		r.Header.Set("Authorization", "Bearer "+ch.Password)
	}
	config, err := ch.tlsConfig("")
	if err != nil {
		return 0, "", err
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: config, DisableKeepAlives: true, MaxResponseHeaderBytes: 64 << 10,
		DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return t.Dial(ctx, addr) }}
	defer transport.CloseIdleConnections() // This also cancels a connection attempt that hangs.
	client := http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	response, err := client.Do(r)
	if err != nil {
		return 0, "", err
	}
	defer response.Body.Close()
	var start []byte
	if response.StatusCode/100 != 2 {
		start, _ = io.ReadAll(io.LimitReader(response.Body, 100)) // The status is enough without it.
	}
	return response.StatusCode, string(bytes.TrimSpace(start)), nil
}

func (t *Transport) encode(format string, m *message, withItems bool) (body []byte, header http.Header, err error) {
	header = http.Header{"Content-Type": {"application/json"}}
	switch format {
	case formatSlack:
		text := slackEscaper.Replace(m.Subject + "\n\n" + clip(m.Text, maxChatText))
		body, err = json.Marshal(map[string]any{"text": text, "mrkdwn": false, "unfurl_links": false})
	case formatNtfy:
		priority, tag := "default", "information_source"
		switch {
		case m.Type == typeResolved:
			tag = "white_check_mark"
		case m.level() == admin.HealthCritical:
			priority, tag = "urgent", "rotating_light"
		case m.level() == admin.HealthWarning:
			priority, tag = "high", "warning"
		}
		header = http.Header{"Content-Type": {"text/plain; charset=utf-8"}, "Title": {mime.BEncoding.Encode("UTF-8", m.Subject)}, "Priority": {priority}, "Tags": {tag}}
		body = []byte(clip(m.Text, maxChatText))
	default:
		body, err = t.payload(m, withItems)
	}
	return body, header, err
}
