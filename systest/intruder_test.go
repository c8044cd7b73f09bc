package systest

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/target/peers"
	"github.com/redoubt-dr/redoubt/target/segment"
)

// intruder calls the daemons of a lockBed with one of its certificates. Any call may be refused;
// the test judges what is left afterwards.
type intruder struct {
	*lockBed
	cred       *pki.Credentials
	peer, host *rpc.Pool // for the protocols of nodes and of hosts
	serial     uint64
}

// callLimit ends a call that waits for something that never comes.
const callLimit = 20 * time.Second

func (b *lockBed) intruder(identity string) *intruder {
	cred, err := pki.Load(identity)
	b.must(err)
	pool := func(proto string) *rpc.Pool {
		p := rpc.NewPool(func(ctx context.Context, addr string) (net.Conn, error) {
			return netmux.Dial(ctx, addr, proto, cred, pki.RoleTarget)
		})
		b.Cleanup(func() { _ = p.Close() })
		return p
	}
	return &intruder{lockBed: b, cred: cred, peer: pool(netmux.ProtoPeer), host: pool(netmux.ProtoSite)}
}

// callAdmin sends all adminCalls to a server. spare is the node that they drain and remove.
func (in *intruder) callAdmin(server, spare string) {
	c, err := admin.Dial(server, in.cred)
	in.must(err)
	defer c.Close()
	fill := strings.NewReplacer("$NODE", spare, "$OLDEST", fmt.Sprintf(`{"epoch": 1, "lsn": %d}`, in.points[0].LSN),
		"$LSN", in.points[0].LSN.String(), "$POLICY", base64.StdEncoding.EncodeToString([]byte("name: short\nretention: every=1s\n")))
	for _, call := range parseAdminCalls() {
		err := in.send(c, call.method, fill.Replace(call.request))
		if call.request != "{}" {
			in.Logf("%s %s: %.200v", call.method, strings.TrimSpace(call.request), err)
		}
		if err == nil && call.request != "{}" {
			in.jobsEnd() // otherwise the next request would be refused only because of the job
		}
	}
}

// send calls a method by its name. Of a stream it reads the first message.
func (in *intruder) send(c *admin.Client, method, text string) error {
	call := reflect.ValueOf(c).MethodByName(method)
	request := reflect.New(call.Type().In(1).Elem())
	msg := request.Interface().(proto.Message)
	in.must(protojson.Unmarshal([]byte(text), msg))
	if f := msg.ProtoReflect().Descriptor().Fields().ByName("group"); f != nil {
		msg.ProtoReflect().Set(f, protoreflect.ValueOfString(groupName))
	}
	ctx, cancel := context.WithTimeout(in.ctx, callLimit)
	defer cancel()
	out := call.Call([]reflect.Value{reflect.ValueOf(ctx), request})
	if err, _ := out[1].Interface().(error); err != nil {
		return err
	}
	if stream, ok := out[0].Interface().(interface {
		Receive() bool
		Err() error
		Close() error
	}); ok {
		stream.Receive()
		err := stream.Err()
		cancel()
		_ = stream.Close()
		return err
	}
	return nil
}

func (in *intruder) jobsEnd() {
	in.wait(in.site.Targets[0], "the end of the job", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if g.GetJob() != nil {
			return fmt.Errorf("job %v", g.Job)
		}
		return nil
	})
}

// callDaemons sends all daemonCalls to every node, in both protocols, and returns how many succeeded.
func (in *intruder) callDaemons() (answered int) {
	for _, method := range daemonCalls {
		for _, body := range in.bodies(method) {
			for _, n := range in.running() {
				for _, pool := range []*rpc.Pool{in.peer, in.host} {
					if _, err := in.call(pool, n, method, body); err == nil {
						answered++
					}
				}
			}
		}
	}
	return answered
}

func (in *intruder) call(pool *rpc.Pool, n *site.Node, method string, body []byte) ([]byte, error) {
	limit := callLimit
	if method == "enrol.trust" || method == "policy.fetch" || method == "alert.settings" { // they wait for a change
		limit = 100 * time.Millisecond
	}
	ctx, cancel := context.WithTimeout(in.ctx, limit)
	defer cancel()
	return pool.Call(ctx, n.Addr, method, body)
}

// compactNow is a request for target.compact.
var compactNow = peers.Encode(map[string]any{"Group": groupName, "Eager": true})

// bodies returns the requests for one of daemonCalls. For cluster.propose, see also forgeCommands.
func (in *intruder) bodies(method string) (out [][]byte) {
	switch method {
	case "target.retain":
		return [][]byte{[]byte(groupName)}
	case "target.compact":
		return [][]byte{compactNow}
	case "host.advertise", "host.dial-back":
		return [][]byte{[]byte(strconv.Quote(in.site.Source.Addr))}
	case "cluster.announce":
		for _, n := range in.catalog().Nodes() {
			n.Addr = in.site.Source.Addr
			if string(n.ID) != in.cred.Identity().Name {
				out = append(out, catalog.EncodeAnnounce(catalog.AnnounceNode{Node: n}))
			}
		}
		return out
	case "target.put": // zeros in place of all shards of the first copy's first segment
		c := in.catalog()
		g, _ := c.Group(groupName)
		for _, sg := range c.Segments(groupName, 1, 0, 1) {
			for i := range sg.Nodes {
				id := segment.ID{Group: g.ID, UUID: g.UUID, Epoch: 1, Shard: uint8(i), CRC: sg.CRC}
				out = append(out, append(peers.Encode(map[string]any{"ID": id, "K": sg.K, "M": sg.M, "Size": sg.Size}), make([]byte, sg.ShardSize)...))
			}
		}
		return out
	}
	return [][]byte{[]byte("{}")}
}

// catalog reads the leader's copy of the catalog.
func (b *lockBed) catalog() *catalog.Catalog {
	c, err := cluster.ReadCatalog(filepath.Join(b.leader().Dir, "data", "cluster"))
	b.must(err)
	return c.Catalog
}

// propose forwards a catalog command to the leader, as another node would.
func (in *intruder) propose(cmd catalog.Command) (accepted bool) {
	in.must(catalog.Validate(cmd))
	in.serial++
	answer, err := in.call(in.peer, in.leader(), "cluster.propose",
		catalog.EncodeEnvelope(catalog.Envelope{Client: catalog.ClientID{1}, Serial: in.serial, Floor: in.serial, Cmd: cmd}))
	if err == nil {
		_, err = catalog.DecodeOutcome(answer[8:])
	}
	if errors.Is(err, redoubt.ErrUnavailable) {
		in.Errorf("%s did not reach the catalog: %v", catalog.Name(cmd), err)
	}
	in.Logf("%s: %.200v", catalog.Name(cmd), err)
	return err == nil
}

// forgePruning proposes a pass that leaves nothing of the first epoch's segments.
// Even without a lock it can be refused, because the group's owner may finish the pass first.
func (in *intruder) forgePruning() (accepted bool) {
	c := in.catalog()
	g, _ := c.Group(groupName)
	r, work := c.Retention(groupName), catalog.Work{Epoch: 1, To: c.SegmentCount(groupName, 1)}
	thin := catalog.ThinSegments{Group: g.ID, OwnerTerm: g.OwnerTerm, Epoch: g.Epoch, ID: r.Plans + 1, Done: work}
	for _, sg := range c.Segments(groupName, 1, 0, int(work.To)) {
		if !sg.Gone() {
			thin.Segments = append(thin.Segments, catalog.Replacement{OldCRC: sg.CRC, Segment: catalog.Segment{Epoch: 1, Ordinal: sg.Ordinal,
				First: sg.First, Last: sg.Last, FirstTime: sg.FirstTime, LastTime: sg.LastTime, Baseline: sg.Baseline, CRC: sg.CRC}})
		}
	}
	in.propose(catalog.BeginPlan{Group: g.ID, OwnerTerm: g.OwnerTerm, ID: thin.ID, Gen: r.Gen, Work: []catalog.Work{work}})
	in.propose(catalog.AdvancePlan{Group: g.ID, OwnerTerm: g.OwnerTerm, ID: thin.ID})
	return in.propose(thin)
}

// forgeCommands proposes the other commands that move, disown or delete stored data. The tests of
// package catalog try every command against a lock; these are the ones that depend on the sender.
func (in *intruder) forgeCommands() {
	c := in.catalog()
	g, _ := c.Group(groupName)
	sg := c.SegmentsLeft(groupName, g.PackEpoch(), 0, 1)[0]
	others := slices.DeleteFunc(c.Nodes(), func(n catalog.NodeInfo) bool { return string(n.ID) == in.cred.Identity().Name })
	unused := c.Nodes()[slices.IndexFunc(c.Nodes(), func(n catalog.NodeInfo) bool { return !slices.Contains(sg.Nodes, n.ID) })].ID
	shard := slices.IndexFunc(sg.Nodes, func(n redoubt.NodeID) bool { return string(n) != in.cred.Identity().Name })
	ref := catalog.ShardRef{Group: g.ID, Epoch: sg.Epoch, Ordinal: sg.Ordinal, Shard: uint8(shard)}
	moves, of := []catalog.ShardMove{{ShardRef: ref, To: unused}}, []catalog.ShardOf{{ShardRef: ref, CRC: sg.CRC}}
	moved := others[0]
	moved.Addr = in.site.Source.Addr
	clock, interval := c.LockClock()
	for _, cmd := range []catalog.Command{
		catalog.Compact{Group: g.ID, OwnerTerm: g.OwnerTerm, Epoch: g.Epoch, Plans: c.Retention(g.ID).Plans, Remove: c.AllPacks(g.ID)[0][:1]},
		catalog.LevelShards{Moves: moves},
		catalog.PlanMoves{Moves: moves},
		catalog.FinishMoves{Node: unused, Shards: of},
		catalog.AddCopies{Node: unused, Shards: of},
		catalog.ReportShards{Node: sg.Nodes[shard], Lost: true, Shards: of},
		catalog.ShardsStored{Node: sg.Nodes[shard], Lost: true, Shards: []catalog.ShardRef{ref}},
		catalog.RemoveNode{ID: others[0].ID, Force: true},
		catalog.PutNode{Node: moved},
		catalog.AnnounceNode{Node: moved},
		catalog.TickLockClock{Node: others[0].ID, From: clock, Waited: interval},
		catalog.WithdrawLock{Group: g.ID},
		catalog.Operate{Group: g.ID, Epoch: g.Epoch, Op: catalog.OpUnprotect},
		catalog.AdvanceClock{Group: g.ID, To: time.Now().AddDate(10, 0, 0).UnixNano(), Confirm: true},
		catalog.Operate{Group: g.ID, Epoch: g.Epoch, Op: catalog.OpDeletePoints, Now: time.Now().AddDate(10, 0, 0).UnixNano()},
		catalog.ForgetGroup{Group: g.ID, UUID: g.UUID},
		catalog.RenewGroup{ID: g.ID, UUID: "another", Source: g.Source, Disks: g.Disks, K: g.K, M: g.M},
	} {
		in.propose(cmd)
	}
}

// forgeSegment commits a segment from the far future that no node stores.
func (in *intruder) forgeSegment() {
	c := in.catalog()
	g, _ := c.Group(groupName)
	sg, future := c.SegmentsLeft(groupName, g.PackEpoch(), 0, 1)[0], time.Now().AddDate(20, 0, 0).UnixNano()
	sg.Epoch, sg.Ordinal, sg.First, sg.Last = g.Epoch, c.SegmentCount(g.ID, g.Epoch), g.Committed.LSN+1, g.Committed.LSN+1
	sg.FirstTime, sg.LastTime, sg.Baseline = future, future, sg.Last
	in.propose(catalog.CommitSegments{Batches: []catalog.SegmentBatch{{Group: g.ID, Epoch: g.Epoch, OwnerTerm: g.OwnerTerm, Segments: []catalog.Segment{sg}}}})
	in.propose(catalog.AdvanceClock{Group: g.ID, To: future, Confirm: true})
}
