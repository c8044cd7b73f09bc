package config

// CheckLabels returns what is wrong with the labels of a host or group that stand at key.
// The error is of type Faults.
func CheckLabels(key string, labels map[string]string) error {
	k := &checker{}
	k.labels(key, labels)
	return k.faults.orNil()
}
