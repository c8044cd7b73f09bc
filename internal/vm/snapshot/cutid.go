package snapshot

import (
	"encoding/json"
	"net/url"
)

// cutID is what a later cut needs to know of an earlier one. Its JSON is the cut's ID.
type cutID struct {
	// Bitmap is the part of the bitmaps' names that tells cuts apart. A cut of a VM that is off has
	// no bitmaps of its own, and names those that it has read.
	Bitmap string               `json:"bitmap,omitempty"`
	Run    string               `json:"run,omitempty"` // identifies the QEMU process
	Disks  map[string]diskAtCut `json:"disks"`
}

// diskAtCut describes the images of a disk.
type diskAtCut struct {
	// Layers holds libvirt's indexes, from the top. They are valid only in the same Run.
	Layers []uint `json:"layers,omitempty"`
	// Hides says that a layer is smaller than its base, so removing it uncovers data without a write.
	Hides bool `json:"hides,omitempty"`
	// Chain is the result of storage.Host.ChainID. It is empty if the bitmap must not be trusted once
	// QEMU has closed the image.
	Chain string `json:"chain,omitempty"`
	// Stamp is set if the VM was off.
	Stamp string `json:"stamp,omitempty"`
}

func (id cutID) String() string {
	text, _ := json.Marshal(id) // plain structs always encode
	return string(text)
}

// parseCutID also reads the IDs of version 0.3: the name of the bitmaps, or the stamps as a URL's query.
func parseCutID(text string) (id cutID) {
	if json.Unmarshal([]byte(text), &id) == nil {
		return id
	}
	id = cutID{Disks: map[string]diskAtCut{}}
	stamps, _ := url.ParseQuery(text) // the changes of a disk that is left out are unknown
	for name := range stamps {
		if stamp := stamps.Get(name); stamp != "" {
			id.Disks[name] = diskAtCut{Stamp: stamp}
		} else {
			id.Bitmap = name
		}
	}
	return id
}
