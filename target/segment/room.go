package segment

import "path/filepath"

// Room says how long the log can still grow.
type Room uint8

// The levels of a file system's room.
const (
	RoomEnough Room = iota
	RoomLow         // it is enough for now
	RoomNone        // the next file does not fit: shards are refused when the present one is full
)

// String returns "", "low" or "none".
func (r Room) String() string { return [...]string{"", "low", "none"}[min(r, RoomNone)] }

const (
	lowFiles = 4  // so many more files must fit, or room is low
	lowPart  = 20 // a twentieth of the file system must be free, or room is low
)

// Room judges what is left on the log's file system: free of size bytes. Whoever
// says that there is no room, or soon none, asks here.
func (l *Log) Room(free, size uint64) Room {
	file := uint64(l.o.FileSize)
	switch {
	case free < file:
		return RoomNone
	case free < max(lowFiles*file, size/lowPart):
		return RoomLow
	}
	return RoomEnough
}

// Needed returns the free bytes that the log needs to begin its next file. If the spare file has
// been used up, the log replaces that first.
func (l *Log) Needed() uint64 {
	if _, err := l.o.FS.Stat(filepath.Join(l.dir, spareName)); err != nil {
		return 2 * uint64(l.o.FileSize)
	}
	return uint64(l.o.FileSize)
}
