rename.start: The rename of a repository started.
rename.cancel: The rename of a repository was canceled, or has failed.
repository.rename: A repository got its new name.
alias.remove: The old name of a renamed repository was deleted.
