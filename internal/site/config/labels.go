package config

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
)

// maxLabels is how many labels a group may have.
const maxLabels = 32

var labelWord = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._/-]{0,62}$`)

func (k *checker) labels(key string, labels map[string]string) {
	if len(labels) > maxLabels {
		k.Add(key, fmt.Sprintf("has %d labels", len(labels)), fmt.Sprintf("use at most %d labels", maxLabels))
	}
	for _, name := range slices.Sorted(maps.Keys(labels)) {
		for _, word := range []string{name, labels[name]} {
			if !labelWord.MatchString(word) {
				k.Add(join(key, name), strconv.Quote(word)+" is not valid", "use 1 to 63 letters, digits, dots, dashes, slashes and underscores, starting with a letter or digit")
			}
		}
	}
}

// CheckLabels returns what is wrong with the labels of a host or group that stand at key.
// The error is of type Faults.
func CheckLabels(key string, labels map[string]string) error {
	k := &checker{}
	k.labels(key, labels)
	return k.Faults.orNil()
}
