package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/timeline"
)

// alertSetup holds the flags of "alert setup".
type alertSetup struct {
	channel                                *adminv1.PutAlertChannelRequest
	urlFile, passwordFile, keyFile, caFile string
	heartbeatFile                          string
	hold, repeat                           string
	reports                                bool
}

func alertSetupCommand(a *app) *cobra.Command {
	s := alertSetup{channel: &adminv1.PutAlertChannelRequest{}}
	c := &cobra.Command{
		Use: "setup", Short: "add or replace an alert channel", Args: args(),
		Long: `Run it on a node, with one of --email, --webhook and --command. The channel gets a message when a
problem has lasted for the hold time, reminders while it lasts, and a message when it has ended.
--hold and --repeat apply to all channels, and can be given alone.

With --heartbeat, the site requests a URL every minute while it can send alerts, so that an outside
monitor notices when it cannot.

Secrets are read from files; the file - is standard input.

A protected host alerts by itself when it cannot reach the secondary site. For that it needs a copy
of the channel, secrets included. By default all hosts get the first channel that has no password
and is no command, and no other.

A replacement works at once. If it could tell anyone less, the old channel also keeps getting messages
during the site's delay, as NAME-old. A longer hold time or fewer reminders wait for that delay.`,
		Example: `  redoubt alert setup --email ops@example.org --smtp mail.example.org
  redoubt alert setup --webhook slack-url.txt
  redoubt alert setup --heartbeat ping-url.txt
  redoubt alert setup --name pager --command page-oncall --level critical
  redoubt alert setup --name slack --keep url --level critical`,
		RunE: a.runE(func(c *cobra.Command, _ []string) error { return s.run(a, c) }),
	}
	f, q := c.Flags(), s.channel
	f.StringArrayVar(&q.Recipients, "email", nil, "send mail to this `ADDRESS`; repeatable")
	f.StringVar(&q.Smtp, "smtp", "", "the mail server, as `HOST[:PORT]`; the default port is 25, or 587 with --user")
	f.StringVar(&q.Sender, "from", "", "the sender's `ADDRESS` (default: the user, or redoubt@DOMAIN of the recipient)")
	f.StringVar(&q.Tls, "tls", "", "`MODE` of mail encryption: starttls, tls or none (default: tls on port 465, none for localhost without a login, otherwise starttls)")
	f.StringVar(&s.urlFile, "webhook", "", "post to the URL in this `FILE`")
	f.StringVar(&q.Format, "format", "", "the webhook's `FORMAT`: json, slack, teams, discord or ntfy (default: json, except for hooks.slack.com, discord.com and ntfy.sh)")
	f.StringVar(&s.keyFile, "key-file", "", "`FILE` with the webhook's signing key (default: generate one)")
	f.StringVar(&q.User, "user", "", "log in with this `NAME`")
	f.StringVar(&s.passwordFile, "password-file", "", "`FILE` with the user's password, or with a webhook's bearer token")
	f.StringVar(&s.caFile, "ca-file", "", "PEM `FILE` with the private CA that signed the server's certificate")
	f.StringVar(&q.Script, "command", "", "run this `SCRIPT` from the script directory of the nodes")
	f.StringVar(&s.heartbeatFile, "heartbeat", "", "request the URL in this `FILE` every minute while alerts work")
	f.StringVar(&q.Name, "name", "", "the channel's `NAME` (default: email, webhook, command, heartbeat, or the name of the chat format)")
	f.StringSliceVar(&q.Keep, "keep", nil, "keep these `VALUES` of the channel that --name names: url, password, ca; secrets are not kept for another server or more hosts")
	f.StringVar(&q.Level, "level", "", "the lowest `LEVEL` to send: warning (default) or critical")
	f.BoolVar(&s.reports, "reports", false, "also send the weekly report (default: only by e-mail)")
	f.StringVar(&q.Hosts, "hosts", "", "the protected `HOSTS` that get the channel and its secrets: all, none, or names separated by commas")
	f.StringVar(&s.hold, "hold", "", "ignore problems that are shorter than this `DURATION` (initially 30s)")
	f.StringVar(&s.repeat, "repeat", "", "remind of open incidents after this `DURATION`, or never if 0 (initially 4h)")
	return c
}

func (s *alertSetup) run(a *app, c *cobra.Command) error {
	hold, holdErr := optionalSpan(s.hold)
	repeat, repeatErr := optionalSpan(s.repeat)
	if err := cmp.Or(holdErr, repeatErr, s.readFiles(c)); err != nil {
		return err
	}
	setsTiming, setsChannel := hold != nil || repeat != nil, false
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		setsChannel = setsChannel || f.Changed && !slices.Contains([]string{"hold", "repeat", "if-needed"}, f.Name)
	})
	hasDestination := len(s.channel.Recipients) > 0 || s.channel.Url+s.channel.Script+s.channel.HeartbeatUrl != "" || slices.Contains(s.channel.Keep, "url")
	if !hasDestination && (setsChannel || !setsTiming) {
		return usage(c, "for example: redoubt alert setup --email ops@example.org --smtp mail.example.org", "one of --email, --webhook, --command and --heartbeat is needed")
	}
	if c.Flags().Changed("reports") {
		s.channel.Reports = &s.reports
	}
	if err := s.checkKeep(a, c); err != nil {
		return err
	}
	// The timing comes first, because an error after the channel is stored would hide its new key.
	var timing *adminv1.SetAlertTimingResponse
	if setsTiming {
		var err error
		if timing, err = ask(c.Context(), a, (*admin.Client).SetAlertTiming, &adminv1.SetAlertTimingRequest{Hold: hold, Repeat: repeat}); err != nil {
			return err
		}
		if !a.json {
			fmt.Fprintln(a.out, describeAlertTiming(timing))
		}
	}
	if !setsChannel {
		return a.show(timing, func(io.Writer) {})
	}
	ctx, channel := effect.Watch(c.Context())
	r, err := ask(ctx, a, (*admin.Client).PutAlertChannel, s.channel)
	if effect.Note(c.Context(), channel.Changed()); err != nil {
		return err
	}
	return a.show(r, func(w io.Writer) { printNewChannel(w, r, channel.Changed()) })
}

// checkKeep refuses --keep if the node would ignore it, and so store the channel without the kept values.
func (s *alertSetup) checkKeep(a *app, c *cobra.Command) error {
	if len(s.channel.Keep) == 0 {
		return nil
	}
	if s.channel.Name == "" {
		return usage(c, "run redoubt alert list to see the channels", "--keep needs --name")
	}
	all, err := ask(c.Context(), a, (*admin.Client).ListAlerts, &adminv1.ListAlertsRequest{})
	if err == nil && !slices.ContainsFunc(all.Channels, func(ch *adminv1.AlertChannel) bool { return ch.Name == s.channel.Name }) {
		return &redoubt.Error{Op: "find alert channel", Object: s.channel.Name, Err: redoubt.ErrNotFound, Hint: "run redoubt alert list to see the channels"}
	}
	if err == nil && all.Channels[0].Settings == nil {
		return ignoredByNode("--keep")
	}
	return err
}

func optionalSpan(text string) (*durationpb.Duration, error) {
	if text == "" {
		return nil, nil
	}
	d, err := timeline.ParseSpan(text)
	return durationpb.New(d), err
}

func (s *alertSetup) readFiles(c *cobra.Command) error {
	if strings.Contains(s.urlFile+s.heartbeatFile, "://") {
		return usage(c, "save the URL in a file and pass the file's name, or pass - and paste the URL", "--webhook and --heartbeat take a file, because the URL is a secret")
	}
	if strings.Contains(s.channel.Smtp, "@") { // The event log would record it with the refused request.
		return usage(c, "log in with --user NAME and --password-file FILE", "--smtp takes only HOST or HOST:PORT")
	}
	names := []string{s.urlFile, s.passwordFile, s.keyFile, s.caFile, s.heartbeatFile}
	if i := slices.Index(names, "-"); i >= 0 && slices.Contains(names[i+1:], "-") {
		return usage(c, "use a file for the others", "only one flag can read standard input")
	}
	q := s.channel
	for i, value := range []*string{&q.Url, &q.Password, &q.Key, &q.Ca, &q.HeartbeatUrl} {
		if names[i] == "" {
			continue
		}
		text, err := readTextFile(c, names[i])
		if err != nil {
			// The name is left out, in case it is the secret itself.
			return &redoubt.Error{Op: "read the file of", Object: []string{"--webhook", "--password-file", "--key-file", "--ca-file", "--heartbeat"}[i], Err: err}
		}
		*value = text
	}
	return nil
}

// outerBlankLines leaves the spaces on the line of the text alone, because a password may have them.
var outerBlankLines = regexp.MustCompile(`^[\s\pZ]*[\r\n]|[\r\n][\s\pZ]*$`)

// readTextFile reads a small file, or standard input for "-", as any editor may have saved it: with
// a byte order mark, as UTF-16, or with blank lines around the text.
func readTextFile(c *cobra.Command, name string) (string, error) {
	const limit = 100 << 10
	in := c.InOrStdin()
	if name != "-" {
		f, err := os.Open(name)
		if pathErr, ok := err.(*os.PathError); ok {
			return "", pathErr.Err
		}
		defer f.Close()
		in = f
	} else if isTerminal(os.Stdin) {
		fmt.Fprintln(c.ErrOrStderr(), "Paste the text, then press Enter and Ctrl-D:")
	}
	data, err := io.ReadAll(io.LimitReader(transform.NewReader(in, unicode.BOMOverride(unicode.UTF8.NewDecoder())), limit+1))
	text := outerBlankLines.ReplaceAllString(string(data), "")
	switch {
	case err != nil:
		return "", err
	case len(data) > limit:
		return "", usageError("the file is too large")
	case strings.TrimSpace(text) == "":
		return "", usageError("the file is empty")
	case strings.ContainsRune(text, '\uFFFD'):
		return "", usageError("the file is not UTF-8 text")
	}
	return text, nil
}

func printNewChannel(w io.Writer, r *adminv1.PutAlertChannelResponse, changed bool) {
	ch, verb := r.Channel, "added"
	if !changed {
		verb = "unchanged"
	} else if r.Replaced {
		verb = "replaced"
	}
	if r.KeptAs != "" {
		fmt.Fprintf(w, "the replaced channel keeps working as %s until it is removed\n", r.KeptAs)
	}
	if ch.Kind == "heartbeat" {
		fmt.Fprintf(w, "channel %s is %s: %s is called every minute while the site can send alerts\n", ch.Name, verb, ch.Destination)
		fmt.Fprintln(w, "set the monitor to alert after 3 minutes without a call, and try it with: redoubt alert test", ch.Name)
		return
	}
	fmt.Fprintf(w, "channel %s is %s: alerts from level %s go to %s\n", ch.Name, verb, ch.Level, ch.Destination)
	if r.Key != "" && ch.Format == "json" {
		fmt.Fprintf(w, "signing key, shown only now: %s\n", r.Key)
	}
	const why = "to alert when the secondary site is unreachable"
	switch ch.Hosts {
	case "none":
		fmt.Fprintf(w, "protected hosts cannot use this channel %s;\nto give them a copy, secrets included, repeat the command with --hosts all\n", why)
	case "all":
		fmt.Fprintf(w, "every protected host gets a copy, secrets included, %s;\nto prevent that, repeat the command with --hosts none\n", why)
	default:
		fmt.Fprintf(w, "these hosts get a copy, secrets included, %s: %s\n", why, ch.Hosts)
	}
	fmt.Fprintln(w, "try it with: redoubt alert test")
}

func describeAlertTiming(t interface {
	GetHold() *durationpb.Duration
	GetRepeat() *durationpb.Duration
}) string {
	short := func(d time.Duration) string {
		return strings.Replace(strings.Replace(d.String(), "m0s", "m", 1), "h0m", "h", 1)
	}
	text := "problems are announced after " + short(t.GetHold().AsDuration())
	if repeat := t.GetRepeat().AsDuration(); repeat > 0 {
		return text + ", and repeated every " + short(repeat)
	}
	return text + ", and not repeated"
}
