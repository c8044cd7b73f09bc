//go:build !purego

package cryptfs

func accelerators(best *accelerator) map[string]*accelerator {
	if best == nil {
		return nil
	}
	if !best.wide {
		return map[string]*accelerator{"aesni": best}
	}
	narrow := *best
	narrow.wide = false
	return map[string]*accelerator{"aesni": &narrow, "vaes": best}
}
