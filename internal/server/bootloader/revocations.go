package bootloader

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// MaxRevocations bounds the length of Revocations, in bytes. Real ones have fewer than 100.
const MaxRevocations = 1024

// Revocations is a value of SbatLevel, such as "sbat,1,2025021800\nshim,4\ngrub,5\n". It may be empty.
type Revocations string

// After returns the firmware's list once the program has started. Like shim, it compares only the dates.
func (r Revocations) After(p Program) Revocations {
	if p.Installs.date() > r.date() {
		return p.Installs
	}
	return r
}

func (r Revocations) date() string {
	first, _, _ := strings.Cut(string(r), "\n")
	return first[strings.LastIndexByte(first, ',')+1:]
}

// Lowest returns the lowest generation of a component that is allowed.
func (r Revocations) Lowest(component string) int { return generations(string(r))[component] }

func (r Revocations) refusal(p Program) string {
	lowest := generations(string(r))
	for _, name := range slices.Sorted(maps.Keys(lowest)) {
		if has, ok := p.generations[name]; ok && has < lowest[name] {
			return fmt.Sprintf("%s has SBAT generation %d of %s, and the revocation list %s requires %d", p.Path, has, name, r.date(), lowest[name])
		}
	}
	return ""
}

// generations reads lines that begin with a component's name, a comma and a number.
func generations(text string) map[string]int {
	out := map[string]int{}
	for line := range strings.Lines(text) {
		if fields := strings.Split(strings.TrimSpace(line), ","); len(fields) > 1 {
			out[fields[0]], _ = strconv.Atoi(fields[1]) // Shim also reads other text as zero.
		}
	}
	return out
}
