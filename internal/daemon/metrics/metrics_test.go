package metrics

import (
	"context"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// fixedStatus is a node in which everything is known.
type fixedStatus struct{}

func (fixedStatus) GetStatus(context.Context, *adminv1.GetStatusRequest) (*adminv1.GetStatusResponse, error) {
	h := &adminv1.Histogram{Sum: 30, Buckets: []*adminv1.HistogramBucket{{Upper: 1, Count: 2}, {Upper: 4095, Count: 1}}}
	ship := func() *adminv1.ShipFigures { return &adminv1.ShipFigures{LinkBytesPerSecond: 1e6, Codec: "zstd"} }
	healing := &adminv1.Healing{Repair: &adminv1.Repair{EtaSeconds: proto.Float64(1)}, Scrub: &adminv1.Scrub{Finished: timestamppb.Now()}}
	leg := &adminv1.Leg{LagSeconds: proto.Float32(1), BytesPerSecond: proto.Uint64(1)}
	relay := &adminv1.Relay{Name: "r1", LastsSeconds: proto.Float32(1), LimitBytesPerSecond: 1, Spools: []*adminv1.Spool{{Group: "db", Epoch: 1}, {Group: "db", Epoch: 3}}}
	return &adminv1.GetStatusResponse{Relays: []*adminv1.Relay{relay}, Healing: healing, Node: &adminv1.NodeInfo{Certificates: []*adminv1.Certificate{{Holder: "target/t1", Kind: "node", Expires: timestamppb.Now()}}}, Cluster: []*adminv1.ClusterNode{{Id: "t1", State: "active", Domain: "r1", FreeBytes: proto.Uint64(1 << 30)}}, Groups: []*adminv1.Group{{
		Id: "db", Role: "source", State: "Protected", LagSeconds: proto.Float64(0.5), RpoTargetSeconds: proto.Float64(30), Redundancy: &adminv1.Redundancy{}, Retention: &adminv1.RetentionStatus{}, Overflow: &adminv1.Overflow{}, Gap: &adminv1.Gap{}, Capture: &adminv1.Capture{IntervalSeconds: 10},
		Figures: &adminv1.GroupFigures{}, Verify: &adminv1.VerifyStatus{FullFinished: timestamppb.Now(), Last: &adminv1.Verification{Finished: timestamppb.Now()}}, Health: &adminv1.Health{Level: "Critical", Reasons: []*adminv1.HealthReason{{Level: "Critical", Code: "no-room"}, {Level: "Warning", Code: "no-room"}}},
		LastCheck: &adminv1.Check{Script: "e2fsck", Node: "t1", Time: timestamppb.Now(), Rto: durationpb.New(time.Second)},
		Bookmarks: &adminv1.BookmarkFigures{LastApp: timestamppb.Now(), LastFrozen: durationpb.New(time.Second)},
		Archive:   &adminv1.GroupArchive{Current: timestamppb.Now(), Verified: timestamppb.Now(), Newest: &adminv1.ArchivedPoint{LockedUntil: timestamppb.Now()}},
		Journal:   &adminv1.Journal{UsedBytes: 1, MaxBytes: 4, Figures: &adminv1.JournalFigures{FdatasyncNs: h, CommitRecords: h, CommitCallers: h}},
		Disks: []*adminv1.Disk{
			{Name: "root", Figures: &adminv1.DiskFigures{ReadLatencyNs: h, WriteLatencyNs: h, FlushLatencyNs: h}},
			{Name: "data", Figures: &adminv1.DiskFigures{}},
		},
		Way:     &adminv1.Way{Legs: []*adminv1.Leg{leg, leg}},
		Link:    &adminv1.Link{Figures: ship()},
		Reverse: &adminv1.Reverse{Figures: ship()},
	}}}, nil
}

// described returns the names of all metrics that the collector can export.
func described(c prometheus.Collector) []string {
	ch := make(chan *prometheus.Desc)
	go func() { c.Describe(ch); close(ch) }()
	var names []string
	for d := range ch {
		names = append(names, regexp.MustCompile(`fqName: "([^"]+)"`).FindStringSubmatch(d.String())[1])
	}
	slices.Sort(names)
	return names
}

//go:generate go test -run ^TestMetricsAreDocumented$ -args -write

var write = flag.Bool("write", false, "write the tables of docs/reference/metrics.md instead of comparing them")

// sections divide the reference by the prefixes of the metrics' names.
var sections = []struct{ title, prefixes, intro string }{
	{"Groups", "group", "Reported at both sites."},
	{"Health", "health", "See the [health codes](../emergency/troubleshooting.md#health-codes)."},
	{"Certificates", "certificate", "`kind` is `node` for the daemon's own certificate, `authority` for its CA, or `peer`."},
	{"Replication streams", "ship", "Reported by the sender. `stream` is `forward` or `reverse`."},
	{"Disks", "disk", "Reported by the host or node that serves the disk."},
	{"Images", "apply", "Writes go to the journal first and to the disk images later."},
	{"Journal", "journal", "Reported by the host or node that serves the disks."},
	{"Bookmarks", "bookmark", "Reported by the protected host."},
	{"Recovery checks", "check", "Reported by every node."},
	{"Nodes", "node", "Reported by every node about all nodes."},
	{"Repair and scrub", "repair repaired ingest scrub", "Reported by each node about its own shards."},
	{"Relays", "relay", "Reported by the relay, its hosts and every node. An unreachable relay has only the metrics ending in `_alive` and `_health`."},
	{"Spools", "spool", "Reported by the relay."},
	{"Replication paths", "way", "Reported at both sites for hosts that are configured with a relay."},
	{"Legs of a replication path", "leg", "`leg` is `relay` from the host to the relay, or `link` to the secondary site."},
}

// The tables of the reference are generated from the metrics' help.
func TestMetricsAreDocumented(t *testing.T) {
	const path, marker = "../../../docs/reference/metrics.md", "-->\n"
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	head, _, _ := strings.Cut(string(page), marker)
	want := head + marker + tables(t)
	if *write {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if string(page) != want {
		t.Error("docs/reference/metrics.md is out of date: run go generate ./internal/daemon/metrics")
	}
}

func tables(t *testing.T) string {
	reg := prometheus.NewRegistry()
	reg.MustRegister(newCollector(fixedStatus{}))
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	rows := 0
	for _, s := range sections {
		var table, labels string
		for _, f := range families {
			if !slices.Contains(strings.Fields(s.prefixes), strings.Split(f.GetName(), "_")[1]) {
				continue
			}
			var names []string
			for _, l := range f.GetMetric()[0].GetLabel() {
				names = append(names, l.GetName())
			}
			if labels = ""; len(names) > 0 { // of the last metric, because codec_info has one more
				labels = " Labels: `" + strings.Join(names, "`, `") + "`."
			}
			table += fmt.Sprintf("| `%s` | %s | %s |\n", f.GetName(), strings.ToLower(f.GetType().String()), f.GetHelp())
			rows++
		}
		fmt.Fprintf(&out, "\n## %s\n\n%s%s\n\n| Metric | Type | Meaning |\n|---|---|---|\n%s", s.title, s.intro, labels, table)
	}
	if all := len(described(newCollector(fixedStatus{}))); rows != all {
		t.Errorf("the sections have %d of %d metrics", rows, all)
	}
	return out.String()
}

// What is described is exported where it is known, is consistent, and follows
// the conventions of Prometheus.
func TestMetricsOfAWholeStatus(t *testing.T) {
	c := newCollector(fixedStatus{})
	reg := prometheus.NewPedanticRegistry()
	reg.MustRegister(c)
	got, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, f := range got {
		names = append(names, f.GetName())
	}
	if want := described(c); !slices.Equal(names, want) {
		t.Errorf("exported:\n%s\ndescribed:\n%s", strings.Join(names, "\n"), strings.Join(want, "\n"))
	}
	problems, err := promlint.NewWithMetricFamilies(got).Lint()
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range problems {
		t.Errorf("%s: %s", p.Metric, p.Text)
	}
}
