package link

import (
	"maps"
	"slices"
	"time"
)

const (
	// renewEvery is how often a host asks for its share, loanTime how long that is good.
	renewEvery = time.Second
	loanTime   = 4 * time.Second
	// reserve is divided among all hosts, so that an idle one can ship its next write at once.
	reserve = 0.02
)

// claim is what a host asks for. Shares are parts of a limit, from 0 to 1: they stay
// right when the schedule changes the rate.
type claim struct {
	Host  string  `json:"host,omitempty"`  // set by a node that forwards it
	Relay string  `json:"relay,omitempty"` // that borrows for the host
	Link  string  `json:"link"`            // of which it holds a share
	Holds float64 `json:"holds"`
	Wants float64 `json:"wants"`
}

// grant answers a claim.
type grant struct {
	Link     string  `json:"link"` // empty: the host is under no limit
	Schedule string  `json:"schedule"`
	Share    float64 `json:"share"`
}

// ledger has the shares of one limit that are lent. Their sum never exceeds 1.
type ledger struct {
	since time.Time // shares that were lent before are not known
	loans map[string]loan
}

type loan struct {
	share float64 // the most that the host may be using
	wants float64
	at    time.Time
}

// lend returns the host's next share. What it is told to give up is free only when it
// says that it has, or when its loan is over: the answer may be lost.
func (l *ledger) lend(c claim, now time.Time) float64 {
	maps.DeleteFunc(l.loans, func(host string, x loan) bool { return host == c.Host || now.Sub(x.at) > loanTime })
	free, wants := 1.0, []float64{c.Wants}
	for _, x := range l.loans {
		free, wants = free-x.share, append(wants, x.wants)
	}
	free = max(0, free)
	share := min(free, reserve/float64(len(wants))+fairShare(1-reserve, c.Wants, wants))
	if now.Sub(l.since) < loanTime {
		share = min(share, c.Holds)
	}
	l.loans[c.Host] = loan{share: max(share, min(c.Holds, free)), wants: c.Wants, at: now}
	return share
}

// fairShare is what one of all wants gets of whole by max-min fairness. What nobody wants is
// divided evenly.
func fairShare(whole, want float64, all []float64) float64 {
	slices.Sort(all)
	for i, w := range all {
		if even := whole / float64(len(all)-i); w > even {
			return min(want, even)
		}
		whole -= w
	}
	return want + whole/float64(len(all))
}
