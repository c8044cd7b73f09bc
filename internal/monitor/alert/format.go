package alert

import (
	"encoding/json"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt/admin"
)

// maxDiscordText is the length above which Discord refuses a message, also in Slack's format.
const maxDiscordText = 2000

// maxChatText is below the 4,096 bytes from which ntfy turns a message into an attachment, and
// the 4,000 characters that Slack recommends.
const maxChatText = 3500

// slackEscaper escapes the characters with which Slack marks links and mentions.
var slackEscaper = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")

// inDomain reports whether the URL's host is one of the domains, or belongs to one.
func inDomain(address string, domains ...string) bool {
	u, err := url.Parse(address)
	return err == nil && slices.ContainsFunc(domains, func(d string) bool { return strings.HasSuffix("."+strings.ToLower(u.Hostname()), "."+d) })
}

func isDiscord(address string) bool { return inDomain(address, "discord.com", "discordapp.com") }

// defaultFormat returns the format that a well-known receiver needs, or formatJSON.
func defaultFormat(u *url.URL) string {
	switch address := u.String(); {
	case inDomain(address, "hooks.slack.com"), isDiscord(address) && strings.HasSuffix(u.Path, "/slack"):
		return formatSlack
	case isDiscord(address):
		return formatDiscord
	case inDomain(address, "ntfy.sh"):
		return formatNtfy
	}
	return formatJSON
}

// mayBeTeams reports whether the URL starts a Microsoft workflow, which may expect any format.
func mayBeTeams(address string) bool {
	return inDomain(address, "logic.azure.com", "api.powerplatform.com", "webhook.office.com")
}

// encode returns the body and the headers of a message in the channel's format.
func (t *Transport) encode(ch *channel, m *message, withItems bool) (body []byte, header http.Header, err error) {
	header = http.Header{"Content-Type": {"application/json"}}
	switch ch.Format {
	case formatSlack:
		text := slackEscaper.Replace(m.Subject + "\n\n" + clip(m.Text, maxChatText))
		if isDiscord(ch.URL) {
			text = clip(text, maxDiscordText)
		}
		body, err = json.Marshal(map[string]any{"text": text, "mrkdwn": false, "unfurl_links": false})
	case formatDiscord:
		body, err = json.Marshal(map[string]any{"content": clip(m.Subject+"\n\n"+m.Text, maxDiscordText), "allowed_mentions": map[string]any{"parse": []string{}}})
	case formatTeams:
		body, err = json.Marshal(teamsCard(m))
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

// teamsCard wraps the message in an Adaptive Card. Unlike a TextBlock, a TextRun is not read as Markdown.
func teamsCard(m *message) any {
	type object = map[string]any
	block := func(text, weight, spacing string) object {
		return object{"type": "RichTextBlock", "spacing": spacing, "inlines": []object{{"type": "TextRun", "text": text, "weight": weight}}}
	}
	blocks := []object{block(m.Subject, "bolder", "none")}
	for paragraph := range strings.SplitSeq(clip(m.Text, maxChatText), "\n\n") {
		spacing := "default"
		for line := range strings.Lines(strings.TrimSpace(paragraph)) {
			blocks, spacing = append(blocks, block(strings.TrimSpace(line), "default", spacing)), "none"
		}
	}
	card := object{"$schema": "http://adaptivecards.io/schemas/adaptive-card.json", "type": "AdaptiveCard", "version": "1.2", "body": blocks, "msteams": object{"width": "Full"}}
	return object{"type": "message", "attachments": []object{{"contentType": "application/vnd.microsoft.card.adaptive", "content": card}}}
}
