package lan

import (
	"fmt"
	"os/exec"
	"strings"
)

// Link is what all frames between a site and the other hosts share, behind their own ways.
type Link struct {
	site    []*Host
	in, out *way
}

// Link makes the hosts from first to last a site of their own. A network has at most one.
func (l *LAN) Link(first, last int) (*Link, error) {
	deliver := func(frame []byte) {
		if to, ok := l.addressee(frame); ok {
			l.hosts[to].receive(frame)
		}
	}
	k := &Link{site: l.hosts[first : last+1], in: newWay(deliver), out: newWay(deliver)}
	l.link = k
	for _, h := range k.site {
		rules := "*filter\n"
		for i, other := range l.hosts {
			if i < first || i > last {
				l.ways[i][h.Index].leadTo(k.in.pass)
				l.ways[h.Index][i].leadTo(k.out.pass)
				rules += fmt.Sprintf("-A INPUT -s %s\n-A OUTPUT -d %[1]s\n", other.Addr)
			}
		}
		cmd := exec.Command("ip", "netns", "exec", h.ns, "iptables-restore")
		cmd.Stdin = strings.NewReader(rules + "COMMIT\n")
		if err := run(cmd); err != nil {
			return nil, err
		}
	}
	return k, nil
}

// Set says how frames get over the link from now on, in each direction.
func (k *Link) Set(w Way) {
	k.in.set(w)
	k.out.set(w)
}

// Count returns what the kernels of the site have received over the link, and sent.
func (k *Link) Count() (c Count, err error) {
	for _, h := range k.site {
		out, err := exec.Command("ip", "netns", "exec", h.ns, "iptables-save", "--counters").Output()
		if err != nil {
			return c, fmt.Errorf("count at %s: %w", h.Addr, err)
		}
		for line := range strings.Lines(string(out)) {
			var packets, bytes uint64
			var chain string
			_, _ = fmt.Sscanf(line, "[%d:%d] -A %s", &packets, &bytes, &chain) // other lines are no rules
			switch chain {
			case "INPUT":
				c.FramesReceived, c.Received = c.FramesReceived+packets, c.Received+bytes+packets*headerLen
			case "OUTPUT":
				c.FramesSent, c.Sent = c.FramesSent+packets, c.Sent+bytes+packets*headerLen
			}
		}
	}
	return c, nil
}
