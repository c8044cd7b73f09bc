package vfs

// BeforeSync is called before each sync of a real file or directory. It does nothing, except in the
// simulator, which replaces it before any daemon starts in order to make disks slow or hung. A lock
// that is held during a sync must therefore be a waitlock.Mutex.
var BeforeSync = func(path string) {}
