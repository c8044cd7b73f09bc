//go:build !amd64 || purego

package cryptfs

func accelerators(*accelerator) map[string]*accelerator { return nil }
