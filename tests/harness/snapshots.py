"""Finds and damages snapshots. Only this file knows which files a snapshot consists of."""

import os


def snapshot_files(node):
    """Returns the files of a node's saved keys, the smallest first."""
    paths = [*node.data_dir.glob("keys*"), *node.directory.glob("dump.rdb")]
    return sorted((path for path in paths if path.stat().st_size), key=lambda path: path.stat().st_size)


def snapshot_bytes(node):
    return sum(path.stat().st_size for path in snapshot_files(node))


def contents(directory):
    """Returns the contents of all files below a directory, wherever they have been moved."""
    return {path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def cut_in_half(path):
    os.truncate(path, path.stat().st_size // 2)


def flip_a_bit(path):
    content = bytearray(path.read_bytes())
    content[len(content) // 2] ^= 1
    path.write_bytes(content)


def make_unreadable(path):
    # Permissions do not stop root, but a loop of links does.
    path.unlink()
    path.symlink_to(path.name)


DAMAGES = {
    "cut": cut_in_half,
    "empty": lambda path: os.truncate(path, 0),
    "flipped": flip_a_bit,
    "missing": os.unlink,
    "unreadable": make_unreadable,
}
