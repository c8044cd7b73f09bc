package sitesettings

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/monitor/alert"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
	"github.com/redoubt-dr/redoubt/internal/vm/runner"
	"github.com/redoubt-dr/redoubt/link"
	"github.com/redoubt-dr/redoubt/plan"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/timeline"
)

const (
	// MaxFile is the largest size of a site file, in bytes.
	MaxFile = 1 << 20

	// enoughFaults ends the checks, because no more than these are shown.
	enoughFaults = 100
)

// A File is a site file that has no errors of its own.
type File struct {
	Settings
	Complete bool // it ends with the line "...", so it was not truncated

	places config.Places
	keys   map[string]string // by Step.Setting
}

// Secrets reads what a site file refers to.
type Secrets struct {
	File func(name string) (string, error)
	Env  func(name string) string
}

var endsWithMarker = regexp.MustCompile(`[\r\n]\.\.\.(\s+#[^\r\n]*)*\s*$`)

// Parse reads a site file and its secrets, and checks each entry on its own. The
// error is of type config.Faults, and quotes no secret.
func Parse(b []byte, secrets Secrets) (*File, error) { return parseWith(b, &parser{secrets: secrets}) }

func parseWith(b []byte, p *parser) (*File, error) {
	if len(b) > MaxFile {
		return nil, config.Faults{{Message: "the file is larger than " + config.Size(MaxFile).String()}}
	}
	p.file = File{keys: map[string]string{}, Complete: endsWithMarker.Match(b)}
	places, err := config.DecodeWithAnchors(b, &p.text, p.read)
	if err != nil {
		if p.text.Version > fileVersion { // The other faults may only be keys of that version.
			err = config.Faults{places.Locate(config.Fault{Key: "version", Message: fmt.Sprintf("this version of Redoubt reads only version %d", fileVersion), Hint: "upgrade Redoubt"})}
		}
		return nil, err
	}
	p.file.places = places
	return &p.file, nil
}

// Line returns the line of a step's setting, or 0 if the file does not have it.
func (f *File) Line(s Step) int {
	if key, ok := f.keys[cmp.Or(s.Contradicts, s.Setting)]; ok {
		return f.places.Locate(config.Fault{Key: key}).Line
	}
	return 0
}

// Fault describes a step's error at its place in the file.
func (f *File) Fault(s Step) config.Fault {
	fault := config.Fault{Key: s.Setting, Message: causeOf(s.Err), Hint: redoubt.Hint(s.Err)}
	if key, ok := f.keys[s.Setting]; ok {
		at := f.places.Locate(config.Fault{Key: key})
		fault.Line, fault.Column = at.Line, at.Column
	} else if s.Action == Remove {
		fault.Key = "removing " + s.Setting
	}
	return fault
}

// causeOf describes an error without the operation, unless it would say too little.
func causeOf(err error) string {
	if _, cause := errtext.Split(err); errors.Unwrap(cause) != nil || len(strings.Fields(cause.Error())) > 3 {
		return errtext.Describe(cause)
	}
	return errtext.Describe(err)
}

// A parser makes a File of a fileText.
type parser struct {
	text    fileText
	secrets Secrets
	offline bool // for Check
	file    File
	config.Faults
}

func (p *parser) read() config.Faults {
	t, s := &p.text, &p.file.Settings
	if t.Version != fileVersion {
		p.Add("version", "is missing or not valid", fmt.Sprintf("start the file with \"version: %d\"", fileVersion))
	}
	s.Policies = p.documents("policies", settingPolicy, t.Policies, func(b []byte) error { _, err := policy.Parse(b); return err })
	s.Plans = p.documents("plans", settingPlan, t.Plans, func(b []byte) error { _, err := plan.Parse(b, nil); return err })
	p.alerts()
	p.links()
	p.file.keys[settingMapping] = "mappings"
	s.Mapping = p.mapping("mappings", t.Mappings)
	p.hosts()
	p.groups()
	p.locks()
	p.archive()
	p.events()
	p.vcenter()
	p.shares()
	p.safeguards()
	if p.offline {
		p.limits()
	}
	return p.Faults
}

// each calls read with the entries of a list and their keys.
func each[T any](p *parser, section string, list []T, read func(key string, entry T)) {
	for i, entry := range list {
		if len(p.Faults) <= enoughFaults {
			read(fmt.Sprintf("%s[%d]", section, i), entry)
		}
	}
}

// check adds the faults that err describes, for the value at key.
func (p *parser) check(key string, err error) {
	faults, ok := errors.AsType[config.Faults](err)
	if !ok && err != nil {
		p.Add(key, causeOf(err), redoubt.Hint(err))
	}
	for _, f := range faults {
		p.Add(strings.TrimSuffix(key+"."+f.Key, "."), f.Message, f.Hint)
	}
}

// define records where a setting stands, and refuses a second one of that name.
func (p *parser) define(key, kind, name string) {
	if first, ok := p.file.keys[kind+name]; ok && name != "" {
		p.Add(key+".name", fmt.Sprintf("%q is used twice", name), "first at "+first)
		return
	}
	p.file.keys[kind+name] = key
}

func (p *parser) documents(section, kind string, list []config.Tree, check func([]byte) error) (texts [][]byte) {
	if list != nil {
		texts = [][]byte{}
	}
	each(p, section, list, func(key string, t config.Tree) {
		if t.Kind != config.Mapping {
			p.Add(key, "expected the nested keys of a "+strings.TrimSpace(kind), "")
			return
		}
		text := t.YAML()
		p.define(key, kind, nameOf(t))
		p.check(key, check(text))
		texts = append(texts, text)
	})
	return texts
}

func (p *parser) alerts() {
	t, s := p.text.Alerts, &p.file.Settings
	p.file.keys[settingTiming] = "alerts"
	s.AlertHold, s.AlertRepeat = (*time.Duration)(t.Hold), (*time.Duration)(t.Repeat)
	p.check("alerts.hold", alert.CheckTiming(or(s.AlertHold, 0), 0))
	p.check("alerts.repeat", alert.CheckTiming(0, or(s.AlertRepeat, 0)))
	if t.Channels != nil {
		s.OpenChannels = []*adminv1.PutAlertChannelRequest{}
	}
	if len(t.Channels) > alert.MaxChannels {
		p.Add("alerts.channels", fmt.Sprintf("a site can have at most %d alert channels", alert.MaxChannels), "")
		return
	}
	each(p, "alerts.channels", t.Channels, func(key string, c channelText) {
		faults := len(p.Faults)
		p.CheckName(key+".name", "channel", c.Name)
		p.define(key, settingChannel, c.Name)
		q := &adminv1.PutAlertChannelRequest{Name: c.Name, Level: c.Level, Reports: c.Reports, Hosts: p.channelHosts(key+".hosts", c.Hosts),
			Recipients: c.Email, Smtp: c.SMTP, Sender: c.From, Tls: c.TLS, Format: c.Format, Script: c.Command,
			Url: p.secret(key+".webhook", c.Webhook), Key: p.secret(key+".key", c.Key), HeartbeatUrl: p.secret(key+".heartbeat", c.Heartbeat),
			User: p.value(key+".user", c.User), Password: p.secret(key+".password", c.Password), Ca: p.value(key+".ca", c.CA)}
		if _, err := alert.Redact(q); err != nil && len(p.Faults) == faults {
			p.Add(key+faultyKey(q), causeOf(err), flagsAsKeys.Replace(redoubt.Hint(err)))
		}
		s.OpenChannels = append(s.OpenChannels, q)
	})
}

// channelHosts accepts a list of names, or the value of "alert setup --hosts".
func (p *parser) channelHosts(key string, t *config.Tree) string {
	switch {
	case t == nil:
		return ""
	case t.Kind == config.Scalar:
		return t.Text
	case t.Kind == config.Mapping || slices.ContainsFunc(t.Items, func(name config.Tree) bool { return name.Text == "" }):
		p.Add(key, "is not valid", "write all, none or a list such as [db1, web1]")
	}
	var names []string
	for _, name := range t.Items {
		names = append(names, name.Text)
	}
	return cmp.Or(strings.Join(names, ","), "none")
}

// faultyKey returns the optional key, after a dot, without which a channel is valid, or "" if there is none.
func faultyKey(q *adminv1.PutAlertChannelRequest) string {
	values := map[string]*string{"level": &q.Level, "format": &q.Format, "tls": &q.Tls, "from": &q.Sender, "hosts": &q.Hosts, "key": &q.Key, "ca": &q.Ca}
	for _, key := range sortedKeys(values) {
		given := *values[key]
		*values[key] = ""
		_, err := alert.Redact(q)
		if *values[key] = given; err == nil {
			return "." + key
		}
	}
	return ""
}

// flagsAsKeys adapts the hints that were written for "alert setup".
var flagsAsKeys = strings.NewReplacer("--password-file FILE", "password: {file: PATH}", "--password-file", "password", "--user ", "user: ", "--smtp ", "smtp: ", "--tls ", "tls: ",
	"--level, --reports and --hosts", "level, reports and hosts")

const referenceHint = "write {file: PATH} or {env: NAME}"

// isReference reports whether t names a file or a variable.
func isReference(t *config.Tree) bool {
	if t == nil || len(t.Keys) != 1 {
		return false
	}
	name := t.Items[0].Text
	return slices.Contains([]string{"file", "env"}, t.Keys[0]) && name != "" && !strings.Contains(name, "://")
}

// secret returns what a reference refers to, or "" if there is none.
func (p *parser) secret(key string, t *config.Tree) (value string) {
	switch {
	case t == nil:
		return ""
	case !isReference(t):
		p.Add(key, "must name the file or environment variable that holds the value", referenceHint)
		return ""
	case p.offline:
		return standIn(key)
	}
	switch name := t.Items[0].Text; t.Keys[0] {
	case "file":
		var err error
		if value, err = p.secrets.File(name); err != nil {
			hint := "a relative path starts at the folder of the site file"
			if errors.Is(err, fs.ErrNotExist) {
				hint = "create this file and write the value into it, since an export has no secrets; " + hint
			}
			p.Add(key, fmt.Sprintf("cannot read %q: %v", name, err), hint)
		}
	case "env":
		if value = strings.Trim(p.secrets.Env(name), "\r\n"); value == "" {
			p.Add(key, fmt.Sprintf("the environment variable %q is empty or not set", name), "sudo passes it on only with --preserve-env=NAME")
		}
	}
	return value
}

// value is like secret, but also accepts the value itself.
func (p *parser) value(key string, t *config.Tree) string {
	if t != nil && t.Kind == config.Scalar {
		return t.Text
	}
	return p.secret(key, t)
}

func (p *parser) links() {
	if p.text.Links != nil {
		p.file.Links = []link.Limit{}
	}
	each(p, "links", p.text.Links, func(key string, l linkText) {
		p.CheckName(key+".name", "link", l.Name)
		p.define(key, settingLink, l.Name)
		_, err := config.ParseLimit(cmp.Or(l.Limit, " "))
		p.check(key+".limit", err)
		p.check(key, config.CheckLabels("labels", l.Labels))
		p.file.Links = append(p.file.Links, link.Limit{Name: l.Name, Schedule: l.Limit, Labels: l.Labels})
	})
}

// mapping returns m with its keys spelled as the site stores them.
func (p *parser) mapping(key string, m map[string]string) map[string]string {
	if m == nil {
		return nil
	}
	out := map[string]string{}
	for _, name := range sortedKeys(m) {
		stored := readdress.CanonicalKey(name)
		if _, twice := out[stored]; twice {
			p.Add(key+"."+name, "is another spelling of "+stored, "remove one of them")
		}
		if err := (runner.Mapping{name: m[name]}).Check(); err != nil {
			p.Add(key+"."+name, "the key or its value is not valid", redoubt.Hint(err))
		}
		if out[stored] = m[name]; len(p.Faults) > enoughFaults {
			break
		}
	}
	return out
}

func (p *parser) hosts() {
	if p.text.Hosts != nil {
		p.file.Labels = map[string]policy.Labels{}
	}
	each(p, "hosts", p.text.Hosts, func(key string, h hostText) {
		p.CheckName(key+".name", "host", h.Name)
		p.define(key, settingLabels, h.Name)
		p.check(key, config.CheckLabels("labels", h.Labels))
		p.file.Labels[h.Name] = h.Labels
	})
}

func (p *parser) groups() {
	s := &p.file.Settings
	if p.text.Groups != nil {
		s.Retention, s.Locks, s.GroupMappings = map[string]string{}, map[string]time.Duration{}, map[string]map[string]string{}
	}
	each(p, "groups", p.text.Groups, func(key string, g groupText) {
		p.CheckName(key+".name", "group", g.Name)
		p.define(key, "group ", g.Name)
		if g.Retention != nil {
			kept, err := timeline.ParsePolicy(*g.Retention)
			p.check(key+".retention", err)
			s.Retention[g.Name], p.file.keys[settingRetention+g.Name] = kept.String(), key+".retention"
		}
		if g.Lock != nil {
			if *g.Lock == 0 {
				p.Add(key+".lock", "must be longer than 0s", "leave it out; only redoubt retention unlock withdraws a lock")
			}
			s.Locks[g.Name], p.file.keys[settingLock+g.Name] = time.Duration(*g.Lock), key+".lock"
		}
		if g.Mappings != nil {
			s.GroupMappings[g.Name], p.file.keys[settingGroupMapping+g.Name] = p.mapping(key+".mappings", g.Mappings), key+".mappings"
		}
	})
}

func (p *parser) locks() {
	t, s := p.text.Locks, &p.file.Settings
	p.file.keys[settingLocks] = "locks"
	s.LockMax, s.LockGrace, s.LockInterval = (*time.Duration)(t.Max), (*time.Duration)(t.Grace), (*time.Duration)(t.Interval)
	p.check("locks.max", catalog.LockSettings{Max: or(s.LockMax, 0), Interval: time.Second}.Check())
	p.check("locks.grace", catalog.LockSettings{Grace: or(s.LockGrace, 0), Interval: time.Second}.Check())
	p.check("locks.interval", catalog.LockSettings{Interval: or(s.LockInterval, time.Second)}.Check())
}

func (p *parser) archive() {
	t := p.text.Archive
	if t == nil {
		return
	}
	p.file.keys[settingArchive] = "archive"
	a := &Archive{URL: strings.TrimRight(strings.TrimPrefix(t.Bucket, "file://"), "/"), Region: t.Region, Addressing: t.Addressing, StorageClass: t.StorageClass,
		MaxKeep: (*time.Duration)(t.MaxKeep), VerifyEvery: (*time.Duration)(t.VerifyEvery), Rate: uint64(or(t.Rate, 0))}
	if p.file.Archive = a; *t == (archiveText{}) {
		return
	}
	faults := len(p.Faults)
	a.CA = []byte(p.value("archive.ca", t.CA))
	a.Credentials = archive.Credentials{AccessKey: p.secret("archive.access_key", t.AccessKey), SecretKey: p.secret("archive.secret_key", t.SecretKey),
		SessionToken: p.secret("archive.session_token", t.SessionToken)}
	switch folder := archive.IsFolder(a.URL); {
	case len(p.Faults) > faults:
	case a.URL == "":
		p.Add("archive.bucket", "is missing", "write the URL of a bucket, or the absolute path of a folder")
	case t.Rate != nil && a.Rate == 0:
		p.Add("archive.rate", "must not be 0", "write a size such as 20MiB")
	case folder && a.Credentials != archive.Credentials{}:
		p.Add("archive", "a folder has no credentials", "leave them out")
	case strings.HasPrefix(a.URL, "http") && (t.AccessKey == nil || t.SecretKey == nil):
		p.Add("archive", "a bucket needs access_key and secret_key", referenceHint)
	default: // Connect does no I/O.
		b, err := archive.Connect(archive.Config{URL: a.URL, Region: a.Region, CA: a.CA, Credentials: a.Credentials, Addressing: a.Addressing, StorageClass: a.StorageClass})
		if p.check("archive", err); err == nil {
			b.Close()
		}
	}
}

func or[T any](given *T, otherwise T) T {
	if given == nil {
		return otherwise
	}
	return *given
}
