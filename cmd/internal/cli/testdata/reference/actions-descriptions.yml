repository.describe: The description or the README of a repository was changed.
