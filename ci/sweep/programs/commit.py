"""Commits a file with libgit2, in the working directory."""

import os
import sys

import pygit2
from pygit2.enums import FileMode, Option

pygit2.option(Option.ENABLE_FSYNC_GITDIR, os.environ["CONFIGURATION"] == "correct")
message = sys.argv[1]
repository = pygit2.Repository(".") if os.path.exists("HEAD") else pygit2.init_repository(".", bare=True)
tree = repository.TreeBuilder()
tree.insert("file", repository.create_blob(message.encode()), FileMode.BLOB)
author = pygit2.Signature("test", "test@example.com", 0, 0)
parents = [] if repository.head_is_unborn else [repository.head.target]
repository.create_commit("HEAD", author, author, message, tree.write(), parents)
