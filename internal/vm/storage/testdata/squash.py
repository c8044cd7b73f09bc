"""squash.py DIR MOUNTPOINT serves DIR as a share with root_squash does: root has no special rights."""
import errno
import os
import sys

from fusepy import FUSE, FuseOSError, Operations, fuse_get_context


class Share(Operations):
    def __call__(self, op, path, *args):
        return super().__call__(op, sys.argv[1] + path, *args)

    def init(self, path):
        print("mounted", flush=True)

    def access(self, path, mode):
        st = os.stat(path)
        if mode & ~(st.st_mode >> 6 if fuse_get_context()[0] == st.st_uid else st.st_mode):
            raise FuseOSError(errno.EACCES)

    def getattr(self, path, fh=None):
        if fh is None:
            self.access(os.path.dirname(path), os.X_OK)
        st = os.stat(path)
        return {key: getattr(st, key) for key in ("st_mode", "st_nlink", "st_uid", "st_size", "st_mtime", "st_ctime")}

    def open(self, path, flags):
        self.access(path, os.W_OK if flags & os.O_ACCMODE else os.R_OK)
        return os.open(path, flags & os.O_ACCMODE)

    def read(self, path, size, offset, fh):
        return os.pread(fh, size, offset)

    def write(self, path, data, offset, fh):
        return os.pwrite(fh, data, offset)

    def release(self, path, fh):
        os.close(fh)


FUSE(Share(), sys.argv[2], foreground=True, nothreads=True, allow_other=True, entry_timeout=0)
