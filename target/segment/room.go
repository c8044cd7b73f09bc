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

// Needed returns the free bytes that the log needs to begin its next file. It first replaces the
// spare files that have been used up.
func (l *Log) Needed() uint64 {
	files := uint64(1)
	for _, name := range spareNames[:l.sparesKept(storing)] {
		if _, err := l.o.FS.Stat(filepath.Join(l.dir, name)); err != nil {
			files++
		}
	}
	return files * uint64(l.o.FileSize)
}
