package doctor

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"syscall"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/version"
)

const (
	methodHello = "site.hello"
	helloLimit  = 4 * time.Second
	// dialBackLimit exceeds the time after which a node gives up on a firewall that drops its packets.
	dialBackLimit = 13 * time.Second
	// maxSkew is the difference of clocks from which the health code "clock" applies.
	maxSkew = 10 * time.Second
)

// hello is a node's answer to methodHello.
type hello struct {
	Name    string    `json:"name"`
	Version string    `json:"version"`
	Now     time.Time `json:"now"`
}

// ServeHello has a node tell its name, version and time to the daemons of its site.
func ServeHello(hosts *rpc.Server, name string, now func() time.Time) {
	rpc.HandleJSON(hosts, methodHello, func(context.Context, pki.Identity, struct{}) (hello, error) {
		return hello{Name: name, Version: version.String(), Now: now()}, nil
	})
}

// Node is the address of a node of the secondary site.
type Node struct {
	Addr string
	// Former means that the site no longer lists the address. A configuration file may keep it.
	Former bool
}

// NodesOf returns the nodes at these addresses. The credentials hold the site's latest list of nodes.
func NodesOf(cred *pki.Credentials, addrs []string) (out []Node) {
	listed := cred.Trust().Nodes
	for _, addr := range addrs {
		_, bare := netmux.Split(addr)
		isListed := slices.ContainsFunc(listed, func(l string) bool { _, l = netmux.Split(l); return l == bare })
		relays, _ := netmux.SplitRelays([]string{addr})
		out = append(out, Node{Addr: addr, Former: len(listed) > 0 && !isListed && len(relays) == 0})
	}
	return out
}

// node checks the connections to and from one node, and compares clocks and versions with it.
func (c *Computer) node(ctx context.Context, n Node) Findings {
	pool := rpc.NewPool(c.Dial)
	defer pool.Close()
	site := &rpc.Any{Pool: pool, Addrs: func() []string { return []string{n.Addr} }, Patience: helloLimit + dialBackLimit}

	limited, cancel := context.WithTimeout(ctx, helloLimit)
	defer cancel()
	var h hello
	asked := c.Now()
	err := site.Call(limited, methodHello, struct{}{}, &h)
	answered := c.Now()
	_, addr := netmux.Split(n.Addr)
	var out Findings
	switch {
	case err == nil:
		out = slices.Concat(compareClocks(h, asked, answered), CompareVersions("node "+h.Name, h.Version))
	case errors.Is(err, version.ErrTooOld):
		return Failed(Versions, Problem, err, upgradeFix)
	case n.Former:
		return Passed(Ports, "the configured address %s is no longer a node's; the daemon uses those that it has learned from the site", addr)
	default:
		return unreachable(addr, err)
	}
	if c.DialBack != nil {
		switch reached, err := c.DialBack(ctx, site.Call); {
		case err != nil:
			out = append(out, Found(Ports, Note, "the node at "+addr+" did not test the connection to this computer", "run redoubt doctor again, or on that node")...)
		case !reached:
			return append(out, Found(Ports, Problem, fmt.Sprintf("the secondary site cannot connect to %s at %s, so a failback or the start of a VM would fail", c.Config.Name, c.Config.Advertise),
				admin.FirewallHint(c.Config.Name, c.Config.Advertise))...)
		default:
			return append(out, Passed(Ports, "connections to and from the nodes work")...)
		}
	}
	return append(out, Passed(Ports, "connections to the nodes work")...)
}

// unreachable describes a failed connection to a node, in the same words wherever it is seen.
func unreachable(addr string, err error) Findings {
	if errors.Is(err, redoubt.ErrDenied) {
		_, cause := errtext.Split(err)
		found := Failed(Certificates, Problem, err, "check that both computers have valid certificates of the same site, and correct clocks")
		found[0].Text = "cannot authenticate with " + addr + ": " + errtext.Describe(cause)
		return found
	}
	host, _, _ := net.SplitHostPort(addr)
	why, fix := "it does not respond", "check that redoubtd is running on "+host+"; if it is, "+admin.FirewallHint(host, addr)
	switch dns, isDNS := errors.AsType[*net.DNSError](err); {
	case errors.Is(err, pki.ErrNoProtocol):
		why, fix = "the daemon there is not a node, or is still starting", redoubt.Hint(err)
	case isDNS:
		why, fix = "the name "+dns.Name+" cannot be resolved", "add the name to DNS or /etc/hosts, or use an IP address in the advertise setting of that computer"
	case errors.Is(err, syscall.ECONNREFUSED):
		why = "the connection is refused"
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH):
		why = "there is no route to it, or a firewall rejects the connection"
	}
	return Found(Ports, Problem, "cannot connect to "+addr+": "+why, fix)
}

// compareClocks counts only the difference that the duration of the call cannot explain.
func compareClocks(h hello, asked, answered time.Time) Findings {
	skew, word := asked.Sub(h.Now), "ahead of"
	if skew < 0 {
		skew, word = h.Now.Sub(answered), "behind"
	}
	if skew < maxSkew {
		return Passed(Clocks, "the clock is within %s of the nodes' clocks", maxSkew)
	}
	return Found(Clocks, Problem, fmt.Sprintf("the clock is %s %s the clock of node %s, so recovery points may get wrong times", skew.Round(time.Second), word, h.Name),
		"synchronise both clocks with NTP: run timedatectl set-ntp true on each computer, and check with timedatectl")
}

const upgradeFix = "finish this upgrade before you begin the next one; see docs/guides/upgrade.md"

// CompareVersions compares the version of another program with that of this one.
func CompareVersions(who, theirs string) Findings {
	if theirs == version.String() {
		return Passed(Versions, "version %s", theirs)
	}
	return Found(Versions, Warning, fmt.Sprintf("%s runs version %s, not %s", who, theirs, version.String()), upgradeFix)
}
