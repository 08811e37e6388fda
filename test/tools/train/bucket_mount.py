# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""usage: bucket_mount.py OBJECTS MOUNT

Mounts a directory with the limits of Mountpoint for S3: nothing is renamed or
linked, and a file is written once, from its start to its end. A folder that
has held a file cannot be removed, and vanishes with its last one.
"""

import errno
import os
import sys

import fusepy


def refuse(number):
    def operation(*_):
        raise OSError(number, os.strerror(number))

    return operation


class Bucket(fusepy.Operations):
    rename = link = symlink = mknod = refuse(errno.ENOSYS)
    chmod = truncate = refuse(errno.EPERM)

    def __call__(self, operation, path, *rest):
        return getattr(self, operation)(sys.argv[1] + path, *rest)

    def getattr(self, path, _=None):
        status = os.stat(path)
        keys = "st_mode", "st_size", "st_nlink", "st_mtime"
        return {key: getattr(status, key) for key in keys}

    def unlink(self, path):
        os.unlink(path)
        while (path := os.path.dirname(path)) != sys.argv[1] and not os.listdir(path):
            os.rmdir(path)

    def mkdir(self, path, _):
        os.makedirs(path)

    def rmdir(self, path):
        # The kernel remembers a folder for a second after it has vanished.
        if not os.path.isdir(path):
            raise OSError(errno.EPERM, "")
        os.rmdir(path)

    def statfs(self, _):
        return dict(f_bsize=4096, f_frsize=4096, f_blocks=2**30, f_bavail=2**30)

    def readdir(self, path, _):
        return os.listdir(path) if os.path.isdir(path) else []

    def create(self, path, _):
        os.makedirs(os.path.dirname(path), exist_ok=True)
        return os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o644)

    def open(self, path, flags):
        if flags & os.O_ACCMODE != os.O_RDONLY:
            raise OSError(errno.EPERM, "")
        return os.open(path, flags)

    def read(self, _, size, offset, file):
        return os.pread(file, size, offset)

    def write(self, _, data, offset, file):
        if offset != os.fstat(file).st_size:
            raise OSError(errno.EINVAL, "")
        return os.write(file, data)

    def release(self, _, file):
        os.close(file)


fusepy.FUSE(Bucket(), sys.argv[2], foreground=True, nothreads=True)
