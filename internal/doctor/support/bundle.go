// Package support writes the archive of "redoubt doctor --bundle".
//
// The archive is meant to be sent to strangers, so it is built from allow-lists. No file is copied
// into it: each entry is made from named fields of the daemon's answers, its parsed configuration or
// its parsed log (redact.go, log.go). Text in those fields is also scrubbed of URLs, tokens and the
// output of scripts. Names of computers, groups and people, addresses and paths are included.
package support

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/base/version"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

const (
	entryLimit  = 10 * time.Second
	maxDownload = 64 << 20
	maxEvents   = 1000
	folder      = "redoubt-support/"
)

// Bundle is what an archive is made from.
type Bundle struct {
	Findings []*adminv1.Finding
	Daemon   *admin.Client
	Status   *adminv1.GetStatusResponse // nil: the daemon does not answer
	Config   *config.Config             // nil: its file is invalid, or not known
	Local    bool                       // the daemon belongs to this computer
	LogFile  string                     // empty: the systemd journal

	running *adminv1.GetConfigResponse // the daemon's settings, if it has answered
}

// Write writes the archive as a compressed tar file. An entry that cannot be collected is left out,
// and is listed with the reason in contents.txt and in missing.
func (b *Bundle) Write(ctx context.Context, w io.Writer) (missing []string, _ error) {
	if b.Status != nil {
		limited, cancel := context.WithTimeout(ctx, entryLimit)
		defer cancel()
		b.running, _ = b.Daemon.GetConfig(limited, &adminv1.GetConfigRequest{}) // The file is used instead.
	}
	entries := []struct {
		name    string
		collect func(context.Context) ([]byte, error)
		data    []byte
		err     error
	}{
		{name: "findings.json", collect: b.findings},
		{name: "versions.txt", collect: b.versions},
		{name: "status.json", collect: b.status},
		{name: "configuration.txt", collect: b.configuration},
		{name: "log.txt", collect: b.log},
		{name: "events.json", collect: b.events},
		{name: "metrics.txt", collect: b.download("/metrics")},
		{name: "goroutines.txt", collect: b.download("/debug/pprof/goroutine?debug=1")}, // debug=2 would add the arguments of calls
	}
	var wg sync.WaitGroup
	for i := range entries {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, entryLimit)
			defer cancel()
			entries[i].data, entries[i].err = entries[i].collect(ctx)
		})
	}
	wg.Wait()
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	compressed := gzip.NewWriter(w)
	archive := tar.NewWriter(compressed)
	var contents bytes.Buffer
	for _, e := range entries {
		if e.err != nil {
			missing = append(missing, e.name+" is missing: "+scrub(errtext.Describe(e.err)))
			continue
		}
		fmt.Fprintln(&contents, e.name)
		if err := addFile(archive, e.name, e.data); err != nil {
			return nil, err
		}
	}
	for _, line := range missing {
		fmt.Fprintln(&contents, line)
	}
	return missing, errors.Join(addFile(archive, "contents.txt", contents.Bytes()), archive.Close(), compressed.Close())
}

func addFile(archive *tar.Writer, name string, data []byte) error {
	if err := archive.WriteHeader(&tar.Header{Name: folder + name, Mode: 0o600, Size: int64(len(data)), ModTime: time.Now().Truncate(time.Second)}); err != nil {
		return err
	}
	_, err := archive.Write(data)
	return err
}

var (
	errNoDaemon = errors.New("redoubtd does not answer")
	errRemote   = errors.New("it can only be collected on the daemon's own computer")
)

func (b *Bundle) findings(context.Context) ([]byte, error) {
	all := proto.CloneOf(&adminv1.DiagnoseResponse{Findings: b.Findings})
	for _, f := range all.Findings {
		if f.Check == "configuration" {
			f.Text, f.Fix = withoutQuotes(f.Text), withoutQuotes(f.Fix)
		}
	}
	return redactMessage(all)
}

func (b *Bundle) versions(context.Context) ([]byte, error) {
	out := fmt.Appendf(nil, "redoubt: %s, %s, %s/%s\n", version.String(), runtime.Version(), runtime.GOOS, runtime.GOARCH)
	if b.Status != nil {
		out = fmt.Appendf(out, "redoubtd: %s\n", b.Status.GetNode().GetVersion())
	}
	if !b.Local {
		return out, nil
	}
	if kernel, err := os.ReadFile("/proc/sys/kernel/osrelease"); err == nil {
		out = fmt.Appendf(out, "kernel: %s", kernel)
	}
	release, _ := os.ReadFile("/etc/os-release") // Not every system has it.
	for line := range strings.Lines(string(release)) {
		if name, ok := strings.CutPrefix(line, "PRETTY_NAME="); ok {
			out = fmt.Appendf(out, "system: %s\n", strings.Trim(name, "\"\n"))
		}
	}
	return out, nil
}

func (b *Bundle) status(context.Context) ([]byte, error) {
	if b.Status == nil {
		return nil, errNoDaemon
	}
	return redactMessage(b.Status)
}

// configuration lists the settings of the running daemon or, failing that, those of its file.
func (b *Bundle) configuration(context.Context) ([]byte, error) {
	var out bytes.Buffer
	section := func(title string, values map[string]string) {
		fmt.Fprintf(&out, "# %s\n", title)
		for _, key := range slices.Sorted(maps.Keys(values)) {
			fmt.Fprintf(&out, "%s: %s\n", key, redactSetting(key, values[key]))
		}
	}
	if b.Config != nil {
		section("the configuration file", b.Config.Values())
	}
	if b.running != nil {
		section("the running daemon", plainValues(b.running.Node))
		for _, g := range b.running.Groups {
			section("group "+g.Name, plainValues(g.Settings))
			for _, d := range g.Disks {
				fmt.Fprintf(&out, "disk %s: %s\n", d.Name, scrub(d.Path))
			}
		}
	}
	if out.Len() == 0 {
		return nil, errors.New("redoubtd does not answer, and its configuration file cannot be read")
	}
	return out.Bytes(), nil
}

func plainValues(settings map[string]*adminv1.ConfiguredValue) map[string]string {
	out := map[string]string{}
	for key, v := range settings {
		out[key] = v.GetValue()
	}
	return out
}

func (b *Bundle) log(ctx context.Context) ([]byte, error) {
	if !b.Local && b.LogFile == "" {
		return nil, errRemote
	}
	log, err := readLog(ctx, b.LogFile)
	return redactLog(log), err
}

// describedEvents are the kinds of events whose texts and values are included. Those of other
// kinds hold requests, the names of files, or the output of scripts.
var describedEvents = wordSet("health job quorum verification log")

func (b *Bundle) events(ctx context.Context) ([]byte, error) {
	if b.Status == nil {
		return nil, errNoDaemon
	}
	if !slices.Contains(b.Status.GetNode().GetRoles(), "target") {
		return nil, errors.New("only the nodes of the secondary site have the event log")
	}
	r, err := b.Daemon.ListEvents(ctx, &adminv1.ListEventsRequest{Limit: maxEvents})
	if err != nil {
		return nil, err
	}
	for _, e := range r.Events {
		if !describedEvents[e.Kind] {
			e.OldValue, e.NewValue, e.Text, e.Hint = "", "", "", ""
		}
	}
	return redactMessage(r)
}

// download returns a collector of a page of the daemon's metrics server, which may still answer
// when the admin API hangs.
func (b *Bundle) download(page string) func(context.Context) ([]byte, error) {
	return func(ctx context.Context) ([]byte, error) {
		network, addr := "tcp", b.running.GetNode()["metrics.listen"].GetValue()
		if addr == "" && b.Config != nil {
			addr = b.Config.Metrics.Listen
		}
		switch path, isSocket := strings.CutPrefix(addr, "unix:"); {
		case !b.Local:
			return nil, errRemote
		case addr == "":
			return nil, errNoDaemon
		case addr == "off":
			return nil, errors.New("metrics.listen is off")
		case isSocket:
			network, addr = "unix", path
		}
		transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, addr)
		}}
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://localhost"+page, nil)
		if err != nil {
			return nil, err
		}
		response, err := transport.RoundTrip(request)
		if err != nil {
			return nil, err
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return nil, fmt.Errorf("the metrics server at %s answered %s", addr, response.Status)
		}
		body, err := io.ReadAll(io.LimitReader(response.Body, maxDownload))
		var out bytes.Buffer
		for line := range strings.Lines(string(body)) {
			out.WriteString(scrub(line))
		}
		return out.Bytes(), err
	}
}
